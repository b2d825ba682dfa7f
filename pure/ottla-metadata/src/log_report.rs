//! A broker tells the controller how far its logs reach, for partitions without a leader (ADR 27). The reports
//! travel in a tagged field of BrokerHeartbeat, which Apache Kafka ignores. BrokerRegistration has the field without
//! reports: it says that the broker sends them.
//!
//! Each report has 45 bytes, big-endian: topic id, partition, the partition's leader epoch, the epoch of the last
//! record, log start offset, log end offset, and 1 if the log has a gap. A log end offset of -1 stands for a replica
//! that is offline.
//!
//! A second field has the [`LogHistory`] of each report, in the same order. Releases up to 5ca8c167 neither send nor
//! read it.

use bytes::{Buf, BufMut, Bytes};
use ottla_protocol::{RawTaggedField, Uuid};

use crate::image::PartitionId;

mod history;

pub use history::{LogHistory, LogStanding};

/// Limit of reports in one heartbeat. The next heartbeats carry the rest.
pub const REPORTS_MAX: usize = 5_000;

/// Far above Kafka's own tags, which count from 0. Another layout needs another tag.
const TAG: u32 = 20_308;
const HISTORY_TAG: u32 = 20_311;
const REPORT_BYTES: usize = 45;
const OFFLINE: LogExtent =
    LogExtent { last_epoch: -1, log_start: -1, log_end: -1, has_gap: false, history: None };

/// The state of one replica while its partition has no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogReport {
    pub id: PartitionId,
    /// The leader epoch in which the partition has no leader. No log grows in it, so the report holds until it ends.
    pub leader_epoch: i32,
    /// `None` if the replica is offline.
    pub log: Option<LogExtent>,
}

/// The records that a log has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogExtent {
    /// Leader epoch of the last record; -1 if the log knows none.
    pub last_epoch: i32,
    pub log_start: i64,
    pub log_end: i64,
    /// Files of the log are missing, and the operator has not accepted that. The log keeps its end, so the other
    /// numbers overstate it.
    pub has_gap: bool,
    /// `None` from a broker of an earlier release.
    pub history: Option<LogHistory>,
}

/// The tagged fields with these reports.
pub fn fields(reports: &[LogReport]) -> Vec<RawTaggedField> {
    let mut data = Vec::with_capacity(reports.len() * REPORT_BYTES);
    let mut histories = Vec::with_capacity(reports.len() * LogHistory::BYTES);
    for report in reports {
        let log = report.log.unwrap_or(OFFLINE);
        data.put_u128(report.id.topic_id.as_u128());
        data.put_i32(report.id.partition);
        data.put_i32(report.leader_epoch);
        data.put_i32(log.last_epoch);
        data.put_i64(log.log_start);
        data.put_i64(log.log_end);
        data.put_u8(log.has_gap.into());
        log.history.unwrap_or(LogHistory::new(&[], -1, -1)).write(&mut histories);
    }
    let field = |(tag, data)| RawTaggedField { tag, data: Bytes::from(data) };
    [(TAG, data), (HISTORY_TAG, histories)].map(field).to_vec()
}

/// The reports among the tagged fields of a request. `None` if the broker sends none, or none that can be read.
pub fn read(fields: &[RawTaggedField]) -> Option<Vec<LogReport>> {
    let find = |tag| fields.iter().find(|field| field.tag == tag).map(|field| &field.data[..]);
    let data = find(TAG)?;
    if data.len() % REPORT_BYTES != 0 || data.len() > REPORTS_MAX * REPORT_BYTES {
        return None;
    }
    let fits = |field: &&[u8]| field.len() == data.len() / REPORT_BYTES * LogHistory::BYTES;
    let histories = find(HISTORY_TAG).filter(fits).unwrap_or_default();
    let mut histories = histories.chunks(LogHistory::BYTES).map(LogHistory::read);
    let report = |mut bytes: &[u8]| {
        let history = histories.next().filter(|history| history.high_watermark >= 0);
        let topic_id = Uuid::from_u128(bytes.get_u128());
        let id = PartitionId { topic_id, partition: bytes.get_i32() };
        let (leader_epoch, last_epoch) = (bytes.get_i32(), bytes.get_i32());
        let (log_start, log_end) = (bytes.get_i64(), bytes.get_i64());
        let has_gap = bytes.get_u8() != 0;
        let log = LogExtent { last_epoch, log_start, log_end, has_gap, history };
        LogReport { id, leader_epoch, log: (log.log_end >= 0).then_some(log) }
    };
    Some(data.chunks(REPORT_BYTES).map(report).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let (reports, plain) = (reports_of(log), reports_of(LogExtent { history: None, ..log }));
        let mut written = fields(&reports);
        assert_eq!(read(&written), Some(reports.clone()));
        assert_eq!(read(&written[..1]), Some(plain.clone()));
        assert_eq!(read(&fields(&plain)), Some(plain.clone()));
        assert_eq!(read(&fields(&[])), Some(Vec::new()));
        assert_eq!(read(&[]), None);
        written[1].data.truncate(LogHistory::BYTES + 1);
        assert_eq!(read(&written), Some(plain));
        written[0].data.truncate(REPORT_BYTES + 1);
        assert_eq!(read(&written), None);
        assert_eq!(read(&fields(&vec![reports[0]; REPORTS_MAX + 1])), None);
    }
}
