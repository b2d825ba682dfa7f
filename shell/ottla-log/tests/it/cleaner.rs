//! Goal: a compacted log keeps the last value of each key, whatever happens to it during cleaning, and readers find all remaining
//! records.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::sim::{Random, Sim, SimEnv};
use ottla_env::{Disk, Env};
use ottla_log::config::Cleanup;
use ottla_log::{
    AppendOptions, BatchOrigin, CleaningError, CleaningLimits, CleaningNeed, CleaningTotals,
    DataDir, LogConfig, PartitionLog, ReadOptions, Sendable,
};
use ottla_protocol::records::{BatchBuilder, BatchHeader, BatchOptions, batches, control, records};

mod stops;

use crate::world::{id, small};

pub(crate) type Log = Arc<PartitionLog<SimEnv>>;

const LIMITS: CleaningLimits = CleaningLimits { map_bytes: 1 << 20, map_load: 0.9 };

/// A configuration in which every sealed segment is cleaned at once, and tombstones are removed in the second round.
pub(crate) fn compacted() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 10,
        cleanup_policy: Cleanup { delete: false, compact: true },
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        ..LogConfig::default()
    }
}

/// Cleans a log. `None` if it needs nothing now.
pub(crate) fn clean(log: &Log, limits: &CleaningLimits) -> Option<CleaningTotals> {
    let mut cleaning = log.clean(limits)?;
    while !cleaning.step().unwrap().is_done {}
    Some(cleaning.totals())
}

/// Waits until the flusher has put the results of the cleaner in use.
async fn settle(env: &SimEnv) {
    env.sleep(Duration::from_secs(5)).await;
}

/// Cleans a log until it needs nothing more. Returns the number of rounds.
async fn clean_all(env: &SimEnv, log: &Log, limits: &CleaningLimits) -> usize {
    let mut rounds = 0;
    for _ in 0..200 {
        if !matches!(log.cleaning_need(env.wall_ms()), CleaningNeed::Now(_)) {
            return rounds;
        }
        rounds += usize::from(clean(log, limits).is_some());
        settle(env).await;
    }
    panic!("the cleaner does not get to the end: {:?}", log.offsets());
}

pub(crate) fn keyed(options: BatchOptions, records: &[(u8, Option<&[u8]>)]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    records.iter().for_each(|(key, value)| builder.push(5, Some(&[*key]), *value, &[]));
    builder.build()
}

/// A record: offset, key and value.
pub(crate) type Seen = (i64, Vec<u8>, Option<Vec<u8>>);

/// All committed records, as a `read_committed` consumer sees them, and the headers of all batches.
pub(crate) fn consume(log: &Log) -> (Vec<Seen>, Vec<BatchHeader>) {
    let mut found = Vec::new();
    let mut headers = Vec::new();
    let offsets = log.offsets();
    let mut from = offsets.local_log_start_offset.get();
    let mut aborted = log.aborted_transactions(from, offsets.log_end);
    aborted.sort_by_key(|one| one.first_offset);
    let mut aborted = aborted.into_iter().peekable();
    let mut skipped = Vec::new();
    while from < offsets.log_end {
        let options = ReadOptions { max_bytes: 700, min_one_batch: true, upper: offsets.log_end };
        let slices = log.read_blocking(from, &options).unwrap();
        assert!(slices.next_offset > from, "a reader at {from} does not get further: {offsets:?}");
        from = slices.next_offset;
        for one in batches(&slices.into_bytes()) {
            let (header, batch) = one.unwrap();
            headers.push(header);
            while let Some(one) = aborted.next_if(|one| one.first_offset <= header.last_offset()) {
                skipped.push(one.producer_id);
            }
            if header.is_control() {
                // As in Kafka's consumer, only an abort marker ends the skipping.
                let marker = control::first_of(&header, &batch).unwrap();
                if matches!(marker, Some(control::ControlRecord::Abort(_))) {
                    skipped.retain(|producer_id| *producer_id != header.producer_id);
                }
                continue;
            }
            if header.is_transactional() && skipped.contains(&header.producer_id) {
                continue;
            }
            for record in records(&header, &batch, 1 << 20).unwrap() {
                let record = record.unwrap();
                let value = record.value.map(|value| value.to_vec());
                found.push((record.offset, record.key.unwrap().to_vec(), value));
            }
        }
    }
    (found, headers)
}

/// The last value of each key that is not deleted.
pub(crate) fn table(seen: &[Seen]) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut table = BTreeMap::new();
    for (_, key, value) in seen {
        match value {
            Some(value) => drop(table.insert(key.clone(), value.clone())),
            None => drop(table.remove(key)),
        }
    }
    table
}

fn with_log<F: Future<Output = ()> + Send + 'static>(
    seed: u64,
    config: LogConfig,
    test: impl FnOnce(SimEnv, DataDir<SimEnv>, Log) -> F + Send + 'static,
) {
    let sim = Sim::new(seed);
    let env = sim.node("n");
    sim.block_on(async move {
        // Keep the producers from expiring, because the test's timestamps are old.
        let config = LogConfig { producer_id_expiration_ms: i64::MAX, ..config };
        let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
        let log = dir.create_partition(&id("t", 1, 0), config).unwrap();
        // Keep the directory open even if the test drops its handle.
        let _open = dir.clone();
        test(env, dir, log).await;
    });
}

fn append(log: &Log, records: Bytes) {
    log.append(records, &AppendOptions::client(0, 1000)).unwrap();
}

/// Goal: a log that gets no more records is still compacted: after `max.compaction.lag.ms`, or after `segment.ms` if its first
/// record has no timestamp. Later appends continue after its last offset, also after a restart.
#[test]
fn a_quiet_log_is_compacted_in_time() {
    let lag = LogConfig { max_compaction_lag_ms: 60_000, ..compacted() };
    let age = LogConfig { segment_ms: 60_000, ..compacted() };
    for (config, timestamp) in [(lag.clone(), 5), (lag, -1), (age, -1)] {
        with_log(1, config, move |env, dir, log| async move {
            let record = |value: u8| {
                let mut builder = BatchBuilder::new(BatchOptions::default());
                builder.push(timestamp, Some(b"k"), Some(&[value]), &[]);
                builder.build()
            };
            let offsets = |log: &Log| consume(log).0.iter().map(|seen| seen.0).collect::<Vec<_>>();
            for round in 0..2 {
                dir.take_changed();
                (0..3).for_each(|value| append(&log, record(value)));
                env.sleep(Duration::from_secs(20)).await;
                assert_eq!(dir.take_changed().len(), 1, "the cleaner learns of the records");
                let need = log.cleaning_need(env.wall_ms());
                let CleaningNeed::CheckAt(at_ms) = need else { panic!("{need:?}") };
                let left_ms = u64::try_from(at_ms - env.wall_ms()).unwrap();
                assert!(left_ms <= 60_000);
                env.sleep(Duration::from_millis(left_ms)).await;
                assert_eq!(clean_all(&env, &log, &LIMITS).await, 1);
                assert_eq!(offsets(&log), [3 * round + 2]);
                assert_eq!(log.cleaning_need(env.wall_ms()), CleaningNeed::None);
            }
            dir.close().await;
            let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
            let log = dir.partitions().remove(0);
            append(&log, record(9));
            settle(&env).await;
            assert_eq!(offsets(&log), [5, 6]);
        });
    }
}

#[test]
fn only_the_last_values_stay() {
    with_log(1, compacted(), |env, dir, log| async move {
        for number in 0..60u8 {
            append(&log, keyed(BatchOptions::default(), &[(number % 7, Some(&[number; 50]))]));
        }
        settle(&env).await;
        let before = (log.offsets(), log.size_in_bytes());
        let expected = table(&consume(&log).0);
        assert_eq!(log.cleaning_need(1000), CleaningNeed::Now(1.0));
        assert_eq!(clean_all(&env, &log, &LIMITS).await, 1);
        let (seen, headers) = consume(&log);
        assert_eq!(table(&seen), expected);
        assert_eq!(log.offsets(), before.0);
        assert!(log.size_in_bytes() < before.1 / 2);
        assert!(headers.len() < 30, "{}", headers.len());
        assert_eq!(log.cleaning_need(1000), CleaningNeed::None);

        // The log has the same content after a restart.
        dir.close().await;
        let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
        let log = dir.partitions().remove(0);
        assert_eq!(consume(&log), (seen, headers));
        let files = env.disk().read_dir(Path::new("/data/t-0")).unwrap();
        let odd = files.iter().filter(|file| {
            [".cleaned", ".swap", ".deleted"].iter().any(|suffix| file.name.ends_with(suffix))
        });
        assert_eq!(odd.count(), 0, "{files:?}");
    });
}

/// Goal: with a small key map, cleaning takes many rounds but still finishes, even if one batch has more keys than the map can
/// hold.
#[test]
fn a_small_map_needs_more_rounds() {
    with_log(2, compacted(), |env, _dir, log| async move {
        for number in 0..12u8 {
            let many: Vec<_> = (0..25u8).map(|key| (key, Some(&b"some value"[..]))).collect();
            append(&log, keyed(BatchOptions::default(), &many));
            append(&log, keyed(BatchOptions::default(), &[(number, Some(&[number; 200]))]));
        }
        settle(&env).await;
        let expected = table(&consume(&log).0);
        let limits = CleaningLimits { map_bytes: 24 * 11, map_load: 0.95 };
        let rounds = clean_all(&env, &log, &limits).await;
        assert!(rounds > 20, "{rounds}");
        let (seen, _) = consume(&log);
        assert_eq!(table(&seen), expected);
        assert!(seen.len() < 80, "{}", seen.len());
    });
}

/// Goal: a read from any offset of a compacted log returns the next remaining record. It neither returns older records nor skips
/// any.
#[test]
fn a_fetch_from_each_offset_finds_the_next_record() {
    with_log(3, compacted(), |env, _dir, log| async move {
        for number in 0..80u8 {
            append(&log, keyed(BatchOptions::default(), &[(number % 9, Some(&[number; 60]))]));
        }
        settle(&env).await;
        clean_all(&env, &log, &LIMITS).await;
        let (seen, _) = consume(&log);
        let offsets = log.offsets();
        for from in offsets.local_log_start_offset.get()..offsets.log_end {
            let upper = offsets.log_end;
            let options = ReadOptions { max_bytes: 100, min_one_batch: true, upper };
            let slices = log.read_blocking(from, &options).unwrap();
            let next_offset = slices.next_offset;
            let (header, _) = batches(&slices.into_bytes()).next().unwrap().unwrap();
            let expected = seen.iter().find(|(offset, ..)| *offset >= from).unwrap().0;
            assert!(header.last_offset() <= expected && header.last_offset() >= from);
            assert!(next_offset > from);
        }
    });
}

/// Goal: a file range that is still being sent to a consumer stays readable after the cleaner has replaced the file.
#[test]
fn a_reader_keeps_the_old_file() {
    with_log(4, compacted(), |env, _dir, log| async move {
        for number in 0..40u8 {
            append(&log, keyed(BatchOptions::default(), &[(1, Some(&[number; 100]))]));
        }
        settle(&env).await;
        let upper = log.offsets().log_end;
        let options = ReadOptions { max_bytes: 1000, min_one_batch: true, upper };
        // Nobody has appended for a while, so the batches have left the memory.
        settle(&env).await;
        let expected = log.read_blocking(0, &options).unwrap().into_bytes();
        // The simulated page cache drops pages at random, and the batches need a new check after that.
        let warm = (0..100).find_map(|_| match log.read_for_sending(0, &options).unwrap() {
            Sendable::Warm(run) => Some(run),
            _ => {
                log.read_blocking(0, &options).unwrap();
                None
            }
        });
        let run = warm.unwrap();
        clean_all(&env, &log, &LIMITS).await;
        assert_eq!(run.range.read().unwrap(), expected);
        assert_ne!(log.read_blocking(0, &options).unwrap().into_bytes(), expected);
    });
}

/// Goal: records that the cleaner has removed are not served from memory, where a busy node keeps the newest records.
#[test]
fn removed_records_leave_the_memory() {
    with_log(6, compacted(), |env, dir, log| async move {
        let other = dir.create_partition(&id("other", 1, 0), compacted()).unwrap();
        for number in 0..40u8 {
            append(&log, keyed(BatchOptions::default(), &[(1, Some(&[number; 100]))]));
        }
        for second in 0..20u8 {
            append(&other, keyed(BatchOptions::default(), &[(second, Some(b"busy"))]));
            env.sleep(Duration::from_secs(1)).await;
            clean(&log, &LIMITS);
        }
        assert!(consume(&log).0.len() < 15);
    });
}

/// Goal: after a change to older segments, a round in progress ends and leaves no result. Otherwise a tombstone could be
/// gone while the record that it deletes is still there.
#[test]
fn a_change_to_old_segments_ends_the_round() {
    type Change = fn(&Log) -> u64;
    let changes: [Change; 2] =
        [|log| log.truncate_to(30).unwrap(), |log| log.restart_at(500).unwrap()];
    for change in changes {
        for is_finished in [false, true] {
            with_log(5, compacted(), move |env, dir, log| async move {
                let value = [9u8; 100];
                for number in 0..60u8 {
                    let value = (number % 3 > 0).then_some(&value[..]);
                    append(&log, keyed(BatchOptions::default(), &[(number % 5, value)]));
                }
                settle(&env).await;
                let mut cleaning = log.clean(&LIMITS).unwrap();
                if is_finished {
                    while !cleaning.step().unwrap().is_done {}
                }
                change(&log);
                let expected = table(&consume(&log).0);
                if !is_finished {
                    assert!(matches!(cleaning.step(), Err(CleaningError::Outdated)));
                }
                drop(cleaning);
                settle(&env).await;
                assert_eq!(table(&consume(&log).0), expected);
                append(&log, keyed(BatchOptions::default(), &[(1, Some(b"new"))]));
                clean_all(&env, &log, &LIMITS).await;
                let expected = table(&consume(&log).0);
                dir.close().await;
                let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
                assert_eq!(table(&consume(&dir.partitions()[0]).0), expected);
            });
        }
    }
}

/// Goal: expired segments do not cancel a round of cleaning, or a large log would never be cleaned to its end. They are deleted
/// after the round.
#[test]
fn expired_segments_wait_for_the_cleaner() {
    let config = LogConfig {
        cleanup_policy: Cleanup { delete: true, compact: true },
        retention_bytes: 6 << 10,
        retention_ms: -1,
        ..compacted()
    };
    for by_size in [false, true] {
        with_log(7, config.clone(), move |env, _dir, log| async move {
            for number in 0..60u8 {
                append(&log, keyed(BatchOptions::default(), &[(number, Some(&[number; 100]))]));
            }
            settle(&env).await;
            let mut cleaning = log.clean(&LIMITS).unwrap();
            let segments = log.segments_count();
            let local_log_start = if by_size { 0 } else { 30 };
            if by_size {
                // Retention runs every five minutes.
                env.sleep(Duration::from_secs(400)).await;
            } else {
                log.delete_records_before(local_log_start).unwrap();
            }
            assert_eq!(
                (log.offsets().local_log_start_offset.get(), log.segments_count()),
                (local_log_start, segments)
            );
            while !cleaning.step().unwrap().is_done {}
            drop(cleaning);
            env.sleep(Duration::from_secs(30)).await;
            assert!(
                log.offsets().local_log_start_offset.get() >= local_log_start.max(1),
                "{:?}",
                log.offsets()
            );
            assert!(log.size_in_bytes() < 8 << 10, "{}", log.size_in_bytes());
            let seen = consume(&log).0;
            assert!(seen.iter().map(|one| one.0).eq(seen[0].0..60));
            let files = env.disk().read_dir(Path::new("/data/t-0")).unwrap();
            assert!(!files.iter().any(|file| file.name.starts_with("00000000000000000000.")));
        });
    }
}

/// Goal: the cleaner takes no disk space that the node or its clients need, and continues once there is more.
#[test]
fn the_cleaner_leaves_room_for_the_node() {
    with_log(8, compacted(), |env, _dir, log| async move {
        for number in 0..60u8 {
            append(&log, keyed(BatchOptions::default(), &[(number, Some(&[number; 100]))]));
        }
        settle(&env).await;
        let (free, total) = env.disk().space(Path::new("/data")).unwrap();
        // Leave free space of only twice the reserve, all of which the cleaner must keep free.
        env.disk().set_capacity(total - free + (32 << 10));
        let mut cleaning = log.clean(&LIMITS).unwrap();
        assert!(matches!(cleaning.step(), Err(CleaningError::NoRoom(_))));
        drop(cleaning);
        env.disk().set_capacity(total);
        assert_eq!(clean_all(&env, &log, &LIMITS).await, 1);
    });
}

/// Producers with transactions. Each key is written by one producer at a time.
struct Producers {
    sequences: BTreeMap<i64, i32>,
    open: BTreeMap<i64, Vec<(u8, Option<u8>)>>,
}

/// Goal: whatever is appended and whenever the log is cleaned, readers get the last committed value of each key. A
/// follower that copies the cleaned log has the same batches, and knows the same producers.
#[test]
fn any_log_keeps_its_last_committed_values() {
    for seed in 0..40 {
        with_log(seed, compacted(), move |env, dir, log| async move {
            let mut random = Random::new(seed);
            let mut model: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
            let mut producers = Producers { sequences: BTreeMap::new(), open: BTreeMap::new() };
            let limits = CleaningLimits { map_bytes: 24 * (8 + random.index(60)), map_load: 0.9 };
            for _ in 0..250 {
                step(&log, &mut random, &mut producers, &mut model);
                if random.index(40) == 0 {
                    settle(&env).await;
                    clean(&log, &limits);
                }
            }
            for producer_id in producers.open.keys().copied().collect::<Vec<_>>() {
                end(&log, producer_id, random.index(2) == 0, &mut producers, &mut model);
            }
            settle(&env).await;
            for _ in 0..3 {
                clean_all(&env, &log, &limits).await;
                append(&log, keyed(BatchOptions::default(), &[(200, Some(&[1; 900]))]));
                append(&log, keyed(BatchOptions::default(), &[(200, Some(&[1; 900]))]));
                settle(&env).await;
            }
            let (seen, headers) = consume(&log);
            let mut found = table(&seen);
            found.remove(&vec![200]);
            assert_eq!(found, model, "seed {seed}");

            let copy = dir.create_partition(&id("copy", 1, 0), compacted()).unwrap();
            follow(&log, &copy);
            assert_eq!(consume(&copy), (seen, headers), "seed {seed}");
            let known = |log: &Log| -> Vec<_> {
                let state = |(id, one): (i64, ottla_log::producers::ProducerState)| {
                    (id, one.epoch, one.last_sequence(), one.transaction_start)
                };
                log.producers().into_iter().map(state).collect()
            };
            assert_eq!(known(&copy), known(&log), "seed {seed}");
        });
    }
}

fn step(
    log: &Log,
    random: &mut Random,
    producers: &mut Producers,
    model: &mut BTreeMap<Vec<u8>, Vec<u8>>,
) {
    let producer_id = random.index(4) as i64;
    if producers.open.contains_key(&producer_id) && random.index(4) == 0 {
        return end(log, producer_id, random.index(2) == 0, producers, model);
    }
    let written: Vec<(u8, Option<u8>)> = (0..=random.index(3))
        .map(|_| {
            let key = (random.index(8) * 4) as u8 + producer_id as u8;
            (key, (random.index(4) > 0).then(|| random.index(250) as u8))
        })
        .collect();
    let values: Vec<_> =
        written.iter().map(|(key, value)| (*key, value.map(|v| [v; 30]))).collect();
    let values: Vec<_> =
        values.iter().map(|(key, value)| (*key, value.as_ref().map(|v| &v[..]))).collect();
    let is_open = producers.open.contains_key(&producer_id);
    let transactional = producer_id > 0 && (is_open || random.index(2) == 0);
    let sequence = producers.sequences.entry(producer_id).or_default();
    let options = BatchOptions {
        producer_id,
        producer_epoch: 0,
        base_sequence: *sequence,
        transactional,
        ..BatchOptions::default()
    };
    *sequence += values.len() as i32;
    append(log, keyed(options, &values));
    if transactional {
        producers.open.entry(producer_id).or_default().extend(written);
    } else {
        apply(written, model);
    }
}

fn apply(written: Vec<(u8, Option<u8>)>, model: &mut BTreeMap<Vec<u8>, Vec<u8>>) {
    for (key, value) in written {
        match value {
            Some(value) => drop(model.insert(vec![key], vec![value; 30])),
            None => drop(model.remove(&vec![key])),
        }
    }
}

fn end(
    log: &Log,
    producer_id: i64,
    commit: bool,
    producers: &mut Producers,
    model: &mut BTreeMap<Vec<u8>, Vec<u8>>,
) {
    let options = BatchOptions { producer_id, producer_epoch: 0, ..BatchOptions::default() };
    let marker = control::end_transaction(options, 6, commit, 0).unwrap();
    log.append(marker, &AppendOptions::coordinator(0, 1000)).unwrap();
    let written = producers.open.remove(&producer_id).unwrap();
    if commit {
        apply(written, model);
    }
}

/// Copies a log as a follower does.
fn follow(log: &Log, copy: &Log) {
    copy.follow(1);
    let upper = log.offsets().log_end;
    let mut from = log.offsets().local_log_start_offset.get();
    while from < upper {
        let read = ReadOptions { max_bytes: 2000, min_one_batch: true, upper };
        let slices = log.read_blocking(from, &read).unwrap();
        from = slices.next_offset;
        let client = AppendOptions::client(1, 1000);
        let options = AppendOptions { origin: BatchOrigin::Replica, ..client };
        copy.append(slices.into_bytes(), &options).unwrap();
    }
}

/// Goal: if an operator removes a `.cleaned` file, the log keeps the segments that this file was going to replace.
#[test]
fn a_round_whose_file_has_vanished_is_repeated() {
    with_log(1, compacted(), |env, _dir, log| async move {
        for number in 0..30u8 {
            append(&log, keyed(BatchOptions::default(), &[(number / 2, Some(&[number; 50]))]));
        }
        settle(&env).await;
        let before = consume(&log).0;
        clean(&log, &LIMITS).unwrap();
        env.disk().remove_file(Path::new("/data/t-0/00000000000000000000.log.cleaned")).unwrap();
        settle(&env).await;
        assert_eq!(consume(&log).0, before);
        assert_eq!(clean_all(&env, &log, &LIMITS).await, 1);
        let after = consume(&log).0;
        assert!(after.len() < before.len());
        assert_eq!(table(&after), table(&before));
    });
}
