//! Goal: ten minutes after records were removed, no file of the data directory has their bytes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_env::sim::{Sim, SimEnv};
use ottla_env::{Disk, Env, FileKind};
use ottla_log::{
    AppendOptions, AsideReason, DataDir, DataDirOptions, FlushMode, LogConfig, PartitionLog,
    RemovalReason,
};

use crate::world::{batch, id, small};

const MARKER: &[u8] = b"Ann lives at number 7";
const TEN_MINUTES: Duration = Duration::from_secs(600);

fn files(env: &SimEnv, folder: &Path) -> Vec<PathBuf> {
    let entries = env.disk().read_dir(folder).unwrap().into_iter();
    entries
        .flat_map(|entry| match entry.kind {
            FileKind::Dir => files(env, &folder.join(entry.name)),
            _ => vec![folder.join(entry.name)],
        })
        .collect()
}

fn holders(env: &SimEnv) -> Vec<PathBuf> {
    let mut all = files(env, Path::new("/data"));
    all.retain(|path| {
        let bytes = env.disk().read_file(path, 1 << 30).unwrap();
        bytes.windows(MARKER.len()).any(|some| some == MARKER)
    });
    all
}

fn open(env: &SimEnv, flush: FlushMode) -> DataDir<SimEnv> {
    DataDir::open(env.clone(), DataDirOptions { flush, ..small(Path::new("/data")) }).unwrap().0
}

async fn append(
    env: &SimEnv,
    dir: &DataDir<SimEnv>,
    log: &Arc<PartitionLog<SimEnv>>,
    value: &[u8],
) {
    let now_ms = env.wall_ms();
    let appended = loop {
        match log.append(batch(&[value], now_ms), &AppendOptions::client(0, now_ms)) {
            Ok(appended) => break appended,
            Err(_) => dir.wait_for_space().await,
        }
    };
    dir.commit().await;
    dir.wait_durable(appended.lsn).await.unwrap();
}

/// Fills several files of the write-ahead log with the marker.
async fn fill(env: &SimEnv, dir: &DataDir<SimEnv>) -> Arc<PartitionLog<SimEnv>> {
    let log = dir.create_partition(&id("people", 1, 0), LogConfig::default()).unwrap();
    for _ in 0..60 {
        append(env, dir, &log, &MARKER.repeat(100)).await;
    }
    assert!(!holders(env).is_empty());
    log
}

fn delete(dir: &DataDir<SimEnv>) {
    dir.delete_partition(id("people", 1, 0).topic_id, 0, RemovalReason::TopicDeleted).unwrap();
}

#[test]
fn a_deleted_topic_leaves_the_files_at_any_load() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        for pause_ms in [600_000, 20_000, 500] {
            let sim = Sim::new(7);
            let env = sim.node("n");
            sim.block_on(async move {
                let dir = open(&env, flush);
                let other = dir.create_partition(&id("other", 1, 0), LogConfig::default()).unwrap();
                fill(&env, &dir).await;
                delete(&dir);
                let count = 600_000 / pause_ms;
                for number in 0..count {
                    append(&env, &dir, &other, &vec![1; 100 + number as usize * 997 % 9_000]).await;
                    env.sleep(Duration::from_millis(pause_ms)).await;
                }
                assert_eq!(holders(&env), [""; 0].map(PathBuf::from), "{flush:?}, {pause_ms} ms");
                assert_eq!(other.offsets().log_end, count as i64);
            });
        }
    }
}

#[test]
fn deleted_records_leave_their_segment_although_records_follow_and_then_rests() {
    for is_flushed in [false, true] {
        let sim = Sim::new(7);
        let env = sim.node("n");
        sim.block_on(async move {
            let dir = open(&env, FlushMode::Wal);
            let log = fill(&env, &dir).await;
            env.sleep(Duration::from_secs(if is_flushed { 30 } else { 0 })).await;
            append(&env, &dir, &log, b"later").await;
            env.sleep(Duration::from_secs(if is_flushed { 30 } else { 0 })).await;
            log.delete_records_before(60).unwrap();
            for _ in 0..40 {
                env.sleep(Duration::from_secs(15)).await;
                dir.logs_to_trim().iter().for_each(|log| log.trim().unwrap());
            }
            assert_eq!(holders(&env), [""; 0].map(PathBuf::from));
            assert!(dir.logs_to_trim().is_empty());
            let at_rest = files(&env, Path::new("/data"));
            env.sleep(TEN_MINUTES).await;
            assert_eq!(files(&env, Path::new("/data")), at_rest);
            dir.close().await;
            let offsets =
                open(&env, FlushMode::Wal).partition(log.id().topic_id, 0).unwrap().offsets();
            assert_eq!((offsets.local_log_start_offset.get(), offsets.log_end), (60, 61));
        });
    }
}

/// The simulator fails a task that spins.
#[test]
fn an_erasure_waits_for_the_turn_of_its_checkpoint_without_spinning() {
    for pause_ms in [59_000, 59_300, 59_600, 59_900] {
        erase_beside_trims(Duration::from_millis(pause_ms));
    }
}

/// The trims begin after `pause`, which decides where between two of their checkpoints the erasure is due.
fn erase_beside_trims(pause: Duration) {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        // The appends below must not fill a file, because the log would then overwrite the marker by itself.
        let options = DataDirOptions {
            wal_file_bytes: 4 << 20,
            wal_cap_bytes: 32 << 20,
            flush_age_ms: 10_000,
            ..small(Path::new("/data"))
        };
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let log = dir.create_partition(&id("people", 1, 0), LogConfig::default()).unwrap();
        append(&env, &dir, &log, MARKER).await;
        delete(&dir);
        env.sleep(pause).await;
        // Each trim asks for a checkpoint, so the next one is never allowed at once.
        for index in 0..100 {
            let other = dir.create_partition(&id("other", 1, index), LogConfig::default()).unwrap();
            append(&env, &dir, &other, b"deleted").await;
            append(&env, &dir, &other, b"kept").await;
            other.delete_records_before(1).unwrap();
            env.sleep(Duration::from_millis(300)).await;
            other.trim().unwrap();
        }
        assert_eq!(holders(&env), [""; 0].map(PathBuf::from));
    });
}

#[test]
fn a_clean_shutdown_completes_the_erasure() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let dir = open(&env, FlushMode::Wal);
        fill(&env, &dir).await;
        delete(&dir);
        env.sleep(Duration::from_secs(10)).await;
        dir.close().await;
        assert_eq!(holders(&env), [""; 0].map(PathBuf::from));
    });
}

#[test]
fn a_set_aside_log_goes_with_its_topic_unless_it_may_be_a_rescue() {
    for (reason, stays) in [(AsideReason::NotAssigned, false), (AsideReason::NotInMetadata, true)] {
        let sim = Sim::new(7);
        let env = sim.node("n");
        sim.block_on(async move {
            let dir = open(&env, FlushMode::Wal);
            let topic_id = fill(&env, &dir).await.id().topic_id;
            dir.set_aside(topic_id, 0, reason).unwrap();
            dir.note_deleted_topic(id("people", 2, 0).topic_id);
            env.sleep(TEN_MINUTES).await;
            assert_eq!(dir.aside().len(), 1);
            dir.note_deleted_topic(topic_id);
            env.sleep(TEN_MINUTES).await;
            assert_eq!((!dir.aside().is_empty(), !holders(&env).is_empty()), (stays, stays));
        });
    }
}

#[test]
fn a_start_that_keeps_moving_rolls_once_and_is_trimmed_when_it_rests() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let dir = open(&env, FlushMode::Wal);
        let log = dir.create_partition(&id("people", 1, 0), LogConfig::default()).unwrap();
        let mut segments = BTreeSet::new();
        for number in 1..=60 {
            if number <= 20 {
                append(&env, &dir, &log, MARKER).await;
                log.delete_records_before(number).unwrap();
            }
            env.sleep(Duration::from_secs(15)).await;
            dir.logs_to_trim().iter().for_each(|log| log.trim().unwrap());
            segments.extend(files(&env, Path::new("/data/people-0")));
        }
        segments.retain(|path| path.extension().is_some_and(|end| end == "log"));
        assert!((1..=3).contains(&segments.len()), "{segments:?}");
        assert_eq!(holders(&env), [""; 0].map(PathBuf::from));
    });
}

#[test]
fn a_second_deletion_rolls_before_the_later_records_are_too_many_to_copy() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let dir = DataDir::open(env.clone(), DataDirOptions::new(Path::new("/data"))).unwrap().0;
        let log = dir.create_partition(&id("people", 1, 0), LogConfig::default()).unwrap();
        for end in 1..=2 {
            append(&env, &dir, &log, MARKER).await;
            log.delete_records_before(end).unwrap();
            env.sleep(Duration::from_secs(5)).await;
        }
        for _ in 0..80 {
            append(&env, &dir, &log, &vec![1; 900_000]).await;
            env.sleep(Duration::from_millis(400)).await;
        }
        for _ in 0..40 {
            env.sleep(Duration::from_secs(15)).await;
            dir.logs_to_trim().iter().for_each(|log| log.trim().unwrap());
        }
        let first = Path::new("/data/people-0/00000000000000000001.log");
        let bytes = env.disk().read_file(first, 1 << 30).unwrap();
        assert!(!bytes[..1000].windows(MARKER.len()).any(|some| some == MARKER));
        assert_eq!(log.offsets().log_end, 82);
    });
}
