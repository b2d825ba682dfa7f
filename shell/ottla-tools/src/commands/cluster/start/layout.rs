//! The directory of a cluster on one machine: a file of settings, a log and a data directory for each node.

use std::collections::BTreeSet;
use std::path::PathBuf;

use ottla_config::parse::properties;
use ottla_config::{HostPort, Layers, http_addresses, is_wildcard};
use ottla_env::os::OsEnv;
use ottla_env::{Disk, Env, Listener};
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use super::{CommandResult, Failure, StartFlags};
use crate::output;

/// The default number of nodes in a new cluster.
const NODES: u16 = 3;
/// Port of a new cluster's first node.
const PORT: u16 = 9092;
/// Distance between a node's port for clients and its controller's port.
const CONTROLLERS_ABOVE: u16 = 100;
/// The offset from a node's client port to its HTTP port, chosen so that the first node gets the default HTTP port, 9404.
const HTTP_ABOVE: u16 = 312;
const HTTP_KEY: &str = "ottla.http.listen";
/// Address of all listeners.
const HOST: &str = "127.0.0.1";
/// Largest file of settings that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalNode {
    pub(super) id: u16,
    /// Listener for clients.
    pub(super) address: String,
    /// `None` if its settings turn HTTP or the console off.
    pub(super) console: Option<String>,
}

/// The cluster's directory and nodes.
pub(super) struct Layout {
    pub(super) dir: PathBuf,
    pub(super) members: Vec<LocalNode>,
}

impl Layout {
    /// Reads the settings in the directory, or writes them for a new cluster.
    pub(super) async fn prepare(env: &OsEnv, flags: &StartFlags) -> CommandResult<Layout> {
        env.disk().create_dir_all(&flags.dir)?;
        // Absolute, so that a node's settings work from any directory.
        let dir = std::path::absolute(&flags.dir)?;
        let mut layout = Layout { dir, members: Vec::new() };
        layout.read(env).await?;
        if layout.members.is_empty() {
            layout.write(env, flags).await?;
            layout.read(env).await?;
            return Ok(layout);
        }
        let count = layout.members.len();
        if flags.nodes.is_some_and(|wanted| usize::from(wanted) != count) {
            let text = format!(
                "{} already holds a cluster of {count} nodes: leave out --nodes to start it, or choose \
                 another --dir",
                layout.dir.display()
            );
            return Err(Failure::Input(text));
        }
        let other_port =
            |port: u16| port != 0 && !layout.members[0].address.ends_with(&format!(":{port}"));
        if flags.port.is_some_and(other_port) || !flags.settings.is_empty() {
            output::eprint_line(&format!(
                "{} already holds a cluster: --port and --set have no effect on it. Change the settings of its \
                 nodes there, or choose another --dir",
                layout.dir.display()
            ));
        }
        Ok(layout)
    }

    pub(super) fn settings_of(&self, member: &LocalNode) -> PathBuf {
        self.dir.join(format!("node-{}.properties", member.id))
    }

    pub(super) fn log_of(&self, member: &LocalNode) -> PathBuf {
        self.dir.join(format!("node-{}.log", member.id))
    }

    /// Addresses for clients, separated by commas.
    pub(super) fn bootstrap(&self) -> String {
        let addresses: Vec<&str> = self.members.iter().map(|m| m.address.as_str()).collect();
        addresses.join(",")
    }

    /// Reads the nodes from their settings files. A node without an HTTP address is given its own, because all nodes would
    /// otherwise try to use the same default port.
    async fn read(&mut self, env: &OsEnv) -> CommandResult<()> {
        let mut files = Vec::new();
        for id in 1_u16.. {
            let path = self.settings_of(&LocalNode { id, address: String::new(), console: None });
            if !env.disk().try_exists(&path)? {
                break;
            }
            files.push((id, NodeFile::read(env, path)?));
        }
        // The nodes do not listen yet, so the ports in their settings look free.
        let mut taken: BTreeSet<u16> =
            files.iter().flat_map(|(_, file)| file.ports()).collect_set();
        for (id, mut file) in files {
            let address = file.client_address()?;
            if !file.settings.is_set(HTTP_KEY) {
                let port = http_port(env, &address, &mut taken).await?;
                let text =
                    format!("{}\n{HTTP_KEY}={HOST}:{port}\n", file.text.trim_end_matches('\n'));
                env.disk().replace_file(&file.path, text.as_bytes())?;
                file = NodeFile::read(env, file.path)?;
            }
            self.members.push(LocalNode { id, address, console: file.console() });
        }
        Ok(())
    }

    async fn write(&self, env: &OsEnv, flags: &StartFlags) -> CommandResult<()> {
        let count = flags.nodes.unwrap_or(NODES);
        let ports = ports(env, flags.port.unwrap_or(PORT), count).await?;
        let voters: Vec<String> = (1..=count)
            .zip(&ports)
            .map(|(id, (_, controller))| format!("{id}@{HOST}:{controller}"))
            .collect();
        // With a given cluster id, no node has to ask the others before it starts.
        let cluster_id = random_id(env);
        for (id, (client, controller)) in (1..=count).zip(&ports) {
            let member = LocalNode { id, address: format!("{HOST}:{client}"), console: None };
            let path = self.settings_of(&member);
            let mut text = format!(
                "# Made by `ottla cluster start`. To run only this node: ottla server --config {}\n\
                 node.id={id}\n\
                 process.roles=broker,controller\n\
                 listeners=PLAINTEXT://{HOST}:{client},CONTROLLER://{HOST}:{controller}\n\
                 controller.listener.names=CONTROLLER\n\
                 controller.quorum.voters={}\n\
                 log.dirs={}\n\
                 ottla.balance=on\n\
                 ottla.cluster.id={cluster_id}\n",
                path.display(),
                voters.join(","),
                self.dir.join(format!("node-{id}")).display(),
            );
            let replicas = count.min(NODES);
            // Kafka's default is one replica, and then data would be lost with one node.
            text.push_str(&format!(
                "default.replication.factor={replicas}\n\
                 offsets.topic.replication.factor={replicas}\n\
                 min.insync.replicas={}\n",
                replicas.div_ceil(2)
            ));
            for setting in &flags.settings {
                text.push_str(setting);
                text.push('\n');
            }
            env.disk().replace_file(&path, text.as_bytes())?;
        }
        Ok(())
    }
}

/// Generates a cluster id that does not begin with a dash, because command-line tools would take such an id for a flag.
fn random_id(env: &OsEnv) -> Uuid {
    loop {
        let mut random = [0; 16];
        env.fill_random(&mut random);
        let id = Uuid::from_random(random);
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}

/// The settings of one node.
struct NodeFile {
    path: PathBuf,
    text: String,
    settings: Layers,
}

impl NodeFile {
    fn read(env: &OsEnv, path: PathBuf) -> CommandResult<NodeFile> {
        let wrong = |problem: &str| Failure::Input(format!("{}: {problem}", path.display()));
        let bytes = env.disk().read_file(&path, FILE_BYTES_MAX)?;
        let text = String::from_utf8(bytes).map_err(|_| wrong("it is not UTF-8 text"))?;
        let settings = properties::parse(&path.display().to_string(), &text);
        let settings = Layers::new(settings.map_err(|_| wrong("it is not a properties file"))?);
        Ok(NodeFile { path, text, settings })
    }

    /// The address of the first listener.
    fn client_address(&self) -> CommandResult<String> {
        let first = self.settings.set_value("listeners").and_then(|all| all.split(',').next());
        let address = first.and_then(|word| word.split_once("://"));
        let missing =
            || Failure::Input(format!("{}: it has no setting listeners", self.path.display()));
        address.map(|(_, address)| address.to_owned()).ok_or_else(missing)
    }

    fn ports(&self) -> impl Iterator<Item = u16> {
        let lists =
            ["listeners", HTTP_KEY].into_iter().filter_map(|key| self.settings.set_value(key));
        lists.flat_map(|all| all.split(',')).filter_map(port_of)
    }

    fn console(&self) -> Option<String> {
        let switch = self.settings.set_value("ottla.console.enable").unwrap_or_default();
        let first = http_addresses(self.settings.set_value(HTTP_KEY)?)?.into_iter().next()?;
        let scheme = if first.has_tls { "https" } else { "http" };
        let host = if is_wildcard(&first.host) { HOST.to_owned() } else { first.host };
        let is_on = !switch.trim().eq_ignore_ascii_case("false") && first.port != 0;
        is_on.then(|| format!("{scheme}://{}/console/", HostPort { host, port: first.port }))
    }
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.trim().parse().ok()
}

/// Chooses a node's HTTP port: its client port plus `HTTP_ABOVE`, or any free port if that one is in use. Adds the port to `taken`.
async fn http_port(env: &OsEnv, clients: &str, taken: &mut BTreeSet<u16>) -> CommandResult<u16> {
    let usual = port_of(clients).and_then(|port| port.checked_add(HTTP_ABOVE));
    if let Some(port) = usual
        && env.listen(([127, 0, 0, 1], port).into()).await.is_ok()
        && taken.insert(port)
    {
        return Ok(port);
    }
    loop {
        let port = env.listen(([127, 0, 0, 1], 0).into()).await?.local_addr()?.port();
        if taken.insert(port) {
            return Ok(port);
        }
    }
}

/// Two ports for each node, for clients and for the quorum: consecutive ones from `first`, or free ones.
async fn ports(env: &OsEnv, first: u16, count: u16) -> CommandResult<Vec<(u16, u16)>> {
    if first != 0 {
        let port =
            |at: u16, above: u16| first.checked_add(at).and_then(|port| port.checked_add(above));
        let row = (0..count).map(|at| Some((port(at, 0)?, port(at, CONTROLLERS_ABOVE)?)));
        let row: Option<Vec<_>> = row.collect();
        let row = row.ok_or_else(|| {
            Failure::Input(format!(
                "--port {first} is too high: the other nodes need the ports above it"
            ))
        })?;
        // Check that the ports are free before the settings are written, because the settings keep these ports permanently.
        for port in row.iter().flat_map(|(client, controller)| [*client, *controller]) {
            env.listen(([127, 0, 0, 1], port).into()).await.map_err(|error| {
                Failure::Other(format!(
                    "cannot listen on {HOST}:{port}: {error}. Choose other ports with --port, or stop the \
                     program that uses this one"
                ))
            })?;
        }
        return Ok(row);
    }
    // Keep all listeners open until the last port is chosen, so that no port is chosen twice.
    let mut held = Vec::new();
    for _ in 0..count * 2 {
        held.push(env.listen(([127, 0, 0, 1], 0).into()).await?);
    }
    let mut free = Vec::new();
    for pair in held.chunks(2) {
        free.push((pair[0].local_addr()?.port(), pair[1].local_addr()?.port()));
    }
    Ok(free)
}
