//! Checks that a fetched snapshot continues this node's own metadata log (ADR 28).
//!
//! The leader has deleted the records that [`crate::history`] would compare. So a snapshot's header has its *lineage*: the
//! fingerprint (offset, epoch and CRC) of the first batch of each recent epoch.
//!
//! A lineage may lack its earliest epochs, but never one in the middle. An epoch that is missing between two others counts as proof
//! of another history, so a healthy node would stop when it fetched such a snapshot.

use bytes::Bytes;
use ottla_protocol::RawTaggedField;
use ottla_protocol::private_fields::{BatchPrint, SnapshotLineage};
use ottla_protocol::records::control::ControlRecord;
use ottla_protocol::records::{batches, records, verify_crc};

use crate::history::{HistoryVerdict, OtherHistory};
use crate::log_view::LogView;
use crate::settings::BATCH_BYTES_MAX;

/// The maximum number of epochs in a lineage. A node that has missed more elections than this accepts a snapshot unchecked.
const EPOCHS_MAX: usize = 1_000;

/// The fingerprint of the first batch of each epoch that has records, oldest first. Kafka, earlier releases and `recover-quorum`
/// write snapshots without it.
pub type Lineage = Vec<BatchPrint>;

/// Encodes a lineage as tagged fields for the header of a snapshot.
pub fn fields(lineage: &[BatchPrint]) -> Vec<RawTaggedField> {
    Vec::from_iter((!lineage.is_empty()).then(|| SnapshotLineage::field(lineage)))
}

/// Decodes a lineage from the tagged fields of a snapshot's header.
pub fn of_fields(fields: &[RawTaggedField]) -> Lineage {
    SnapshotLineage::among(fields).unwrap_or_default()
}

/// Reads the lineage from the first bytes of a snapshot. `None` if they are damaged.
pub fn of_head(head: &Bytes) -> Option<Lineage> {
    let (header, batch) = batches(head).next()?.ok()?;
    verify_crc(&batch).ok()?;
    let record = records(&header, &batch, BATCH_BYTES_MAX).ok()?.next()?.ok()?;
    match ControlRecord::parse(&record).ok()? {
        ControlRecord::SnapshotHeader(header) => Some(of_fields(&header.unknown_tagged_fields)),
        _ => None,
    }
}

/// The first offsets of the epochs that begin below `end` and are newer than the log's latest snapshot.
pub fn unnamed_starts(log: &LogView, end: i64) -> Vec<i64> {
    let known = log.latest_snapshot.map_or(0, |at| at.epoch);
    let later = log.epochs.iter().filter(|(epoch, start)| *epoch > known && *start < end);
    later.map(|(_, start)| *start).collect()
}

/// Extends the lineage of the latest snapshot. `firsts` has the fingerprint of the batch at each of the [`unnamed_starts`].
pub fn continued(mut lineage: Lineage, log: &LogView, end: i64, firsts: &[BatchPrint]) -> Lineage {
    let offsets = firsts.iter().map(|first| first.offset);
    assert!(offsets.eq(unnamed_starts(log, end)), "a lineage has no gap");
    let known = log.latest_snapshot.map_or(0, |at| at.epoch);
    let epochs = log.epochs.iter().map(|(epoch, _)| *epoch).filter(|epoch| *epoch > known);
    // A log from Kafka may name an epoch that has no record.
    let own = firsts.iter().zip(epochs).filter(|(first, epoch)| first.epoch == *epoch);
    lineage.extend(own.map(|(first, _)| *first));
    lineage.drain(..lineage.len().saturating_sub(EPOCHS_MAX));
    lineage
}

/// Compares `theirs`, the lineage of the leader's snapshot that ends at `end`, with `own`, that of this node's records below
/// `committed`.
pub fn compare(
    own: &[BatchPrint],
    theirs: &[BatchPrint],
    end: i64,
    committed: i64,
) -> HistoryVerdict {
    match own.last() {
        Some(own) if lacks(theirs, *own, committed) => {
            HistoryVerdict::Other(OtherHistory::Snapshot { end, own_epoch: own.epoch, committed })
        }
        Some(own) if theirs.contains(own) => HistoryVerdict::Same,
        _ => HistoryVerdict::Unproven,
    }
}

/// Whether the lineage `theirs` lacks committed records of this node. They end at `committed`, in the epoch whose first batch is
/// `own`.
fn lacks(theirs: &[BatchPrint], own: BatchPrint, committed: i64) -> bool {
    if theirs.first().is_none_or(|first| first.epoch > own.epoch) {
        return false;
    }
    let mut from_own = theirs.iter().skip_while(|first| first.epoch < own.epoch);
    from_own.next() != Some(&own) || from_own.next().is_some_and(|next| next.offset < committed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offset::OffsetAndEpoch;

    fn first(epoch: i32, offset: i64, crc: u32) -> BatchPrint {
        BatchPrint { offset, epoch, crc }
    }

    #[test]
    fn a_history_must_have_the_whole_committed_part_of_the_last_epoch() {
        use HistoryVerdict::{Same, Unproven};
        let earlier = first(1, 0, 1);
        let own = first(3, 10, 3);
        let other =
            HistoryVerdict::Other(OtherHistory::Snapshot { end: 50, own_epoch: 3, committed: 20 });
        for (theirs, verdict, why) in [
            (vec![], Unproven, "it names no epoch"),
            (vec![first(4, 15, 4)], Unproven, "it does not reach back that far"),
            (vec![earlier, own], Same, "the epoch goes on"),
            (vec![own, first(4, 20, 4)], Same, "the epoch ends with the committed records"),
            (vec![own, first(4, 19, 4)], other, "the epoch ends before them"),
            (vec![earlier, first(3, 10, 9)], other, "another leader had the epoch"),
            (vec![earlier, first(4, 30, 4)], other, "it skips the epoch"),
            (vec![earlier], other, "it stays in an earlier epoch"),
        ] {
            assert_eq!(compare(&[earlier, own], &theirs, 50, 20), verdict, "{why}");
            assert_eq!(compare(&[], &theirs, 50, 0), Unproven, "this node has nothing to lose");
            assert_eq!(of_fields(&fields(&theirs)), theirs);
        }
    }

    #[test]
    fn a_lineage_grows_by_the_epochs_with_records_and_keeps_the_latest() {
        let log = LogView {
            epochs: vec![(2, 0), (3, 10), (4, 10), (5, 20)],
            latest_snapshot: Some(OffsetAndEpoch::new(5, 2)),
            ..LogView::default()
        };
        assert_eq!(unnamed_starts(&log, 20), [10, 10]);
        let new = first(4, 10, 4);
        let old = first(2, 0, 2);
        assert_eq!(continued(vec![old], &log, 20, &[new, new]), [old, new]);
        let full = continued(vec![old; EPOCHS_MAX], &log, 20, &[new, new]);
        assert_eq!((full.len(), full.last()), (EPOCHS_MAX, Some(&new)));
    }
}
