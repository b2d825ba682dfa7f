//! Tests of how the cleaner rewrites or removes single batches.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_protocol::records::control::end_transaction;
use ottla_protocol::records::{
    BatchBuilder, BatchHeader, BatchOptions, Compression, TimestampType, records, verify_crc,
};

use super::{CleanedBatch, CleaningRules, LastBatch};
use crate::cleaner::{KeyMap, TransactionTrack};
use crate::index::AbortedTransaction;

const NOW: i64 = 1_000_000;

/// Rules of a cleaning round whose key map has `keys`, each with its last offset.
fn rules(keys: &[(&str, i64)]) -> CleaningRules {
    let mut map = KeyMap::new(100, 0.9, [1, 2]);
    keys.iter().for_each(|(key, offset)| assert_eq!(map.put(&[(key.as_bytes(), *offset)]), 1));
    CleaningRules {
        keys: map,
        mapped_end: 1000,
        round_end: 1000,
        now_ms: NOW,
        delete_retention_ms: 500,
        unpacked_bytes_max: 1 << 20,
        last_batches: BTreeMap::new(),
    }
}

fn options() -> BatchOptions {
    BatchOptions { base_offset: 100, leader_epoch: 7, ..BatchOptions::default() }
}

fn batch(options: BatchOptions, records: &[(i64, Option<&str>, Option<&str>)]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for (offset, key, value) in records {
        let headers = [(&b"h"[..], Some(&b"x"[..]))].into_iter();
        let key = key.map(str::as_bytes);
        let value = value.map(str::as_bytes);
        builder.push_at(*offset, 50 + offset, key, value, headers);
    }
    builder.build()
}

fn clean(rules: &CleaningRules, batch: &Bytes, aborted: &[AbortedTransaction]) -> CleanedBatch {
    let header = BatchHeader::parse(batch).unwrap();
    let mut transactions = TransactionTrack::new(aborted.to_vec());
    rules.clean(&header, batch, &mut transactions).unwrap().0
}

fn rewritten(cleaned: CleanedBatch) -> (BatchHeader, Bytes) {
    let CleanedBatch::Rewritten(batch) = cleaned else { panic!("{cleaned:?}") };
    verify_crc(&batch).unwrap();
    (BatchHeader::parse(&batch).unwrap(), batch)
}

/// A follower stores such a batch unread, and so does a node that adopts Kafka's files.
#[test]
fn records_whose_offsets_are_out_of_order_are_an_error() {
    let record = |offset, key| batch(options(), &[(offset, Some(key), Some("1"))]);
    for offsets in [[100, 102, 101], [100, 101, 101], [100, 101, 103]] {
        let parts = [record(offsets[0], "a"), record(offsets[1], "b"), record(offsets[2], "c")];
        let first = BatchHeader::parse(&parts[0]).unwrap();
        let header = BatchHeader { records_count: 3, last_offset_delta: 2, ..first };
        let mut bytes = header.to_bytes().to_vec();
        let header_bytes = bytes.len();
        parts.iter().for_each(|part| bytes.extend(&part[header_bytes..]));
        let mut transactions = TransactionTrack::new(Vec::new());
        let cleaned = rules(&[("a", 200)]).clean(&header, &bytes.into(), &mut transactions);
        assert!(cleaned.is_err_and(|why| why.contains("out of order")), "{offsets:?}");
    }
}

/// Goal: a batch that loses records keeps its offsets, sequence, epoch, codec and headers.
#[test]
fn a_shorter_batch_keeps_its_place() {
    for compression in [Compression::None, Compression::Zstd, Compression::Lz4] {
        for timestamp_type in [TimestampType::CreateTime, TimestampType::LogAppendTime] {
            let options = BatchOptions {
                compression,
                timestamp_type,
                log_append_time: 9000,
                producer_id: 5,
                producer_epoch: 3,
                base_sequence: 40,
                ..options()
            };
            let before = batch(
                options,
                &[
                    (100, Some("a"), Some("1")),
                    (101, Some("b"), Some("2")),
                    (102, Some("c"), Some("3")),
                    (103, None, Some("without a key")),
                    (104, Some("a"), Some("4")),
                ],
            );
            let rules = rules(&[("a", 104), ("b", 101), ("c", 300)]);
            let (header, after) = rewritten(clean(&rules, &before, &[]));
            let old = BatchHeader::parse(&before).unwrap();
            let facts = |header: &BatchHeader| {
                let sequence = (header.base_sequence, header.last_sequence());
                let producer = (header.producer_id, header.producer_epoch, sequence);
                let codec = (header.compression().unwrap(), header.timestamp_type());
                (header.base_offset, header.last_offset(), producer, codec)
            };
            assert_eq!(facts(&header), facts(&old));
            assert_eq!((header.partition_leader_epoch, header.records_count), (7, 2));
            let all: Vec<_> =
                records(&old, &before, 1 << 20).unwrap().map(Result::unwrap).collect();
            let kept: Vec<_> =
                records(&header, &after, 1 << 20).unwrap().map(Result::unwrap).collect();
            assert_eq!(kept, [all[1].clone(), all[4].clone()]);
        }
    }
}

#[test]
fn a_batch_of_last_values_is_unchanged() {
    let before = batch(options(), &[(100, Some("a"), Some("1")), (101, Some("b"), Some("2"))]);
    assert_eq!(clean(&rules(&[("a", 100)]), &before, &[]), CleanedBatch::Unchanged);
    let newer = CleaningRules { mapped_end: 100, ..rules(&[("a", 90)]) };
    assert_eq!(clean(&newer, &before, &[]), CleanedBatch::Unchanged);
}

/// Goal: a tombstone stays for `delete.retention.ms` after the first round that has seen it. The clock decides, whatever
/// its timestamp says.
#[test]
fn a_tombstone_gets_a_horizon_and_goes_after_it() {
    let before = batch(options(), &[(100, Some("a"), None), (101, Some("b"), Some("2"))]);
    let full_map = CleaningRules { mapped_end: 100, ..rules(&[]) };
    assert_eq!(clean(&full_map, &before, &[]), CleanedBatch::Unchanged);
    let first = rules(&[("a", 100), ("b", 101)]);
    let (header, marked) = rewritten(clean(&first, &before, &[]));
    assert_eq!((header.delete_horizon_ms(), header.records_count), (Some(NOW + 500), 2));
    let times: Vec<i64> =
        records(&header, &marked, 1 << 20).unwrap().map(|one| one.unwrap().timestamp).collect();
    assert_eq!((times, header.max_timestamp), (vec![150, 151], 151));

    let early = CleaningRules { now_ms: NOW + 499, ..rules(&[]) };
    assert_eq!(clean(&early, &marked, &[]), CleanedBatch::Unchanged);
    let late = CleaningRules { now_ms: NOW + 500, ..rules(&[]) };
    let (header, _) = rewritten(clean(&late, &marked, &[]));
    assert_eq!((header.delete_horizon_ms(), header.records_count), (Some(NOW + 500), 1));
}

/// Goal: a batch without records stays only if it has the last sequence of a producer, or ends the round.
#[test]
fn an_empty_batch_stays_if_somebody_needs_its_header() {
    let options = BatchOptions {
        producer_id: 5,
        producer_epoch: 3,
        base_sequence: 40,
        compression: Compression::Gzip,
        ..options()
    };
    let before = batch(options, &[(100, Some("a"), Some("1")), (101, Some("a"), Some("2"))]);
    let mut rules = rules(&[("a", 200)]);
    assert_eq!(clean(&rules, &before, &[]), CleanedBatch::Removed);
    rules.last_batches.insert(5, LastBatch { last_offset: Some(101), epoch: 3 });
    let (header, empty) = rewritten(clean(&rules, &before, &[]));
    assert_eq!((header.last_offset(), header.last_sequence(), empty.len()), (101, 41, 61));
    assert_eq!((header.max_timestamp, header.compression().unwrap()), (151, Compression::None));
    assert_eq!(clean(&rules, &empty, &[]), CleanedBatch::Unchanged, "the next round keeps it");
    rules.last_batches.insert(5, LastBatch { last_offset: Some(102), epoch: 3 });
    assert_eq!(clean(&rules, &empty, &[]), CleanedBatch::Removed);
    rules.round_end = 102;
    assert_eq!(clean(&rules, &empty, &[]), CleanedBatch::Unchanged);
}

/// Goal: records of an aborted transaction go at once. Its marker stays until a round finds none of them; then it gets a
/// horizon, and goes after that.
#[test]
fn a_marker_outlives_its_transaction() {
    let transactional = |base_offset| BatchOptions {
        base_offset,
        producer_id: 5,
        producer_epoch: 3,
        base_sequence: 0,
        transactional: true,
        ..options()
    };
    let data = batch(transactional(100), &[(100, Some("a"), Some("1"))]);
    for commit in [true, false] {
        let marker = BatchOptions { base_sequence: -1, ..transactional(101) };
        let marker = end_transaction(marker, 60, commit, 1).unwrap();
        let aborted = AbortedTransaction {
            producer_id: 5,
            first_offset: 100,
            last_offset: 101,
            last_stable_offset: 102,
        };
        let aborted = if commit { vec![] } else { vec![aborted] };
        let headers = [&data, &marker].map(|batch| BatchHeader::parse(batch).unwrap());

        let first = rules(&[("a", if commit { 200 } else { 90 })]);
        let mut transactions = TransactionTrack::new(aborted.clone());
        let cleaned = first.clean(&headers[0], &data, &mut transactions);
        assert_eq!(cleaned, Ok((CleanedBatch::Removed, None)));
        let cleaned = first.clean(&headers[1], &marker, &mut transactions);
        assert_eq!(cleaned, Ok((CleanedBatch::Unchanged, aborted.first().copied())));

        let (header, marked) = rewritten(clean(&first, &marker, &aborted));
        assert_eq!((header.delete_horizon_ms(), header.records_count), (Some(NOW + 500), 1));
        assert_eq!(clean(&first, &marked, &[]), CleanedBatch::Unchanged);
        let mut late = CleaningRules { now_ms: NOW + 500, ..rules(&[]) };
        assert_eq!(clean(&late, &marked, &[]), CleanedBatch::Removed);
        // Only the marker has the producer's epoch.
        late.last_batches.insert(5, LastBatch { last_offset: None, epoch: 3 });
        let (header, _) = rewritten(clean(&late, &marked, &[]));
        assert_eq!((header.is_control(), header.records_count), (true, 0));
    }
}
