//! A fetcher's connection to its leader, with the fetch session on it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Connection, Error};
use ottla_env::Env;
use ottla_log::LivelockDetector;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::ReplicaState;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use ottla_protocol::private_fields::SlowFollowerDisk;
use ottla_replica::FetchPoint;

use super::Fetchers;
use super::problems::FetchProblems;
use super::schedule::{DueFetch, FetchSchedule};
use super::session::{FetcherParams, FollowerSession};
use crate::partition::registry::HostedPartition;

/// ListOffsets timestamps that ask for the end and the start of a log.
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
/// The timestamp that asks for the last offset in the tier.
pub(super) const LATEST_TIERED: i64 = -5;
/// First version of Fetch with `replica_state`, which has the follower's broker epoch.
const WITH_REPLICA_STATE: i16 = 15;
/// Value of the field `replica_id` from version 15 on.
const NO_REPLICA: i32 = -1;

/// The leader's response to a fetch.
pub(super) struct ReceivedFetch {
    pub(super) response: FetchResponse,
    pub(super) version: i16,
    /// The buffer of the whole response. The records of all partitions are slices of it.
    pub(super) frame: Bytes,
}

/// The connection and session of one fetcher.
pub(super) struct LeaderConnection<E: Env> {
    connection: Option<Arc<Connection<E>>>,
    pub(super) session: FollowerSession,
    pub(super) problems: FetchProblems,
    /// Detects a livelock. It has the partitions that the last response truncated, and the positions from which they were fetched.
    livelock: LivelockDetector<Vec<(String, FetchPoint)>>,
}

impl<E: Env> LeaderConnection<E> {
    pub(super) fn closed() -> LeaderConnection<E> {
        LeaderConnection {
            connection: None,
            session: FollowerSession::default(),
            problems: FetchProblems::default(),
            livelock: LivelockDetector::new(),
        }
    }

    /// Notes which partitions were truncated because of the last response, and from which positions they had been fetched. After a
    /// truncation the next fetch follows without a pause. If the same truncations keep repeating, the fetcher is in a livelock, and
    /// the node is failed.
    pub(super) fn note_cuts(&mut self, env: &E, leader: i32, cuts: Vec<(String, FetchPoint)>) {
        if cuts.is_empty() {
            return self.livelock.reset();
        }
        // A livelock fails the node, which also ends this task.
        let _goes_on =
            self.livelock.note(env, cuts, || format!("the fetcher from broker {leader}"));
    }

    pub(super) fn close(&mut self) {
        self.connection = None;
        self.session.forget();
    }

    /// Fetches all partitions in the plan.
    pub(super) async fn fetch(
        &mut self,
        fetchers: &Fetchers<E>,
        leader: i32,
        plan: &FetchSchedule<DueFetch<E>>,
    ) -> Result<ReceivedFetch, Error> {
        let connection = self.connected(fetchers, leader).await?;
        let version = connection.version_of::<FetchRequest>()?;
        let config = fetchers.config.get();
        let settings = &config.replication;
        let me = fetchers.node_wide.me();
        let wait_ms = plan.next_ms.map(|next_ms| next_ms - fetchers.node_wide.now_ms());
        let mut request = FetchRequest {
            max_wait_ms: max_wait_ms(settings.replica_fetch_wait_max_ms, wait_ms),
            min_bytes: settings.replica_fetch_min_bytes,
            max_bytes: settings.replica_fetch_response_max_bytes,
            ..FetchRequest::default()
        };
        if version >= WITH_REPLICA_STATE {
            if fetchers.has_slow_disk(config.ottla.replica_delay_max_ms) {
                request.unknown_tagged_fields.push(SlowFollowerDisk::field());
            }
            request.replica_id = NO_REPLICA;
            request.replica_state = ReplicaState {
                replica_id: me.id,
                replica_epoch: me.broker_epoch,
                ..ReplicaState::default()
            };
        } else {
            request.replica_id = me.id;
        }
        // A partition's records are appended in one piece. If that were too large for a small write-ahead log, each retry would
        // fetch the same records and fail again.
        let limits =
            fetchers.data_dirs.iter().filter_map(|dir| dir.append_bytes_max().try_into().ok());
        let partition_max_bytes = limits.fold(settings.replica_fetch_max_bytes, i32::min);
        let params = FetcherParams { version, partition_max_bytes };
        self.session.ask(&mut request, plan, &params);
        let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
        let (response, frame) = connection.call_with_frame(&request, max_wait).await?;
        if response.error_code == 0 {
            self.session.answered(response.session_id);
        } else {
            self.session.forget();
        }
        Ok(ReceivedFetch { response, version, frame })
    }

    /// Asks the leader for the start and end offset of its log.
    pub(super) async fn bounds(
        &mut self,
        fetchers: &Fetchers<E>,
        leader: i32,
        partition: &HostedPartition<E>,
        leader_epoch: i32,
    ) -> Result<(i64, i64), Error> {
        let (log_start, _) =
            self.offset(fetchers, leader, partition, leader_epoch, EARLIEST).await?;
        let (log_end, _) = self.offset(fetchers, leader, partition, leader_epoch, LATEST).await?;
        Ok((log_start, log_end))
    }

    /// Asks the leader for an offset, and the leader epoch there.
    pub(super) async fn offset(
        &mut self,
        fetchers: &Fetchers<E>,
        leader: i32,
        partition: &HostedPartition<E>,
        leader_epoch: i32,
        timestamp: i64,
    ) -> Result<(i64, i32), Error> {
        let connection = self.connected(fetchers, leader).await?;
        let requested = ListOffsetsPartition {
            partition_index: partition.index(),
            current_leader_epoch: leader_epoch,
            timestamp,
            ..ListOffsetsPartition::default()
        };
        let topic = ListOffsetsTopic {
            name: partition.topic().clone(),
            partitions: vec![requested],
            ..ListOffsetsTopic::default()
        };
        let request = ListOffsetsRequest {
            replica_id: fetchers.node_wide.node_id(),
            topics: vec![topic],
            ..ListOffsetsRequest::default()
        };
        let response: ListOffsetsResponse = connection.call(&request, Duration::ZERO).await?;
        let answer = response.topics.first().and_then(|topic| topic.partitions.first());
        match answer {
            Some(answer) if answer.error_code == 0 => Ok((answer.offset, answer.leader_epoch)),
            Some(answer) => {
                let code = ErrorCode::from_code_or_unknown(answer.error_code);
                Err(Error::Invalid(format!("the leader answered {code}")))
            }
            None => Err(Error::Invalid(
                "the leader's response lacks the requested partition".to_owned(),
            )),
        }
    }

    async fn connected(
        &mut self,
        fetchers: &Fetchers<E>,
        leader: i32,
    ) -> Result<Arc<Connection<E>>, Error> {
        if let Some(connection) = self.connection.as_ref().filter(|known| !known.is_spent()) {
            return Ok(Arc::clone(connection));
        }
        self.close();
        let Some(address) = fetchers.address(leader) else {
            let what = format!(
                "broker {leader} has no listener for other brokers (inter.broker.listener.name)"
            );
            return Err(Error::Invalid(what));
        };
        let options = fetchers.client_options();
        let opened = fetchers.security.connect(&fetchers.env, &address, &options);
        let connection = Arc::new(opened.await?.verify_broker(&fetchers.cluster_id, leader).await?);
        self.connection = Some(Arc::clone(&connection));
        Ok(connection)
    }
}

/// Returns the fetch's `max_wait_ms`. If the fetch omits a partition because of a backoff or a throttle, the wait ends no later
/// than that, because producers may be waiting for the partition to be replicated.
fn max_wait_ms(usual: i32, wait_ms: Option<i64>) -> i32 {
    let wait_ms = wait_ms.and_then(|wait| i32::try_from(wait).ok());
    wait_ms.map_or(usual, |wait| usual.min(wait.max(1)))
}
