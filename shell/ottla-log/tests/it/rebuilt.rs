//! Goal: rebuilt state equals live state. After truncations, deletions, compactions, moves and crashes, a log has the same
//! producers and records as a log that got the remaining batches once and in order.
//!
//! Method: runs a follower's log in the simulator next to a plain list of its batches. Seeds choose the operations; the tests at
//! the end of the file each force one order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::sim::{LossPlan, Random, Sim, SimEnv};
use ottla_log::producers::{Producers, end_marker};
use ottla_log::{
    AppendError, AppendOptions, BatchOrigin, CleaningError, CleaningLimits, DataDirOptions,
    DataDirs, FlushMode, LogConfig, ReadError, ReadOptions,
};
use ottla_protocol::records::{BatchBuilder, BatchHeader, BatchOptions, batches, control, records};

use crate::cleaner::{Log, compacted};
use crate::world::{id, small};

const LIMITS: CleaningLimits = CleaningLimits { map_bytes: 1 << 16, map_load: 0.9 };
/// Jumps in offsets: a small one, some around the largest that a segment can span, and some beyond 32 bits.
const GAPS: [i64; 6] = [3, (1 << 31) - 2, (1 << 31) - 1, 1 << 31, 3_000_000_000, 1 << 33];
/// Producers from this id on write transactions.
const TRANSACTIONAL: i64 = 2;

/// A record: offset, key, and whether it has a value.
type Shown = (i64, u8, bool);

struct Replica {
    sim: Sim,
    options: Vec<DataDirOptions>,
    config: LogConfig,
    dirs: DataDirs<SimEnv>,
    log: Log,
    /// All batches that no truncation has removed.
    history: Vec<Bytes>,
    /// The log has lost batches to a deletion or to the cleaner.
    has_holes: bool,
    /// Producers whose last sequence the log cannot know, because a truncation removed their batches and earlier ones were deleted
    /// or cleaned.
    vague: BTreeSet<i64>,
}

fn header(batch: &Bytes) -> BatchHeader {
    BatchHeader::parse(batch).unwrap()
}

fn plain() -> LogConfig {
    LogConfig { segment_bytes: 1 << 10, retention_ms: -1, ..LogConfig::default() }
}

fn open(sim: &Sim, options: &[DataDirOptions], config: &LogConfig) -> (DataDirs<SimEnv>, Log) {
    let env = sim.node("n");
    let of = id("t", 1, 0);
    let dirs = sim.block_on(async { DataDirs::open(&env, options.to_vec(), false) }).unwrap();
    let log = dirs.partition(of.topic_id, 0);
    let log = log.unwrap_or_else(|| dirs.create_partition(&of, config.clone()).unwrap());
    log.set_config(config.clone());
    log.set_replicated(true).unwrap();
    log.follow(0);
    (dirs, log)
}

impl Replica {
    fn new(
        seed: u64,
        config: LogConfig,
        flush: FlushMode,
        direct_append_bytes_min: usize,
    ) -> Replica {
        let of = |folder: &str| DataDirOptions {
            flush,
            direct_append_bytes_min: Some(direct_append_bytes_min),
            checkpoint_bytes: 6 << 10,
            producer_check_ms: 1 << 40,
            cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qg".to_owned()),
            ..small(Path::new(folder))
        };
        let sim = Sim::new(seed);
        let options = vec![of("/a"), of("/b")];
        let (dirs, log) = open(&sim, &options, &config);
        let history = Vec::new();
        let vague = BTreeSet::new();
        Replica { sim, options, config, dirs, log, history, has_holes: false, vague }
    }

    fn usual(config: LogConfig) -> Replica {
        Replica::new(1, config, FlushMode::Wal, 1)
    }

    fn settle(&self) {
        self.sim.block_on(async {
            self.dirs.commit().await;
            for dir in self.dirs.iter() {
                dir.wait_durable(dir.staged()).await.unwrap();
            }
        });
    }

    fn put(&self, log: &Log, batch: &Bytes) {
        let fetched = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
        while let Err(error) = log.append(batch.clone(), &fetched) {
            assert!(matches!(error, AppendError::Busy), "{error}");
            self.sim.block_on(self.dirs.wait_for_space());
        }
        self.settle();
    }

    /// The expected producer state: that of a log that got the remaining batches once.
    fn live(&self) -> Producers {
        let mut producers = Producers::new();
        for batch in &self.history {
            producers.apply(&header(batch), end_marker(&header(batch), batch).unwrap());
        }
        producers.on_high_watermark(self.log.offsets().high_watermark);
        producers
    }

    fn next_batch(&self, producer_id: i64, gap: i64) -> BatchOptions {
        let live = self.live();
        let known = live.get(producer_id);
        BatchOptions {
            base_offset: self.log.offsets().log_end + gap,
            leader_epoch: 0,
            producer_id,
            producer_epoch: known.map_or(0, |known| known.epoch),
            base_sequence: known.map_or(0, |known| known.last_sequence() + 1),
            transactional: producer_id >= TRANSACTIONAL,
            ..BatchOptions::default()
        }
    }

    fn write(&mut self, producer_id: i64, gap: i64, key: u8, has_value: bool) {
        let mut builder = BatchBuilder::new(self.next_batch(producer_id, gap));
        builder.push(5, Some(&[key]), has_value.then_some(&[7; 200][..]), &[]);
        self.history.push(builder.build());
        self.put(&self.log, self.history.last().unwrap());
        self.vague.remove(&producer_id);
    }

    /// Ends a transaction. The marker may raise the epoch, as in KIP-890.
    fn end(&mut self, producer_id: i64, commit: bool, raises: bool) {
        let mut options = self.next_batch(producer_id, 0);
        options.producer_epoch += i16::from(raises);
        self.history.push(control::end_transaction(options, 5, commit, 0).unwrap());
        self.put(&self.log, self.history.last().unwrap());
    }

    /// Writes enough to seal a few segments, commits it, and waits for the flusher.
    fn fill(&mut self) {
        (0..12).for_each(|key| self.write(0, 0, 100 + key, true));
        self.commit(self.log.offsets().log_end);
        self.sim.advance(Duration::from_secs(3));
    }

    fn commit(&self, offset: i64) {
        self.log.advance_high_watermark(offset);
        self.log.note_high_watermark().unwrap();
        self.settle();
    }

    fn truncate(&mut self, offset: i64) {
        self.log.truncate_following(0, offset).unwrap();
        let kept = self.history.partition_point(|batch| header(batch).last_offset() < offset);
        let removed = self.history.split_off(kept);
        if self.has_holes {
            self.vague.extend(removed.iter().map(|batch| header(batch).producer_id));
        }
        self.settle();
    }

    fn delete(&mut self, offset: i64) {
        self.log.delete_records_before(offset).unwrap();
        self.has_holes = true;
        self.settle();
    }

    fn clean(&mut self) {
        if let Some(mut cleaning) = self.log.clean(&LIMITS) {
            while !cleaning.step().unwrap().is_done {}
            self.has_holes = true;
        }
        self.sim.advance(Duration::from_secs(5));
    }

    fn reopen(&mut self, is_orderly: bool) {
        self.sim.block_on(async {
            if is_orderly { self.dirs.close().await } else { self.dirs.abandon().await }
        });
        if !is_orderly && self.options[0].flush == FlushMode::Wal {
            self.sim.power_cut_with("n", &LossPlan::lose_all());
            self.sim.restart("n");
        }
        (self.dirs, self.log) = open(&self.sim, &self.options, &self.config);
    }

    fn relocate(&mut self) {
        // Write a record first, because a copy cannot learn of skipped offsets at the end of the log.
        self.write(0, 0, 0, true);
        let log = self.log.clone();
        let offsets = self.log.offsets();
        let other = self.dirs.iter().find(|dir| dir.directory_id() != log.directory_id()).unwrap();
        let copy = self.dirs.begin_copy(&log, other.directory_id()).unwrap();
        copy.set_replicated(true).unwrap();
        copy.follow(0);
        if offsets.local_log_start_offset.get() > 0 {
            copy.restart_at(offsets.local_log_start_offset.get()).unwrap();
        }
        while copy.offsets().log_end < offsets.log_end {
            let options = ReadOptions { max_bytes: 900, min_one_batch: true, upper: i64::MAX };
            let read = log.read_blocking(copy.offsets().log_end, &options).unwrap();
            self.put(&copy, &read.into_bytes());
        }
        copy.become_replica(&log).unwrap();
        copy.set_config(self.config.clone());
        self.log = copy;
        self.commit(offsets.high_watermark);
        self.dirs.delete_replaced(&log).unwrap();
        self.settle();
    }

    /// The records that a `read_committed` consumer gets from the log.
    fn shown(&self) -> Vec<Shown> {
        let view = self.log.begin_read();
        let mut from = view.offsets.local_log_start_offset.get();
        let upper = view.offsets.last_stable;
        let mut shown = vec![];
        loop {
            let options = ReadOptions { max_bytes: 700, min_one_batch: true, upper };
            let read = self.log.read_blocking(from, &options).unwrap();
            if read.bytes == 0 {
                return shown;
            }
            let aborted = self.log.confirm(&view, from..read.next_offset, true).unwrap().unwrap();
            from = read.next_offset;
            for (header, batch) in batches(&read.into_bytes()).map(Result::unwrap) {
                let is_aborted = aborted.iter().any(|one| {
                    one.producer_id == header.producer_id
                        && (one.first_offset..one.last_offset).contains(&header.base_offset)
                });
                shown.extend(record(&batch).filter(|_| !is_aborted));
            }
        }
    }

    /// The committed records of the history.
    fn committed(&self) -> Vec<Shown> {
        let offsets = self.log.offsets();
        let mut commits = BTreeMap::new();
        let mut found = Vec::new();
        for batch in self.history.iter().rev() {
            let header = header(batch);
            if let Some(marker) = end_marker(&header, batch).unwrap() {
                commits.insert(header.producer_id, marker.commit);
            }
            let counts =
                !header.is_transactional() || commits.get(&header.producer_id) == Some(&true);
            let is_visible = (offsets.local_log_start_offset.get()..offsets.last_stable)
                .contains(&header.base_offset);
            found.extend(record(batch).filter(|_| counts && is_visible));
        }
        found.reverse();
        found
    }

    fn check(&self, at: &str) {
        let live = self.live();
        let offsets = self.log.offsets();
        let unstable = live.first_unstable_offset().unwrap_or(i64::MAX);
        let last_stable =
            unstable.max(offsets.local_log_start_offset.get()).min(offsets.high_watermark);
        assert_eq!(offsets.last_stable, last_stable, "{at}");
        let last_offset = self.history.last().map_or(-1, |last| header(last).last_offset());
        assert!(last_offset < offsets.log_end, "{at}: {offsets:?} lacks offset {last_offset}");
        let rebuilt: BTreeMap<_, _> = self.log.producers().into_iter().collect();
        let live: BTreeMap<_, _> = live.iter().map(|(id, state)| (id, state.clone())).collect();
        if !self.has_holes {
            assert_eq!(rebuilt, live, "{at}");
        }
        for id in rebuilt.keys().chain(live.keys()) {
            let facts = [&rebuilt, &live].map(|all| {
                let next = all.get(id).map(|state| (state.epoch, state.last_sequence()));
                let start = all.get(id).and_then(|state| state.transaction_start);
                (start, next.filter(|_| !self.vague.contains(id)))
            });
            assert_eq!(facts[0], facts[1], "{at}: producer {id}");
        }
        if self.config.cleanup_policy.compact {
            assert_eq!(table(self.shown()), table(self.committed()), "{at}");
        } else {
            assert_eq!(self.shown(), self.committed(), "{at}");
        }
    }

    /// An offset in `from..=to` at which a batch begins or ends.
    fn boundary(&self, random: &mut Random, from: i64, to: i64) -> i64 {
        let ends =
            self.history.iter().map(header).flat_map(|one| [one.base_offset, one.next_offset()]);
        let all: Vec<i64> = ends.filter(|end| (from..=to).contains(end)).chain([to]).collect();
        all[random.index(all.len())]
    }

    fn step(&mut self, random: &mut Random) {
        let offsets = self.log.offsets();
        let producer_id = random.below(4).cast_signed();
        let is_open =
            self.live().get(producer_id).is_some_and(|one| one.transaction_start.is_some());
        let choice = random.below(100);
        println!("choice {choice}, producer {producer_id}, at {offsets:?}");
        match choice {
            0..20 if is_open => self.end(producer_id, random.chance(60), random.chance(50)),
            0..55 => {
                let gap = if random.chance(6) { GAPS[random.index(GAPS.len())] } else { 0 };
                self.write(producer_id, gap, random.below(4) as u8, random.chance(80));
            }
            55..68 => self.commit(self.boundary(random, offsets.high_watermark, offsets.log_end)),
            68..76 => self.truncate(self.boundary(random, offsets.high_watermark, offsets.log_end)),
            76..85 if self.config.cleanup_policy.compact => self.clean(),
            76..82 => self.delete(self.boundary(
                random,
                offsets.local_log_start_offset.get(),
                offsets.last_stable,
            )),
            82..92 => self.sim.advance(Duration::from_millis(random.below(3000))),
            92..98 => self.reopen(random.chance(30)),
            _ => self.relocate(),
        }
    }
}

/// The record of a batch of data, unless the cleaner has removed it.
fn record(batch: &Bytes) -> Option<Shown> {
    let header = Some(header(batch)).filter(|header| !header.is_control())?;
    let record = records(&header, batch, 1 << 20).unwrap().next()?.unwrap();
    Some((record.offset, record.key.unwrap()[0], record.value.is_some()))
}

/// The offset of the last value of each key that is not deleted.
fn table(shown: Vec<Shown>) -> BTreeMap<u8, i64> {
    let last: BTreeMap<_, _> = shown.into_iter().map(|one| (one.1, one)).collect();
    last.into_values().filter(|one| one.2).map(|one| (one.1, one.0)).collect()
}

#[test]
fn rebuilt_equals_live() {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first: u64 = number("OTTLA_FIRST_SEED", 0);
    for seed in first..first + number("OTTLA_REBUILT_SEEDS", 100) {
        let mut random = Random::new(seed);
        let config = if random.chance(40) { compacted() } else { plain() };
        let flush = if random.chance(25) { FlushMode::None } else { FlushMode::Wal };
        let mut replica = Replica::new(seed, config, flush, [1, usize::MAX][random.index(2)]);
        println!(
            "seed {seed}: {flush:?}, stored from {:?}",
            replica.options[0].direct_append_bytes_min
        );
        for step in 0..120 {
            replica.step(&mut random);
            replica.check(&format!("seed {seed}, step {step}"));
        }
    }
}

/// Goal: a jump in offsets of any size, before the first batch or a later one, survives flushes and crashes.
#[test]
fn a_log_passes_any_gap() {
    for (gap, batches_before) in GAPS.into_iter().flat_map(|gap| [(gap, 0), (gap, 1)]) {
        for flush in [FlushMode::Wal, FlushMode::None] {
            let mut replica = Replica::new(1, plain(), flush, 1);
            (0..batches_before).for_each(|_| replica.write(0, 0, 0, true));
            for pause_s in [3, 0] {
                replica.write(0, gap, 1, true);
                replica.write(0, 0, 2, true);
                replica.commit(replica.log.offsets().log_end);
                replica.sim.advance(Duration::from_secs(pause_s));
                replica.reopen(false);
                replica.check(&format!("a gap of {gap}"));
            }
            assert_eq!(replica.shown().len(), batches_before + 4);
        }
    }
}

/// Goal: a truncation into skipped offsets leaves offsets without records at the end. Readers skip them, and recovery finds the
/// segment after them.
#[test]
fn a_log_may_end_in_a_gap() {
    for batches_before in [0, 3] {
        let mut replica = Replica::usual(plain());
        (0..batches_before).for_each(|_| replica.write(0, 0, 0, true));
        replica.sim.advance(Duration::from_secs(3));
        replica.options.iter_mut().for_each(|one| one.direct_append_bytes_min = Some(usize::MAX));
        replica.reopen(true);
        replica.write(0, 10, 1, true);
        replica.truncate(batches_before + 5);
        replica.commit(batches_before + 5);
        replica.options.iter_mut().for_each(|one| one.direct_append_bytes_min = Some(1));
        replica.reopen(false);
        replica.check("in the gap");
        replica.write(0, 0, 2, true);
        replica.commit(batches_before + 6);
        replica.reopen(false);
        assert_eq!(replica.shown().last(), Some(&(batches_before + 5, 2, true)));
    }
}

/// Goal: with `flush=none`, the write-ahead log refers to the records in the segments, even if the first entry after a checkpoint
/// is not an append.
#[test]
fn records_after_an_entry_of_another_kind_survive_a_kill() {
    let mut replica = Replica::new(1, plain(), FlushMode::None, 1);
    replica.write(0, 0, 0, true);
    replica.reopen(true);
    replica.commit(1);
    replica.write(0, 0, 1, true);
    replica.reopen(false);
    assert_eq!(replica.log.offsets().log_end, 2);
}

/// Goal: a truncation does not reopen a transaction that was open at a checkpoint, and whose marker was deleted since.
#[test]
fn a_truncation_reopens_no_transaction_whose_marker_is_gone() {
    let mut replica = Replica::usual(plain());
    replica.write(2, 0, 0, true);
    replica.reopen(true);
    replica.end(2, true, true);
    replica.fill();
    replica.delete(10);
    replica.write(1, 0, 0, true);
    replica.truncate(14);
    assert_eq!(replica.log.offsets().last_stable, 14);
    replica.check("after the truncation");
    replica.reopen(false);
    replica.check("after its replay");
}

/// Goal: a transaction whose first records are deleted is open after a truncation removes its abort marker, and stays open through
/// a move.
#[test]
fn a_transaction_stays_open_without_its_first_records() {
    let mut replica = Replica::usual(plain());
    replica.write(2, 0, 0, true);
    replica.fill();
    replica.delete(10);
    replica.end(2, false, false);
    replica.truncate(13);
    replica.check("after the truncation");
    replica.relocate();
    replica.reopen(false);
    replica.check("after the move");
    assert_eq!(replica.log.offsets().last_stable, 10);
}

/// Goal: records that were read before a change of the log never get the aborted transactions from after it.
#[test]
fn a_read_is_not_confirmed_after_a_change() {
    let mut replica = Replica::usual(compacted());
    replica.write(2, 0, 0, true);
    replica.end(2, false, false);
    replica.fill();
    let log = replica.log.clone();
    let view = replica.log.begin_read();
    replica.write(0, 0, 0, true);
    assert_eq!(log.confirm(&view, 0..2, true).unwrap().map(|aborted| aborted.len()), Some(1));
    replica.clean();
    assert_eq!(log.confirm(&view, 0..2, true).unwrap(), None);
    let view = log.begin_read();
    replica.truncate(14);
    assert_eq!(log.confirm(&view, 0..2, true).unwrap(), None);
    let view = log.begin_read();
    replica.delete(2);
    assert!(matches!(log.confirm(&view, 0..2, true), Err(ReadError::OffsetOutOfRange { .. })));
}

/// Goal: a `CleaningHold` cancels the running round of the cleaner, and no other round begins until the hold is dropped.
#[test]
fn a_hold_keeps_the_cleaner_away() {
    let mut replica = Replica::usual(compacted());
    replica.fill();
    let mut cleaning = replica.log.clean(&LIMITS).unwrap();
    let hold = replica.log.hold_cleaning();
    assert!(!hold.is_cleaner_idle() && matches!(cleaning.step(), Err(CleaningError::Outdated)));
    drop(cleaning);
    assert!(hold.is_cleaner_idle() && replica.log.clean(&LIMITS).is_none());
    drop(hold);
    assert!(replica.log.clean(&LIMITS).is_some());
}

/// Goal: a transaction is open again when its marker is truncated, even if its producer has expired meanwhile.
#[test]
fn a_truncation_reopens_the_transaction_of_an_expired_producer() {
    for (is_committed, commits) in [(false, false), (false, true), (true, false)] {
        let mut replica = Replica::usual(plain());
        replica.write(TRANSACTIONAL, 0, 1, true);
        replica.end(TRANSACTIONAL, commits, false);
        replica.commit(if is_committed { 2 } else { 1 });
        replica.dirs.iter().for_each(|dir| dir.run_maintenance(i64::MAX));
        assert!(replica.log.producers().is_empty());
        replica.truncate(1);
        replica.end(TRANSACTIONAL, false, false);
        replica.commit(2);
        assert_eq!(replica.shown(), [], "committed: {is_committed}, commits: {commits}");
    }
}

/// Goal: producers expire by the current setting, and on a timer of their own that is independent of retention.
#[test]
fn producers_expire_by_the_current_setting() {
    let mut replica = Replica::usual(plain());
    replica.write(0, 0, 1, true);
    replica.sim.advance(Duration::from_secs(400));
    assert_eq!(replica.log.producers().len(), 1);
    for (producer_id_expiration_ms, left) in [(2000, 1), (500, 0)] {
        replica.log.set_config(LogConfig { producer_id_expiration_ms, ..plain() });
        replica.dirs.iter().for_each(|dir| dir.run_maintenance(1000));
        assert_eq!(replica.log.producers().len(), left);
    }
    replica.options.iter_mut().for_each(|options| options.producer_check_ms = 60_000);
    replica.reopen(true);
    replica.write(1, 0, 1, true);
    replica.sim.advance(Duration::from_secs(30));
    assert_eq!(replica.log.producers().iter().filter(|(id, _)| *id == 1).count(), 1);
    replica.sim.advance(Duration::from_secs(90));
    assert!(replica.log.producers().is_empty());
}
