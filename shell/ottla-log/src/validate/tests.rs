//! Tests validation: rejected batches and their error codes, batches that pass unchanged, and rewritten ones.

use ottla_protocol::records::compression::repair_header_checksum;
use ottla_protocol::records::{
    BatchBuilder, BatchOptions, Compression, NO_PRODUCER_ID, Record, batches,
    records as read_records, verify_crc,
};
use proptest::prelude::*;

use super::*;
use crate::config::{Cleanup, CompressionTarget};

const NOW: i64 = 1_700_000_000_000;

fn rules(config: &LogConfig) -> BatchRules<'_> {
    BatchRules { config, origin: BatchOrigin::Client, depth: Depth::Full, now_ms: NOW }
}

fn build(options: BatchOptions, timestamps: &[i64]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for timestamp in timestamps {
        builder.push(*timestamp, Some(b"key"), Some(&[9; 50]), &[("h", None), ("h", Some(b"x"))]);
    }
    builder.build()
}

fn plain(timestamps: &[i64]) -> Bytes {
    build(BatchOptions::default(), timestamps)
}

fn code(records: Bytes, config: &LogConfig) -> ErrorCode {
    validate(records, &rules(config)).unwrap_err().code
}

fn read(batch: &Bytes) -> Vec<Record> {
    let header = BatchHeader::parse(batch).unwrap();
    read_records(&header, batch, 1 << 20).unwrap().collect::<Result<_, _>>().unwrap()
}

/// Number of offsets that the batches need.
fn offsets_count(passed: &Validated) -> i64 {
    passed.batches.iter().map(|header| i64::from(header.last_offset_delta) + 1).sum()
}

#[test]
fn valid_batches_are_not_copied() {
    let config = LogConfig::default();
    for compression in Compression::ALL {
        let batch =
            build(BatchOptions { compression, ..BatchOptions::default() }, &[NOW, -1, NOW - 5]);
        for depth in [Depth::Full, Depth::Header] {
            let passed = validate(batch.clone(), &BatchRules { depth, ..rules(&config) }).unwrap();
            assert_eq!(passed.records.as_ptr(), batch.as_ptr(), "{compression:?} was copied");
            assert_eq!((offsets_count(&passed), passed.batches[0].max_timestamp), (3, NOW));
            assert_eq!(passed.log_append_time_ms, -1);
        }
    }
}

#[test]
fn offsets_are_assigned_in_place() {
    let mut two = plain(&[NOW, NOW]).to_vec();
    two.extend_from_slice(&plain(&[NOW; 3]));
    let passed = validate(two.into(), &rules(&LogConfig::default())).unwrap();
    assert_eq!((passed.batches.len(), offsets_count(&passed)), (2, 5));
    let mut buffer = passed.records.to_vec();
    assert_eq!(assign(&mut buffer, &passed.batches, 1000, 7), 1004);
    let found: Vec<_> = batches(&buffer.into())
        .map(|batch| batch.unwrap())
        .inspect(|(_, bytes)| verify_crc(bytes).unwrap())
        .map(|(header, _)| {
            (header.base_offset, header.last_offset(), header.partition_leader_epoch)
        })
        .collect();
    assert_eq!(found, [(1000, 1001, 7), (1002, 1004, 7)]);
}

#[test]
fn wrong_sizes_and_checksums_are_rejected() {
    let config = LogConfig::default();
    assert_eq!(code(Bytes::new(), &config), ErrorCode::InvalidRecord);
    assert_eq!(code(plain(&[NOW]).slice(..80), &config), ErrorCode::InvalidRecord);
    let small = LogConfig { max_message_bytes: 100, ..LogConfig::default() };
    assert_eq!(code(plain(&[NOW, NOW]), &small), ErrorCode::MessageTooLarge);
    let segment = LogConfig { segment_bytes: 100, ..LogConfig::default() };
    assert_eq!(code(plain(&[NOW, NOW]), &segment), ErrorCode::RecordListTooLarge);
    let mut trailing = plain(&[NOW]).to_vec();
    let whole = trailing.len();
    trailing.extend_from_slice(&plain(&[NOW])[..40]);
    assert_eq!(validate(trailing.into(), &rules(&config)).unwrap().records.len(), whole);
    let mut old = plain(&[NOW]).to_vec();
    old[16] = 1;
    assert_eq!(code(old.into(), &config), ErrorCode::InvalidRecord);
}

/// A batch with a changed header and a valid CRC.
fn altered(change: impl FnOnce(&mut BatchHeader)) -> Bytes {
    let batch = plain(&[NOW, NOW]);
    let mut header = BatchHeader::parse(&batch).unwrap();
    change(&mut header);
    let mut bytes = batch.to_vec();
    bytes[..61].copy_from_slice(&header.to_bytes());
    header.crc = ottla_protocol::records::crc32c(&bytes[21..]);
    bytes[..61].copy_from_slice(&header.to_bytes());
    bytes.into()
}

#[test]
fn contradictory_headers_are_rejected() {
    let config = LogConfig::default();
    let cases: [(&str, Bytes); 6] = [
        ("base offset", altered(|h| h.base_offset = 1)),
        ("count of none", altered(|h| h.records_count = 0)),
        ("count too high", altered(|h| h.records_count = 3)),
        ("range too wide", altered(|h| h.last_offset_delta = 5)),
        ("control", altered(|h| h.attributes = 1 << 5)),
        ("sequence", altered(|h| h.producer_id = 5)),
    ];
    for (name, batch) in cases {
        assert_eq!(code(batch, &config), ErrorCode::InvalidRecord, "{name}");
    }
    let lying = altered(|h| {
        h.records_count = 3;
        h.last_offset_delta = 2;
    });
    assert_eq!(code(lying, &config), ErrorCode::InvalidRecord);
    let unknown = code(altered(|h| h.attributes = 7), &config);
    assert_eq!(unknown, ErrorCode::UnsupportedCompressionType);
}

#[test]
fn an_idempotent_producer_may_send_only_one_batch() {
    let options =
        BatchOptions { producer_id: 1, producer_epoch: 0, base_sequence: 0, ..Default::default() };
    let one = build(options.clone(), &[NOW]);
    assert!(validate(one.clone(), &rules(&LogConfig::default())).is_ok());
    let two = [one.clone(), one].concat();
    assert_eq!(code(two.into(), &LogConfig::default()), ErrorCode::InvalidRecord);
    assert_eq!(NO_PRODUCER_ID, -1);
}

#[test]
fn a_rejection_names_the_records_with_invalid_timestamps() {
    let config = LogConfig { message_timestamp_before_max_ms: 1000, ..LogConfig::default() };
    let batch = plain(&[NOW, NOW - 1001, NOW - 1000, NOW + 3_600_001, -1]);
    for depth in [Depth::Full, Depth::Header] {
        let rejection =
            validate(batch.clone(), &BatchRules { depth, ..rules(&config) }).unwrap_err();
        assert_eq!(rejection.code, ErrorCode::InvalidTimestamp);
        let at: Vec<i32> = rejection.record_errors.iter().map(|error| error.batch_index).collect();
        assert_eq!(at, [1, 3]);
    }
    let stamps = LogConfig { message_timestamp_type: TimestampKind::LogAppendTime, ..config };
    assert!(validate(batch, &rules(&stamps)).is_ok());
}

#[test]
fn a_compacted_topic_rejects_records_without_keys() {
    let config = LogConfig {
        cleanup_policy: Cleanup { delete: false, compact: true },
        ..LogConfig::default()
    };
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NOW, Some(b"k"), None, &[]);
    builder.push(NOW, None, Some(b"v"), &[]);
    let rules = BatchRules { depth: Depth::Header, ..rules(&config) };
    let rejection = validate(builder.build(), &rules).unwrap_err();
    assert_eq!(rejection.code, ErrorCode::InvalidRecord);
    assert_eq!(rejection.record_errors[0].batch_index, 1);
}

#[test]
fn a_topic_may_use_the_brokers_timestamp() {
    let config =
        LogConfig { message_timestamp_type: TimestampKind::LogAppendTime, ..LogConfig::default() };
    let passed = validate(plain(&[5, 6]), &rules(&config)).unwrap();
    verify_crc(&passed.records).unwrap();
    assert_eq!((passed.batches[0].max_timestamp, passed.log_append_time_ms), (NOW, NOW));
    assert!(read(&passed.records).iter().all(|record| record.timestamp == NOW));
}

#[test]
fn a_wrong_largest_timestamp_is_corrected() {
    let passed = validate(altered(|h| h.max_timestamp = 3), &rules(&LogConfig::default())).unwrap();
    assert_eq!(passed.batches[0].max_timestamp, NOW);
    verify_crc(&passed.records).unwrap();
}

#[test]
fn coordinators_may_write_control_batches_and_replicas_keep_offsets() {
    let config = LogConfig::default();
    let control = build(BatchOptions { control: true, ..BatchOptions::default() }, &[NOW]);
    let by = |origin| validate(control.clone(), &BatchRules { origin, ..rules(&config) });
    assert!(by(BatchOrigin::Coordinator).is_ok() && by(BatchOrigin::Client).is_err());
    let first = build(BatchOptions { base_offset: 10, ..BatchOptions::default() }, &[NOW; 3]);
    let after = build(BatchOptions { base_offset: 20, ..BatchOptions::default() }, &[NOW]);
    let replica = BatchRules { origin: BatchOrigin::Replica, ..rules(&config) };
    assert!(validate([first.clone(), after.clone()].concat().into(), &replica).is_ok());
    let turned = validate([after, first].concat().into(), &replica).unwrap_err();
    assert_eq!(turned.code, ErrorCode::CorruptMessage);
}

fn target() -> impl Strategy<Value = CompressionTarget> {
    prop::sample::select(vec![
        CompressionTarget::Producer,
        CompressionTarget::Uncompressed,
        CompressionTarget::Gzip(-1),
        CompressionTarget::Snappy,
        CompressionTarget::Lz4,
        CompressionTarget::Zstd(3),
    ])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn conversion_keeps_the_records(
        sent in prop::sample::select(Compression::ALL.to_vec()),
        target in target(),
        timestamps in prop::collection::vec(NOW - 100..NOW, 1..20),
    ) {
        let options = BatchOptions { compression: sent, producer_id: 4, producer_epoch: 1,
            base_sequence: 77, transactional: true, ..BatchOptions::default() };
        let batch = build(options, &timestamps);
        let config = LogConfig { compression: target, ..LogConfig::default() };
        let passed = validate(batch.clone(), &rules(&config)).unwrap();
        verify_crc(&passed.records).unwrap();
        prop_assert_eq!(read(&passed.records), read(&batch));
        let before = BatchHeader::parse(&batch).unwrap();
        let after = passed.batches[0];
        prop_assert_eq!(
            (before.producer_id, before.producer_epoch, before.base_sequence, before.is_transactional()),
            (after.producer_id, after.producer_epoch, after.base_sequence, after.is_transactional())
        );
        prop_assert!(convert::matches(target, after.compression().unwrap()));
    }

    #[test]
    fn a_batch_with_a_flipped_bit_is_rejected(at in any::<prop::sample::Index>(), bit in 0..8u8) {
        let mut bytes = plain(&[NOW, NOW]).to_vec();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        // The leader epoch is not covered by the CRC.
        prop_assume!(!(12..16).contains(&at));
        prop_assert!(validate(bytes.into(), &rules(&LogConfig::default())).is_err());
    }

    #[test]
    fn arbitrary_bytes_are_rejected(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(validate(bytes.into(), &rules(&LogConfig::default())).is_err());
    }
}

/// Goal: recompressed batches have the same size limit as received ones.
#[test]
fn a_recompressed_batch_has_the_same_limit() {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: Compression::Zstd,
        ..BatchOptions::default()
    });
    builder.push(NOW, None, Some(&[7; 5_000]), &[]);
    let batch = builder.build();
    assert!(batch.len() < 200);
    let of = |max_message_bytes, segment_bytes| LogConfig {
        compression: CompressionTarget::Uncompressed,
        max_message_bytes,
        segment_bytes,
        ..LogConfig::default()
    };
    let size = validate(batch.clone(), &rules(&of(10_000, 10_000))).unwrap().records.len() as u32;
    assert!(validate(batch.clone(), &rules(&of(size, size))).is_ok());
    assert_eq!(code(batch.clone(), &of(size - 1, 10_000)), ErrorCode::MessageTooLarge);
    assert_eq!(code(batch, &of(10_000, size - 1)), ErrorCode::RecordListTooLarge);
}

/// Goal: frames that Kafka's consumers cannot read are rejected, with any compression type of the topic.
#[test]
fn linked_lz4_blocks_are_rejected() {
    let lz4 = BatchOptions { compression: Compression::Lz4, ..BatchOptions::default() };
    let mut bytes = build(lz4, &[NOW, NOW]).to_vec();
    // Clears the flag for independent blocks, which follows the frame's magic number, and corrects the checksum.
    bytes[61 + 4] &= !0x20;
    let frame = repair_header_checksum(&bytes[61..]);
    bytes.splice(61.., frame);
    let crc = ottla_protocol::records::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    let batch = Bytes::from(bytes);
    assert_eq!(read(&batch).len(), 2, "our own decoder can read the batch");
    for compression in [CompressionTarget::Producer, CompressionTarget::Gzip(-1)] {
        let config = LogConfig { compression, ..LogConfig::default() };
        assert_eq!(code(batch.clone(), &config), ErrorCode::InvalidRecord);
    }
}

/// Goal: a batch that is larger than the memory for its check meets the same rules as any other, unless it must be converted.
#[test]
fn a_large_batch_is_checked_in_little_memory() {
    let config = LogConfig { unpack_memory_bytes: 8 << 20, ..LogConfig::default() };
    let cleanup_policy = Cleanup { delete: false, compact: true };
    let compacted = LogConfig { cleanup_policy, ..config.clone() };
    let converting = LogConfig { compression: CompressionTarget::Zstd(1), ..config.clone() };
    let value = vec![0; 5 << 20];
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4] {
        let mut builder =
            BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        builder.push(NOW, Some(b"key"), Some(&value[..]), &[("h", None)]);
        builder.push(NOW - 1, None, Some(&value[..]), &[]);
        let batch = builder.build();
        let passed = validate(batch.clone(), &rules(&config)).unwrap();
        assert_eq!(passed.records.as_ptr(), batch.as_ptr(), "{compression:?} was rewritten");
        let rejection = validate(batch.clone(), &rules(&compacted)).unwrap_err();
        let indexes = Vec::from_iter(rejection.record_errors.iter().map(|one| one.batch_index));
        assert_eq!((rejection.code, indexes), (ErrorCode::InvalidRecord, vec![1]));
        assert_eq!(code(batch, &converting), ErrorCode::MessageTooLarge);
    }
}
