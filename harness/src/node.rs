//! One node of Ottla on the loopback interface.

use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::command::error_at;
use crate::process::NodeProcess;
use crate::wait::poll;

/// Limit for a start, with the recovery of a large log.
const START_LIMIT: Duration = Duration::from_secs(120);
/// The ports for nodes. They are below the system's ephemeral range, so that no client takes the port of a stopped node.
const PORTS: Range<u16> = 23_000..24_000;

/// A node that keeps its port and its data from one start to the next.
pub struct SingleNode {
    pub binary: PathBuf,
    /// host:port for clients.
    pub address: String,
    /// Data directory.
    pub data: PathBuf,
    pub process: NodeProcess,
    settings: Vec<String>,
    /// The folder to delete at the end.
    temporary: Option<PathBuf>,
}

impl SingleNode {
    /// Prepares a node with its data and log in `folder`. Settings are `key=value`, with `{port}` in place of the port.
    pub fn new(
        binary: &Path,
        folder: &Path,
        port: u16,
        settings: &[impl AsRef<str>],
    ) -> SingleNode {
        let settings = settings.iter().map(|one| one.as_ref().replace("{port}", &port.to_string()));
        SingleNode {
            binary: binary.to_path_buf(),
            address: format!("127.0.0.1:{port}"),
            data: folder.join("data"),
            process: NodeProcess::new(folder.join("node.log")),
            settings: settings.collect(),
            temporary: None,
        }
    }

    /// Starts a node on a free port, in a temporary folder.
    pub fn temporary(binary: &Path, settings: &[&str]) -> Result<SingleNode, String> {
        SingleNode::temporary_in(binary, &std::env::temp_dir(), free_port()?, settings)
    }

    /// Starts a node in a new folder below `base`. Dropping the node deletes its data; its log stays.
    pub fn temporary_in(
        binary: &Path,
        base: &Path,
        port: u16,
        settings: &[impl AsRef<str>],
    ) -> Result<SingleNode, String> {
        let folder = base.join(format!("ottla-node-{}-{port}", std::process::id()));
        std::fs::create_dir_all(&folder).map_err(error_at(&folder))?;
        let mut node = SingleNode::new(binary, &folder, port, settings);
        node.process.log = folder.with_extension("log");
        node.temporary = Some(folder);
        node.start()?;
        Ok(node)
    }

    /// Starts the node without waiting for it to serve.
    pub fn spawn(&mut self) -> Result<(), String> {
        self.process.launch(server(&self.binary, &self.address, &self.data, &self.settings))
    }

    /// Starts the node. Returns how long it took to accept a connection.
    pub fn start(&mut self) -> Result<Duration, String> {
        let start = Instant::now();
        self.spawn()?;
        let answer = || match TcpStream::connect(&self.address) {
            Ok(_) => Some(Ok(())),
            Err(_) => self.process.check().err().map(Err),
        };
        let answered = poll(START_LIMIT, Duration::from_millis(1), answer);
        let late = || self.process.failure(&format!("does not answer after {START_LIMIT:?}"));
        answered.ok_or_else(late)??;
        Ok(start.elapsed())
    }
}

impl Drop for SingleNode {
    fn drop(&mut self) {
        self.process.kill();
        if let Some(folder) = &self.temporary {
            let _ = std::fs::remove_dir_all(folder);
        }
    }
}

/// The command that starts a single node. The last value of a key counts.
pub fn server(binary: &Path, address: &str, data: &Path, settings: &[String]) -> Command {
    let mut command = Command::new(binary);
    command.args(["server", "--listen", address, "--data"]).arg(data);
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    command
}

/// A port on which nothing listens.
pub fn free_port() -> Result<u16, String> {
    free_ports(PORTS).next().ok_or_else(|| format!("no free port in {PORTS:?}"))
}

/// The ports of a range on which nothing listens. The search begins at another port in each process.
pub fn free_ports(range: Range<u16>) -> impl Iterator<Item = u16> {
    let first = range.start + (std::process::id() % range.len() as u32) as u16;
    let ports = (first..range.end).chain(range.start..first);
    ports.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
}
