//! Repeatedly asks for the end offset of a partition. It must never go back, even if the leader changes.
//!
//! Source: KIP-207 (a new leader does not answer before it knows which records are committed).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};

use super::{STEADY, SwarmSetup, connect, pause};

/// Longest pause between two requests.
const PAUSE_MS: u64 = 600;

/// Sends requests until the run stops.
pub(super) async fn run(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random) {
    let admin = Admin::new(connect(&env, &setup.bootstrap));
    let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
    while !setup.is_stopping() {
        pause(&env, &mut random, PAUSE_MS).await;
        let index = random.below(setup.choice.partitions as u64) as i32;
        let asked = [(TopicPartition::new(STEADY, index), OffsetSpec::Latest)];
        let Ok(found) = admin.list_offsets(&asked, Isolation::ReadUncommitted).await else {
            continue;
        };
        let Some(end) = found.get(&asked[0].0).map(|found| found.offset) else { continue };
        let before = ends.insert(index, end).unwrap_or(0);
        if end < before {
            let text = format!("{STEADY}-{index} ended at {before}, and later at {end}");
            setup.recorder.wrong(env.now(), "ends", &text);
        }
    }
}
