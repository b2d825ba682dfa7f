//! Asks the leaders of a view's partitions for their offsets: whenever a fresh read waits, and at least once a second.
//!
//! A "view" is the node's in-memory table with the latest record of each key of a compacted topic. Its "load" is the first read of
//! the topic from the beginning. A "fresh" read must see all writes that were acknowledged before it, while a "stale" read only
//! needs the load to be complete. A "round" is one ListOffsets query for all partitions.

use std::convert::Infallible;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_client::cursor::{CursorEvent, CursorOptions, LogPosition, PartitionCursor};
use ottla_client::offsets::FoundOffset;
use ottla_client::partition_reader::PartitionReader;
use ottla_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::error::HttpError;
use ottla_http::started::StartedNode;
use ottla_http::work;

use super::progress::{PartitionProgress, Round};
use super::registry::ViewRegistry;
use super::topic_view::TopicView;
use crate::leadership::TopicLeaders;
use crate::topics;

/// The reason why a view stops following its topic: it must be rebuilt from the beginning, or it must end.
pub(super) enum Interruption {
    /// The view must be rebuilt, because it may have records that the log no longer has. The text says why.
    Reload(String),
    End(HttpError),
}

impl From<HttpError> for Interruption {
    fn from(error: HttpError) -> Interruption {
        Interruption::End(error)
    }
}

enum RoundFailure {
    /// A leader has not responded, or has returned an error. The next round may succeed.
    Unanswered(String),
    Interrupted(Interruption),
}

impl From<ottla_client::Error> for RoundFailure {
    fn from(error: ottla_client::Error) -> RoundFailure {
        RoundFailure::Unanswered(error.to_string())
    }
}

pub(super) struct LeaderWatch<'a> {
    pub(super) node: &'a StartedNode,
    pub(super) registry: &'a ViewRegistry,
    pub(super) view: &'a TopicView,
    pub(super) admin: Admin<OsEnv>,
    /// Tells the loader that the leaders answer again after a timeout, so that it replaces its connections too.
    pub(super) has_reconnected: &'a AtomicBool,
}

impl LeaderWatch<'_> {
    pub(super) async fn run(&mut self) -> Result<Infallible, Interruption> {
        let env = &self.node.env;
        let mut answered_at = env.now();
        let mut upkeep_at = env.now();
        let mut leaders = TopicLeaders::new(self.node, &self.view.topic.name);
        let mut has_timed_out = false;
        loop {
            let outcome = env.timeout(ROUND_MAX, self.round_with(&mut leaders)).await;
            if outcome.is_err() {
                has_timed_out = true;
                // After a network outage, a stalled connection would wait for TCP's back-off.
                self.node.replace_client(&HttpCaller::view_reader());
                self.admin = Admin::new(self.node.client(&HttpCaller::view_reader()));
            }
            let cause = match outcome.unwrap_or_else(|_| Err(self.timeout_failure())) {
                Ok(()) => None,
                Err(RoundFailure::Unanswered(cause)) => Some(cause),
                Err(RoundFailure::Interrupted(interruption)) => return Err(interruption),
            };
            if env.now() >= upkeep_at {
                upkeep_at = env.now() + ROUND_INTERVAL;
                self.registry.end_if_idle(self.view, env.now());
                // Wake the streams, so that they check their permissions again.
                self.view.changed.send_replace(());
            }
            let Some(cause) = cause else {
                answered_at = env.now();
                self.has_reconnected.fetch_or(std::mem::take(&mut has_timed_out), SeqCst);
                let _is_due = env.timeout(ROUND_INTERVAL, self.view.round_wanted.notified()).await;
                continue;
            };
            // End the view if the leaders stay silent, or its streams would seem healthy although they get no updates.
            if env.now().since(answered_at) >= UNANSWERED_MAX {
                let text = format!("cannot follow topic \"{}\": {cause}", self.view.topic.name);
                return Err(HttpError::new(503, text).into());
            }
            self.view.state.write().leader_fault = Some(cause);
            self.admin.client().forget(&self.view.topic.name);
            env.sleep(RETRY_PAUSE).await;
        }
    }

    /// Runs a round, and gives it up when the node's metadata has a new leader.
    async fn round_with(&self, leaders: &mut TopicLeaders) -> Result<(), RoundFailure> {
        let change = async {
            while !leaders.update(self.node) {
                self.node.env.sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            () = change => Err(self.timeout_failure()),
            outcome = self.round() => outcome,
        }
    }

    /// Fails unless the client has asked the leaders that the node's metadata names.
    fn check_leaders(&self) -> Result<(), RoundFailure> {
        let name = &self.view.topic.name;
        let asked = self.admin.client().cluster();
        let image = self.node.gateway.image();
        let mut partitions =
            image.topics.get(name).into_iter().flat_map(|topic| topic.partitions.iter());
        match partitions.find(|(index, known)| {
            asked.leader(name, **index).is_none_or(|(leader, _)| leader != known.leader)
        }) {
            Some((index, _)) => Err(RoundFailure::Unanswered(format!(
                "the leader of partition {index} is changing"
            ))),
            None => Ok(()),
        }
    }

    async fn round(&self) -> Result<(), RoundFailure> {
        let number = self.view.last_round.fetch_add(1, SeqCst) + 1;
        let began_at = self.node.env.now();
        let topic = topics::current(self.node, &self.view.topic);
        let count = topic.map_err(|error| RoundFailure::Interrupted(error.into()))?.partitions;
        let (starts, ends) = tokio::try_join!(
            biased;
            self.list(count, OffsetSpec::Earliest, Isolation::ReadUncommitted),
            self.list(count, OffsetSpec::Latest, Isolation::ReadUncommitted),
        )?;
        self.check_leaders()?;
        let known = self.view.state.read().progress.partitions.clone();
        for (index, (own, end)) in known.iter().zip(&ends).enumerate() {
            if own.leader_epoch != end.leader_epoch {
                self.check_truncation(index, end.leader_epoch).await?;
            }
        }
        // In the first round, find the offsets up to which the view must read before it serves any request. These are the last
        // stable offsets, so that an open transaction does not block requests that accept stale data.
        let mut load_ends = Vec::new();
        if known.is_empty() {
            load_ends = self.list(count, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        }

        let mut guard = self.view.state.write();
        let state = &mut *guard;
        let partitions = &mut state.progress.partitions;
        let mut has_start_moved = false;
        for (index, (start, end)) in starts.iter().zip(&ends).enumerate() {
            match partitions.get_mut(index) {
                Some(own) => {
                    has_start_moved |= start.offset > own.log_start_offset;
                    own.log_start_offset = own.log_start_offset.max(start.offset);
                    own.leader_epoch = end.leader_epoch;
                }
                None => partitions.push(PartitionProgress {
                    position: LogPosition::at(start.offset),
                    load_end: load_ends.get(index).map_or(0, |end| end.offset),
                    log_start_offset: start.offset,
                    leader_epoch: end.leader_epoch,
                    open_transaction_offset: None,
                }),
            }
        }
        if has_start_moved {
            let log_start_offset = |index: i32| partitions[index as usize].log_start_offset;
            let last_change = state.keys.last_change();
            work::aside(true, || state.keys.expire(log_start_offset));
            self.view.subscribers.announce(&state.keys, last_change);
        }
        let high_watermarks = ends.iter().map(|end| end.offset).collect();
        state.progress.add_round(Round { number, began_at, high_watermarks });
        state.progress.complete_rounds();
        state.leader_fault = None;
        drop(guard);
        self.view.progressed.send_replace(());
        Ok(())
    }

    /// One offset for each partition, in order.
    async fn list(
        &self,
        partitions: i32,
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Vec<FoundOffset>, RoundFailure> {
        let partition = |index| (TopicPartition::new(&self.view.topic.name, index), spec);
        let wanted = Vec::from_iter((0..partitions).map(partition));
        Ok(self.admin.list_offsets(&wanted, isolation).await?.into_values().collect())
    }

    /// Checks that the log of a new leader has all that the view has read (KIP-320).
    ///
    /// After an unclean election, the new leader may lack records, and give their offsets to others. The loader's consumer finds
    /// that out with its next fetch. But a view that is ahead of the new log would complete this round before, and serve values that
    /// no longer exist as fresh.
    async fn check_truncation(&self, index: usize, new_epoch: i32) -> Result<(), RoundFailure> {
        let partition = TopicPartition::new(&self.view.topic.name, index as i32);
        let Some(own) = self.view.state.read().progress.partitions.get(index).copied() else {
            return Ok(());
        };
        if new_epoch < own.leader_epoch {
            return Err(RoundFailure::Unanswered(format!(
                "a former leader of {partition} answers"
            )));
        }
        let leader = self.leader_of(partition.partition).unwrap_or(-1);
        let mut cursor = PartitionCursor::new(own.position, CursorOptions::default());
        cursor.set_compacted(true);
        let mut reader =
            PartitionReader::new(partition.clone(), self.view.topic.id, new_epoch, cursor);
        let event = self.admin.client().check_position(leader, &mut reader).await?;
        if matches!(event, CursorEvent::Divergence(_) | CursorEvent::Unproven { .. }) {
            let cause = format!("the new leader of {partition} may lack records");
            return Err(RoundFailure::Interrupted(Interruption::Reload(cause)));
        }
        Ok(())
    }

    fn leader_of(&self, index: i32) -> Option<i32> {
        let image = self.node.gateway.image();
        let partition = image.topics.get(&self.view.topic.name)?.partitions.get(&index)?;
        partition.has_leader().then_some(partition.leader)
    }

    fn timeout_failure(&self) -> RoundFailure {
        let count =
            topics::current(self.node, &self.view.topic).map_or(0, |topic| topic.partitions);
        RoundFailure::Unanswered(match (0..count).find(|index| self.leader_of(*index).is_none()) {
            Some(index) => format!("partition {index} has no leader"),
            None => "a leader does not answer".to_owned(),
        })
    }
}

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for one round of ListOffsets. It is shorter than a request's wait for the view, so that the request's error can
/// name the cause.
const ROUND_MAX: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const UNANSWERED_MAX: Duration = Duration::from_secs(30);
