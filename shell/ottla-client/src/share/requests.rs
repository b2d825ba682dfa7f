//! The consumer's requests: fetches, acknowledgements, metadata and the end of its sessions.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use ottla_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use ottla_protocol::{Request, Uuid};
use ottla_trees::CollectTree;

use super::answers::ShareAnswer;
use super::session::{LeaderSession, NamedPartitions};
use super::{ShareAcquireMode, ShareConsumer};
use crate::client::Target;
use crate::connection::Connection;
use crate::error::{Error, Result};

/// The epoch that closes a session.
const CLOSE: i32 = -1;

impl<E: Env> ShareConsumer<E> {
    /// Sends the next acknowledgements of each session that is free.
    pub(super) fn send_acks(&mut self) {
        for (broker, session) in &mut self.sessions {
            while session.request.is_none() && !session.acks.is_empty() {
                let Some(connection) = session.connection.clone() else { break };
                let sent = session.acks.take_request();
                let is_renew_ack = sent.has_renewal_first();
                if is_renew_ack
                    && let refused @ Err(_) =
                        needs_second_version::<E, ShareAcknowledgeRequest>(&connection, "a renewal")
                {
                    self.outcomes.extend(sent.end(&refused));
                    continue;
                }
                let request = ShareAcknowledgeRequest {
                    group_id: Some(self.options.group.clone()),
                    member_id: Some(self.membership.member_id().clone()),
                    share_session_epoch: session.next_epoch(),
                    is_renew_ack,
                    topics: sent.topics(),
                    ..Default::default()
                };
                let broker = *broker;
                let answers = self.answer_sender.clone();
                session.sent = sent;
                session.expect_answer(self.client.env().now(), Duration::ZERO);
                // An acknowledgement may free the next record of a key, so no fetch should wait at another leader first.
                self.empty_fetches = 0;
                let client = self.client.clone();
                let acknowledging = async move {
                    connection.reauthenticate_if_due(client.security()).await?;
                    let answer = connection.call(&request, Duration::ZERO).await?;
                    let doing = || "acknowledge the record".to_owned();
                    Error::check(answer.error_code, doing, answer.error_message.as_deref())?;
                    Ok(answer)
                };
                session.request = Some(self.client.env().spawn("share-acknowledge", async move {
                    let _ = answers.send(ShareAnswer::Acknowledged(broker, acknowledging.await));
                }));
            }
        }
    }

    /// Asks the leaders for records. Returns when to call this again if no response comes before: `deadline` at the latest.
    pub(super) fn send_fetches(&mut self, limit: usize, deadline: MonoTime) -> MonoTime {
        let now = self.client.env().now();
        let mut by_leader = self.by_leader();
        let mut next = self.request_metadata().map_or(deadline, |at| at.min(deadline));
        by_leader.retain(|broker, _| {
            let trouble = self.sessions.get(broker).and_then(|session| session.trouble);
            let retry_at = trouble.map(|trouble| trouble.retry_at).filter(|at| *at > now);
            next = retry_at.map_or(next, |at| at.min(next));
            retry_at.is_none()
        });
        let mut wait = self.options.fetch_max_wait;
        if self.options.acquire_mode == ShareAcquireMode::RecordLimit {
            // A leader that hangs must not pause the partitions of the others.
            for (broker, session) in self.sessions.iter().filter(|(_, one)| one.request.is_some()) {
                if session.overdue_at <= now {
                    by_leader.remove(broker);
                } else {
                    next = next.min(session.overdue_at);
                }
            }
            if self.sessions.values().any(|one| one.is_fetching() && now < one.overdue_at) {
                return next;
            }
            // The leaders are asked in turn and divide the wait between them. No fetch waits until every leader has returned an
            // empty response.
            let count = by_leader.len();
            wait /= u32::try_from(count).unwrap_or(u32::MAX).max(1);
            if self.empty_fetches + 1 < count {
                wait = Duration::ZERO;
            }
            let mut later = by_leader.split_off(&self.last_asked.saturating_add(1));
            by_leader = later.pop_first().or_else(|| by_leader.pop_first()).collect_map();
        }
        for (broker, partitions) in by_leader {
            self.send_fetch(broker, partitions, limit, wait.min(deadline - now));
            let overdue_at = self.sessions.get(&broker).map(|session| session.overdue_at);
            next = overdue_at.filter(|at| *at > now).map_or(next, |at| at.min(next));
        }
        next
    }

    /// The assigned partitions of each leader.
    fn by_leader(&mut self) -> BTreeMap<i32, NamedPartitions> {
        let cluster = self.client.cluster();
        let (names, assigned) = self.membership.assignment();
        let topics: BTreeMap<Uuid, _> =
            names.iter().filter_map(|name| Some((cluster.topic(name)?.id, name))).collect_map();
        let mut by_leader: BTreeMap<i32, NamedPartitions> = BTreeMap::new();
        for (id, index) in assigned.iter() {
            match topics.get(id).and_then(|name| Some((*name, cluster.leader(name, *index)?.0))) {
                Some((name, leader)) => {
                    by_leader.entry(leader).or_default().insert((*id, *index), name.clone());
                }
                None => self.metadata.is_stale |= !self.metadata.is_under_way,
            }
        }
        by_leader
    }

    /// Looks up the leaders if that is needed. Returns the time of the next attempt if it is too early.
    fn request_metadata(&mut self) -> Option<MonoTime> {
        let now = self.client.env().now();
        let options = self.client.options();
        let need = &mut self.metadata;
        if !need.is_stale || need.is_under_way {
            return None;
        }
        if now < need.not_before {
            return Some(need.not_before);
        }
        let is_new_error = now.since(need.not_before) > options.retry_backoff_max;
        need.pause = if is_new_error {
            options.retry_backoff
        } else {
            (need.pause * 2).min(options.retry_backoff_max)
        };
        (need.is_stale, need.is_under_way, need.not_before) = (false, true, now + need.pause);
        let client = self.client.clone();
        let answers = self.answer_sender.clone();
        let (names, _) = self.membership.assignment();
        drop(self.client.env().spawn("share-metadata", async move {
            // After a failure the next fetch fails too, and reports it.
            let _ = client.request_metadata(Some(&names), false).await;
            let _ = answers.send(ShareAnswer::Metadata);
        }));
        None
    }

    fn send_fetch(
        &mut self,
        broker: i32,
        partitions: NamedPartitions,
        limit: usize,
        wait: Duration,
    ) {
        self.serial += 1;
        let session =
            self.sessions.entry(broker).or_insert_with(|| LeaderSession::new(self.serial));
        if session.request.is_some() {
            return;
        }
        let is_exact = self.options.acquire_mode == ShareAcquireMode::RecordLimit;
        let limit = i32::try_from(limit).unwrap_or(i32::MAX);
        let added = only_in(&partitions, &session.partitions).map(|(topic_id, indexes)| {
            let partition =
                |partition_index| FetchPartition { partition_index, ..Default::default() };
            FetchTopic {
                topic_id,
                partitions: indexes.into_iter().map(partition).collect(),
                ..Default::default()
            }
        });
        let forgotten = only_in(&session.partitions, &partitions).map(|(topic_id, partitions)| {
            ForgottenTopic { topic_id, partitions, ..Default::default() }
        });
        let request = ShareFetchRequest {
            group_id: Some(self.options.group.clone()),
            member_id: Some(self.membership.member_id().clone()),
            // Round up, because otherwise the last millisecond of a poll would be a busy loop.
            max_wait_ms: i32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: self.options.fetch_max_bytes,
            max_records: limit,
            batch_size: limit,
            share_acquire_mode: is_exact.into(),
            topics: added.collect(),
            forgotten_topics_data: forgotten.collect(),
            share_session_epoch: session.next_epoch(),
            ..Default::default()
        };
        (session.partitions, self.last_asked) = (partitions, broker);
        session.expect_answer(self.client.env().now(), wait);
        let client = self.client.clone();
        let lane = self.lane;
        let known = session.connection.clone();
        let fetching = async move {
            let connection = match known {
                Some(connection) => connection,
                None => client.connection(Target::Broker(broker), lane).await?,
            };
            if is_exact {
                needs_second_version::<E, ShareFetchRequest>(
                    &connection,
                    "an exact limit on records",
                )?;
            }
            connection.reauthenticate_if_due(client.security()).await?;
            let answer = connection.call(&request, wait).await?;
            let doing = || format!("fetch from broker {broker}");
            Error::check(answer.error_code, doing, answer.error_message.as_deref())?;
            Ok((connection, answer))
        };
        let answers = self.answer_sender.clone();
        session.request = Some(self.client.env().spawn("share-fetch", async move {
            let _ = answers.send(ShareAnswer::Fetched(broker, fetching.await));
        }));
    }

    /// Closes the sessions, which releases their records.
    pub(super) async fn close_sessions(&mut self) {
        // A fetch in flight may still acquire offsets without records (gaps), which must be acknowledged.
        while self.sessions.values().any(|session| session.request.is_some()) {
            self.next_answer().await;
            self.send_acks();
        }
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.options.group.clone()),
            member_id: Some(self.membership.member_id().clone()),
            share_session_epoch: CLOSE,
            ..Default::default()
        };
        for connection in
            Vec::from_iter(self.sessions.values().filter_map(|one| one.connection.clone()))
        {
            let _ = connection.call(&request, Duration::ZERO).await;
        }
    }
}

/// The partitions that `other` lacks, by topic.
fn only_in(
    one: &NamedPartitions,
    other: &NamedPartitions,
) -> impl Iterator<Item = (Uuid, Vec<i32>)> + use<> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for (id, index) in one.keys().filter(|partition| !other.contains_key(partition)) {
        topics.entry(*id).or_default().push(*index);
    }
    topics.into_iter()
}

fn needs_second_version<E: Env, R: Request>(connection: &Connection<E>, wish: &str) -> Result<()> {
    if connection.version_of::<R>()? >= 2 {
        return Ok(());
    }
    let api = R::NAME.to_owned();
    let address = connection.address().to_owned();
    Err(Error::Unsupported { api, address, reason: format!("{wish} needs Kafka 4.2 or later") })
}
