//! Reports in heartbeats the log end offsets of this broker's replicas of partitions without a leader. The controller needs them to
//! elect the replica with the most data (ADR 27).

use ottla_env::Env;
use ottla_metadata::image::{MetadataImage, NO_LEADER, PartitionId};
use ottla_metadata::log_report::{
    self, LogExtent, LogHistory, LogReport, LogStanding, REPORTS_MAX,
};
use ottla_protocol::RawTaggedField;

use super::LifecycleDriver;
use crate::log::LogDoubt;

/// Progress of the reports. Each round covers all partitions without a leader, in one heartbeat or several.
#[derive(Debug, Default)]
pub(super) struct ReportRound {
    /// The partition at which the next heartbeat continues the round.
    next: Option<PartitionId>,
    /// Number of partitions without a leader at the last heartbeat.
    leaderless: usize,
}

impl<E: Env> LifecycleDriver<E> {
    /// Whether the next heartbeat should not wait for its interval, because an election may depend on it.
    pub(super) fn has_reports_due(&self, image: &MetadataImage) -> bool {
        let round = self.report_round.lock();
        round.next.is_some() || image.topics.led_count(NO_LEADER) > round.leaderless
    }

    /// The reports for one heartbeat.
    pub(super) fn next_reports(&self) -> Vec<RawTaggedField> {
        // The node has already applied this image, so these logs accept no more records from their previous leader.
        let image = self.metadata.image();
        let from = self.report_round.lock().next;
        let rest = image.topics.without_leader().filter(|id| Some(*id) >= from);
        let mut here = rest.filter_map(|id| {
            let partition = image.topics.partition(id.topic_id, id.partition)?;
            let replicas = &partition.replicas;
            let is_compared = replicas.len() > 1 && replicas.contains(&self.node.node_id);
            is_compared.then_some((id, partition.leader_epoch))
        });
        let report = |(id, leader_epoch)| LogReport { id, leader_epoch, log: self.extent(id) };
        let reports: Vec<LogReport> = here.by_ref().take(REPORTS_MAX).map(report).collect();
        let next = here.next().map(|(id, _)| id);
        let leaderless = image.topics.led_count(NO_LEADER);
        *self.report_round.lock() = ReportRound { next, leaderless };
        log_report::fields(&reports)
    }

    /// `None` if this node has no log of the partition, or its directory has failed.
    fn extent(&self, id: PartitionId) -> Option<LogExtent> {
        let log = self.data_dirs.partition(id.topic_id, id.partition)?;
        let offsets = log.offsets();
        let (log_start, log_end) =
            if log.is_void() { (0, 0) } else { (offsets.log_start_offset, offsets.log_end) };
        let standing = match log.doubt() {
            None => LogStanding::Valid,
            Some(LogDoubt::Unknown) => LogStanding::Unknown,
            Some(LogDoubt::PassedOver) => LogStanding::PassedOver,
        };
        let committed = offsets.high_watermark.min(log_end);
        let history = LogHistory::new(&log.epochs(), committed, log_end);
        self.data_dirs.online().contains(&log.directory_id()).then(|| LogExtent {
            last_epoch: log.epoch_of_last_record().unwrap_or(-1),
            log_start,
            log_end,
            has_gap: log.missing().is_some(),
            history: Some(history.with_standing(standing)),
        })
    }
}
