//! Tests the logs of leaders and followers: roles, durable offsets, fetched batches, truncation, and their state after a kill.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::os::OsEnv;
use ottla_log::{
    AppendError, AppendOptions, BatchOrigin, DataDir, LogError, MovedOffset, Offsets, PartitionLog,
    ProgressListener, ReadOptions, TieredPrefix, TopicIdPartition,
};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use parking_lot::Mutex;

use crate::world::{batch, config, id, small};

fn folder(name: &str) -> PathBuf {
    let path = std::env::temp_dir().join(format!("ottla-replica-{name}-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&path);
    path
}

/// Runs a scenario in its own folder.
fn scenario<F: Future<Output = ()>>(name: &str, run: impl FnOnce(OsEnv, PathBuf) -> F) {
    let path = folder(name);
    let kept = path.clone();
    ottla_env::os::run(Some(1), async move |env| run(env, path).await).unwrap();
    let _ = std::fs::remove_dir_all(kept);
}

fn open(env: &OsEnv, path: &Path) -> DataDir<OsEnv> {
    DataDir::open(env.clone(), small(path)).unwrap().0
}

fn partition(dir: &DataDir<OsEnv>) -> Arc<PartitionLog<OsEnv>> {
    dir.create_partition(&id("t", 1, 0), config()).unwrap()
}

fn replica(leader_epoch: i32) -> AppendOptions {
    let client = AppendOptions::client(leader_epoch, 0);
    AppendOptions { origin: BatchOrigin::Replica, defer_write: true, ..client }
}

fn sequenced(sequence: i32, leader_epoch: i32) -> Bytes {
    let options = BatchOptions {
        producer_id: 9,
        producer_epoch: 0,
        base_sequence: sequence,
        leader_epoch,
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new(options);
    builder.push(5, None, Some(&[7; 150]), &[]);
    builder.build()
}

fn code<T>(outcome: Result<T, AppendError>) -> Option<ErrorCode> {
    outcome.err().map(|error| error.kafka_code())
}

/// Goal: a follower's log equals its leader's, with all state that follows from it, for any size of the fetches. After
/// a kill it continues where it was. Method: a leader and a follower in two directories, with fetches of many sizes and
/// kills between them.
#[test]
fn a_followers_log_equals_its_leaders() {
    scenario("copy", async |env, path| {
        let leaders = open(&env, &path.join("leader"));
        let leader = partition(&leaders);
        leader.set_replicated(true).unwrap();
        let mut sequence = 0;
        let mut limit = 1;
        for epoch in [3, 4, 8] {
            leader.lead(epoch).unwrap();
            let followers = open(&env, &path.join("follower"));
            let follower = partition(&followers);
            follower.set_replicated(true).unwrap();
            follower.follow(epoch);
            for _ in 0..40 {
                let options =
                    AppendOptions { defer_write: true, ..AppendOptions::client(epoch, 5) };
                while let Err(AppendError::Busy) =
                    leader.append(sequenced(sequence, epoch), &options)
                {
                    leaders.commit().await;
                    leaders.wait_for_space().await;
                }
                sequence += 1;
                let from = follower.offsets().log_end;
                let upper = leader.offsets().log_end;
                let options = ReadOptions { max_bytes: limit, min_one_batch: true, upper };
                let read = leader.read_blocking(from, &options).unwrap().into_bytes();
                limit = (limit * 7 + 13) % 1900;
                while let Err(AppendError::Busy) = follower.append(read.clone(), &replica(epoch)) {
                    followers.commit().await;
                    followers.wait_for_space().await;
                }
                followers.commit().await;
                followers.wait_durable(followers.staged()).await.unwrap();
                let offsets = follower.offsets();
                assert_eq!(offsets.durable_end, offsets.log_end);
            }
            follower.advance_high_watermark(follower.offsets().log_end - 2);
            follower.note_high_watermark().unwrap();
            assert_same(&leader, &follower);
            followers.wait_durable(followers.staged()).await.unwrap();
            followers.abandon().await;
        }
        let followers = open(&env, &path.join("follower"));
        let follower = partition(&followers);
        assert_same(&leader, &follower);
        let offsets = follower.offsets();
        assert_eq!(offsets.high_watermark, offsets.log_end - 2, "the noted high watermark is used");
        leaders.close().await;
        followers.close().await;
    });
}

/// Checks that both logs are equal up to the follower's log end offset.
fn assert_same(leader: &Arc<PartitionLog<OsEnv>>, follower: &Arc<PartitionLog<OsEnv>>) {
    let upper = follower.offsets().log_end;
    assert!(upper > 0);
    let read = |log: &Arc<PartitionLog<OsEnv>>| {
        let mut whole = Vec::new();
        let mut from = 0;
        while from < upper {
            let options = ReadOptions { max_bytes: 700, min_one_batch: true, upper };
            let slices = log.read_blocking(from, &options).unwrap();
            assert!(slices.next_offset > from);
            from = slices.next_offset;
            whole.extend_from_slice(&slices.into_bytes());
        }
        whole
    };
    assert_eq!(read(leader), read(follower));
    for epoch in 0..10 {
        let (known, end) = follower.end_offset_for_epoch(epoch);
        if end < upper {
            assert_eq!((known, end), leader.end_offset_for_epoch(epoch), "epoch {epoch}");
        }
    }
    if upper == leader.offsets().log_end {
        assert_eq!(leader.producers(), follower.producers());
    }
}

/// Goal: appends and truncations are rejected if the log has another role or epoch than the caller expects.
#[test]
fn each_role_accepts_only_its_own_changes() {
    scenario("parts", async |env, path| {
        let dir = open(&env, &path);
        let log = partition(&dir);
        let client = |epoch| AppendOptions::client(epoch, 5);
        log.lead(2).unwrap();
        log.append(batch(&[b"a"], 5), &client(2)).unwrap();
        let not_leader = Some(ErrorCode::NotLeaderOrFollower);
        assert_eq!(code(log.append(batch(&[b"b"], 5), &client(1))), not_leader);
        assert_eq!(code(log.append(sequenced(0, 2), &replica(2))), not_leader);
        assert!(log.truncate_to(0).is_err(), "a leader's log is never truncated");
        assert!(log.restart_at(7).is_err());
        log.follow(3);
        assert_eq!(code(log.append(batch(&[b"b"], 5), &client(3))), not_leader);
        assert_eq!(code(log.append(sequenced(0, 3), &replica(2))), not_leader);
        assert!(matches!(log.truncate_following(2, 0), Err(LogError::Refused { .. })));
        // A fetched batch must not have an epoch above the leader's, or below that of an earlier batch.
        let at = |offset: i64, epoch: i32| {
            let mut bytes = sequenced(0, epoch).to_vec();
            ottla_protocol::records::set_base_offset(&mut bytes, offset);
            ottla_protocol::records::set_leader_epoch(&mut bytes, epoch);
            Bytes::from(bytes)
        };
        let corrupt = Some(ErrorCode::CorruptMessage);
        assert_eq!(code(log.append(at(1, 4), &replica(3))), corrupt);
        assert_eq!(code(log.append(at(1, 1), &replica(3))), corrupt);
        assert_eq!(code(log.append(at(0, 3), &replica(3))), Some(ErrorCode::OffsetOutOfRange));
        // Skipped offsets are valid, because compaction leaves them.
        log.append(at(5, 3), &replica(3)).unwrap();
        assert_eq!(log.offsets().log_end, 6);
        dir.close().await;
    });
}

/// Goal: DeleteRecords can leave a leader's log start offset in the middle of a batch. A new follower then gets the whole batch,
/// shows the same records as the leader, and still does after a kill.
#[test]
fn a_follower_begins_in_the_middle_of_a_batch() {
    scenario("middle", async |env, path| {
        let leaders = open(&env, &path.join("leader"));
        let leader = partition(&leaders);
        leader.lead(2).unwrap();
        let records: [&[u8]; 4] = [b"a", b"b", b"c", b"d"];
        leader.append(batch(&records, 5), &AppendOptions::client(2, 5)).unwrap();
        leaders.commit().await;
        leaders.wait_durable(leaders.staged()).await.unwrap();
        leader.delete_records_before(2).unwrap();
        let options = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper: 4 };
        let read = leader.read_blocking(2, &options).unwrap().into_bytes();

        let followers = open(&env, &path.join("follower"));
        let follower = partition(&followers);
        follower.set_replicated(true).unwrap();
        follower.follow(2);
        follower.restart_following(2, 2).unwrap();
        let lsn = follower.append(read.clone(), &replica(2)).unwrap().lsn;
        follower.advance_high_watermark(4);
        let shown = |log: &Arc<PartitionLog<OsEnv>>| {
            let offsets = log.offsets();
            (offsets.local_log_start_offset.get(), offsets.log_end, log.end_offset_for_epoch(2))
        };
        assert_eq!(shown(&follower), (2, 4, (2, 4)));
        let again = code(follower.append(read.clone(), &replica(2)));
        assert_eq!(again, Some(ErrorCode::OffsetOutOfRange), "the log is not empty any more");
        followers.commit().await;
        followers.wait_durable(lsn.max(followers.staged())).await.unwrap();
        followers.abandon().await;
        let followers = open(&env, &path.join("follower"));
        let follower = partition(&followers);
        assert_eq!(shown(&follower), (2, 4, (2, 4)));
        let whole = follower.read_blocking(2, &options).unwrap().into_bytes();
        assert_eq!(whole, read);
        followers.close().await;
        leaders.close().await;
    });
}

/// Goal: a truncation to the log end offset removes an epoch without records. Otherwise the follower would always differ from the
/// next leader.
#[test]
fn truncation_removes_an_epoch_without_records() {
    scenario("epochs", async |env, path| {
        let dir = open(&env, &path);
        let log = partition(&dir);
        log.lead(2).unwrap();
        log.append(batch(&[b"a", b"b"], 5), &AppendOptions::client(2, 5)).unwrap();
        log.lead(7).unwrap();
        log.follow(8);
        assert_eq!(log.leader_epoch(), Some(7));
        let lsn = log.truncate_following(8, 2).unwrap();
        assert_eq!((log.leader_epoch(), log.offsets().log_end), (Some(2), 2));
        dir.wait_durable(lsn).await.unwrap();
        dir.abandon().await;
        let dir = open(&env, &path);
        assert_eq!(partition(&dir).leader_epoch(), Some(2));
        dir.close().await;
    });
}

/// The calls that a listener got, in order.
#[derive(Default)]
struct RecordedCalls(Mutex<Vec<(&'static str, i64)>>);

impl ProgressListener for RecordedCalls {
    fn on_progress(&self, _partition: &TopicIdPartition, offsets: Offsets, what: MovedOffset) {
        self.0.lock().push(match what {
            MovedOffset::HighWatermark => ("committed", offsets.high_watermark),
            MovedOffset::LogEnd => ("appended", offsets.log_end),
        });
    }

    fn on_durable(&self, offsets: Offsets, raise: &dyn Fn(i64)) {
        self.0.lock().push(("durable", offsets.durable_end));
        raise(offsets.durable_end - 1);
    }
}

/// Goal: the followers move the high watermark of a replicated log, and durability moves that of other logs. A log may switch
/// between the two at any time, and remembers its mode after a kill.
#[test]
fn a_log_may_become_replicated_and_back() {
    scenario("switch", async |env, path| {
        let dir = open(&env, &path);
        let log = partition(&dir);
        let calls = Arc::new(RecordedCalls::default());
        log.on_progress(Arc::clone(&calls) as Arc<dyn ProgressListener>);
        let take_calls = || std::mem::take(&mut *calls.0.lock());
        log.lead(1).unwrap();
        let options = AppendOptions { defer_write: true, ..AppendOptions::client(1, 5) };
        let append = async |log: &Arc<PartitionLog<OsEnv>>| {
            let lsn = log.append(batch(&[b"a"], 5), &options).unwrap().lsn;
            let offsets = log.offsets();
            assert_eq!(offsets.durable_end, offsets.log_end - 1, "the append is not written yet");
            dir.commit().await;
            dir.wait_durable(lsn).await.unwrap();
        };
        append(&log).await;
        assert_eq!(take_calls(), [("committed", 1)]);
        log.set_replicated(true).unwrap();
        append(&log).await;
        append(&log).await;
        let expected =
            [("appended", 2), ("durable", 2), ("appended", 3), ("durable", 3), ("committed", 2)];
        assert_eq!(take_calls(), expected);
        log.set_replicated(false).unwrap();
        assert_eq!(take_calls(), [("committed", 3)]);
        log.set_replicated(true).unwrap();
        append(&log).await;
        dir.abandon().await;
        let dir = open(&env, &path);
        let offsets = partition(&dir).offsets();
        let high_watermark = offsets.high_watermark;
        let log_end = offsets.log_end;
        assert_eq!(
            (high_watermark, log_end),
            (3, 4),
            "records that followers may lack are not committed"
        );
        dir.close().await;
    });
}

/// Goal: a truncation of a file with a flipped bit neither skips records nor leaves truncated ones. The damaged batch is marked,
/// and the batches after it stay. If the damage hides where the last kept batch ends, that batch is set aside and truncated too.
#[test]
fn a_truncation_tolerates_damage() {
    scenario("damaged", async |env, path| {
        // Byte 100 of a batch is in its record, 6 and 7 in its base offset, and 11 in its length.
        let in_last = [100, 6, 7, 11].map(|at| ("last", at));
        for (damaged, at) in [("first", 100), ("both", 11)].into_iter().chain(in_last) {
            let path = path.join(format!("{damaged}-{at}"));
            let wanted = 39;
            let dir = open(&env, &path);
            let log = partition(&dir);
            log.lead(1).unwrap();
            for sequence in 0..40 {
                let options = AppendOptions::client(1, 5);
                while let Err(AppendError::Busy) = log.append(sequenced(sequence, 1), &options) {
                    dir.wait_for_space().await;
                }
                dir.wait_durable(dir.staged()).await.unwrap();
            }
            dir.close().await;
            let names = std::fs::read_dir(path.join("t-0")).unwrap();
            let names = names.map(|entry| entry.unwrap().path());
            let mut segments: Vec<PathBuf> =
                names.filter(|path| path.extension().is_some_and(|end| end == "log")).collect();
            segments.sort();
            assert!(segments.len() > 1);
            let file = if damaged == "first" { &segments[0] } else { segments.last().unwrap() };
            let mut bytes = std::fs::read(file).unwrap();
            let batch = sequenced(0, 1).len();
            let first: i64 = file.file_stem().unwrap().to_str().unwrap().parse().unwrap();
            // Damage the second batch of the segment, or the batches on both sides of the truncation offset.
            let hit = if damaged == "both" { wanted - 1..wanted + 1 } else { first + 1..first + 2 };
            for offset in hit.clone() {
                bytes[usize::try_from(offset - first).unwrap() * batch + at] ^= 1;
            }
            let log_end = if damaged == "both" { wanted - 1 } else { wanted };
            std::fs::write(file, bytes).unwrap();

            let dir = open(&env, &path);
            let log = partition(&dir);
            log.follow(2);
            log.truncate_following(2, wanted).unwrap();
            assert_eq!(log.offsets().log_end, log_end, "{damaged}, byte {at}");
            let is_aside = dir.aside().iter().any(|log| log.offsets == (log_end..wanted));
            assert_eq!(is_aside, damaged == "both");
            let is_marked = log.damage().iter().any(|damage| damage.offsets == hit);
            assert!(is_marked || damaged != "last", "{damaged}, byte {at}");
            for sequence in i32::try_from(log_end).unwrap()..45 {
                let mut bytes = sequenced(sequence, 2).to_vec();
                ottla_protocol::records::set_base_offset(&mut bytes, sequence.into());
                log.append(Bytes::from(bytes), &replica(2)).unwrap();
            }
            dir.commit().await;
            dir.close().await;
            let dir = open(&env, &path);
            let log = partition(&dir);
            let options = ReadOptions { max_bytes: 1, min_one_batch: true, upper: 45 };
            for offset in (30..45).filter(|offset| at != 100 || !hit.contains(offset)) {
                let read = log.read_blocking(offset, &options).unwrap().into_bytes();
                let header = ottla_protocol::records::BatchHeader::parse(&read).unwrap();
                let epoch = if offset < log_end { 1 } else { 2 };
                assert_eq!((header.base_offset, header.partition_leader_epoch), (offset, epoch));
            }
            let state = &log.producers()[0].1;
            assert_eq!(state.last_sequence(), 44);
            dir.close().await;
        }
    });
}

/// Goal: no offset that a leader sends fails an assertion, or leaves a log that the next start cannot load.
#[test]
fn a_follower_rejects_impossible_offsets_of_its_leader() {
    scenario("impossible", async |env, path| {
        let dir = open(&env, &path);
        let log = partition(&dir);
        log.follow(1);
        for base_offset in [-1, i64::MIN, i64::MAX, i64::MAX, i64::MAX - 1] {
            let mut fetched = batch(&[b"a", b"b"], 5).to_vec();
            fetched[..8].copy_from_slice(&base_offset.to_be_bytes());
            let appended = log.append(fetched.into(), &replica(1));
            assert_eq!(code(appended), Some(ErrorCode::CorruptMessage), "{base_offset}");
        }
        for (start, offset) in [(None, -1), (None, i64::MAX), (Some(-1), 5), (Some(6), 5)] {
            let front = start.map(|start| TieredPrefix { start, ..TieredPrefix::default() });
            let restarted = log.restart_after_tier(1, offset, front);
            assert!(
                matches!(
                    restarted,
                    Err(LogError::Refused { code: ErrorCode::OffsetOutOfRange, .. })
                ),
                "{start:?}, {offset}: {restarted:?}"
            );
        }
        assert_eq!(log.offsets(), Offsets::default());

        log.restart_following(1, 1 << 62).unwrap();
        log.lead(2).unwrap();
        let append = || code(log.append(batch(&[b"a"], 5), &AppendOptions::client(2, 5)));
        assert_eq!([append(), append()], [None, Some(ErrorCode::OffsetOutOfRange)]);
        dir.close().await;
    });
}
