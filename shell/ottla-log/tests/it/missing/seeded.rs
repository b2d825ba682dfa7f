//! Goal: whatever has happened to the files of a stopped node, recovery never reuses an offset and reports all missing records.
//! Method: each seed generates a history, and then damages, moves or removes files. The node starts, the operator tries a fix, and
//! the node starts again.
//!
//! `OTTLA_DIRECTORIES=0..20000` runs these seeds, and prints what each start serves and reports. Two builds that print the same
//! lines recover in the same way.

use std::collections::BTreeMap;
use std::fmt::Write;

use ottla_env::sim::Random;
use ottla_log::{FlushMode, OpenError, TopicIdPartition};
use ottla_protocol::records::{batches, crc32c};

use super::*;

mod harm;
mod history;

use history::History;

/// Number of seeds that share one history, each with different damage.
const SEEDS_PER_HISTORY: u64 = 20;
const QUICK_SEEDS: Range<u64> = 0..140;
/// A segment ends with the batches of a later one; a replicated log lacks an old segment and its newest ones; a restored folder
/// begins after a gap.
const RARE_SEEDS: [u64; 6] = [3123, 6273, 6549, 6100, 6103, 11554];

#[test]
fn recovery_of_damaged_files_reuses_no_offset_and_hides_no_loss() {
    let chosen = std::env::var("OTTLA_DIRECTORIES").ok().map(|range| {
        let (from, to) = range.split_once("..").unwrap();
        from.parse().unwrap()..to.parse().unwrap()
    });
    let mut history = None;
    let mut faults = Vec::new();
    let rare = if chosen.is_some() { &[][..] } else { &RARE_SEEDS };
    for seed in chosen.clone().unwrap_or(QUICK_SEEDS).chain(rare.iter().copied()) {
        let number = seed / SEEDS_PER_HISTORY;
        history.take_if(|(known, _)| *known != number);
        let (_, history) = history.get_or_insert_with(|| (number, History::new(number)));
        let mut trial =
            Trial { history, random: Random::new(seed), story: String::new(), faults: Vec::new() };
        trial.run();
        if chosen.is_some() {
            trial.story.lines().for_each(|line| println!("{seed} {line}"));
        }
        faults.extend(trial.faults.iter().map(|fault| format!("seed {seed}: {fault}")));
    }
    assert_eq!(faults, [""; 0]);
}

struct Trial<'a> {
    history: &'a History,
    random: Random,
    story: String,
    faults: Vec<String>,
}

impl Trial<'_> {
    fn run(&mut self) {
        let mut disk = self.history.disk.after(&LossPlan::kill());
        for _ in 0..=self.random.below(3) {
            self.harm(&disk);
        }
        for is_first in [true, false] {
            self.check(&disk);
            let node = match open(&disk, self.history, self.random.below(1 << 40)) {
                Ok(node) => node,
                Err(error) => return self.tell(format_args!("refused: {error}")),
            };
            self.describe(&node);
            if !is_first {
                return;
            }
            if self.history.is_judged {
                self.judge(&node);
            }
            node.dirs.note_run(6, ottla_log::RunStage::Running);
            for log in node.dirs.partitions().iter().filter(|_| self.random.below(2) == 0) {
                let record = keyed(BatchOptions::default(), &[(9, Some(b"later"))]);
                history::append(&node, log, record, BatchOrigin::Client, 50);
            }
            disk = node.stop([Stop::InOrder, Stop::Killed][self.random.below(2) as usize]);
            match self.random.below(5) {
                0 | 1 => harm::put_back(&self.history.disk, &disk),
                2 => self.harm(&disk),
                3 => {
                    let accepted = ROOTS.map(|root| inspect::accept(&disk, Path::new(root), None));
                    let accepted = accepted.map(|losses| losses.map_err(|error| error.to_string()));
                    self.tell(format_args!("accepted: {accepted:?}"));
                }
                _ => {}
            }
        }
    }

    fn harm(&mut self, disk: &SimDisk) {
        let harm = harm::damage_something(disk, &self.history.backup, &mut self.random);
        self.tell(format_args!("harm: {harm}"));
    }

    fn tell(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.story, "{line}").unwrap();
    }

    fn check(&mut self, disk: &SimDisk) {
        for root in ROOTS {
            match inspect::check(disk, Path::new(root)) {
                Ok(found) => {
                    let losses: Vec<_> = found.losses.iter().map(ToString::to_string).collect();
                    let sums = (found.is_clean, found.logs, found.bytes, found.aside.len());
                    self.tell(format_args!("check {root}: {sums:?} {losses:?}"));
                    self.tell(format_args!("unknown {root}: {:?}", found.unknown));
                }
                Err(error) => self.tell(format_args!("check {root}: {error}")),
            }
        }
    }

    fn describe(&mut self, node: &Node) {
        for log in node.dirs.partitions().iter().chain(&node.dirs.copies()) {
            let offsets = log.offsets();
            let place = (log.dir_index(), log.is_copy(), node.dirs.is_pending_import(log));
            let state = (log.epochs(), log.producers(), log.aborted_transactions(0, i64::MAX));
            let served: Vec<_> = served(log).into_iter().collect();
            self.tell(format_args!(
                "log {}: {place:?} {offsets:?} {:?} {} state {:08x} batches {:08x}",
                log.id(),
                log.gaps(),
                log.has_unproven_start(),
                crc32c(format!("{state:?}").as_bytes()),
                crc32c(format!("{served:?}").as_bytes()),
            ));
        }
        let aside = node.dirs.aside().into_iter();
        let mut aside: Vec<_> = aside
            .map(|log| format!("{} {:?} {:?} {}", log.topic, log.reason, log.offsets, log.bytes))
            .collect();
        aside.sort();
        let marks: Vec<_> = node.dirs.damage().iter().map(ToString::to_string).collect();
        self.tell(format_args!("node: {aside:?} {marks:?} {:?}", node.dirs.intact_run()));
    }

    /// Compares the recovered node with its logs before the damage.
    fn judge(&mut self, node: &Node) {
        for (id, before) in &self.history.logs {
            let Some(log) = node.dirs.partition(id.topic_id, id.partition) else {
                self.faults.push(format!("{id} is gone"));
                continue;
            };
            if log.offsets().log_end < before.end {
                self.faults.push(format!("{id} would give offsets twice"));
            }
            let now = served(&log);
            let gaps = log.gaps();
            let aside = node.dirs.aside();
            // A restored folder may begin after a gap. The node still reports that gap and awaits its records, but `gaps` is for
            // followers, and leaves it out.
            let start = log.offsets().local_log_start_offset.get();
            let before_start =
                log.missing().map_or(0..0, |missing| missing.start..missing.end.min(start));
            // An offset is accounted for if it is reported as missing, set aside, or served. A read error for damaged records
            // counts as served.
            let is_named = |offset: &i64| {
                gaps.iter().any(|gap| gap.offsets.contains(offset))
                    || before_start.contains(offset)
                    || aside.iter().any(|log| log.offsets.contains(offset))
                    || now.contains_key(offset)
            };
            let hidden: Vec<_> = before.batches.keys().filter(|one| !is_named(one)).collect();
            // Compacted logs are exempt, because a moved compacted folder does not show which of its segments are missing.
            if !hidden.is_empty() && !self.history.is_compacted {
                self.faults.push(format!("{id} hides the loss of {hidden:?}"));
            }
        }
    }
}

const ROOTS: [&str; 2] = ["/a", "/b"];

/// A log at the end of its history.
struct KnownLog {
    end: i64,
    batches: BTreeMap<i64, Option<u32>>,
}

type KnownLogs = BTreeMap<TopicIdPartition, KnownLog>;

fn open(disk: &SimDisk, history: &History, seed: u64) -> Result<Node, OpenError> {
    let flush = if history.is_synced { FlushMode::Wal } else { FlushMode::None };
    let small = |one| DataDirOptions {
        flush,
        expects_kafka: history.is_exported,
        direct_append_bytes_min: Some(history.direct_append_bytes_min),
        wal_file_bytes: 16 << 10,
        reserve_bytes: 0,
        ..one
    };
    let sim = Sim::new(seed);
    let options = options().into_iter().map(small).collect();
    let dirs = DataDirs::open(&sim.node_on("n", disk.clone()), options, false)?;
    Ok(Node { sim, disk: disk.clone(), dirs })
}

/// The checksum of each batch by its offset, and `None` for each offset at which a read fails.
fn served(log: &Log) -> BTreeMap<i64, Option<u32>> {
    let offsets = log.offsets();
    let read = ReadOptions { max_bytes: 1 << 16, min_one_batch: true, upper: offsets.log_end };
    let mut found = BTreeMap::new();
    let mut from = offsets.local_log_start_offset.get();
    while from < offsets.log_end {
        let Ok(slices) = log.read_blocking(from, &read) else {
            found.insert(from, None);
            from += 1;
            continue;
        };
        from = slices.next_offset.max(from + 1);
        for (header, batch) in batches(&slices.into_bytes()).map(Result::unwrap) {
            found.insert(header.base_offset, Some(crc32c(&batch)));
        }
    }
    found.split_off(&offsets.local_log_start_offset.get())
}
