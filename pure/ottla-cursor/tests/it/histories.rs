//! Seeded histories of a partition, and a few that a seed rarely has.

use ottla_cursor::{
    CursorEvent, CursorOptions, Divergence, FetchPoint, LeaderView, LogPosition, PartitionCursor,
};
use ottla_random::SplitMix;

use crate::log::{BatchKind, ModelLog};
use crate::reader::{Fingerprints, ModelReader};

/// A partition with its reader.
struct History {
    random: SplitMix,
    log: ModelLog,
    reader: ModelReader,
    last_id: i64,
    last_epoch: i32,
}

impl History {
    fn new(seed: u64, options: CursorOptions) -> History {
        let mut log = ModelLog::default();
        log.elect(0);
        History {
            random: SplitMix::new(seed),
            log,
            reader: ModelReader::new(options),
            last_id: 0,
            last_epoch: 0,
        }
    }

    fn append(&mut self, count: i64, kind: BatchKind) {
        self.log.append(self.last_id + 1..=self.last_id + count, kind);
        self.last_id += count;
    }

    fn write(&mut self) {
        let count = 1 + self.random.below_i64(4);
        if self.random.chance(70) {
            return self.append(count, BatchKind::Plain);
        }
        let commits = self.random.chance(50);
        self.append(count, BatchKind::Transactional(commits));
        self.append(1, BatchKind::Marker(commits));
    }

    fn elect(&mut self) {
        self.last_epoch += 1;
        self.log.elect(self.last_epoch);
    }

    /// Something that loses no record that was committed, apart from retention.
    fn ordinary_event(&mut self) {
        match self.random.below(10) {
            0 => self.elect(),
            1 => self.reader.cursor.reconnect(),
            2 if self.random.one_in(4) => {
                self.log.start += self.random.below_i64(self.log.end - self.log.start + 1);
                self.log.batches.retain(|batch| batch.last >= self.log.start);
            }
            2..6 => self.write(),
            _ => drop(self.reader.step(&self.log, self.random.below(4))),
        }
    }

    fn compact(&mut self) {
        let plain = self.log.batches.iter_mut().filter(|batch| batch.kind == BatchKind::Plain);
        plain.for_each(|batch| batch.records.retain(|_| self.random.chance(40)));
        self.log.batches.retain(|batch| !batch.records.is_empty());
    }

    fn truncate(&mut self) {
        self.log.truncate(self.random.below(self.log.batches.len() + 1));
    }

    /// Checks that the reader ends with each record of the log. With `is_exact` it has no other.
    fn finish(&mut self, seed: u64, is_exact: bool) {
        self.write();
        self.reader.catch_up(&self.log);
        let mut read = Vec::from_iter(
            self.reader.records.range(self.log.start..).map(|(offset, id)| (*offset, *id)),
        );
        let committed = Vec::from_iter(self.log.committed());
        read.retain(|record| is_exact || committed.contains(record));
        assert_eq!(read, committed, "seed {seed}: {:?}", self.reader.divergences);
    }
}

const SEEDS: u64 = 1000;
const WITH_TIME: CursorOptions =
    CursorOptions { compares_time: true, doubt_ms: 0, old_leader_doubt_ms: 30_000 };

#[test]
fn compaction_retention_and_new_replicas_are_no_divergence() {
    for seed in 0..SEEDS {
        let mut history = History::new(seed, WITH_TIME);
        history.reader.fingerprints = Fingerprints::of_seed(seed);
        for _ in 0..100 {
            match history.random.below(12) {
                0 => history.compact(),
                1 => {
                    history.last_epoch += 1;
                    history.log.copy_to_new_leader(history.last_epoch, history.random.chance(50));
                }
                _ => history.ordinary_event(),
            }
        }
        history.finish(seed, false);
        assert_eq!(history.reader.divergences, [], "seed {seed}");
    }
}

#[test]
fn after_unclean_elections_the_reader_has_exactly_the_leaders_records() {
    let mut divergences = 0;
    // With the last seed, the leader changes while the cursor confirms a divergence.
    for seed in (0..SEEDS).chain([37557]) {
        let mut history = History::new(seed, CursorOptions::default());
        let mut replica = history.log.clone();
        for _ in 0..100 {
            match history.random.below(25) {
                0 => history.truncate(),
                // A replica that has been away returns as the leader, with records that the others have dropped.
                1 if replica.start == history.log.start => {
                    std::mem::swap(&mut replica, &mut history.log)
                }
                2 => replica = history.log.clone(),
                _ => {
                    history.ordinary_event();
                    continue;
                }
            }
            history.elect();
        }
        history.finish(seed, true);
        divergences += history.reader.divergences.len() as u64;
    }
    assert!(divergences > SEEDS, "{divergences}");
}

#[test]
fn compaction_hides_no_new_record_after_a_truncation() {
    for seed in 0..SEEDS {
        let mut history = History::new(seed, CursorOptions::default());
        for _ in 0..100 {
            match history.random.below(20) {
                0 => history.compact(),
                1 => {
                    history.truncate();
                    history.elect();
                }
                _ => history.ordinary_event(),
            }
        }
        history.finish(seed, false);
    }
}

#[test]
fn a_reader_repeats_no_record_that_a_truncation_has_left() {
    for seed in 0..SEEDS {
        let mut history = History::new(seed, CursorOptions::default());
        (0..40).for_each(|_| history.ordinary_event());
        history.finish(seed, true);
        let before = history.log.end;
        history.truncate();
        let common = history.log.end;
        history.elect();
        (0..history.random.below(10)).for_each(|_| history.write());
        history.finish(seed, true);
        let expected = Vec::from_iter((common < before).then_some(Divergence::From(common)));
        assert_eq!(history.reader.divergences, expected, "seed {seed}");
    }
}

#[test]
fn a_restore_within_one_epoch_is_found_by_time_or_by_fingerprint() {
    for seed in 0..SEEDS {
        let by_time = Fingerprints::of_seed(seed) == Fingerprints::None;
        let mut history = History::new(seed, CursorOptions { compares_time: by_time, ..WITH_TIME });
        history.reader.fingerprints = Fingerprints::of_seed(seed);
        (0..10).for_each(|_| history.write());
        history.finish(seed, true);
        history.truncate();
        (0..history.random.below(20)).for_each(|_| history.write());
        // Without the time, a log that is still too short does not show where its new records begin.
        while !by_time && history.log.end < history.reader.cursor.position().offset {
            history.write();
        }
        history.reader.cursor.reconnect();
        history.finish(seed, true);
    }
}

#[test]
fn a_restore_to_a_lower_epoch_is_found_where_the_new_records_begin() {
    for seed in 0..SEEDS {
        let mut history = History::new(seed, WITH_TIME);
        history.write();
        let copy = history.log.clone();
        history.write();
        history.elect();
        history.finish(seed, true);
        history.log = copy;
        (0..history.random.below(10)).for_each(|_| history.write());
        // The reader starts again from its stored position.
        history.reader.cursor = PartitionCursor::new(*history.reader.cursor.position(), WITH_TIME);
        history.finish(seed, true);
    }
}

#[test]
fn without_compaction_a_divergence_below_the_log_start_is_reported() {
    let mut history = History::new(1, CursorOptions::default());
    history.reader.cursor.set_compacted(false);
    (0..2).for_each(|_| history.append(2, BatchKind::Plain));
    history.reader.catch_up(&history.log);
    history.log.truncate(1);
    history.elect();
    (0..2).for_each(|_| history.append(2, BatchKind::Plain));
    history.log.start = 4;
    history.finish(1, true);
    assert_eq!(history.reader.divergences, [Divergence::From(2)]);
}

#[test]
fn a_truncation_that_compaction_hides_is_reported_as_unproven() {
    let mut history = History::new(1, CursorOptions::default());
    (0..2).for_each(|_| history.append(2, BatchKind::Plain));
    history.reader.catch_up(&history.log);
    history.log.truncate(1);
    history.elect();
    (0..2).for_each(|_| history.append(2, BatchKind::Plain));
    history.log.batches.remove(1);
    history.finish(1, false);
    assert_eq!((history.reader.divergences, history.reader.unproven), (vec![], vec![(2, true)]));
}

#[test]
fn a_fingerprint_is_compared_in_a_batch_that_begins_below_the_log_start() {
    let mut history = History::new(1, CursorOptions::default());
    history.reader.fingerprints = Fingerprints::OfRecords;
    (0..2).for_each(|_| history.append(2, BatchKind::Plain));
    history.reader.catch_up(&history.log);
    history.log.truncate(1);
    history.append(4, BatchKind::Plain);
    history.log.start = 4;
    history.reader.cursor.reconnect();
    let point = FetchPoint { offset: 4, last_epoch: 0 };
    let leader = LeaderView { epoch: 0, may_be_deposed: false, now_ms: 0 };
    let event = history.reader.cursor.accept(point, &history.log.fetch(point, 1), leader);
    assert!(matches!(event, CursorEvent::Divergence(Divergence::OtherRecord(3))), "{event:?}");
}

#[test]
fn a_leader_with_an_old_epoch_is_believed_only_after_a_while() {
    let mut history = History::new(1, WITH_TIME);
    history.append(3, BatchKind::Plain);
    let deposed = history.log.clone();
    history.elect();
    history.append(3, BatchKind::Plain);
    history.reader.catch_up(&history.log);
    for _ in 0..25 {
        history.reader.step(&deposed, 10);
    }
    assert!(history.reader.cursor.is_doubted());
    history.finish(1, true);
    assert_eq!(history.reader.divergences, []);

    // The cluster has been restored to that state.
    history.log = deposed;
    history.finish(1, true);
    assert_eq!(history.reader.divergences, [Divergence::From(3)]);
}

#[test]
fn epochs_in_any_order_are_no_divergence() {
    let mut history = History::new(1, CursorOptions::default());
    for epoch in [1, 5, 2, 0, 4] {
        history.log.leader_epoch = epoch;
        history.append(2, BatchKind::Plain);
    }
    history.log.epochs = [(1, 0), (5, 2)].into();
    history.log.elect(6);
    assert!((0..50).any(|_| history.reader.step(&history.log, 1)));
    history.finish(1, true);
    assert_eq!(history.reader.divergences, []);
}

#[test]
fn a_committed_offset_with_its_epoch_shows_a_truncation() {
    let mut history = History::new(1, CursorOptions::default());
    history.append(3, BatchKind::Plain);
    history.elect();
    history.append(9, BatchKind::Plain);
    history.reader.cursor =
        PartitionCursor::new(LogPosition::with_epoch(6, 0), CursorOptions::default());
    history.reader.catch_up(&history.log);
    assert_eq!(history.reader.divergences, [Divergence::From(3)]);
    assert_eq!(Vec::from_iter(history.reader.records.into_keys()), Vec::from_iter(3..12));
}
