//! Goal: a compacted log has all its values again once an operator puts back the files that were taken away. The hard cases: the
//! cleaner has emptied segments or their ends, transactions span segments, and the node was killed while it swapped in cleaned
//! segments.
//!
//! A *round* is one pass of the log cleaner over a log. An *effect* is one change to the simulated disk.

use bytes::Bytes;
use ottla_env::sim::Random;
use ottla_log::LogConfig;
use ottla_protocol::records::control;

use super::*;
use crate::cleaner::{Seen, consume, table};

const LIMITS: CleaningLimits = CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 };
/// A transaction's record has the key `TRANSACTION_KEYS + producer id`.
const TRANSACTION_KEYS: u8 = 100;
const FOLDER: &str = "/a/t-0";

/// A log in its second round of cleaning.
struct CleanedLog {
    /// The disk after each effect of the round at which the folder has a `.swap` file.
    in_swaps: Vec<SimDisk>,
    stopped: SimDisk,
    records: Vec<Seen>,
}

/// What clients do while the files are missing.
#[derive(Debug, Clone, Copy)]
enum Meanwhile {
    Nothing,
    Append,
    DeleteBefore(i64),
}

impl CleanedLog {
    fn new(random: &mut Random) -> CleanedLog {
        let node = Node::start(&SimDisk::new(1));
        let log = node.dirs.main().create_partition(&id("t", 1, 0), compacted()).unwrap();
        // If all records have the same size, a cleaned segment often has the size of an old one, which makes them hard to tell
        // apart.
        let spread = [1, 300][random.below(2) as usize];
        let mut clean_after_writes = |producer_id| {
            log.set_config(compacted());
            write_values(&node, random, producer_id, spread);
            // With the larger size, the cleaner joins segments.
            let segment_bytes = 1 << (10 + random.below(2));
            log.set_config(LogConfig { segment_bytes, ..compacted() });
            node.sim.advance(Duration::from_secs(3));
            let recording = node.disk.record();
            while clean(&log, &LIMITS).is_none() {
                node.sim.advance(Duration::from_secs(3));
            }
            node.sim.advance(Duration::from_secs(5));
            recording
        };
        drop(clean_after_writes(1));
        let recording = clean_after_writes(2);
        let states = (0..=recording.len()).map(|at| recording.state_at(at, &LossPlan::kill()));
        let in_swaps = states.filter(|disk| !files(disk, ".log.swap").is_empty()).collect();
        CleanedLog { in_swaps, records: consume(&log).0, stopped: node.stop(Stop::InOrder) }
    }

    /// Starts the node once for each set of paths, with those files missing. Each set is a subset of the one before it.
    fn check(&self, disk: &SimDisk, sets: &[&[PathBuf]], meanwhile: Meanwhile, case: &str) {
        let case = format!("{case}, {meanwhile:?} without {sets:?}");
        let mut disk = disk.after(&LossPlan::kill());
        let mut records = self.records.clone();
        let away = |path: &PathBuf| Path::new("/").join(path.file_name().unwrap());
        sets[0].iter().for_each(|path| disk.rename(path, &away(path)).unwrap());
        for (at, set) in sets.iter().enumerate() {
            let node = Node::start(&disk);
            let is_aborted = |one: &Seen| one.1[0] > TRANSACTION_KEYS && !records.contains(one);
            assert_eq!(consume(&node.log()).0.into_iter().find(is_aborted), None, "{case}");
            match meanwhile {
                Meanwhile::Nothing => {}
                Meanwhile::Append => {
                    let key = 50 + at as u8;
                    records.push((node.log().offsets().log_end, vec![key], Some(vec![1])));
                    let batch = keyed(BatchOptions::default(), &[(key, Some(&[1]))]);
                    append(&node, batch, BatchOrigin::Client);
                }
                Meanwhile::DeleteBefore(offset) => {
                    node.log().delete_records_before(offset).unwrap();
                    records.retain(|one| one.0 >= offset);
                }
            }
            disk = node.stop(Stop::InOrder);
            let stays = |path| sets.get(at + 1).is_some_and(|next| next.contains(path));
            for path in set.iter().filter(|path| !stays(*path)) {
                disk.rename(&away(path), path).unwrap();
            }
        }
        for stop in [Stop::Killed, Stop::InOrder] {
            let node = Node::start(&disk);
            let found = (table(&consume(&node.log()).0), node.lost());
            assert_eq!(found, (table(&records), vec![]), "{case}");
            disk = node.stop(stop);
        }
    }
}

fn append(node: &Node, batch: Bytes, origin: BatchOrigin) {
    let appended =
        node.log().append(batch, &AppendOptions { origin, ..AppendOptions::client(0, 1) });
    node.sim.block_on(node.dirs.main().wait_durable(appended.unwrap().lsn)).unwrap();
    node.sim.advance(Duration::from_millis(500));
}

/// Writes values and tombstones of a few keys, and one transaction that spans them.
fn write_values(node: &Node, random: &mut Random, producer_id: i64, spread: u64) {
    let begin = random.below(4);
    let end = 6 + random.below(6);
    for step in 0..14 {
        let options = BatchOptions { producer_id, producer_epoch: 0, ..BatchOptions::default() };
        let value = vec![step as u8; 400 + random.below(spread) as usize];
        if step == begin {
            let options = BatchOptions { transactional: true, base_sequence: 0, ..options };
            let key = TRANSACTION_KEYS + producer_id as u8;
            append(node, keyed(options, &[(key, Some(&value))]), BatchOrigin::Client);
        } else if step == end {
            let marker = control::end_transaction(options, 5, random.below(3) > 0, 0);
            append(node, marker.unwrap(), BatchOrigin::Coordinator);
        } else {
            let value = (random.below(6) > 0).then_some(&value[..]);
            let batch = keyed(BatchOptions::default(), &[(random.below(6) as u8, value)]);
            append(node, batch, BatchOrigin::Client);
        }
    }
}

fn files(disk: &SimDisk, suffix: &str) -> Vec<PathBuf> {
    let entries = disk.read_dir(Path::new(FOLDER)).unwrap();
    let named = entries.iter().filter(|entry| entry.name.ends_with(suffix));
    named.map(|entry| Path::new(FOLDER).join(&entry.name)).collect()
}

#[test]
fn swaps_survive_files_that_are_away_for_one_start() {
    for seed in 0..3 {
        let mut random = Random::new(seed);
        let log = CleanedLog::new(&mut random);
        assert!(log.in_swaps.len() > 10);
        for (step, disk) in log.in_swaps.iter().enumerate().skip(seed as usize % 9).step_by(9) {
            let case = format!("seed {seed}, step {step}");
            let last = files(disk, ".log").pop();
            for path in [last.unwrap(), FOLDER.into(), Path::new(FOLDER).join("partition.metadata")]
            {
                log.check(disk, &[&[path]], Meanwhile::Nothing, &case);
            }
            let deletion = Meanwhile::DeleteBefore(random.below(20) as i64);
            log.check(disk, &[&[FOLDER.into()]], deletion, &case);
        }
    }
}

#[test]
fn emptied_segments_hide_no_file_that_comes_back() {
    let mut emptied = 0;
    for seed in 0..16 {
        let mut random = Random::new(seed);
        let log = CleanedLog::new(&mut random);
        let disk = &log.stopped;
        let case = format!("seed {seed}");
        let all = files(disk, ".log");
        let is_empty = |path: &&PathBuf| disk.metadata(path).unwrap().len == 0;
        emptied += all.iter().rev().skip(1).filter(is_empty).count();
        log.check(disk, &[&[FOLDER.into()]], Meanwhile::Nothing, &case);
        let deletion = Meanwhile::DeleteBefore(random.below(20) as i64);
        let mut part =
            |of: &[PathBuf]| Vec::from_iter(of.iter().filter(|_| random.below(2) == 0).cloned());
        for meanwhile in [Meanwhile::Nothing, Meanwhile::Append, deletion] {
            let some = part(&all);
            log.check(disk, &[&all[..1]], meanwhile, &case);
            log.check(disk, &[&all, &some], meanwhile, &case);
            log.check(disk, &[&some, &part(&some)], meanwhile, &case);
        }
    }
    assert!(emptied > 10);
}

#[test]
fn an_old_segment_with_the_size_of_the_cleaned_one_hides_no_value() {
    let node = Node::start(&SimDisk::new(1));
    node.dirs.main().create_partition(&id("t", 1, 0), compacted()).unwrap();
    for (timestamp, key) in [(1, 0), (2, 0), (3, 1)] {
        let mut batch = ottla_protocol::records::BatchBuilder::new(BatchOptions::default());
        batch.push(timestamp, Some(&[key]), Some(&[timestamp as u8; 700]), &[]);
        append(&node, batch.build(), BatchOrigin::Client);
    }
    let older = node.stop(Stop::InOrder);
    let node = Node::start(&older.after(&LossPlan::kill()));
    let log = node.log();
    let expected = table(&consume(&node.log()).0);
    log.set_config(LogConfig { segment_bytes: 1 << 11, ..compacted() });
    let recording = node.disk.record();
    while clean(&log, &LIMITS).is_none() {
        node.sim.advance(Duration::from_secs(3));
    }
    node.sim.advance(Duration::from_secs(5));
    let restored = node.stop(Stop::InOrder);
    assert_eq!(files(&restored, ".log").len(), 2);
    copy_folder((&older, FOLDER), (&restored, FOLDER));
    let states = (0..=recording.len()).map(|at| recording.state_at(at, &LossPlan::kill()));
    let in_swaps = states.filter(|disk| files(disk, ".log").len() == 3);
    for (case, disk) in in_swaps.chain([restored]).enumerate() {
        files(&disk, ".swap").iter().for_each(|swap| disk.remove_file(swap).unwrap());
        let node = Node::start(&disk);
        let found = (table(&consume(&node.log()).0), node.lost(), node.dirs.aside());
        assert_eq!(found, (expected.clone(), vec![], vec![]), "{case}");
    }
}
