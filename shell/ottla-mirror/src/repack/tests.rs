//! Tests of turning fetched batches into batches for the target.

use ottla_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use ottla_protocol::records::{Record, control, crc32};

use super::*;

/// A batch with a record of `size` bytes at each offset. The time of a record is its offset plus 1000.
fn batch(options: BatchOptions, offsets: &[i64], size: usize) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions { base_offset: offsets[0], ..options });
    for offset in offsets {
        let headers = [(&b"h"[..], None), (&b"h"[..], Some(&b"\xff"[..]))];
        let key = offset.to_string();
        let key = Some(key.as_bytes());
        let value = vec![7; size];
        builder.push_at(*offset, 1000 + offset, key, Some(&value), headers.into_iter());
    }
    builder.build()
}

fn fetched(batches: &[Bytes]) -> PartitionData {
    PartitionData { records: Some(batches.concat().into()), ..Default::default() }
}

fn repacked(
    answer: &PartitionData,
    from: SourcePosition,
    bytes_max: usize,
) -> Result<(Vec<OutgoingBatch>, SourcePosition), BatchError> {
    repack(FetchedBatches::of(answer), from, bytes_max)
}

/// The records as a consumer of the target gets them, with the source offsets that the runs give them.
fn read(batches: &[OutgoingBatch]) -> Vec<Record> {
    let mut all = Vec::new();
    for batch in batches {
        let header = BatchHeader::parse(&batch.bytes).unwrap();
        assert_eq!(header.records_count, header.last_offset_delta + 1);
        assert_eq!(header.attributes & !0x17, 0, "a producer may not set these bits");
        let offsets = batch.runs.iter().flat_map(|run| run.source..run.source + run.count);
        let found = records(&header, &batch.bytes, 1 << 20).unwrap();
        all.extend(found.zip(offsets).map(|(one, offset)| Record { offset, ..one.unwrap() }));
    }
    all
}

fn originals(batches: &[Bytes]) -> Vec<Record> {
    let of = |batch: &Bytes| records(&BatchHeader::parse(batch).unwrap(), batch, 1 << 20).unwrap();
    batches.iter().flat_map(of).map(Result::unwrap).collect()
}

#[test]
fn a_usual_batch_is_passed_on_and_a_cut_one_waits() {
    let whole = batch(BatchOptions { leader_epoch: 3, ..Default::default() }, &[5, 6], 9000);
    let cut = batch(BatchOptions::default(), &[7], 9000).slice(..100);
    let (out, next) =
        repacked(&fetched(&[whole.clone(), cut]), SourcePosition::at(5), 1 << 20).unwrap();
    assert_eq!(out.iter().map(|one| &one.bytes).collect::<Vec<_>>(), [&whole]);
    assert_eq!(
        next,
        SourcePosition {
            offset: 7,
            epoch: 3,
            epoch_start: 5,
            newest_ms: 1006,
            gaps_end: 0,
            former: None
        }
    );
}

#[test]
fn records_stay_the_same_in_batches_that_must_be_rebuilt() {
    for compression in Compression::ALL {
        let plain = BatchOptions { compression, ..Default::default() };
        let stamped = BatchOptions {
            timestamp_type: TimestampType::LogAppendTime,
            log_append_time: 77,
            ..plain.clone()
        };
        let cleaned = BatchOptions { delete_horizon_ms: Some(9999), ..plain.clone() };
        let source = [
            batch(plain.clone(), &[0, 1, 2], 5000),
            batch(plain.clone(), &[4, 7, 8], 5000),
            batch(stamped, &[9, 10], 5000),
            batch(cleaned, &[11, 12], 5000),
            batch(plain.clone(), &[13], 1),
            batch(plain, &Vec::from_iter(14..40), 5000),
        ];
        let (out, next) = repacked(&fetched(&source), SourcePosition::at(1), 20_000).unwrap();
        assert_eq!(read(&out), originals(&source)[1..], "{compression:?}");
        assert!(out.iter().all(|one| one.bytes.len() <= 20_000));
        assert_eq!((next.offset, next.gaps_end), (40, 9));
    }
}

#[test]
fn only_the_aborted_transaction_of_a_producer_is_left_out() {
    let of = |base_offset| BatchOptions {
        base_offset,
        producer_id: 9,
        transactional: true,
        ..Default::default()
    };
    let marker = |offset, commits| control::end_transaction(of(offset), 0, commits, 0).unwrap();
    let kept = batch(of(0), &[3], 1);
    let source = [batch(of(0), &[0, 1], 1), marker(2, false), kept.clone(), marker(4, true)];
    let aborted = AbortedTransaction { producer_id: 9, first_offset: 0, ..Default::default() };
    let answer = PartitionData { aborted_transactions: Some(vec![aborted]), ..fetched(&source) };
    let (out, next) = repacked(&answer, SourcePosition::at(0), 1 << 20).unwrap();
    assert_eq!((read(&out), next.offset), (originals(&[kept]), 5));
}

#[test]
fn a_message_of_the_old_format_becomes_a_record() {
    let body = [&[1, 0][..], &55_i64.to_be_bytes(), &[255; 4], &[0, 0, 0, 1], b"v"].concat();
    let length = i32::try_from(body.len() + 4).unwrap().to_be_bytes();
    let message = [&4_i64.to_be_bytes()[..], &length, &crc32(&body).to_be_bytes(), &body].concat();
    let (out, next) =
        repacked(&fetched(&[message.into()]), SourcePosition::at(0), 1 << 20).unwrap();
    let record = Record {
        offset: 4,
        timestamp: 55,
        key: None,
        value: Some("v".into()),
        headers: Vec::new(),
    };
    assert_eq!((read(&out), next.offset), (vec![record], 5));
}

#[test]
fn a_damaged_batch_gets_no_new_checksum() {
    let good = batch(BatchOptions::default(), &[0], 9000);
    let mut bad = batch(BatchOptions::default(), &[1], 9000).to_vec();
    bad[500] ^= 1;
    let source = [good, bad.into()];
    let (out, next) = repacked(&fetched(&source), SourcePosition::at(0), 1 << 20).unwrap();
    assert_eq!((out.len(), next.offset), (1, 1));
    let error = repacked(&fetched(&source[1..]), next, 1 << 20).unwrap_err();
    assert!(matches!(error, BatchError::CrcMismatch { .. }));
}
