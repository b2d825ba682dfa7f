//! Sends the fetches for one topic, one to each leader.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::copying::walk::ConnectionIdentity;
use ottla_client::cursor::FetchPoint;
use ottla_client::fetching::{FetchAnswers, FetchPlan, PartitionFetch};
use ottla_client::{Client, Error, Lane, Result, Target, TopicPartition};
use ottla_env::Env;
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

/// A log can lose records only with a new leader epoch or a restart, and each of these changes this value.
pub(crate) type LeaderSession = (ConnectionIdentity, i32);

impl<E: Env> TopicFetcher<'_, E> {
    pub(crate) async fn fetch(
        &self,
        wanted: Vec<(usize, FetchPoint)>,
        kind: FetchKind,
    ) -> Vec<(usize, FetchPoint, Result<(PartitionData, LeaderSession)>)> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        wanted
            .into_iter()
            .for_each(|one| by_leader.entry(self.leaders[one.0].0).or_default().push(one));
        let max_bytes =
            if kind == FetchKind::Poll { 1 } else { FETCH_BYTES / by_leader.len().max(1) as i32 };
        let fetches = by_leader.into_iter().map(async |(leader, wanted)| {
            let plan = self.plan(&wanted, kind, max_bytes);
            let mut answers = tokio::select! {
                biased;
                error = self.until_fenced(leader, wanted[0].0) => Err(error),
                answers = self.ask(leader, &plan) => answers,
            };
            Vec::from_iter(wanted.iter().enumerate().map(|(at, &(index, point))| {
                let outcome = answers.as_mut().map_err(|error| error.clone()).and_then(
                    |(all, connection)| {
                        let missing = || self.failure(index, ErrorCode::LeaderNotAvailable.code());
                        Ok((
                            all[at].take().ok_or_else(missing)?,
                            (connection.clone(), self.leaders[index].1),
                        ))
                    },
                );
                (index, point, outcome)
            }))
        });
        join_all(fetches).await.into_iter().flatten().collect()
    }

    async fn ask(
        &self,
        leader: i32,
        plan: &FetchPlan,
    ) -> Result<(FetchAnswers, ConnectionIdentity)> {
        let turn = Rc::clone(self.turns.borrow_mut().entry(leader).or_default());
        let _guard = turn.lock().await;
        let target = Target::Broker(leader);
        let connection = ConnectionIdentity::of(self.client, target, FETCH_LANE).await?;
        Ok((self.client.fetch_unthrottled((target, FETCH_LANE), plan).await?, connection))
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

    fn plan(&self, wanted: &[(usize, FetchPoint)], kind: FetchKind, max_bytes: i32) -> FetchPlan {
        let partitions = wanted.iter().map(|&(index, point)| PartitionFetch {
            partition: TopicPartition::new(self.name.clone(), index as i32),
            topic_id: self.id,
            leader_epoch: self.leaders[index].1,
            point,
            max_bytes: max_bytes.min(PARTITION_BYTES),
        });
        let max_wait = if kind == FetchKind::Poll { Duration::ZERO } else { FETCH_WAIT };
        FetchPlan { max_wait, ..FetchPlan::new(partitions.collect(), max_bytes) }
    }
}

const FETCH_LANE: Lane = Lane(2);
pub(crate) const FETCH_WAIT: Duration = Duration::from_secs(1);
const FETCH_BYTES: i32 = 4 << 20;
pub(crate) const PARTITION_BYTES: i32 = 1 << 20;
