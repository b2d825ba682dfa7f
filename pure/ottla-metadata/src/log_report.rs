//! For partitions without a leader, a broker reports the offsets and leader epochs of its logs, so that the controller can elect
//! the replica with the most data (ADR 27). The reports travel in a tagged field of BrokerHeartbeat, which Apache Kafka ignores.
//! BrokerRegistration carries the same field empty, to announce that the broker sends reports.
//!
//! A second field has the [`LogHistory`] of each report. A broker of an earlier release may leave it out.

use ottla_protocol::RawTaggedField;
use ottla_protocol::private_fields::{ReportedHistory, ReportedLog};

use crate::image::PartitionId;

mod history;

pub use history::{LogHistory, LogStanding};

/// The maximum number of reports in one heartbeat. The next heartbeats carry the rest.
pub const REPORTS_MAX: usize = 5_000;

const OFFLINE: LogExtent =
    LogExtent { last_epoch: -1, log_start: -1, log_end: -1, has_gap: false, history: None };

/// The state of one replica while its partition has no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogReport {
    pub id: PartitionId,
    /// The leader epoch in which the partition has no leader. No replica appends records during that epoch, so the report stays
    /// valid until the epoch ends.
    pub leader_epoch: i32,
    /// `None` if the replica is offline.
    pub log: Option<LogExtent>,
}

/// The range of offsets in a log, and its last leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogExtent {
    /// Leader epoch of the last record; -1 if the log knows none.
    pub last_epoch: i32,
    pub log_start: i64,
    pub log_end: i64,
    /// True if the log has a gap: some of its segment files are missing, and the operator has not accepted their loss. The log
    /// keeps its end offset, so it has fewer records than its offsets suggest.
    pub has_gap: bool,
    /// The log's last leader epochs and its high watermark. `None` if the broker runs an earlier release that does not report them.
    pub history: Option<LogHistory>,
}

/// The tagged fields with these reports.
pub fn fields(reports: &[LogReport]) -> Vec<RawTaggedField> {
    let mut logs = Vec::with_capacity(reports.len());
    let mut histories = Vec::with_capacity(reports.len());
    for &LogReport { id: PartitionId { topic_id, partition }, leader_epoch, log } in reports {
        let LogExtent { last_epoch, log_start, log_end, has_gap, history } = log.unwrap_or(OFFLINE);
        logs.push(ReportedLog {
            topic_id,
            partition,
            leader_epoch,
            last_epoch,
            log_start,
            log_end,
            has_gap,
        });
        histories.push(history.unwrap_or(LogHistory::new(&[], -1, -1)).reported());
    }
    vec![ReportedLog::field(&logs), ReportedHistory::field(&histories)]
}

/// The reports among the tagged fields of a request. `None` if the broker sends none, or none that can be read.
pub fn read(fields: &[RawTaggedField]) -> Option<Vec<LogReport>> {
    let logs = ReportedLog::among(fields).filter(|logs| logs.len() <= REPORTS_MAX)?;
    let histories = ReportedHistory::among(fields).filter(|all| all.len() == logs.len());
    let mut histories = histories.into_iter().flatten().map(LogHistory::of_reported);
    let report = |log: ReportedLog| {
        let ReportedLog {
            topic_id,
            partition,
            leader_epoch,
            last_epoch,
            log_start,
            log_end,
            has_gap,
        } = log;
        let history = histories.next().filter(|history| history.high_watermark >= 0);
        let log = (log_end >= 0).then_some(LogExtent {
            last_epoch,
            log_start,
            log_end,
            has_gap,
            history,
        });
        LogReport { id: PartitionId { topic_id, partition }, leader_epoch, log }
    };
    Some(logs.into_iter().map(report).collect())
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::*;

    const REPORT_BYTES: usize = 45;
    const HISTORY_BYTES: usize = 53;

    #[test]
    fn reports_are_read_as_written_and_damaged_ones_are_not() {
        let id = PartitionId { topic_id: Uuid::from_u128(7), partition: 3 };
        let log = LogExtent {
            last_epoch: i32::MAX - 1,
            log_start: 1 << 31,
            log_end: 1 << 40,
            has_gap: true,
            history: Some(
                LogHistory::new(&[(3, 1 << 31), (7, 1 << 33)], 1 << 32, 1 << 40)
                    .with_standing(LogStanding::PassedOver),
            ),
        };
        let reports_of = |log| {
            [None, Some(log)].map(|log| LogReport { id, leader_epoch: i32::MAX, log }).to_vec()
        };
        let reports = reports_of(log);
        let plain = reports_of(LogExtent { history: None, ..log });
        let mut written = fields(&reports);
        assert_eq!(read(&written), Some(reports.clone()));
        assert_eq!(read(&written[..1]), Some(plain.clone()));
        assert_eq!(read(&fields(&plain)), Some(plain.clone()));
        assert_eq!(read(&fields(&[])), Some(Vec::new()));
        assert_eq!(read(&[]), None);
        written[1].data.truncate(HISTORY_BYTES + 1);
        assert_eq!(read(&written), Some(plain));
        written[0].data.truncate(REPORT_BYTES + 1);
        assert_eq!(read(&written), None);
        assert_eq!(read(&fields(&vec![reports[0]; REPORTS_MAX + 1])), None);
    }
}
