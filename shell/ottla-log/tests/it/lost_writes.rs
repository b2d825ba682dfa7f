//! Goal: if the write-ahead log has lost a write, recovery keeps every record that it or a segment still has, and reports the
//! others as missing. Method: erases each write of a killed node in turn, and compares the result with the files before the damage.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_env::sim::{LossPlan, Random, Sim, SimDisk, SimEnv};
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_log::{AppendOptions, AsideReason, DataDir, DataDirOptions, RemovalReason};
use ottla_protocol::records::batches;

use crate::damage::read_all;
use crate::world::{batch, config, id, small};

const TOPICS: [&str; 2] = ["a", "b"];
const PAGE: usize = 4096;

/// Options with which only time triggers a flush, and no checkpoint is written.
fn options() -> DataDirOptions {
    DataDirOptions {
        wal_file_bytes: 4 << 20,
        wal_cap_bytes: 16 << 20,
        buffer_budget_bytes: 4 << 20,
        flush_bytes: 1 << 20,
        checkpoint_bytes: 4 << 20,
        checkpoint_idle_ms: u64::MAX,
        direct_append_bytes_min: Some(2_000),
        ..small(Path::new("/data"))
    }
}

fn value(topic: &str, offset: i64) -> Vec<u8> {
    format!("{topic}{offset:0>700}").into_bytes()
}

async fn write(dir: &DataDir<SimEnv>, topic: &str, count: i64) {
    let log = dir.create_partition(&id(topic, 1, 0), config()).unwrap();
    let end = log.offsets().log_end;
    let values: Vec<_> = (end..end + count).map(|offset| value(topic, offset)).collect();
    let records = batch(&Vec::from_iter(values.iter().map(Vec::as_slice)), 1_000);
    let appended = log.append(records, &AppendOptions::client(0, 2_000)).unwrap();
    dir.wait_durable(appended.lsn).await.unwrap();
}

/// The disk of a node that was killed after running `life`.
fn killed_after(
    options: DataDirOptions,
    life: impl AsyncFnOnce(&SimEnv, &DataDir<SimEnv>),
) -> SimDisk {
    let sim = Sim::new(1);
    let env = sim.node("n");
    sim.block_on(async {
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        life(&env, &dir).await;
        sim.disk("n").after(&LossPlan::kill())
    })
}

fn start(disk: SimDisk) -> (Sim, DataDir<SimEnv>) {
    let sim = Sim::new(2);
    let (dir, _) = DataDir::open(sim.node_on("n", disk), options()).unwrap();
    (sim, dir)
}

fn paths(disk: &SimDisk, folder: &str, suffix: &str) -> Vec<PathBuf> {
    let entries = disk.read_dir(Path::new(folder)).unwrap_or_default().into_iter();
    entries
        .filter(|one| one.name.ends_with(suffix))
        .map(|one| Path::new(folder).join(one.name))
        .collect()
}

/// For each WAL group (one write of the write-ahead log): its file, its position, and its first page.
fn groups(disk: &SimDisk) -> Vec<(PathBuf, u64, Vec<u8>)> {
    let mut found = Vec::new();
    for path in paths(disk, "/data/wal", ".wal") {
        let bytes = disk.read_file(&path, u64::MAX).unwrap();
        let pages = (0..).step_by(PAGE).zip(bytes.chunks(PAGE));
        found.extend(
            pages
                .filter(|(_, page)| page.starts_with(b"OWAL"))
                .map(|(at, page)| (path.clone(), at, page.to_vec())),
        );
    }
    found
}

fn erased(disk: &SimDisk, path: &Path, position: u64) -> SimDisk {
    let copy = disk.after(&LossPlan::kill());
    let file = copy.open(path, &OpenOptions::read_write()).unwrap();
    file.write_all_at(&[0; PAGE], position).unwrap();
    copy
}

fn has(bytes: &[u8], topic: &str, offset: i64) -> bool {
    let value = value(topic, offset);
    let starts = (0..bytes.len()).filter(|at| bytes[*at] == value[0]);
    starts.into_iter().any(|at| bytes[at..].starts_with(&value))
}

fn segments_end(disk: &SimDisk, topic: &str) -> i64 {
    let files = paths(disk, &format!("/data/{topic}-0"), ".log");
    let bytes: Vec<u8> =
        files.iter().flat_map(|path| disk.read_file(path, u64::MAX).unwrap()).collect();
    batches(&bytes.into()).last().map_or(0, |last| last.unwrap().0.next_offset())
}

/// The offsets that a log serves. Asserts that each has the right value.
fn served(dir: &DataDir<SimEnv>, topic: &str) -> BTreeSet<i64> {
    let Some(log) = dir.partition(id(topic, 1, 0).topic_id, 0) else { return BTreeSet::new() };
    let seen = read_all(&log).unwrap();
    assert!(seen.iter().all(|(offset, found)| *found == value(topic, *offset)));
    seen.into_iter().map(|(offset, _)| offset).collect()
}

#[test]
fn a_lost_write_costs_only_the_records_that_no_segment_has() {
    let mut gaps = 0;
    for seed in 0..6 {
        let mut random = Random::new(seed);
        let mut ends = [0; 2];
        let disk = killed_after(options(), async |env, dir| {
            for step in 0..24 {
                let which = if step < 2 { step } else { random.index(2) };
                let count = if random.chance(10) { 4 } else { 1 };
                write(dir, TOPICS[which], count).await;
                ends[which] += count;
                if step == 2 + 4 * seed as usize {
                    env.sleep(Duration::from_secs(3)).await;
                }
            }
        });
        let groups = groups(&disk);
        for (number, (path, position, page)) in groups.iter().enumerate() {
            let (sim, dir) = start(erased(&disk, path, *position));
            let (_later, again) = start(sim.disk("n").after(&LossPlan::kill()));
            for (topic, end) in TOPICS.into_iter().zip(ends) {
                let stored_end = segments_end(&disk, topic);
                let is_kept = |offset: &i64| *offset < stored_end || !has(page, topic, *offset);
                let expected: BTreeSet<i64> = (0..end).filter(is_kept).collect();
                let place = format!("seed {seed}, group {number}, topic {topic}");
                for dir in [&dir, &again] {
                    assert_eq!(served(dir, topic), expected, "{place}");
                    let losses = dir.losses().into_iter().filter(|loss| *loss.id.topic == *topic);
                    let named: Vec<i64> = losses.flat_map(|loss| loss.offsets).collect();
                    let last = expected.last().copied().unwrap_or(0);
                    assert_eq!(
                        named,
                        Vec::from_iter((0..last).filter(|offset| !is_kept(offset))),
                        "{place}"
                    );
                    gaps += named.len();
                    // The last write is exempt, because its loss cannot be told from a write that never happened.
                    if last + 1 < end && number + 1 < groups.len() {
                        assert_eq!(dir.aside()[0].reason, AsideReason::LostWrites, "{place}");
                    }
                }
            }
        }
    }
    assert!(gaps > 20, "{gaps}");
}

#[test]
fn the_segments_keep_their_records_without_any_write_ahead_file() {
    let disk = killed_after(options(), async |env, dir| {
        for _ in 0..20 {
            write(dir, "a", 1).await;
        }
        env.sleep(Duration::from_secs(3)).await;
    });
    for entry in disk
        .read_dir(Path::new("/data/wal"))
        .unwrap()
        .iter()
        .filter(|one| one.name.contains(".wal"))
    {
        disk.remove_file(&Path::new("/data/wal").join(&entry.name)).unwrap();
    }
    let (_sim, dir) = start(disk);
    assert_eq!(served(&dir, "a"), (0..20).collect());
}

#[test]
fn a_file_that_is_cut_between_two_writes_is_noticed() {
    let disk = killed_after(options(), async |_, dir| {
        for _ in 0..5 {
            write(dir, "a", 1).await;
        }
    });
    let (_whole, dir) = start(disk.after(&LossPlan::kill()));
    assert_eq!(dir.aside(), []);
    for (path, position, _) in groups(&disk) {
        let cut = disk.after(&LossPlan::kill());
        cut.open(&path, &OpenOptions::read_write()).unwrap().set_len(position).unwrap();
        let (_sim, dir) = start(cut);
        assert_eq!(dir.aside()[0].reason, AsideReason::LostWrites, "{position}");
    }
}

#[test]
fn a_lost_truncation_or_deletion_follows_from_the_next_entry() {
    for is_deleted in [false, true] {
        let mut lost = 0;
        let disk = killed_after(options(), async |env, dir| {
            for _ in 0..3 {
                write(dir, "a", 1).await;
            }
            lost = groups(&env.disk().after(&LossPlan::kill())).len();
            let topic_id = id("a", 1, 0).topic_id;
            let lsn = match is_deleted {
                true => {
                    dir.delete_partition(topic_id, 0, RemovalReason::Operator).unwrap().unwrap()
                }
                false => dir.partition(topic_id, 0).unwrap().truncate_to(1).unwrap(),
            };
            dir.wait_durable(lsn).await.unwrap();
            write(dir, "a", 1).await;
        });
        let (path, position, _) = &groups(&disk)[lost];
        let (_sim, dir) = start(erased(&disk, path, *position));
        assert_eq!(served(&dir, "a"), (0..if is_deleted { 1 } else { 2 }).collect());
        assert_eq!((dir.partitions().len(), dir.losses()), (1, vec![]));
    }
}

#[test]
fn the_records_of_a_quiet_node_soon_need_no_write_ahead_log() {
    for (pause_s, writes) in [(20, 1), (1, 75)] {
        let disk = killed_after(DataDirOptions::new("/data"), async |env, dir| {
            for _ in 0..writes {
                write(dir, "a", 1).await;
                env.sleep(Duration::from_secs(pause_s)).await;
            }
        });
        let (_, report) = DataDir::open(Sim::new(2).node_on("n", disk), options()).unwrap();
        assert!(report.replayed_entries <= writes / 4, "{report:?}");
    }
}
