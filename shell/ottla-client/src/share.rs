//! Takes records from topics as from a queue, together with the other members of a share group (KIP-932).
//!
//! The leader locks each record for one member. The member accepts, releases or rejects it; nothing is acknowledged
//! by itself. Requests run in tasks of their own, so [`ShareConsumer::poll`] and [`ShareConsumer::commit`] may be
//! cancelled at any moment.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;
use ottla_trees::CollectTree;
use tokio::sync::mpsc;

use crate::client::{Client, Lane};
use crate::error::{Error, Result};

mod record;
mod acks;
mod acquired;
mod member;
mod session;
mod answers;
mod requests;
#[doc(hidden)]
pub mod lease;

pub use record::{AckOutcome, LockedRecord, ShareAck};

use acks::QueuedAck;
use answers::ShareAnswer;
use member::ShareMembership;
use session::LeaderSession;

/// The settings of a [`ShareConsumer`]. The start offset, the isolation level and the lock's duration are settings of the
/// group.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ShareConsumerOptions {
    /// The id of the share group.
    pub group: Str,
    /// The maximum number of records that one fetch asks for.
    pub poll_records_max: usize,
    /// Whether a poll may return more records than `poll_records_max`.
    pub acquire_mode: ShareAcquireMode,
    /// The maximum number of bytes in one fetch response. A larger first batch is still returned.
    pub fetch_max_bytes: i32,
    /// Longest wait of a fetch. An acknowledgement for the same broker waits until the fetch has ended.
    pub fetch_max_wait: Duration,
    /// After this long without a poll or a commit, the member leaves its partitions to the other members until it polls or commits
    /// again.
    pub idle_max: Duration,
    /// The member's rack (`client.rack`), which is reported to the coordinator.
    pub rack: Option<Str>,
    /// A topic that is new to the group starts at its first record, unless the group sets `share.auto.offset.reset`. So
    /// does a topic that is deleted and created again. Apache Kafka ignores this.
    pub starts_at_beginning: bool,
}

impl ShareConsumerOptions {
    /// The default settings for a member of this group.
    pub fn new(group: impl Into<Str>) -> ShareConsumerOptions {
        ShareConsumerOptions {
            group: group.into(),
            poll_records_max: 500,
            acquire_mode: ShareAcquireMode::default(),
            fetch_max_bytes: 50 << 20,
            fetch_max_wait: Duration::from_millis(500),
            idle_max: Duration::from_secs(300),
            rack: None,
            starts_at_beginning: false,
        }
    }
}

/// How strictly a poll keeps its limit on records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ShareAcquireMode {
    /// All leaders are asked at once, and each rounds the limit up to the end of a batch. This is the fastest.
    #[default]
    BatchOptimized,
    /// One leader is asked at a time, for exactly the limit (KIP-1206). This suits slow work. A leader that answers over a second
    /// late is skipped, and its records come with a later poll. Needs Kafka 4.2.
    RecordLimit,
}

/// A member of a share group.
pub struct ShareConsumer<E: Env> {
    client: Client<E>,
    options: ShareConsumerOptions,
    lane: Lane,
    membership: ShareMembership<E>,
    sessions: BTreeMap<i32, LeaderSession<E>>,
    /// The records that were acquired and not yet returned to the application.
    records: VecDeque<LockedRecord>,
    outcomes: VecDeque<AckOutcome>,
    /// An error that the next poll returns.
    failure: Option<Error>,
    /// The results of finished requests. The channel is unbounded, but holds at most one result for each session and one for
    /// metadata.
    answers: mpsc::UnboundedReceiver<ShareAnswer<E>>,
    answer_sender: mpsc::UnboundedSender<ShareAnswer<E>>,
    metadata: MetadataNeed,
    /// The broker that was last asked for records, and the number of fetches in a row that brought none.
    last_asked: i32,
    empty_fetches: usize,
    /// The counter from which sessions and locks get their numbers.
    serial: u64,
    lock_duration: Option<Duration>,
}

/// Whether the leaders must be looked up again.
struct MetadataNeed {
    is_stale: bool,
    is_under_way: bool,
    not_before: MonoTime,
    pause: Duration,
}

impl<E: Env> ShareConsumer<E> {
    /// Creates a consumer. It joins its group when it subscribes.
    pub fn new(client: Client<E>, options: ShareConsumerOptions) -> ShareConsumer<E> {
        let (answer_sender, answers) = mpsc::unbounded_channel();
        let not_before = client.env().now();
        let pause = client.options().retry_backoff;
        ShareConsumer {
            lane: client.new_lane(),
            membership: ShareMembership::new(client.clone(), &options),
            client,
            options,
            sessions: BTreeMap::new(),
            records: VecDeque::new(),
            outcomes: VecDeque::new(),
            failure: None,
            answers,
            answer_sender,
            metadata: MetadataNeed { is_stale: false, is_under_way: false, not_before, pause },
            last_asked: -1,
            empty_fetches: 0,
            serial: 0,
            lock_duration: None,
        }
    }

    /// Takes records from these topics, in place of earlier ones. A topic need not exist yet.
    pub fn subscribe(&mut self, topics: impl IntoIterator<Item = impl Into<Str>>) {
        self.membership.subscribe(topics.into_iter().map(Into::into).collect_set());
    }

    /// Leaves the group, so that the other members get this one's partitions. The records at hand stay locked, and can be
    /// renewed and acknowledged. A poll may still return those of a fetch that was under way.
    pub fn unsubscribe(&mut self) {
        self.membership.subscribe(Default::default());
    }

    /// The id under which the group lists this member.
    pub fn member_id(&self) -> &Str {
        self.membership.member_id()
    }

    /// How long a lock lasts, as the last response with records said. Renew a record well within this time.
    pub fn lock_duration(&self) -> Option<Duration> {
        self.lock_duration
    }

    /// Waits up to `timeout` for records. It first sends the acknowledgements that no commit has sent.
    ///
    /// # Errors
    /// If the group or a leader refuses the member, a batch cannot be read, or a failure has lasted for the API timeout.
    /// The consumer stays usable.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<LockedRecord>> {
        self.poll_up_to(self.options.poll_records_max, timeout).await
    }

    /// Like [`ShareConsumer::poll`] with another limit, such as the number of idle workers.
    ///
    /// # Errors
    /// Those of [`ShareConsumer::poll`].
    pub async fn poll_up_to(
        &mut self,
        limit: usize,
        timeout: Duration,
    ) -> Result<Vec<LockedRecord>> {
        // A longer time could overflow the clock.
        const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
        let env = self.client.env().clone();
        let deadline = env.now() + timeout.min(YEAR);
        let mut is_first = true;
        self.trim_outcomes();
        loop {
            self.membership.note_activity();
            self.take_answers();
            let is_exact = self.options.acquire_mode == ShareAcquireMode::RecordLimit;
            if is_exact {
                self.release_stale();
            }
            self.send_acks();
            if !self.records.is_empty() || limit == 0 {
                // The locks are already running out, so records beyond the limit are returned too, unless the caller wants an exact
                // number.
                let count = if is_exact || limit == 0 { limit } else { usize::MAX };
                return Ok(self.records.drain(..count.min(self.records.len())).collect());
            }
            if let Some(error) = self.failure.take().or_else(|| self.membership.take_failure()) {
                return Err(error);
            }
            if !std::mem::take(&mut is_first) && env.now() >= deadline {
                return Ok(Vec::new());
            }
            let next =
                self.send_fetches(limit, deadline).min(env.now() + self.options.idle_max / 2);
            tokio::select! {
                biased;
                Some(answer) = self.answers.recv() => self.take_answer(answer),
                () = self.membership.changed() => {}
                () = env.sleep_until(next) => {}
            }
        }
    }

    /// Returns the records that earlier fetches have brought, without asking for more and without waiting. A member that pauses
    /// calls this, so that it can renew the locks of a fetch that was under way.
    pub fn take_arrived(&mut self) -> Vec<LockedRecord> {
        self.take_answers();
        self.records.drain(..).collect()
    }

    /// Marks a record as done. The next commit or poll tells its leader.
    pub fn accept(&mut self, record: LockedRecord) {
        self.queue(&record, ShareAck::Accept);
    }

    /// Gives a record back for another delivery. At the group's delivery limit it counts as rejected.
    pub fn release(&mut self, record: LockedRecord) {
        self.queue(&record, ShareAck::Release);
    }

    /// Gives back a record that has not failed, for example because the member stops. Ottla does not count this delivery, and offers
    /// the record again at once. Apache Kafka takes it for a [`Self::release`].
    pub fn give_back(&mut self, record: LockedRecord) {
        self.queue_ack(&record, QueuedAck::of(&record, ShareAck::Release).without_failure());
    }

    /// Gives up a record for good. It becomes a dead letter if the group has a topic for them.
    pub fn reject(&mut self, record: LockedRecord) {
        self.queue(&record, ShareAck::Reject);
    }

    /// Like [`Self::release`]. If this was the last delivery, Ottla adds the reason to the dead letter.
    pub fn release_with_reason(&mut self, record: LockedRecord, reason: &str) {
        self.queue_ack(&record, QueuedAck::of(&record, ShareAck::Release).with_reason(reason));
    }

    /// Like [`Self::reject`]. Ottla adds up to 300 characters of the reason to the dead letter, as the header `__dlq.errors.reason`.
    pub fn reject_with_reason(&mut self, record: LockedRecord, reason: &str) {
        self.queue_ack(&record, QueuedAck::of(&record, ShareAck::Reject).with_reason(reason));
    }

    /// Lets the lock on a record begin again (KIP-1222), with the next commit or poll. Needs Kafka 4.2.
    pub fn renew(&mut self, record: &mut LockedRecord) {
        self.serial += 1;
        record.origin.lock = self.serial;
        self.queue(record, ShareAck::Renew);
    }

    /// Like [`Self::renew`], for a record that has failed and waits for another attempt. Ottla then counts it as a waiting job when
    /// it looks for queues that stand still.
    pub fn renew_with_reason(&mut self, record: &mut LockedRecord, reason: &str) {
        self.serial += 1;
        record.origin.lock = self.serial;
        self.queue_ack(record, QueuedAck::of(record, ShareAck::Renew).with_reason(reason));
    }

    /// Sends all acknowledgements and waits for the leaders. Returns one outcome for each acknowledgement since the last commit.
    /// That includes the acknowledgements that polls have sent, of which the last 100,000 outcomes are kept.
    ///
    /// A record whose outcome is an error may be delivered again. A lock is lost with the connection or the leader, so a retry
    /// could not help.
    #[must_use = "an acknowledgement that is not confirmed may not have counted"]
    pub async fn commit(&mut self) -> Vec<AckOutcome> {
        self.membership.note_activity();
        loop {
            self.take_answers();
            self.send_acks();
            if !self.sessions.values().any(LeaderSession::has_acks) {
                return self.take_ack_outcomes();
            }
            self.next_answer().await;
        }
    }

    /// The outcomes that have come so far. Unlike a commit, it waits for no leader.
    #[must_use = "an acknowledgement that is not confirmed may not have counted"]
    pub fn take_ack_outcomes(&mut self) -> Vec<AckOutcome> {
        std::mem::take(&mut self.outcomes).into()
    }

    /// Commits, releases all other records, and leaves the group. Returns the outcomes of the commit.
    pub async fn close(mut self) -> Vec<AckOutcome> {
        let outcomes = self.commit().await;
        // The application has never seen these records, and the end of the session would count their delivery.
        for record in self.take_arrived() {
            self.give_back(record);
        }
        let _or_the_end_of_the_session_releases_them = self.commit().await;
        // The end of a connection releases its records too, so a broker that is silent need not be waited for.
        let env = self.client.env().clone();
        let limit = self.options.fetch_max_wait + FAREWELL_MAX;
        let _ = env.timeout(limit, self.close_sessions()).await;
        let _ = env.timeout(FAREWELL_MAX, self.membership.leave()).await;
        outcomes
    }

    fn queue(&mut self, record: &LockedRecord, ack: ShareAck) {
        self.queue_ack(record, QueuedAck::of(record, ack));
    }

    fn queue_ack(&mut self, record: &LockedRecord, queued: QueuedAck) {
        let origin = &record.origin;
        match self.sessions.get_mut(&origin.broker).filter(|one| one.number == origin.session) {
            Some(session) => session.acks.push(origin.partition, queued),
            None => {
                let address = format!("broker {}", origin.broker);
                let reason = LOCK_LOST.to_owned();
                self.outcomes.extend(queued.outcome(Err(Error::Disconnected { address, reason })));
            }
        }
    }
}

impl<E: Env> Drop for ShareConsumer<E> {
    fn drop(&mut self) {
        self.sessions.values().for_each(LeaderSession::abort);
        self.client.close_lane(self.lane);
    }
}

/// Time limit for each of the last requests of a member.
const FAREWELL_MAX: Duration = Duration::from_secs(5);
const LOCK_LOST: &str = "the session that had locked the record has ended";
