//! Fetches records from another replica, for a repair.
//!
//! A *gap* is a range of offsets in a log whose segment files are missing.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_log::{RepairError, TopicIdPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::private_fields::{PurgedEnd, TakesUncommitted};

use super::DirRepairs;
use crate::partition::gap_field;

/// Kafka's debugging replica id, with which a client may fetch from any replica. An Ottla broker also accepts a follower's
/// permission (ClusterAction) for it, and lists its gaps in the response.
pub const REPAIRING_REPLICA: i32 = -2;
/// First version of Fetch that names topics by id. Another topic of the same name may have other records in the same epoch.
const BY_ID: i16 = 13;
/// First version that has the replica's id in `replica_state`.
const WITH_REPLICA_STATE: i16 = 15;
/// The extra time that a fetch for a repair may take, in addition to the usual request timeout.
const ANSWER_MAX: Duration = Duration::from_secs(8);

pub(super) const DELETED: &str = "it has deleted these records, or has yet to get them";

pub(super) struct RepairFetch {
    /// The offsets that the other replica must have without a gap. The fetch itself begins at `from`.
    pub(super) offsets: Range<i64>,
    pub(super) from: i64,
    pub(super) max_bytes: u64,
    /// The leader epoch that the replica must have for the record before `from`, or -1.
    pub(super) last_epoch: i32,
    /// Asks an Ottla broker to return records up to its log end offset, and not only up to the high watermark.
    pub(super) takes_uncommitted: bool,
}

impl RepairFetch {
    pub(super) fn records(offsets: Range<i64>, max_bytes: u64) -> RepairFetch {
        RepairFetch {
            from: offsets.start,
            offsets,
            max_bytes,
            last_epoch: -1,
            takes_uncommitted: false,
        }
    }
}

pub(super) struct RepairResponse {
    pub(super) records: Bytes,
    pub(super) high_watermark: i64,
    pub(super) log_start: i64,
    /// Whether the other replica knows of no damage in its log, and has no missing records that it must still fetch.
    pub(super) is_whole: bool,
}

impl<E: Env> DirRepairs<E> {
    pub(super) async fn ask(
        &self,
        broker: i32,
        id: &TopicIdPartition,
        question: &RepairFetch,
    ) -> Result<RepairResponse, RepairError> {
        let silent = || RepairError::Unfit("no other replica answers");
        let connection = self.cluster.connection(broker).await.ok_or_else(silent)?;
        let version =
            connection.version_of::<FetchRequest>().ok().filter(|version| *version >= BY_ID);
        let request = request(
            id,
            question,
            version.ok_or(RepairError::Unfit("its broker does not know topic ids"))?,
        );
        let response = connection.call(&request, ANSWER_MAX).await.map_err(|_| silent())?;
        let answer = response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .next()
            .ok_or_else(silent)?;
        let Range { start, end } = question.offsets;
        let gaps = gap_field::read(&answer.unknown_tagged_fields);
        let unfit = match ErrorCode::from_code_or_unknown(answer.error_code) {
            _ if gaps.iter().any(|gap| gap.offsets.start < end && start < gap.offsets.end) => {
                "it lacks these records too"
            }
            ErrorCode::None if answer.diverging_epoch.epoch >= 0 => {
                "it has records of another leader there"
            }
            ErrorCode::None => {
                let high_watermark = answer.high_watermark;
                let log_start = answer.log_start_offset;
                let purged_end = PurgedEnd::among(&answer.unknown_tagged_fields);
                return Ok(RepairResponse {
                    is_whole: purged_end != Some(ottla_log::PURGED_AND_DAMAGED)
                        && gaps.iter().all(|gap| gap.is_accepted),
                    records: answer.records.unwrap_or_default(),
                    high_watermark,
                    log_start,
                });
            }
            ErrorCode::OffsetOutOfRange => DELETED,
            ErrorCode::TopicAuthorizationFailed => "its ACLs do not let this broker read the topic",
            ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError => {
                "it cannot read these records either"
            }
            _ => "it does not serve these records now",
        };
        Err(RepairError::Unfit(unfit))
    }
}

fn request(id: &TopicIdPartition, question: &RepairFetch, version: i16) -> FetchRequest {
    let max_bytes = i32::try_from(question.max_bytes).unwrap_or(i32::MAX).max(1);
    let partition = FetchPartition {
        partition: id.partition,
        fetch_offset: question.from,
        last_fetched_epoch: question.last_epoch,
        partition_max_bytes: max_bytes,
        ..FetchPartition::default()
    };
    let topics = vec![FetchTopic {
        topic_id: id.topic_id,
        partitions: vec![partition],
        ..FetchTopic::default()
    }];
    let unknown_tagged_fields =
        Vec::from_iter(question.takes_uncommitted.then(TakesUncommitted::field));
    let request =
        FetchRequest { max_bytes, topics, unknown_tagged_fields, ..FetchRequest::default() };
    if version < WITH_REPLICA_STATE {
        return FetchRequest { replica_id: REPAIRING_REPLICA, ..request };
    }
    FetchRequest {
        replica_state: ReplicaState { replica_id: REPAIRING_REPLICA, ..ReplicaState::default() },
        ..request
    }
}
