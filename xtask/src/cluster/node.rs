//! One node of a cluster: Ottla or Apache Kafka in its own directory, with the same kind of server.properties.

use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use harness::{NodeProcess, kafka};

use super::network::TestNetwork;

/// Software of a node.
#[derive(Debug, Clone)]
pub(crate) enum Software {
    Ottla { binary: PathBuf },
    Kafka { libs: PathBuf },
}

/// A node that can be killed, paused and restarted.
pub(crate) struct ClusterNode {
    pub(crate) id: u16,
    pub(crate) software: Software,
    pub(crate) is_broker: bool,
    pub(crate) is_controller: bool,
    pub(crate) has_two_directories: bool,
    /// host:port for clients, or the controller listener of a node that is only a controller.
    pub(crate) address: String,
    folder: PathBuf,
    process: NodeProcess,
}

impl ClusterNode {
    pub(crate) fn new(
        id: u16,
        software: Software,
        (is_broker, is_controller): (bool, bool),
        network: &TestNetwork,
        folder: &Path,
    ) -> ClusterNode {
        ClusterNode {
            id,
            software,
            is_broker,
            is_controller,
            has_two_directories: false,
            address: if is_broker { network.address(id) } else { network.controller(id) },
            folder: folder.join(format!("node-{id}")),
            process: NodeProcess::new(folder.join(format!("node-{id}/node.log"))),
        }
    }

    /// Log directories.
    pub(crate) fn data(&self) -> Vec<PathBuf> {
        let names = if self.has_two_directories { &["data", "data-2"][..] } else { &["data"] };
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
    pub(crate) fn prepare(
        &self,
        settings: &[(String, String)],
        cluster_id: &str,
        release: &str,
    ) -> Result<(), String> {
        std::fs::create_dir_all(&self.folder).map_err(|error| error.to_string())?;
        let text: String = settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        std::fs::write(self.properties(), text).map_err(|error| error.to_string())?;
        match &self.software {
            Software::Ottla { .. } => Ok(()),
            Software::Kafka { libs, .. } => {
                kafka::format(libs, &self.properties(), cluster_id, release)
            }
        }
    }

    /// Starts the node without waiting for it to serve.
    pub(crate) fn spawn(&mut self, network: &TestNetwork, cluster_id: &str) -> Result<(), String> {
        let mut command = match &self.software {
            Software::Ottla { binary } => {
                let mut command = network.command(self.id, binary);
                command.args(["server", "--config"]).arg(self.properties());
                command.env("CLUSTER_ID", cluster_id);
                command
            }
            Software::Kafka { libs, .. } => {
                let mut command = network.command(self.id, Path::new("java"));
                command.args(kafka::server(libs, &self.properties()));
                command
            }
        };
        command.current_dir(&self.folder);
        self.process.launch(command)
    }

    pub(crate) fn is_ottla(&self) -> bool {
        matches!(self.software, Software::Ottla { .. })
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
