//! Entry points for the fuzz targets, which feed arbitrary bytes to the parsers of recovery. No broker calls them.
//!
//! Checksums are corrected first. Otherwise the parsers would reject every input at once, and the code after the checksum test
//! would never run.
//!
//! A *WAL group* is one write to the write-ahead log (WAL). A *WAL epoch* lasts from one startup of the node to the next.

use std::path::Path;

use bytes::Bytes;
use ottla_env::Disk;
use ottla_env::sim::SimDisk;
use ottla_protocol::Uuid;
use ottla_protocol::records::crc32c;
use ottla_repair::wal_replay::{RecoveryPlan, plan};

use crate::repair::survey::survey;
use crate::write::checkpoint::{self, Builder, Checkpoint, encode_name};
use crate::write::wal::{
    Checksum, EntryKind, EpochFile, GroupHeader, PAGE_BYTES, WalEpochId, entries, file_name, groups,
};

/// The directory id and WAL epoch in all WAL groups that the targets build.
const EPOCH_ID: WalEpochId = WalEpochId { directory: Uuid([5; 16]), epoch: 9 };
/// Sizes of the headers of a WAL group and of a checkpoint.
const GROUP_HEADER: usize = 64;
const CHECKPOINT_HEADER: usize = 80;

/// Decodes a checkpoint. If that succeeds, the checkpoint must survive a round trip.
pub fn checkpoint(bytes: &[u8]) {
    let Ok(found) = Checkpoint::decode(&sealed_checkpoint(bytes)) else { return };
    let written = encode(&found);
    let again = Checkpoint::decode(&written).expect("an encoded checkpoint can be decoded");
    assert_eq!(found, again);
    assert_eq!(encode(&again), written);
    for partition in &found.partitions {
        let name = encode_name(&partition.id, partition.segment_bytes);
        let read = checkpoint::decode_name(&name).expect("an encoded name can be decoded");
        assert_eq!(read, (partition.id.clone(), partition.segment_bytes));
    }
}

/// Parses a file of the write-ahead log: first the bytes as they are, then WAL groups with valid checksums around parts of them.
pub fn write_ahead(bytes: &[u8]) {
    for file in [Bytes::copy_from_slice(bytes), Bytes::from(sealed_groups(bytes))] {
        let mut least = 0;
        for found in groups(&EPOCH_ID, &file, 0, 0) {
            assert!(found.header.start_lsn >= least, "groups are in order of position");
            least = found.header.end_lsn();
            read_entries(&found.payload(&file), found.header.start_lsn);
        }
    }
    if let Ok(epoch) = EpochFile::decode(&sealed_epoch(bytes)) {
        assert_eq!(EpochFile::decode(&epoch.encode()), Ok(epoch));
    }
}

/// Surveys a data directory with files from parts of `bytes`, and plans its recovery.
///
/// The first byte chooses the epoch, the second the number of files, the next two the length of the checkpoint. Then
/// come the checkpoint and the files of the write-ahead log.
pub fn recovery(bytes: &[u8]) {
    let [epoch, files, high, low, rest @ ..] = bytes else { return };
    let length = usize::from(u16::from_be_bytes([*high, *low])).min(rest.len());
    let (checkpoint, wal) = rest.split_at(length);
    let disk = SimDisk::new(1);
    let folder = Path::new("/data");
    let put = |path: &Path, bytes: &[u8]| disk.replace_file(path, bytes).expect("a healthy disk");
    disk.create_dir_all(&folder.join("wal")).expect("a healthy disk");
    if epoch & 1 == 0 {
        put(&folder.join(checkpoint::FILE_NAME), &sealed_checkpoint(checkpoint));
    }
    if epoch & 2 == 0 {
        let file = EpochFile { epoch: EPOCH_ID.epoch, start_lsn: u64::from(*epoch >> 2) };
        put(&folder.join("wal/epoch"), &file.encode());
    }
    let count = usize::from(files % 4);
    for (index, piece) in wal.chunks(wal.len() / count.max(1) + 1).take(count).enumerate() {
        let path = folder.join("wal").join(file_name((index * 64) as u64));
        put(&path, &sealed_groups(piece));
    }
    let Ok(facts) = survey(&disk, folder, EPOCH_ID.directory) else { return };
    match plan(&facts) {
        RecoveryPlan::Go { groups, lost_groups, .. } => {
            assert!(groups + lost_groups <= facts.groups.len(), "no group is counted twice");
        }
        RecoveryPlan::Refuse { why, .. } => assert!(!why.is_empty(), "a refusal has a reason"),
    }
}

fn read_entries(payload: &Bytes, start_lsn: u64) {
    let Ok(found) = entries(payload, start_lsn) else { return };
    let mut written = Vec::with_capacity(payload.len());
    for entry in &found {
        let at = written.len();
        written.resize(at + 32, 0);
        entry.head.encode(entry.payload.len(), &mut written[at..]);
        written.extend_from_slice(&entry.payload);
        if entry.head.kind == EntryKind::Create {
            let _ = checkpoint::decode_name(&entry.payload);
        }
    }
    // Only the three reserved bytes after the kind may differ.
    assert_eq!(written.len(), payload.len());
}

fn encode(checkpoint: &Checkpoint) -> Vec<u8> {
    let mut builder = Builder::new();
    checkpoint.partitions.iter().for_each(|partition| builder.push(partition));
    builder.finish(&checkpoint.header)
}

/// Corrects the constant fields, the length and the checksum of a checkpoint.
fn sealed_checkpoint(bytes: &[u8]) -> Vec<u8> {
    let mut sealed = bytes.to_vec();
    if sealed.len() < CHECKPOINT_HEADER {
        return sealed;
    }
    let empty = Builder::new().finish(&checkpoint::CheckpointHeader {
        directory: EPOCH_ID.directory,
        epoch: EPOCH_ID.epoch,
        wal_start_lsn: 0,
        next_number: 0,
        clean: false,
    });
    sealed[..6].copy_from_slice(&empty[..6]);
    sealed[6] = 0;
    let body = (sealed.len() - CHECKPOINT_HEADER) as u64;
    sealed[16..24].copy_from_slice(&body.to_be_bytes());
    sealed[24..40].copy_from_slice(&EPOCH_ID.directory.0);
    let crc = crc32c(&sealed[12..]) ^ u32::from(sealed[7]);
    sealed[8..12].copy_from_slice(&crc.to_be_bytes());
    sealed
}

fn sealed_epoch(bytes: &[u8]) -> Vec<u8> {
    let mut sealed = bytes.get(..32).unwrap_or(bytes).to_vec();
    if sealed.len() == 32 {
        let empty = EpochFile { epoch: 0, start_lsn: 0 }.encode();
        sealed[..6].copy_from_slice(&empty[..6]);
        let crc = crc32c(&sealed[..24]);
        sealed[24..28].copy_from_slice(&crc.to_be_bytes());
    }
    sealed
}

/// Builds a file of WAL groups. Each part of `bytes` has two bytes of length, one of flags, one of distance, and a payload.
fn sealed_groups(mut bytes: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    let mut lsn = 0u64;
    while let [high, low, flags, distance, rest @ ..] = bytes {
        let length = usize::from(u16::from_be_bytes([*high, *low]) & 0x3ff).min(rest.len());
        let (payload, next) = rest.split_at(length);
        bytes = next;
        let at = file.len();
        let end = at + GROUP_HEADER + length;
        let alignment = if flags & 1 == 0 { GROUP_HEADER } else { PAGE_BYTES };
        file.extend_from_slice(&[0; GROUP_HEADER]);
        file.extend_from_slice(payload);
        file.resize(end.next_multiple_of(alignment), 0);
        // The highest bits of the flags leave a hole before the WAL group, or let it overlap earlier ones.
        lsn = match flags >> 6 {
            0 | 1 => lsn,
            2 => lsn.saturating_add(u64::from(*distance)),
            _ => lsn.saturating_sub(u64::from(*distance)),
        };
        let header = GroupHeader {
            start_lsn: lsn,
            durable_lsn: lsn.saturating_sub(u64::from(flags & 0x3e)),
            payload_bytes: u32::try_from(length).expect("a payload has at most 1023 bytes"),
            padded_bytes: u32::try_from(file.len() - at).expect("a group has a few pages"),
            elsewhere_bytes: 0,
        };
        let mut checksum = Checksum::default();
        checksum.update(payload);
        let head = header.encode(&EPOCH_ID, checksum);
        file[at..at + GROUP_HEADER].copy_from_slice(&head);
        lsn = header.end_lsn();
        // Simulates a crash that tore the last WAL group.
        if flags & 0x3e == 0x3e {
            file.truncate(end.saturating_sub(usize::from(*distance)).max(at));
        }
    }
    file
}

/// The seed corpus for the fuzz target that decodes checkpoints.
pub fn checkpoint_seeds() -> Vec<Vec<u8>> {
    let directory = EPOCH_ID.directory;
    let empty = checkpoint::CheckpointHeader {
        directory,
        epoch: EPOCH_ID.epoch,
        wal_start_lsn: 0,
        next_number: 2,
        clean: false,
    };
    let mut one = Builder::new();
    let name = |topic: &str| crate::TopicIdPartition {
        topic: ottla_protocol::Str::copy_from(topic),
        topic_id: directory,
        partition: 1,
    };
    for (number, topic) in ["a", "orders"].into_iter().enumerate() {
        one.push(&checkpoint::PartitionRecord {
            number: number as u64,
            id: name(topic),
            applied_lsn: 7,
            local_log_start: 1,
            high_watermark: 5,
            log_end: 9,
            segment_bytes: 4096,
            has_folder: true,
            index_saved: false,
            replicated: false,
            copying: checkpoint::CopyState { is_copy: number == 1, moves: 3 },
            segments: vec![
                checkpoint::SegmentRecord::empty(0, 3),
                checkpoint::SegmentRecord::empty(4, 3),
            ],
            epochs: vec![crate::epochs::EpochEntry { epoch: 1, start_offset: 0 }],
            producers: crate::producers::Producers::new(),
            aborted: Vec::new(),
            cleaned_end: 4,
            tier_start: Some(0),
        });
    }
    vec![Builder::new().finish(&empty), one.finish(&empty)]
}
