//! Repeatedly asks random nodes for their metadata, and passes it to the invariant checkers of `ottla-judge`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};
use ottla_judge::watch::{LogId, OneLeader};
use ottla_protocol::Uuid;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};

use super::{SwarmSetup, pause};
use crate::wire::RawConnection;

/// The newest version that names topics by name.
const METADATA_NEWEST: i16 = 12;
/// Longest pause between two requests.
const PAUSE_MS: u64 = 1_000;
/// Limit for one node, which may be unreachable.
const TIME_LIMIT: Duration = Duration::from_millis(800);

/// The partition leaders that the nodes have reported so far.
#[derive(Default)]
pub(in super::super) struct ObservedLogs {
    logs: BTreeMap<(Uuid, i32), LogId>,
    leaders: OneLeader,
}

/// Sends requests until the run stops.
pub(super) async fn run(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random) {
    while !setup.is_stopping() {
        pause(&env, &mut random, PAUSE_MS).await;
        let address = setup.nodes[random.index(setup.nodes.len())];
        let asked = env.timeout(TIME_LIMIT, ask(&env, address)).await;
        let Ok(Some(response)) = asked else { continue };
        for text in setup.seen.lock().check_metadata(response) {
            setup.recorder.wrong(env.now(), "observer", &text);
        }
    }
}

async fn ask<E: Env>(env: &E, address: SocketAddr) -> Option<MetadataResponse> {
    let mut connection = RawConnection::open(env, address).await.ok()?;
    let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
    connection.call(&request, METADATA_NEWEST).await.ok()
}

impl ObservedLogs {
    fn check_metadata(&mut self, response: MetadataResponse) -> Vec<String> {
        let mut found = Vec::new();
        for topic in response.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
                let next = self.logs.len() as LogId;
                let key = (topic.topic_id, partition.partition_index);
                let log = *self.logs.entry(key).or_insert(next);
                let epoch = partition.leader_epoch;
                let leader = partition.leader_id;
                found.extend(self.leaders.leads(log, epoch, leader).map(|wrong| wrong.to_string()));
            }
        }
        found
    }
}
