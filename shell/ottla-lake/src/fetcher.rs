//! Sends the fetches for one topic, one to each leader.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::copying::walk::{ConnectionIdentity, fetch_unthrottled_by_version};
use ottla_client::{Client, Error, Lane, Result, Target};
use ottla_env::Env;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::context::LeaderTurns;

pub(crate) struct TopicFetcher<'a, E: Env> {
    pub(crate) client: &'a Client<E>,
    pub(crate) turns: &'a LeaderTurns,
    pub(crate) name: &'a Str,
    pub(crate) id: Uuid,
    /// The id and the epoch of each partition's leader.
    pub(crate) leaders: Vec<(i32, i32)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FetchKind {
    /// It does not wait, and gets at most one batch from each leader.
    Poll,
    Read,
}

pub(crate) struct WantedPartition {
    pub(crate) index: usize,
    pub(crate) offset: i64,
    pub(crate) last_epoch: i32,
}

/// A log can lose records only with a new leader epoch or a restart, and each of these changes this value.
pub(crate) type LeaderSession = (ConnectionIdentity, i32);

impl<E: Env> TopicFetcher<'_, E> {
    pub(crate) async fn fetch(
        &self,
        wanted: Vec<WantedPartition>,
        kind: FetchKind,
    ) -> Vec<(usize, Result<(PartitionData, LeaderSession)>)> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        wanted
            .into_iter()
            .for_each(|one| by_leader.entry(self.leaders[one.index].0).or_default().push(one));
        let max_bytes =
            if kind == FetchKind::Poll { 1 } else { FETCH_BYTES / by_leader.len().max(1) as i32 };
        let fetches = by_leader.into_iter().map(async |(leader, wanted)| {
            let mut answers = tokio::select! {
                biased;
                error = self.until_fenced(leader, wanted[0].index) => Err(error),
                answers = self.ask(leader, |version| self.request(&wanted, kind, max_bytes, version)) => answers,
            };
            Vec::from_iter(wanted.iter().map(|&WantedPartition { index, .. }| {
                let outcome = answers.as_mut().map_err(|error| error.clone()).and_then(|(all, connection)| match all.remove(&index) {
                    None => Err(self.failure(index, ErrorCode::LeaderNotAvailable.code())),
                    Some(answer) if answer.error_code != 0 => Err(self.failure(index, answer.error_code)),
                    Some(answer) => Ok((answer, (connection.clone(), self.leaders[index].1))),
                });
                (index, outcome)
            }))
        });
        join_all(fetches).await.into_iter().flatten().collect()
    }

    async fn ask(
        &self,
        leader: i32,
        request: impl Fn(i16) -> FetchRequest,
    ) -> Result<(BTreeMap<usize, PartitionData>, ConnectionIdentity)> {
        let turn = Rc::clone(self.turns.borrow_mut().entry(leader).or_default());
        let _guard = turn.lock().await;
        let target = Target::Broker(leader);
        let connection = ConnectionIdentity::of(self.client, target, FETCH_LANE).await?;
        let response =
            fetch_unthrottled_by_version(self.client, (target, FETCH_LANE), true, request).await?;
        Error::check(response.error_code, || format!("read {}", self.name), None)?;
        let answers = response.responses.into_iter().flat_map(|topic| topic.partitions);
        Ok((answers.map(|one| (one.partition_index as usize, one)).collect(), connection))
    }

    /// The cluster fences a broker that hangs long before a fetch from it would time out.
    async fn until_fenced(&self, leader: i32, index: usize) -> Error {
        while self.client.cluster().brokers.contains_key(&leader) {
            self.client.env().sleep(FETCH_WAIT).await;
        }
        self.failure(index, ErrorCode::LeaderNotAvailable.code())
    }

    pub(crate) fn failure(&self, index: usize, code: i16) -> Error {
        Error::answer(code, format!("read {}-{index}", self.name), None)
    }

    fn request(
        &self,
        wanted: &[WantedPartition],
        kind: FetchKind,
        max_bytes: i32,
        version: i16,
    ) -> FetchRequest {
        let partitions = wanted.iter().map(|one| FetchPartition {
            partition: one.index as i32,
            current_leader_epoch: self.leaders[one.index].1,
            fetch_offset: one.offset,
            last_fetched_epoch: if version >= LAST_FETCHED_EPOCH_VERSION {
                one.last_epoch
            } else {
                -1
            },
            partition_max_bytes: max_bytes.min(PARTITION_BYTES),
            ..Default::default()
        });
        FetchRequest {
            max_wait_ms: if kind == FetchKind::Poll { 0 } else { FETCH_WAIT.as_millis() as i32 },
            min_bytes: 1,
            max_bytes,
            isolation_level: READ_COMMITTED,
            topics: vec![FetchTopic {
                topic: self.name.clone(),
                topic_id: self.id,
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }
}

const FETCH_LANE: Lane = Lane(2);
pub(crate) const FETCH_WAIT: Duration = Duration::from_secs(1);
const FETCH_BYTES: i32 = 4 << 20;
pub(crate) const PARTITION_BYTES: i32 = 1 << 20;
const LAST_FETCHED_EPOCH_VERSION: i16 = 12;
const READ_COMMITTED: i8 = 1;
