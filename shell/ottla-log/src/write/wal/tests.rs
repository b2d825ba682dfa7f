//! Tests the encoding of WAL groups and entries: exact bytes, round trips, and damaged input. Also tests the admission of appends.

use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use ottla_env::MonoTime;
use ottla_env::sim::{Sim, SimEnv};
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use proptest::prelude::*;

use super::checksum::Checksum;
use super::group::{GroupHeader, HEADER_BYTES, WalEpochId};
use super::{EntryHead, EntryKind, EpochFile, StageError, Wal, WalEntry, entries, groups};
use crate::options::DataDirOptions;
use crate::{AppendOptions, BatchOrigin, LogConfig, PartitionLog, TopicIdPartition};

const EPOCH_ID: WalEpochId = WalEpochId { directory: Uuid([5; 16]), epoch: 9 };

fn group(start_lsn: u64, payload: &[u8]) -> Vec<u8> {
    let end = HEADER_BYTES + payload.len();
    let mut bytes = vec![0; end.next_multiple_of(64)];
    bytes[HEADER_BYTES..end].copy_from_slice(payload);
    let header = GroupHeader {
        start_lsn,
        durable_lsn: start_lsn,
        payload_bytes: payload.len() as u32,
        padded_bytes: bytes.len() as u32,
        elsewhere_bytes: 0,
    };
    let mut checksum = Checksum::default();
    checksum.update(payload);
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode(&EPOCH_ID, checksum));
    bytes
}

#[test]
fn a_group_has_these_bytes() {
    let bytes = group(258, b"abc");
    assert_eq!(&bytes[..8], b"OWAL\x00\x03\x00\x40");
    assert_eq!(bytes[12..24], [0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 1, 2]);
    assert_eq!(bytes[32..40], [0, 0, 0, 0, 0, 0, 0, 9]);
    assert_eq!(bytes[56..64], [0, 0, 0, 128, 0, 0, 0, 0]);
    assert_eq!(&bytes[64..68], b"abc\0");
    assert_eq!(bytes.len(), 128);
}

#[test]
fn a_group_with_a_flipped_bit_is_invalid() {
    let bytes = group(100, b"payload");
    assert!(GroupHeader::parse(&EPOCH_ID, &bytes).is_some());
    for at in 0..HEADER_BYTES + 7 {
        for bit in 0..8 {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << bit;
            if flipped[4..6] == [0, 2] {
                // This flip turns version 3 into version 2, which has the same fields and is valid.
                continue;
            }
            assert_eq!(GroupHeader::parse(&EPOCH_ID, &flipped), None, "byte {at} bit {bit}");
        }
    }
    for other in
        [WalEpochId { epoch: 8, ..EPOCH_ID }, WalEpochId { directory: Uuid([6; 16]), ..EPOCH_ID }]
    {
        assert_eq!(GroupHeader::parse(&other, &bytes), None);
    }
}

#[test]
fn invalid_groups_are_skipped_and_later_ones_found() {
    let mut file = [group(100, b"one"), group(103, b"two")].concat();
    // A torn WAL group, a stale one from an earlier use of the file, and a valid later one.
    file.extend(vec![0xee; 64]);
    file.extend(group(50, b"stale"));
    file.extend(group(110, b"later"));
    let found: Vec<u64> =
        groups(&EPOCH_ID, &file, 0, 0).iter().map(|found| found.header.start_lsn).collect();
    assert_eq!(found, [100, 103, 110]);
}

#[test]
fn a_log_without_room_that_has_ended_is_not_busy() {
    let sim = Sim::new(1);
    for end in [Wal::<SimEnv>::seal, Wal::<SimEnv>::abandon] {
        let env = SimEnv::clone(&sim.node("n"));
        let wal = Wal::new(env, &DataDirOptions::new("/data"), EPOCH_ID, 0);
        wal.set_free_bytes(0);
        assert_eq!(wal.admit(100, false), Err(StageError::Busy));
        end(&wal);
        assert!(matches!(wal.admit(100, false), Err(StageError::Failed(_))));
    }
}

#[test]
fn a_held_back_append_keeps_its_place_if_it_is_woken_too_early() {
    let sim = Sim::new(1);
    let env = SimEnv::clone(&sim.node("n"));
    let wal = Wal::new(env, &DataDirOptions::new("/data"), EPOCH_ID, 0);
    wal.scheduler.note_small_append();
    wal.scheduler.note_step(MonoTime(1), 100, Duration::ZERO);
    wal.note_bulk_append(1 << 20, 1);
    let [mut first, mut second] = [(); 2].map(|()| {
        assert_eq!(wal.admit(1 << 20, true), Err(StageError::Busy));
        Box::pin(wal.wait_for_space())
    });
    let context = &mut Context::from_waker(Waker::noop());
    assert!(first.as_mut().poll(context).is_pending());
    wal.admission.wake_next();
    assert!(second.as_mut().poll(context).is_pending());
    assert!(first.as_mut().poll(context).is_pending());
    wal.note_durable(1);
    assert!(second.as_mut().poll(context).is_pending());
    assert!(first.as_mut().poll(context).is_ready());
    assert!(second.as_mut().poll(context).is_ready());
}

#[test]
fn the_metadata_log_has_room_when_all_other_logs_are_refused() {
    let sim = Sim::new(1);
    let options = DataDirOptions::new("/data").with_buffers(4 << 20);
    let (dir, _) = crate::DataDir::open(sim.node("n"), options).unwrap();
    let [other, metadata] = [("t", 7), ("__cluster_metadata", 8)].map(|(topic, id)| {
        let id = TopicIdPartition { topic: topic.into(), topic_id: Uuid([id; 16]), partition: 0 };
        dir.create_partition(&id, LogConfig::default()).unwrap()
    });
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(5, None, Some(&[0; 3000]), &[]);
    let batch = builder.build();
    let options = AppendOptions { origin: BatchOrigin::Coordinator, ..AppendOptions::client(0, 5) };
    // No task runs, so nothing is flushed.
    let fill = |log: &Arc<PartitionLog<SimEnv>>| {
        (0..10_000).position(|_| log.append(batch.clone(), &options).is_err()).unwrap()
    };
    assert!(fill(&other) > 1000);
    metadata.append(batch.clone(), &options).unwrap();
    assert_eq!(fill(&other), 0, "the reserve is only for the metadata log");
    assert!((10..1000).contains(&fill(&metadata)), "the reserve has a limit");
}

fn entry(head: &EntryHead, payload: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0; super::entry::HEAD_BYTES];
    head.encode(payload.len(), &mut bytes);
    bytes.extend_from_slice(payload);
    bytes
}

proptest! {
    #[test]
    fn entries_survive_a_round_trip(
        parts in prop::collection::vec(
            (1u8..9, any::<u64>(), any::<i64>(), any::<i64>(), prop::collection::vec(any::<u8>(), 0..40)),
            0..8,
        ),
    ) {
        const KINDS: [EntryKind; 8] = [
            EntryKind::Append, EntryKind::Create, EntryKind::Delete, EntryKind::Truncate,
            EntryKind::LogStart, EntryKind::Epoch, EntryKind::Restart, EntryKind::Commit,
        ];
        let mut bytes = Vec::new();
        let mut expected = Vec::new();
        for (kind, number, offset, extra, payload) in parts {
            let head = EntryHead { kind: KINDS[usize::from(kind - 1)], number, offset, extra };
            bytes.extend(entry(&head, &payload));
            let lsn = 1000 + bytes.len() as u64;
            expected.push(WalEntry { head, payload: Bytes::from(payload), lsn });
        }
        let bytes = Bytes::from(bytes);
        prop_assert_eq!(entries(&bytes, 1000).unwrap(), expected);
        if !bytes.is_empty() {
            prop_assert!(entries(&bytes.slice(..bytes.len() - 1), 1000).is_err() || bytes.len() == 1);
        }
    }

    #[test]
    fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        let _ = entries(&Bytes::from(bytes.clone()), 0);
        prop_assert!(groups(&EPOCH_ID, &bytes, 0, 0).is_empty());
        prop_assert!(EpochFile::decode(&bytes).is_err());
    }
}

#[test]
fn the_epoch_file_has_these_bytes() {
    let file = EpochFile { epoch: 3, start_lsn: 258 };
    let bytes = file.encode();
    assert_eq!(&bytes[..6], b"OWEP\x00\x03");
    assert_eq!(EpochFile::decode(&bytes), Ok(file));
    for at in 0..24 {
        let mut flipped = bytes;
        flipped[at] ^= 1;
        assert!(EpochFile::decode(&flipped).is_err());
    }
}
