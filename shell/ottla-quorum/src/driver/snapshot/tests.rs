//! Tests of writing, reading, serving and deleting metadata snapshots.

use ottla_env::sim::{Call, DiskFault, Errno, Sim};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::METADATA_VERSION;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{
    FeatureLevelRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord,
};
use ottla_raft::{NodeId, ReplicaKey, Voter};

use super::super::tests::quorum_of_one;
use super::*;

fn topic(number: u128) -> MetadataRecord {
    let name = format!("topic-{number}").into();
    TopicRecord { name, topic_id: Uuid::from_u128(number), ..Default::default() }.into()
}

fn set() -> VoterSet {
    VoterSet::new([Voter {
        key: ReplicaKey::new(NodeId(3), Uuid::from_u128(33)),
        endpoints: [(
            "CONTROLLER".to_owned(),
            ottla_raft::Endpoint { host: "c3".to_owned(), port: 9093 },
        )]
        .into(),
        kraft_versions: (0, 1),
    }])
}

const AT: OffsetAndEpoch = OffsetAndEpoch { offset: 1234, epoch: 7 };

/// Goal: a snapshot with many batches is read back. The batches' offsets are contiguous, and all have the snapshot's
/// epoch.
#[test]
fn a_snapshot_is_read_back() {
    let records: Vec<MetadataRecord> = (1..60_000).map(topic).collect();
    let whole = write::encode(AT, 1_700_000_000_000, Some(&set()), &[], &records).unwrap();
    let contents = Contents::of(&whole).unwrap();
    assert_eq!(contents.voters, Some(set()));
    assert_eq!(contents.records.len(), records.len());
    let mut next = 0;
    for batch in batches(&whole) {
        let (header, _) = batch.unwrap();
        assert_eq!((header.base_offset, header.partition_leader_epoch), (next, AT.epoch));
        next = header.next_offset();
    }
    let headers_and_footer = 4;
    assert_eq!(next, records.len() as i64 + headers_and_footer);
    let none = write::encode(AT, 0, None, &[], &[]).unwrap();
    let contents = Contents::of(&none).unwrap();
    assert!(contents.voters.is_none() && contents.records.is_empty());
}

/// Goal: a node of an older release can read a snapshot: its records are written at the cluster's `metadata.version`.
#[test]
fn records_are_written_at_the_clusters_metadata_version() {
    let level = |feature_level: i16| -> MetadataRecord {
        let name = METADATA_VERSION.into();
        FeatureLevelRecord { name, feature_level, ..Default::default() }.into()
    };
    let broker = RegisterBrokerRecord::default();
    let versions = |metadata_version: i16| -> Vec<u8> {
        let partition = PartitionRecord::default();
        let records = [level(metadata_version), broker.clone().into(), partition.into()];
        let whole = write::encode(AT, 0, None, &[], &records).unwrap();
        let (header, batch) = batches(&whole).nth(1).unwrap().unwrap();
        let values = ottla_protocol::records::records(&header, &batch, BATCH_BYTES_MAX).unwrap();
        // A metadata record begins with its frame version, its type and its version, so the third byte is the version.
        values.map(|record| record.unwrap().value.unwrap()[2]).collect()
    };
    assert_eq!(versions(33), [0, 4, 2]);
    assert_eq!(versions(30), [0, 4, 2]);
    assert_eq!(versions(29), [0, 3, 2]);
    assert_eq!(versions(22), [0, 3, 1]);
    assert_eq!(versions(8), [0, 2, 0]);
}

/// Goal: a copy without its header or footer, or with a flipped bit, is never installed.
#[test]
fn a_damaged_copy_is_rejected() {
    let whole = write::encode(AT, 0, Some(&set()), &[], &[topic(1), topic(2)]).unwrap();
    let ends: Vec<usize> = batches(&whole)
        .scan(0, |end, batch| {
            *end += batch.unwrap().1.len();
            Some(*end)
        })
        .collect();
    for end in &ends[..ends.len() - 1] {
        assert!(Contents::of(&whole.slice(..*end)).is_err(), "cut at {end}");
    }
    assert!(Contents::of(&whole.slice(ends[0]..)).is_err(), "without the header");
    assert!(Contents::of(&Bytes::new()).is_err());
    for at in [70, ends[0] + 70, whole.len() - 1] {
        let mut flipped = whole.to_vec();
        flipped[at] ^= 1;
        assert!(Contents::of(&flipped.into()).is_err(), "with a flipped bit at {at}");
    }
}

#[test]
fn files_are_named_as_in_kafka() {
    assert_eq!(name(AT), "00000000000000001234-0000000007.checkpoint");
    assert_eq!(parse_name(&name(AT)), Some(AT));
    for other in ["1234-7.checkpoint", "00000000000000001234-0000000007.checkpoint.part", "x"] {
        assert_eq!(parse_name(other), None, "{other}");
    }
}

/// Goal: a follower that gets SNAPSHOT_NOT_FOUND asks at once what to fetch instead, so only a missing file may cause
/// it. After any other error of the leader's disk the follower has to wait before it retries.
#[test]
fn only_a_missing_snapshot_is_reported_as_not_found() {
    let sim = Sim::new(1);
    let env = sim.node("n1");
    sim.block_on(async {
        let raft = quorum_of_one(&env).await;
        let read = || raft.read_snapshot(AT, 0, 100);
        assert_eq!(read().await, Err(ErrorCode::SnapshotNotFound));
        let whole = write::encode(AT, 0, None, &[], &[topic(1)]).unwrap();
        env.disk().replace_file(&raft.folder.join(name(AT)), &whole).unwrap();
        for call in [Call::Open, Call::Length, Call::Read] {
            env.disk().plan(DiskFault::new(Errno::InputOutput).on(&[call]).at(SUFFIX));
            assert_eq!(read().await, Err(ErrorCode::KafkaStorageError), "{call:?}");
        }
        assert_eq!(read().await, Ok((whole.len() as i64, whole.slice(..100))));
    });
}

/// Goal: a node that has no free file descriptor for a moment retries, and does not treat its snapshot as damaged.
#[test]
fn a_snapshot_is_read_once_descriptors_are_free_again() {
    let sim = Sim::new(1);
    let env = sim.node("n1");
    sim.block_on(async {
        let raft = quorum_of_one(&env).await;
        let _tasks = raft.start();
        let epoch = raft.watch().borrow().epoch;
        let end = raft.next_offset();
        raft.committed(epoch, end - 1).await.unwrap();
        raft.take_snapshot(OffsetAndEpoch::new(end, epoch), vec![topic(1)], false).await;
        let lack = DiskFault::new(Errno::ProcessFiles).on(&[Call::Open]).at(SUFFIX).times(3);
        env.disk().plan(lack);
        assert_eq!(raft.read_latest_snapshot().await, Ok(Some((end, vec![topic(1)]))));
        env.disk().plan(DiskFault::new(Errno::InputOutput).on(&[Call::Read]).at(SUFFIX));
        raft.read_latest_snapshot().await.expect_err("a read error does not pass");
    });
}

/// Goal: a node that writes its own snapshot deletes abandoned `.part` files, but not the one that it is fetching from the leader
/// at the same time. The fetched snapshot always ends at a later offset.
#[test]
fn a_new_snapshot_leaves_the_copy_of_a_later_one_alone() {
    let sim = Sim::new(1);
    let env = sim.node("n1");
    sim.block_on(async {
        let raft = quorum_of_one(&env).await;
        let _tasks = raft.start();
        let epoch = raft.watch().borrow().epoch;
        let end = raft.next_offset();
        raft.committed(epoch, end - 1).await.unwrap();
        let part = |offset| raft.folder.join(name(OffsetAndEpoch::new(offset, epoch)) + PART);
        for offset in [end - 1, end + 1] {
            env.disk().replace_file(&part(offset), b"some bytes").unwrap();
        }
        raft.take_snapshot(OffsetAndEpoch::new(end, epoch), vec![topic(1)], false).await;
        assert_eq!(raft.latest_snapshot().unwrap().at.offset, end);
        assert!(env.disk().try_exists(&part(end + 1)).unwrap(), "the copy of a later snapshot");
        assert!(!env.disk().try_exists(&part(end - 1)).unwrap(), "an abandoned copy");
    });
}

/// Goal: a node that crashed after fetching a snapshot, but before restarting its log there, keeps no records that the snapshot
/// contradicts. A snapshot that matches the log leaves it alone.
#[test]
fn a_start_replaces_a_log_that_its_snapshot_contradicts() {
    for later_epochs in [0, 1] {
        let sim = Sim::new(1);
        let env = sim.node("n1");
        sim.block_on(async {
            let raft = quorum_of_one(&env).await;
            let before = raft.log.partition.offsets();
            let at = OffsetAndEpoch::new(before.log_end, 1 + later_epochs);
            assert!(raft.log.committed < at.offset);
            let whole = write::encode(at, 0, None, &[], &[topic(1)]).unwrap();
            env.disk().replace_file(&raft.folder.join(name(at)), &whole).unwrap();
            assert_eq!(open(&env, &raft.data_dir, &raft.log, &raft.folder).await.unwrap(), [at]);
            let after = raft.log.partition.offsets();
            let expected = [(0, before.log_end), (at.offset, at.offset)][later_epochs as usize];
            assert_eq!((after.local_log_start_offset.get(), after.log_end), expected);
        });
    }
}
