//! One node of a cluster: Ottla or Apache Kafka in its own directory, with the same kind of server.properties.

use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use harness::{NodeProcess, error_at, kafka};

use super::network::TestNetwork;

/// The id of every test cluster: sixteen arbitrary bytes, in base64 as Kafka writes them.
pub(crate) const CLUSTER_ID: &str = "b3R0bGEtY2hhb3MtMDAwMQ";
/// Release version for formatting Kafka's data directories.
const RELEASE: &str = "4.3";
/// Features that stay off. A controller rejects brokers that lack a finalized feature, as earlier releases of Ottla do. Kafka's
/// responses in `conformance/differential/recorded/cluster` were recorded with these levels.
const TURNED_OFF: [&str; 3] = ["share.version=0", "streams.version=0", "transaction.version=0"];

/// Software of a node.
#[derive(Debug, Clone)]
pub(crate) enum Software {
    Ottla { binary: PathBuf },
    Kafka { libs: PathBuf },
}

/// Software and roles of a node.
#[derive(Debug, Clone)]
pub(crate) struct NodeSpec {
    pub(crate) software: Software,
    pub(crate) is_broker: bool,
    pub(crate) is_controller: bool,
    pub(crate) has_two_directories: bool,
}

impl NodeSpec {
    /// A node with one log directory.
    pub(crate) fn new(software: Software, is_broker: bool, is_controller: bool) -> NodeSpec {
        NodeSpec { software, is_broker, is_controller, has_two_directories: false }
    }
}

/// A node that can be killed, paused and restarted.
pub(crate) struct ClusterNode {
    pub(crate) id: u16,
    pub(crate) node_spec: NodeSpec,
    /// host:port for clients, or the controller listener of a node that is only a controller.
    pub(crate) address: String,
    folder: PathBuf,
    process: NodeProcess,
}

impl ClusterNode {
    pub(crate) fn new(
        id: u16,
        node_spec: NodeSpec,
        network: &TestNetwork,
        base: &Path,
    ) -> ClusterNode {
        let address =
            if node_spec.is_broker { network.address(id) } else { network.controller(id) };
        let folder = base.join(format!("node-{id}"));
        let process = NodeProcess::new(folder.join("node.log"));
        ClusterNode { id, node_spec, address, folder, process }
    }

    /// Log directories.
    pub(crate) fn data(&self) -> Vec<PathBuf> {
        let names =
            if self.node_spec.has_two_directories { &["data", "data-2"][..] } else { &["data"] };
        names.iter().map(|name| self.disk().join(name)).collect()
    }

    /// Place where the node's own disk is mounted.
    pub(crate) fn disk(&self) -> PathBuf {
        self.folder.join("disk")
    }

    pub(crate) fn properties(&self) -> PathBuf {
        self.folder.join("server.properties")
    }

    /// Writes the node's settings, and formats the data directory for Kafka.
    pub(crate) fn prepare(&self, properties: &str) -> Result<(), String> {
        std::fs::create_dir_all(&self.folder).map_err(error_at(&self.folder))?;
        std::fs::write(self.properties(), properties).map_err(error_at(self.properties()))?;
        let Software::Kafka { libs } = &self.node_spec.software else { return Ok(()) };
        let mut flags = vec!["-t", CLUSTER_ID, "--release-version", RELEASE];
        flags.extend(TURNED_OFF.iter().flat_map(|feature| ["--feature", feature]));
        kafka::format(libs, &self.properties(), &flags)
    }

    /// Starts the node without waiting for it to serve.
    pub(crate) fn spawn(&mut self, network: &TestNetwork) -> Result<(), String> {
        let mut command = match &self.node_spec.software {
            Software::Ottla { binary } => {
                let mut command = network.command(self.id, binary);
                command.args(["server", "--config"]).arg(self.properties());
                command.env("CLUSTER_ID", CLUSTER_ID);
                command
            }
            Software::Kafka { libs } => {
                let mut command = network.command(self.id, Path::new("java"));
                command.args(kafka::server(libs, &self.properties()));
                command
            }
        };
        command.current_dir(&self.folder);
        self.process.launch(command)
    }

    pub(crate) fn is_ottla(&self) -> bool {
        matches!(self.node_spec.software, Software::Ottla { .. })
    }
}

impl Deref for ClusterNode {
    type Target = NodeProcess;

    fn deref(&self) -> &NodeProcess {
        &self.process
    }
}

impl DerefMut for ClusterNode {
    fn deref_mut(&mut self) -> &mut NodeProcess {
        &mut self.process
    }
}
