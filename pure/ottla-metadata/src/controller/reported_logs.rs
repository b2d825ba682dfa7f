//! `ReportedLogs`: the log end offsets and leader epochs that brokers report for partitions without a leader. Not replicated:
//! brokers repeat the reports in their heartbeats, so a new controller has them again after one interval.

use std::collections::BTreeMap;

use ottla_protocol::Uuid;
use ottla_protocol::messages::BrokerHeartbeatRequest;

use crate::image::{BrokerRegistration, MetadataImage, NO_LEADER, PartitionId};
use crate::log_report::{self, LogExtent, LogReport};

#[derive(Debug, Clone, Default)]
pub(super) struct ReportedLogs {
    by_broker: BTreeMap<i32, Reporter>,
}

/// The controller's knowledge of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplicaReport {
    Log(LogExtent),
    /// The replica is offline, or its broker has stopped reading the metadata.
    Unavailable,
    /// The report is expected with a heartbeat. If no heartbeat comes, the broker is fenced.
    Awaited,
    /// The broker does not report its logs, because it runs Apache Kafka or an earlier release of Ottla.
    Never,
}

/// Whether a broker has returned from a crash, and elections still wait for the other replicas because of that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CrashWait {
    NoCrash,
    /// The broker has returned from a crash, and elections still wait for the other replicas to report.
    Running,
    /// The broker has returned from a crash, and the time for waiting has passed.
    Over,
}

/// The reports of one broker process, which is identified by its broker epoch.
#[derive(Debug, Clone)]
struct Reporter {
    broker_epoch: i64,
    sends_reports: bool,
    reports: BTreeMap<PartitionId, LogReport>,
    metadata_offset: i64,
    /// The last time at which the broker was caught up with the metadata log, or had advanced in it.
    advanced_ms: i64,
    is_stuck: bool,
    /// The directories that have failed while the broker runs, according to its last heartbeat.
    failed_dirs: Vec<Uuid>,
    has_crashed: bool,
    /// After a crash of this broker, elections wait until this time for the other replicas to report.
    waits_until_ms: Option<i64>,
}

impl ReportedLogs {
    /// Forgets the reports of the broker's previous process.
    pub(super) fn begin(&mut self, id: i32, broker_epoch: i64, sends_reports: bool, now_ms: i64) {
        let reporter = Reporter {
            broker_epoch,
            sends_reports,
            reports: BTreeMap::new(),
            metadata_offset: -1,
            advanced_ms: now_ms,
            is_stuck: false,
            failed_dirs: Vec::new(),
            has_crashed: false,
            waits_until_ms: None,
        };
        self.by_broker.insert(id, reporter);
    }

    /// Notes that a broker has just returned from a crash.
    pub(super) fn note_crash(&mut self, id: i32, waits_until_ms: i64) {
        if let Some(reporter) = self.by_broker.get_mut(&id) {
            (reporter.has_crashed, reporter.waits_until_ms) = (true, Some(waits_until_ms));
        }
    }

    pub(super) fn crash_wait(&self, id: i32) -> CrashWait {
        match self.by_broker.get(&id).filter(|reporter| reporter.has_crashed) {
            None => CrashWait::NoCrash,
            Some(Reporter { waits_until_ms: Some(_), .. }) => CrashWait::Running,
            Some(_) => CrashWait::Over,
        }
    }

    /// The earliest time at which an election stops waiting for other replicas after a crash.
    pub(super) fn deadline_ms(&self) -> Option<i64> {
        self.by_broker.values().filter_map(|reporter| reporter.waits_until_ms).min()
    }

    /// Ends the waits after a crash whose time is up. Returns whether there were any.
    pub(super) fn end_waits(&mut self, now_ms: i64) -> bool {
        let ended = self
            .by_broker
            .values_mut()
            .filter_map(|one| one.waits_until_ms.take_if(|until_ms| *until_ms <= now_ms));
        ended.count() > 0
    }

    pub(super) fn forget(&mut self, id: i32) {
        self.by_broker.remove(&id);
    }

    /// Stores the reports of a heartbeat. Returns whether an election may have become possible. Elections do not wait for a broker
    /// that has not advanced in the metadata log for `time_limit_ms`.
    pub(super) fn note(
        &mut self,
        image: &MetadataImage,
        request: &BrokerHeartbeatRequest,
        now_ms: i64,
        time_limit_ms: i64,
    ) -> bool {
        let id = request.broker_id;
        let epoch = request.broker_epoch;
        let reports = log_report::read(&request.unknown_tagged_fields);
        let is_known = |known: &Reporter| {
            known.broker_epoch == epoch && known.sends_reports == reports.is_some()
        };
        let mut is_news = !self.by_broker.get(&id).is_some_and(is_known);
        if is_news {
            self.begin(id, epoch, reports.is_some(), now_ms);
        }
        let Some(reporter) = self.by_broker.get_mut(&id) else { return false };
        reporter.failed_dirs.clone_from(&request.offline_log_dirs);
        let offset = request.current_metadata_offset;
        if offset > reporter.metadata_offset || offset >= image.next_offset - 1 {
            (reporter.metadata_offset, reporter.advanced_ms) = (offset, now_ms);
        }
        let is_stuck = now_ms.saturating_sub(reporter.advanced_ms) > time_limit_ms;
        is_news |= std::mem::replace(&mut reporter.is_stuck, is_stuck) != is_stuck;
        let holds = |report: &LogReport| {
            let partition = image.topics.partition(report.id.topic_id, report.id.partition);
            partition.is_some_and(|is| !is.has_leader() && is.leader_epoch == report.leader_epoch)
        };
        for report in reports.into_iter().flatten().filter(holds) {
            is_news |= reporter.reports.insert(report.id, report) != Some(report);
        }
        let leaderless = image.topics.led_count(NO_LEADER);
        if reporter.reports.len() > leaderless {
            reporter.reports.retain(|_, report| holds(report));
        }
        is_news && leaderless > 0
    }

    /// The directories that have failed while the broker runs. `None` until this controller has heard from it.
    pub(super) fn failed_dirs(&self, broker: &BrokerRegistration) -> Option<&[Uuid]> {
        let reporter = self.by_broker.get(&broker.id);
        reporter.filter(|known| known.broker_epoch == broker.epoch).map(|known| &*known.failed_dirs)
    }

    /// What the broker has reported about its replica of a partition, for the current `leader_epoch`.
    pub(super) fn of(
        &self,
        broker: &BrokerRegistration,
        id: PartitionId,
        leader_epoch: i32,
    ) -> ReplicaReport {
        let reporter = self.by_broker.get(&broker.id);
        let Some(reporter) = reporter.filter(|known| known.broker_epoch == broker.epoch) else {
            return ReplicaReport::Awaited;
        };
        match reporter.reports.get(&id).filter(|report| report.leader_epoch == leader_epoch) {
            Some(report) => report.log.map_or(ReplicaReport::Unavailable, ReplicaReport::Log),
            None if !reporter.sends_reports => ReplicaReport::Never,
            None if reporter.is_stuck => ReplicaReport::Unavailable,
            None => ReplicaReport::Awaited,
        }
    }
}
