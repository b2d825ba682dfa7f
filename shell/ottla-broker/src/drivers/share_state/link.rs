//! The client for share coordinators, like Kafka's `Persister`. It sends each request to the coordinator of its key, on this node
//! or on another broker, which may run Apache Kafka.
//!
//! A *key* identifies a share group and one partition that it reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::Connection;
use ottla_coordinator::share_state::wire::{self, ShareStateRequest, StateAnswers};
use ottla_coordinator::{
    RECORD_RANGES_MAX, STATE_RANGES_MAX, ShareStateKey, StateAnswer, StateOperation, StateRequest,
};
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
    read_share_group_state_response, write_share_group_state_request,
};
use ottla_trees::CollectTree;

use super::{ShareCoordinator, ShareStates};
use crate::drivers::coordinator::{CoordinatedTopic, partition_of};
use crate::drivers::peers::BrokerConnections;

/// No attempt begins after this time.
const RETRIES_MAX: Duration = Duration::from_secs(10);
/// The pauses between attempts double from the first to the longest. A change of the metadata ends a pause.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Sends requests to all share coordinators. Its futures may be cancelled. An operation that has failed may still take effect.
pub(crate) struct ShareStateLink<E: Env> {
    own_id: i32,
    shares: Arc<ShareCoordinator<E>>,
    pub(crate) peers: Arc<BrokerConnections<E>>,
}

/// The stored state of one share-partition.
pub(crate) struct RestoredShare {
    pub(crate) state: read_share_group_state_response::PartitionResult,
    pub(crate) counts: StoredCounts,
    /// The maximum number of offset ranges that the share coordinator stores for this share-partition.
    pub(crate) ranges_max: usize,
}

/// Ottla's own counts in the state of a share-partition. The share coordinator keeps the highest value of each.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StoredCounts {
    pub(crate) given_up: u64,
    pub(crate) removed_unread: u64,
}

impl<E: Env> ShareStateLink<E> {
    pub(crate) fn new(
        own_id: i32,
        shares: Arc<ShareCoordinator<E>>,
        peers: Arc<BrokerConnections<E>>,
    ) -> Arc<Self> {
        Arc::new(Self { own_id, shares, peers })
    }

    /// Reads the state for the partition's leader, and fences earlier leaders.
    pub(crate) async fn read(
        &self,
        key: &ShareStateKey,
        leader_epoch: i32,
    ) -> Result<RestoredShare, Refusal> {
        let stored = self.ask_one(key, StateOperation::Read { leader_epoch }).await?;
        let ranges_max = if stored.is_narrow { RECORD_RANGES_MAX } else { STATE_RANGES_MAX };
        Ok(RestoredShare {
            state: wire::read_result(&stored),
            counts: StoredCounts {
                given_up: stored.progress.given_up,
                removed_unread: stored.progress.removed_unread,
            },
            ranges_max,
        })
    }

    /// Writes the state, and returns when that is committed. The caller must have read the state before.
    pub(crate) async fn write(
        &self,
        key: &ShareStateKey,
        write: write_share_group_state_request::PartitionData,
        counts: StoredCounts,
    ) -> Result<(), Refusal> {
        let mut operation = wire::write_operation(&write, true);
        if let StateOperation::Write { progress, .. } = &mut operation {
            progress.given_up = counts.given_up;
            progress.removed_unread = counts.removed_unread;
        }
        self.ask_one(key, operation).await.map(drop)
    }

    async fn ask_one(&self, key: &ShareStateKey, operation: StateOperation) -> StateAnswer {
        let mut answers = self.ask(vec![(key.clone(), operation)]).await;
        answers.pop_first().map_or_else(|| Err(unavailable()), |(_, answer)| answer)
    }

    /// Returns a response for each request. All requests must be of one group and one kind, and about different keys. They are
    /// retried while their coordinator moves, loads or cannot be reached.
    pub(crate) async fn ask(&self, mut open: Vec<StateRequest>) -> StateAnswers {
        let env = &self.shares.env;
        let metadata = &self.shares.metadata;
        let deadline = env.now() + RETRIES_MAX;
        let mut pause = FIRST_PAUSE;
        let mut images = metadata.watch_image();
        let mut answers = StateAnswers::new();
        while !open.is_empty() {
            images.mark_unchanged();
            let image = metadata.image();
            let mut got = self.attempt(&image, &open).await;
            let is_last = env.now() >= deadline || self.shares.is_stopped();
            open.retain(|(key, _)| {
                let place = (key.topic_id, key.partition);
                let answer = got.remove(&place).unwrap_or_else(|| Err(unavailable()));
                let answer = answer.map_err(|refusal| {
                    if is_elsewhere(refusal.code) { unavailable() } else { refusal }
                });
                let may_pass = answer.as_ref().is_err_and(|refusal| match refusal.code {
                    // Retry if this node knows the partition: the coordinator's metadata then merely lags behind.
                    ErrorCode::UnknownTopicOrPartition => {
                        image.topics.partition(place.0, place.1).is_some()
                    }
                    code => is_elsewhere(code),
                });
                answers.insert(place, answer);
                may_pass
            });
            if open.is_empty() || is_last {
                break;
            }
            let _changed_or_not = env.timeout(pause, images.changed()).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
        answers
    }

    /// Asks each coordinator once. Keys whose coordinator cannot be reached get no response.
    async fn attempt(&self, image: &MetadataImage, questions: &[StateRequest]) -> StateAnswers {
        let Some(topic) = image.topics.get(ShareStates::TOPIC) else {
            // Create the state topic, so that the next attempt finds it.
            let _created_or_not = self.shares.prepare(self.own_id).await;
            return StateAnswers::new();
        };
        let mut by_broker: BTreeMap<i32, (i32, Vec<StateRequest>)> = BTreeMap::new();
        for question in questions {
            let index = partition_of(&question.0.to_string(), topic.partitions.len());
            let Some(shard) = topic.partitions.get(&index) else { continue };
            by_broker.entry(shard.leader).or_insert((index, Vec::new())).1.push(question.clone());
        }
        let asks = by_broker.into_iter().map(|(broker, (lane, questions))| async move {
            if broker == self.own_id {
                return Some(self.shares.answer(questions).await);
            }
            let connection = self.peers.connection(broker, lane.into()).await?;
            let time_limit = ShareStates::commit_limit(&self.shares.config.get());
            send(&connection, &questions, time_limit).await
        });
        join_all(asks).await.into_iter().flatten().flatten().collect_map()
    }
}

async fn send<E: Env>(
    connection: &Connection<E>,
    questions: &[StateRequest],
    time_limit: Duration,
) -> Option<StateAnswers> {
    macro_rules! call {
        ($request:ident) => {
            $request::answers(connection.call(&$request::asking(questions), time_limit).await.ok()?)
        };
    }
    Some(match questions.first()?.1 {
        StateOperation::Initialize { .. } => call!(InitializeShareGroupStateRequest),
        StateOperation::Read { .. } => call!(ReadShareGroupStateRequest),
        StateOperation::Write { .. } => call!(WriteShareGroupStateRequest),
        StateOperation::Delete { .. } => call!(DeleteShareGroupStateRequest),
        StateOperation::Summarize => call!(ReadShareGroupStateSummaryRequest),
    })
}

fn is_elsewhere(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
    )
}

fn unavailable() -> Refusal {
    Refusal::new(ErrorCode::CoordinatorNotAvailable, "The share coordinator is not available.")
}
