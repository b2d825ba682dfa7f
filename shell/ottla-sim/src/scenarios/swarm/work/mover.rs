//! Moves replicas between the log directories of their node, and sometimes cancels a move.
//!
//! Sources: KIP-113 (AlterReplicaLogDirs), KIP-858 (the controller knows the directory of each replica).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};
use ottla_judge::watch::OnePlace;
use ottla_protocol::Str;

use super::super::choice::Moves;
use super::super::directories::{PartitionName, alter, describe};
use super::{SwarmSetup, pause};
use crate::wire::WireError;

/// Limit for one node, which may be unreachable.
const TIME_LIMIT: Duration = Duration::from_millis(1_500);
/// Percentage of moves to the other directory. The rest name the current directory, which cancels a move.
const AWAY_PERCENT: u64 = 85;

/// Moves replicas until the run stops.
pub(super) async fn run(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random, moves: Moves) {
    while !setup.is_stopping() {
        pause(&env, &mut random, moves.pause_ms).await;
        let at = random.index(setup.nodes.len());
        let asked = move_one(&env, &setup, setup.nodes[at], at as i32 + 1, random.next_u64());
        let _answered = env.timeout(TIME_LIMIT, asked).await;
    }
}

/// Moves one random replica of a node.
async fn move_one<E: Env>(
    env: &E,
    setup: &SwarmSetup,
    address: SocketAddr,
    node: i32,
    draw: u64,
) -> Result<(), WireError> {
    let mut random = Random::new(draw);
    let found = describe(env, address).await?;
    for ((topic, index), places) in &found.replicas {
        let places: Vec<&str> = places.iter().map(Str::as_str).collect();
        if let Some(wrong) = OnePlace::holds(&format!("{topic}-{index}"), node, &places) {
            setup.recorder.wrong(env.now(), "mover", &wrong.text);
        }
    }
    let replicas: Vec<_> = found.replicas.iter().collect();
    let Some((named, places)) = replicas.get(random.index(replicas.len().max(1))) else {
        return Ok(());
    };
    let goes_away = random.chance(AWAY_PERCENT);
    let wanted = |path: &&Str| places.contains(*path) != goes_away;
    let Some(path) = found.online.iter().find(wanted) else { return Ok(()) };
    let named: PartitionName = (*named).clone();
    alter(env, address, named, path.clone()).await.map(|_code| ())
}
