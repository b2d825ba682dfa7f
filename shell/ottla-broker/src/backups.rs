//! This node's part in backups (ADR 56). It pauses transaction commits while a backup takes a restore point, and remembers the
//! status that each backup's writer (the process that runs the backup) reports.
//!
//! Correctness depends on neither. A backup proves from the transaction log that its restore point has only whole transactions, and
//! the object store decides between two writers. So nothing here is replicated or stored.
//!
//! A *restore point* is one state of the cluster in a backup. Every transaction commit passes a *gate*, which a backup closes to
//! pause the commits.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::admin::health::NOTE_PREFIX;
use ottla_client::backup_call::{
    BACKUP_HOLD_MAX, BACKUP_LOSS_SHOWN_FOR, BACKUP_NOTE, BackupReport, BackupStatus,
};
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_replica_manager::rough;
use parking_lot::Mutex;
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct NodeBackups {
    gate: watch::Sender<CommitGate>,
    known: Mutex<BTreeMap<Str, KnownBackup>>,
}

#[derive(Default)]
struct CommitGate {
    closed_until: MonoTime,
    /// The number of commits that have passed the gate, and whose decision is not yet written.
    deciding: usize,
}

/// A commit that has passed the gate.
pub(crate) struct PassedCommit<'a>(&'a NodeBackups);

#[derive(Default)]
struct KnownBackup {
    writer: i64,
    heard_at: MonoTime,
    every: Duration,
    /// The age of the newest restore point, and the time at which it had that age.
    point: Option<(Duration, MonoTime)>,
    fault: Str,
    /// The fault that the last one-off run of the backup has reported, such as data that the object store has lost, and the time of
    /// that report.
    loss: Option<(Str, MonoTime)>,
    copied_bytes: u64,
    failures: u64,
    /// A command has requested a full restore point with a number above this one. The time is that of the latest such request.
    full_after: Option<(u64, MonoTime)>,
}

impl NodeBackups {
    /// Waits until the current pause of commits has ended, and then lets a commit pass the gate. A later pause does not prolong the
    /// wait.
    pub(crate) async fn pass(&self, env: &impl Env) -> PassedCommit<'_> {
        let closed_until = self.gate.borrow().closed_until;
        if closed_until > MonoTime::default() && closed_until > env.now() {
            let mut gate = self.gate.subscribe();
            let opened =
                async { gate.wait_for(|gate| gate.closed_until != closed_until).await.is_ok() };
            let _either_way = env.timeout(closed_until - env.now(), opened).await;
        }
        self.gate.send_modify(|gate| gate.deciding += 1);
        PassedCommit(self)
    }

    /// Pauses new commits for `time`, and waits until those that have already passed the gate are decided.
    pub(crate) async fn hold(&self, env: &impl Env, time: Duration) {
        let time = time.min(BACKUP_HOLD_MAX);
        self.gate.send_modify(|gate| gate.closed_until = env.now() + time);
        let mut gate = self.gate.subscribe();
        let decided = async { gate.wait_for(|gate| gate.deciding == 0).await.is_ok() };
        let _either_way = env.timeout(time, decided).await;
    }

    /// Notes a writer's report. Returns `None` if another writer is backing up to that URL.
    pub(crate) fn note(&self, report: BackupReport, now: MonoTime) -> Option<BackupStatus> {
        let mut all = self.known.lock();
        if all.len() >= BACKUPS_MAX && !all.contains_key(&report.url) {
            let quietest = all.iter().min_by_key(|(_, known)| known.heard_at);
            let quietest = quietest.map(|(url, _)| url.clone()).unwrap_or_default();
            all.remove(&quietest);
        }
        let known = all.entry(report.url).or_default();
        if report.writer != 0 {
            if known.writer != report.writer && known.has_writer(now) && !report.is_chosen {
                return None;
            }
            known.writer = report.writer;
            known.heard_at = now;
            known.every = report.every;
            // A writer that has not read the store yet cannot tell that an earlier fault is over.
            if report.age.is_some() || !report.fault.is_empty() {
                known.fault = report.fault;
            }
            known.copied_bytes = report.copied_bytes;
            known.failures = report.failures;
            known.loss = None;
        } else if report.age.is_some() {
            known.loss = (!report.fault.is_empty()).then_some((report.fault, now));
        }
        let is_newer = |age: &Duration| known.age(now).is_none_or(|known| *age < known);
        known.point = report.age.filter(is_newer).map(|age| (age, now)).or(known.point);
        Some(known.status(now))
    }

    /// Keeps a command's request for a full restore point until the writer's next report.
    pub(crate) fn request_full_point(&self, url: &Str, after: u64, now: MonoTime) -> BackupStatus {
        let mut all = self.known.lock();
        let Some(known) = all.get_mut(url).filter(|known| known.has_writer(now)) else {
            return BackupStatus::default();
        };
        known.full_after = known.status(now).full_after.max(Some(after)).map(|after| (after, now));
        known.status(now)
    }

    /// The age of each backup's newest restore point.
    pub(crate) fn ages(&self, now: MonoTime) -> Vec<(Str, Duration)> {
        let all = self.known.lock();
        all.iter().filter_map(|(url, known)| Some((url.clone(), known.age(now)?))).collect()
    }

    pub(crate) fn findings(&self, now: MonoTime) -> Vec<NodeFinding> {
        let mut found = Vec::new();
        for (url, known) in self.known.lock().iter() {
            let mut add = |problem: &str, place: String| {
                found.push(NodeFinding { problem: problem.to_owned(), place });
            };
            let age = known.age(now);
            let is_regular = !known.every.is_zero();
            let late_after = known.every.saturating_mul(2).saturating_add(LATE_AFTER);
            if is_regular && !known.fault.is_empty() {
                add("a backup has failed", format!("{url}: {}", known.fault));
            } else if let Some((loss, at)) = &known.loss
                && now.since(*at) < BACKUP_LOSS_SHOWN_FOR
            {
                add("a backup has failed", format!("{url}: {loss}"));
            } else if is_regular && age.unwrap_or(now.since(known.heard_at)) > late_after {
                add("a backup is late: check that its writer runs", url.to_string());
            }
            let state = age.map_or("not made yet".to_owned(), |age| format!("{} old", rough(age)));
            if is_regular || age.is_some() {
                add(&format!("{NOTE_PREFIX}{BACKUP_NOTE}{state}"), url.to_string());
            }
        }
        found
    }
}

impl KnownBackup {
    fn has_writer(&self, now: MonoTime) -> bool {
        !self.every.is_zero() && now.since(self.heard_at) < WRITER_LEASE
    }

    fn status(&self, now: MonoTime) -> BackupStatus {
        let request = self.full_after.filter(|(_, asked_at)| now.since(*asked_at) < WRITER_LEASE);
        BackupStatus {
            has_writer: self.has_writer(now),
            has_point: self.point.is_some(),
            full_after: request.map(|(after, _)| after),
            copied_bytes: self.copied_bytes,
            failures: self.failures,
            fault: self.fault.clone(),
        }
    }

    fn age(&self, now: MonoTime) -> Option<Duration> {
        self.point.map(|(age, at)| age.saturating_add(now.since(at)))
    }
}

impl Drop for PassedCommit<'_> {
    fn drop(&mut self) {
        self.0.gate.send_modify(|gate| gate.deciding -= 1);
    }
}

const BACKUPS_MAX: usize = 16;
/// How long a backup's writer counts as alive after a report. It reports three times within this time.
const WRITER_LEASE: Duration = Duration::from_secs(15);
const LATE_AFTER: Duration = Duration::from_secs(300);
