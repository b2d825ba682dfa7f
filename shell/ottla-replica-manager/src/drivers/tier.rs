//! Uploads the records of tiered topics to the bucket, and deletes them there when they expire (ADR 58). The driver checks each
//! replica twice a second, and carries out the step that `ottla-tier` decides on. The check itself sends no request to the object
//! store.
//!
//! A *step* is one unit of work for a replica, such as an upload or a deletion. A *listing* asks the object store for the names of
//! a partition's objects.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::Uuid;
use ottla_tier::{TierPermissions, TierStep, TieredLog};
use parking_lot::Mutex;

use crate::durations::milliseconds;
use crate::partition::registry::{HostedPartition, PartitionRegistry};
use crate::partition::replica_context::PartitionKey;
use crate::tier::{NodeTier, TierFault};

mod findings;
mod steps;
mod sweep;

pub use findings::without_store;

pub struct TierDriver<E: Env> {
    pub tier: Arc<NodeTier<E>>,
    registry: Arc<PartitionRegistry<E>>,
    replicas: Mutex<BTreeMap<PartitionKey, ReplicaSchedule>>,
    /// The error, while the objects of deleted topics cannot be removed.
    sweep_fault: Mutex<Option<String>>,
    /// The bytes of the deleted topics whose objects must stay for now, as of the last sweep. Only one broker counts them.
    deleted_bytes: Mutex<BTreeMap<Uuid, u64>>,
}

/// The schedule and the backoffs of one replica's steps.
#[derive(Default)]
struct ReplicaSchedule {
    /// A step is under way, or waits for its turn.
    is_busy: bool,
    /// The leader epoch and the time of the last full listing of the partition's objects.
    listed: Option<(i32, MonoTime)>,
    /// A step has failed since that listing. An upload whose response was lost may have left an object.
    has_failed: bool,
    /// The last time at which a step made progress, or no step was due.
    moved: MonoTime,
    work: TierBackoff,
    deletions: TierBackoff,
    follower_checks: FollowerChecks,
    /// The last upload, if it was small, and the pause that must follow it.
    small_upload: Option<(MonoTime, Duration)>,
    checks: TierBackoff,
}

/// When a follower next checks whether the leader has uploaded the records that local retention wants to delete. Each check costs a
/// listing of the bucket.
#[derive(Default)]
struct FollowerChecks {
    wanted_start: i64,
    /// The end offset of the last closed segment below `wanted_start`, which is the local log start offset that local retention
    /// asks for.
    closed_end: i64,
    /// The time at which `wanted_start` last changed.
    changed: MonoTime,
    backoff: TierBackoff,
}

/// An exponential backoff.
#[derive(Default)]
struct TierBackoff {
    count: u32,
    until: MonoTime,
    fault: Option<String>,
}

impl<E: Env> TierDriver<E> {
    pub fn new(tier: Arc<NodeTier<E>>, registry: Arc<PartitionRegistry<E>>) -> Arc<Self> {
        let (replicas, sweep_fault, deleted_bytes) = Default::default();
        Arc::new(TierDriver { tier, registry, replicas, sweep_fault, deleted_bytes })
    }

    /// The driver gets a thread of its own, so that the checksums of uploads delay no client.
    pub fn start(self: &Arc<Self>) -> Task {
        let driver = Arc::clone(self);
        self.tier.env.spawn_dedicated("ottla-tier", async move {
            tokio::join!(biased; driver.run(), driver.sweep_all(), driver.check_damaged());
        })
    }

    async fn run(&self) {
        let env = &self.tier.env;
        let mut waiting = VecDeque::new();
        let mut running = FuturesUnordered::new();
        let mut next_check = env.sleep_until(env.now());
        loop {
            tokio::select! {
                biased;
                () = &mut next_check => {
                    let began = env.now();
                    waiting.extend(self.take_due_replicas());
                    next_check = env.sleep(CHECK_PAUSE.max(env.now().since(began) * CHECK_SHARE));
                }
                Some(again) = running.next() => waiting.extend::<Option<_>>(again),
            }
            while running.len() < STEPS_AT_ONCE
                && let Some(partition) = waiting.pop_front()
            {
                running.push(self.take_turn(partition));
            }
        }
    }

    /// Returns the replicas for which a step is due and none is running, and marks them as busy.
    fn take_due_replicas(&self) -> Vec<Arc<HostedPartition<E>>> {
        let mut due = Vec::new();
        let mut seen = BTreeSet::new();
        for (partition, log) in self.tiered() {
            seen.insert(key_of(&partition));
            self.tier.note_topic(partition.topic_id());
            partition.log.hasten_flush(&log);
            self.with_schedule(&partition, |schedule| {
                if !schedule.is_busy && self.next_step(&partition, &log, schedule).is_some() {
                    schedule.is_busy = true;
                    due.push(Arc::clone(&partition));
                }
            });
        }
        self.replicas.lock().retain(|key, schedule| schedule.is_busy || seen.contains(key));
        self.tier.retain(|key| seen.contains(key));
        self.tier.cache.tidy();
        due
    }

    fn tiered(&self) -> impl Iterator<Item = (Arc<HostedPartition<E>>, TieredLog)> {
        let topics = self.registry.topics().into_iter();
        let partitions = topics.flat_map(|topic| Vec::from_iter(topic.partitions().cloned()));
        let online = partitions.filter(|one| one.check_replica().is_ok() && !one.log.is_offline());
        online.filter_map(|partition| partition.log.tiered().map(|log| (partition, log)))
    }

    /// Carries out one step. Returns the replica if the step made progress, because another step may then be due.
    async fn take_turn(
        &self,
        partition: Arc<HostedPartition<E>>,
    ) -> Option<Arc<HostedPartition<E>>> {
        let view = partition.log.begin_read();
        let next = partition.log.tiered().and_then(|log| {
            let step = self.with_schedule(&partition, |own| self.next_step(&partition, &log, own));
            step.map(|step| (log, step))
        });
        let mut has_moved = false;
        if let Some((log, step)) = next {
            let is_deletion = matches!(step, TierStep::Delete { .. });
            let outcome = self.carry_out(&partition, view, &log, step).await;
            has_moved = outcome == Ok(true);
            // A failure is not reported if the log is deleted, or is being swapped with its copy in another data directory.
            let is_excused = partition.log.is_deleted() || partition.log.is_frozen();
            let fault = if is_excused { None } else { outcome.err() };
            self.note(&partition, is_deletion, has_moved, fault);
        }
        self.with_schedule(&partition, |schedule| schedule.is_busy = has_moved);
        has_moved.then_some(partition)
    }

    fn next_step(
        &self,
        partition: &HostedPartition<E>,
        log: &TieredLog,
        schedule: &mut ReplicaSchedule,
    ) -> Option<TierStep> {
        let now = self.tier.env.now();
        let leads_in = partition.leadership().ok().map(|leadership| leadership.epoch);
        let scrub_ms = self.tier.bucket.config.get().ottla.scrub_interval_ms;
        let is_fresh = |at| scrub_ms <= 0 || now.since(at) < milliseconds(scrub_ms);
        let wanted = log.wanted_start();
        schedule.follower_checks.follow(log, wanted, now, self.small_upload_pause_max());
        let objects = self.tier.of(partition.log.id());
        // Only a listing can show that missing objects are back, so list more often while some are missing.
        let has_hole = objects.known.lock().catalogue.has_hole(log);
        let holds = |at: MonoTime| is_fresh(at) && (!has_hole || now.since(at) < RETRY_PAUSE_MAX);
        let turn = TierPermissions {
            leads_in,
            is_listed: schedule
                .listed
                .is_some_and(|(epoch, at)| leads_in == Some(epoch) && holds(at)),
            may_list: schedule.follower_checks.backoff.until <= now
                && !self.tier.ownership.is_refused(),
            may_delete: schedule.deletions.until <= now,
            keeps_objects: self.tier.keeps_objects(partition.topic_id()),
            may_upload_small: schedule
                .small_upload
                .is_none_or(|(at, pause)| now.since(at) >= pause),
        };
        let step = objects.known.lock().catalogue.next_step(log, turn);
        let step = step.or((schedule.has_failed && turn.is_listed).then_some(TierStep::List));
        if step.is_none() && wanted <= log.local_log_start {
            (schedule.moved, schedule.work) = (now, TierBackoff::default());
        }
        if step.is_none() && turn.may_delete {
            schedule.deletions = TierBackoff::default();
        }
        // These steps ignore the backoff: retention needs no object store, and must continue while the store is down.
        let is_local = |step: &TierStep| matches!(step, TierStep::Expire(..) | TierStep::Leave);
        step.filter(|step| schedule.work.until <= now || is_local(step))
    }

    fn note(
        &self,
        partition: &HostedPartition<E>,
        is_deletion: bool,
        has_moved: bool,
        fault: Option<TierFault>,
    ) {
        let now = self.tier.env.now();
        let upload_pause = self.small_upload_pause_max();
        let is_first = self.with_schedule(partition, |schedule| {
            let backoff = if is_deletion { &mut schedule.deletions } else { &mut schedule.work };
            let Some(fault) = &fault else {
                *backoff = TierBackoff::default();
                match has_moved {
                    true => {
                        schedule.moved = now;
                        schedule.follower_checks.backoff.shorten(now);
                    }
                    false => schedule.follower_checks.note_miss(now, upload_pause),
                }
                return false;
            };
            backoff.fault = Some(fault.to_string());
            backoff.lengthen(now, RETRY_PAUSE_MAX);
            let is_first = backoff.count == FAILURES_REPORTED;
            schedule.has_failed |= !is_deletion;
            is_first
        });
        let is_alone =
            || self.replicas.lock().values().filter(|one| one.fault().is_some()).count() == 1;
        if let Some(fault) = fault
            && is_first
            && is_alone()
        {
            tracing::error!(partition = %partition.log.id(), "tiered storage fails, and is retried: {fault}");
        }
    }

    /// Small uploads in a row get pauses that double, up to the interval at which Kafka would roll the segment.
    fn note_upload(&self, partition: &HostedPartition<E>, is_small: bool) {
        let now = self.tier.env.now();
        let pause_max = self.small_upload_pause_max();
        self.with_schedule(partition, |schedule| {
            let pause = schedule.small_upload.map_or(SMALL_UPLOAD_PAUSE_MIN, |(_, last)| 2 * last);
            schedule.small_upload = is_small.then_some((now, pause.min(pause_max)));
        });
    }

    fn small_upload_pause_max(&self) -> Duration {
        milliseconds(self.tier.bucket.config.get().log.retention_check_interval_ms)
    }

    fn with_schedule<T>(
        &self,
        partition: &HostedPartition<E>,
        act: impl FnOnce(&mut ReplicaSchedule) -> T,
    ) -> T {
        let new = || ReplicaSchedule { moved: self.tier.env.now(), ..ReplicaSchedule::default() };
        act(self.replicas.lock().entry(key_of(partition)).or_insert_with(new))
    }
}

impl ReplicaSchedule {
    /// The error of steps that keep failing. A single failure is not worth the operator's attention.
    fn fault(&self) -> Option<&str> {
        let lasting = [&self.work, &self.deletions].into_iter();
        lasting.filter(|one| one.count >= FAILURES_REPORTED).find_map(|one| one.fault.as_deref())
    }
}

impl FollowerChecks {
    /// Schedules the follower's next listing for the time at which the leader's upload is expected. The leader uploads a closed
    /// segment at once, and the records of the active segment within `upload_pause`.
    fn follow(
        &mut self,
        log: &TieredLog,
        wanted_start: i64,
        now: MonoTime,
        upload_pause: Duration,
    ) {
        if wanted_start != self.wanted_start {
            self.changed = now;
        }
        let bases = log.segments.iter().skip(1).map(|next| next.base_offset);
        let closed_end = bases.take_while(|base| *base <= wanted_start).last().unwrap_or(0);
        if closed_end > self.closed_end {
            self.backoff = TierBackoff::default();
        } else if wanted_start != self.wanted_start {
            self.backoff.until = self.backoff.until.min(now + upload_pause);
        }
        self.wanted_start = wanted_start;
        self.closed_end = closed_end;
    }

    /// Backs off after a check that found nothing. The pauses become long only once the log is idle. Otherwise the leader's last
    /// upload could go unnoticed for a day.
    fn note_miss(&mut self, now: MonoTime, upload_pause: Duration) {
        let idle = now.since(self.changed);
        self.backoff.lengthen(now, (idle / 2).max(upload_pause).min(FOLLOWER_CHECK_PAUSE_MAX));
    }
}

impl TierBackoff {
    /// Shortens the backoff after a success, but does not reset it: the next success will probably take about as long.
    fn shorten(&mut self, now: MonoTime) {
        self.until = now;
        self.count = self.count.min(SHORTENED_MAX).saturating_sub(2);
    }

    fn lengthen(&mut self, now: MonoTime, longest: Duration) {
        self.until = now + (PAUSE_MIN * (1 << self.count.min(20))).min(longest);
        self.count += 1;
    }
}

fn key_of<E: Env>(partition: &HostedPartition<E>) -> PartitionKey {
    (partition.topic_id(), partition.index())
}

const CHECK_PAUSE: Duration = Duration::from_millis(500);
/// With very many partitions, the pause between two checks of all replicas is this many times as long as the check took.
const CHECK_SHARE: u32 = 50;
const STEPS_AT_ONCE: usize = 32;
const PAUSE_MIN: Duration = Duration::from_millis(400);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);
/// The longest pause between a follower's listings. The leader's active segment may never be closed, so the follower of an idle
/// partition backs off until it lists only once a day.
const FOLLOWER_CHECK_PAUSE_MAX: Duration = Duration::from_secs(86_400);
/// After a success, a backoff's number of doublings is capped at this, which is a pause of about five minutes, and is then reduced
/// further.
const SHORTENED_MAX: u32 = 10;
const SMALL_UPLOAD_PAUSE_MIN: Duration = Duration::from_secs(45);
const FAILURES_REPORTED: u32 = 2;
