//! Checks that the leader's metadata log continues this node's own, and is not another *history* with the same offsets (ADR 28).
//!
//! KRaft compares logs by offsets and epochs. A quorum that restarts from a backup, or on empty disks, reuses both for other
//! records. So whenever a node connects to a controller, they compare the fingerprint (offset, epoch and CRC) of one batch, and the
//! node accepts nothing from a leader that lacks its committed records. Otherwise it would mix two histories, and delete topics
//! that only the lost history knows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use ottla_protocol::private_fields::BatchPrint;

use crate::offset::OffsetAndEpoch;

/// A replaced leader resigns after 1.5 fetch timeouts. So if a node keeps leading an old epoch for twice as long, and at least for
/// this time, the voters that support it must have lost the later epochs.
const BEHIND_MAX: Duration = Duration::from_secs(30);
/// If two responses of such a leader are further apart than this, the wait for its resignation starts again, because its process
/// may have been suspended.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The result of comparing this node's metadata log with the leader's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryVerdict {
    /// The leader provably continues this node's history.
    Same,
    /// The comparison proves nothing either way. The node may continue.
    Unproven,
    /// The leader has another history. The node must stop, and keep its log.
    Other(OtherHistory),
}

/// The proof that a leader lacks metadata that this node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherHistory {
    EarlierEpoch { leader_epoch: i32, own_epoch: i32 },
    Record { offset: i64 },
    Snapshot { end: i64, own_epoch: i32, committed: i64 },
}

/// The batch whose fingerprint the leader sends to a fetching replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryOffer {
    This(BatchPrint),
    /// The batch with the last record below this offset.
    Below(i64),
}

/// The results of the log comparisons so far, by the address of the controller.
#[derive(Debug, Default)]
pub struct HistoryChecks {
    /// The addresses whose process has confirmed that it has this node's last batch.
    agreed: BTreeSet<String>,
    /// For each leader whose epoch is older than this node's log, the times of its first and its latest response.
    behind: BTreeMap<String, (Duration, Duration)>,
}

impl HistoryChecks {
    /// Whether a fetch from `at` must ask the controller at `address` for a fingerprint.
    pub fn must_ask(&self, address: &str, at: OffsetAndEpoch) -> bool {
        at.offset > 0 && !self.agreed.contains(address)
    }

    /// Notes that the process at `address` has this node's last batch, so that later fetches need no fingerprint.
    pub fn note_same(&mut self, address: &str) {
        self.agreed.insert(address.to_owned());
    }

    /// Forgets the result for `address`, because a new connection may reach another process.
    pub fn forget(&mut self, address: &str) {
        self.agreed.remove(address);
    }

    /// Notes a response of a leader whose epoch is older than this node's log, at the monotonic time `now`. Returns true if that
    /// has lasted so long that a leader that was merely replaced would have resigned.
    pub fn stays_behind(&mut self, address: &str, now: Duration, fetch_timeout_ms: i64) -> bool {
        let (first, latest) = self.behind.entry(address.to_owned()).or_insert((now, now));
        if now.saturating_sub(*latest) > SILENCE_MAX {
            *first = now;
        }
        *latest = now;
        let fetch_timeout = Duration::from_millis(fetch_timeout_ms.unsigned_abs());
        now.saturating_sub(*first) >= BEHIND_MAX.max(fetch_timeout * 3)
    }
}

/// The evidence against a leader whose epoch is older than that of this node's last batch. It counts as proof only once the leader
/// [keeps leading that epoch](HistoryChecks::stays_behind).
pub fn behind(leader_epoch: i32, at: OffsetAndEpoch) -> Option<OtherHistory> {
    (leader_epoch < at.epoch)
        .then_some(OtherHistory::EarlierEpoch { leader_epoch, own_epoch: at.epoch })
}

/// Chooses the fingerprint to send to a replica whose log ends at `at`. `last` is the leader's batch just below that offset. It is
/// used if it has the same epoch; otherwise the leader sends a committed batch.
pub fn offer(last: Option<BatchPrint>, at: OffsetAndEpoch, high_watermark: i64) -> HistoryOffer {
    match last {
        Some(fingerprint) if fingerprint.epoch == at.epoch => HistoryOffer::This(fingerprint),
        _ => HistoryOffer::Below(at.offset.min(high_watermark)),
    }
}

/// Compares the fingerprint that the leader sent for a fetch from `at` with `own`, this node's batch at the same offset. The
/// records below `committed` were committed before `own` was read.
pub fn compare(
    own: BatchPrint,
    theirs: BatchPrint,
    at: OffsetAndEpoch,
    committed: i64,
) -> HistoryVerdict {
    assert_eq!(own.offset, theirs.offset, "only prints of one offset can prove a difference");
    if own == theirs {
        let is_last = own.offset + 1 == at.offset;
        return if is_last { HistoryVerdict::Same } else { HistoryVerdict::Unproven };
    }
    // If the leader sent the batch at which the fetch began, that batch may be uncommitted. A later leader may have replaced it on
    // this node before the response arrived. Any other batch that the leader sends is committed.
    let is_committed_there = (theirs.offset, theirs.epoch) != (at.offset - 1, at.epoch);
    match own.epoch == theirs.epoch || (is_committed_there && own.offset < committed) {
        true => HistoryVerdict::Other(OtherHistory::Record { offset: own.offset }),
        false => HistoryVerdict::Unproven,
    }
}

impl OtherHistory {
    /// The error message that tells the operator why the node stops, and what to do.
    pub fn refusal(self, address: &str) -> String {
        format!(
            "the active controller at {address} lacks metadata that this node has: {self}. The controllers were \
             started from a backup, or without their disks. Do not delete this node's metadata: it may be the \
             newest copy. Start the controllers with their own disks. If those are lost, stop all nodes and make \
             a new quorum with `ottla storage save-metadata` and `ottla storage recover-quorum`"
        )
    }
}

impl fmt::Display for OtherHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EarlierEpoch { leader_epoch, own_epoch } => {
                write!(
                    f,
                    "it leads epoch {leader_epoch}, and this node has records of epoch {own_epoch}"
                )
            }
            Self::Record { offset } => write!(f, "its record at offset {offset} is another one"),
            Self::Snapshot { end, own_epoch, committed } => write!(
                f,
                "its snapshot at offset {end} does not continue the records of epoch {own_epoch} below offset {committed}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This node's log ended here when it asked.
    const AT: OffsetAndEpoch = OffsetAndEpoch { offset: 10, epoch: 3 };

    #[test]
    fn only_a_record_that_must_agree_proves_another_history() {
        use HistoryVerdict::{Same, Unproven};
        let other = |offset| HistoryVerdict::Other(OtherHistory::Record { offset });
        for (offset, own_epoch, their_epoch, their_crc, committed, verdict, why) in [
            (9, 3, 3, 0, 0, Same, "the last batch is the same"),
            (5, 2, 2, 0, 8, Unproven, "an earlier batch says nothing of the last"),
            (9, 3, 3, 1, 0, other(9), "one leader wrote two records at one offset"),
            (5, 2, 1, 0, 6, other(5), "both are committed"),
            (5, 2, 1, 0, 5, Unproven, "ours is not committed, and will be truncated"),
            (9, 3, 4, 0, 10, other(9), "both are committed, at the end of the log"),
            (9, 4, 3, 0, 10, Unproven, "a late answer about a record that was replaced here"),
        ] {
            let own = BatchPrint { offset, epoch: own_epoch, crc: 0 };
            let theirs = BatchPrint { offset, epoch: their_epoch, crc: their_crc };
            assert_eq!(compare(own, theirs, AT, committed), verdict, "{why}");
        }
    }

    #[test]
    fn a_leader_offers_a_batch_of_another_epoch_only_if_it_is_committed() {
        let fingerprint = |epoch| BatchPrint { offset: 9, epoch, crc: 0 };
        assert_eq!(offer(Some(fingerprint(3)), AT, 4), HistoryOffer::This(fingerprint(3)));
        assert_eq!(offer(Some(fingerprint(4)), AT, 4), HistoryOffer::Below(4));
        assert_eq!(offer(None, AT, 40), HistoryOffer::Below(10));
    }

    #[test]
    fn a_node_asks_each_process_until_it_agrees() {
        let mut checks = HistoryChecks::default();
        assert!(checks.must_ask("a", AT) && !checks.must_ask("a", OffsetAndEpoch::default()));
        checks.note_same("a");
        assert!(!checks.must_ask("a", AT) && checks.must_ask("b", AT));
        checks.forget("a");
        assert!(checks.must_ask("a", AT));
    }

    #[test]
    fn a_replaced_leader_has_time_to_resign() {
        assert_eq!(behind(3, AT), None);
        assert_eq!(
            behind(2, AT),
            Some(OtherHistory::EarlierEpoch { leader_epoch: 2, own_epoch: 3 })
        );
        let refused_at = |mut seconds: &mut dyn Iterator<Item = u64>, fetch_timeout_ms| {
            let mut checks = HistoryChecks::default();
            Iterator::find(&mut seconds, |at| {
                checks.stays_behind("a", Duration::from_secs(*at), fetch_timeout_ms)
            })
        };
        assert_eq!(refused_at(&mut (0..999), 2_000), Some(30));
        assert_eq!(refused_at(&mut (0..999), 60_000), Some(180));
        assert_eq!(refused_at(&mut (0..20).chain(25..999), 2_000), Some(55), "after a silence");
    }
}
