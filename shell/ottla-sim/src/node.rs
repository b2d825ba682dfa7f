//! Runs the real broker on a simulated disk and network.

use std::net::SocketAddr;

use ottla_config::Layers;
use ottla_env::sim::{Sim, SimEnv};
use ottla_on_sim::{NodeLaunch, NodeSettings};

/// Name of the broker's machine.
pub const BROKER: &str = "broker";
/// Name of the clients' machine.
pub const CLIENT: &str = "client";
/// Port of the broker.
pub const PORT: u16 = ottla_on_sim::CLIENT_PORT;

/// When the broker acknowledges records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flush {
    /// Once they are on stable storage: no record may be lost.
    Wal,
    /// Once they are in memory: a power cut loses records, and the checkers must report it.
    None,
}

impl Flush {
    /// Value of the setting `ottla.flush`.
    pub fn name(self) -> &'static str {
        match self {
            Flush::Wal => "wal",
            Flush::None => "none",
        }
    }
}

/// Result of a start.
#[derive(Debug)]
pub enum NodeStart {
    /// The broker serves clients.
    Up,
    /// The machine went down during the start.
    Down,
    /// The broker refused to start although nothing was wrong with the machine.
    Refused(String),
}

/// Settings of the broker. Segments are small, so that short runs roll them.
pub fn layers(flush: Flush, partitions: i32) -> Layers {
    let settings = [
        ("node.id", "1"),
        ("log.dirs", "/data"),
        ("listeners", "PLAINTEXT://0.0.0.0:9092"),
        ("num.partitions", &partitions.to_string()),
        ("offsets.topic.num.partitions", "2"),
        ("offsets.topic.replication.factor", "1"),
        ("log.segment.bytes", "1048576"),
        ("ottla.flush", flush.name()),
    ];
    NodeSettings::default().with(&settings).layers()
}

/// Address of the broker for clients.
pub fn address(env: &SimEnv) -> SocketAddr {
    SocketAddr::new(env.ip(), PORT)
}

/// Starts the broker on its machine, which must be up. Waits until the broker serves or the machine is down.
pub async fn start(sim: &Sim, env: SimEnv, layers: Layers) -> NodeStart {
    let started = NodeLaunch::new(env, layers).task_name("broker").spawn_stoppable().started;
    let outcome = tokio::select! {
        biased;
        () = sim.until_down(BROKER) => return NodeStart::Down,
        outcome = started => outcome,
    };
    // If the disk failed because the machine is going down, this is not a refusal.
    sim.sleep(std::time::Duration::ZERO).await;
    match outcome {
        Ok(Ok(())) => NodeStart::Up,
        _ if !sim.is_up(BROKER) => NodeStart::Down,
        Ok(Err(text)) => NodeStart::Refused(text),
        Err(_) => NodeStart::Refused("the start was dropped".to_owned()),
    }
}
