//! Goal: whichever segments are missing, no aborted record counts as committed, and no committed one is hidden while its outcome is
//! known. This also holds in every replica that copies the log.
//!
//! Recovery achieves this with *gap fillers*: small segments with the transaction markers of the missing files.

use ottla_env::sim::{DiskFault, Errno, Random};
use ottla_log::AppendError;
use ottla_protocol::records::control;

use super::put_back::{adopt, export_without_checkpoints, move_by_copy, move_by_hand};
use super::*;
use crate::cleaner::consume;

mod accepted;

/// A log with the transactions of three producers, all ended.
struct History {
    disk: SimDisk,
    committed: Vec<i64>,
    bases: Vec<i64>,
}

impl History {
    fn new(seed: u64, stop: Stop) -> History {
        let node = Node::start(&SimDisk::new(1));
        let mut random = Random::new(seed);
        let log = node.dirs.main().create_partition(&id("t", 1, 0), config()).unwrap();
        let mut open = [const { Vec::new() }; 3];
        let mut sequences = [0; 3];
        let mut committed = Vec::new();
        for step in 0..33_usize {
            let at = step.checked_sub(30).unwrap_or_else(|| random.below(3) as usize);
            let producer_id = at as i64;
            let producer_epoch = 0;
            let options = BatchOptions { producer_id, producer_epoch, ..BatchOptions::default() };
            let (records, origin) = if step >= 30 || !open[at].is_empty() && random.below(2) == 0 {
                let commit = random.below(2) == 0;
                committed.extend(open[at].drain(..).filter(|_| commit));
                (control::end_transaction(options, 5, commit, 0).unwrap(), BatchOrigin::Coordinator)
            } else {
                let base_sequence = sequences[at];
                sequences[at] += 1;
                open[at].push(step as i64);
                let options = BatchOptions { transactional: true, base_sequence, ..options };
                (keyed(options, &[(0, Some(&[0; 1000]))]), BatchOrigin::Client)
            };
            let options = AppendOptions { origin, ..AppendOptions::client(0, 1) };
            let appended = loop {
                match log.append(records.clone(), &options) {
                    Err(AppendError::Busy) => node.sim.block_on(node.dirs.main().wait_for_space()),
                    appended => break appended,
                }
            };
            node.sim.block_on(node.dirs.main().wait_durable(appended.unwrap().lsn)).unwrap();
            if step == 0 {
                // Once the log has a folder, large records go only to its segments.
                node.sim.advance(Duration::from_secs(3));
            }
        }
        committed.sort_unstable();
        let disk = node.stop(stop);
        let bases = (0..33).filter(|base| disk.try_exists(&segment(*base)).unwrap()).collect();
        History { disk, committed, bases }
    }

    fn without(&self, bases: &[i64]) -> SimDisk {
        let disk = self.disk.after(&LossPlan::kill());
        bases.iter().for_each(|base| disk.remove_file(&segment(*base)).unwrap());
        disk
    }

    fn put_back(&self, base: i64, disk: &SimDisk, root: &str) {
        let bytes = self.disk.read_file(&segment(base), 1 << 20).unwrap();
        disk.replace_file(Path::new(&format!("{root}/t-0/{base:020}.log")), &bytes).unwrap();
    }

    /// Puts a segment back together with its indexes, so that an adoption trusts them and does not read the batches.
    fn put_back_indexed(&self, base: i64, disk: &SimDisk) {
        for kind in ["log", "index", "timeindex", "txnindex"] {
            let path = segment(base).with_extension(kind);
            if let Some(bytes) = self.disk.read_file_if_any(&path, 1 << 20).unwrap() {
                disk.replace_file(&path, &bytes).unwrap();
            }
        }
    }

    /// The committed offsets outside the segments `bases`.
    fn left(&self, bases: &[i64]) -> Vec<i64> {
        let base_of = |offset: &i64| *self.bases.iter().rfind(|base| *base <= offset).unwrap();
        self.committed.iter().copied().filter(|offset| !bases.contains(&base_of(offset))).collect()
    }

    fn assert_none_aborted(&self, node: &Node, case: &str) {
        let seen = committed(node);
        assert!(seen.iter().all(|offset| self.committed.contains(offset)), "{case}: {seen:?}");
    }
}

/// The offsets that a `read_committed` consumer gets. Asserts that no open transaction blocks it.
#[track_caller]
fn committed(node: &Node) -> Vec<i64> {
    let log = node.log();
    log.set_replicated(false).unwrap();
    node.sim.advance(Duration::from_millis(100));
    assert_eq!(log.offsets().last_stable, log.offsets().log_end);
    consume(&log).0.into_iter().map(|record| record.0).collect()
}

fn histories(stop: Stop) -> impl Iterator<Item = (u64, History)> {
    (0..3).map(move |seed| (seed, History::new(seed, stop)))
}

#[test]
fn a_failed_call_hides_no_committed_record_of_a_set_aside_log() {
    let history = History::new(0, Stop::InOrder);
    let node = Node::start(&history.disk);
    node.dirs.main().set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotAssigned).unwrap();
    let aside = node.dirs.aside().remove(0);
    let disk = node.stop(Stop::InOrder);
    for call in 0.. {
        let disk = disk.after(&LossPlan::kill());
        let mut seen = Vec::new();
        disk.plan(DiskFault::new(Errno::InputOutput).after(call));
        let read = inspect::read_aside(&disk, &aside, |header, _| {
            seen.push(header.base_offset);
            true
        });
        assert!(read.is_err() || seen == history.committed, "call {call}");
        if disk.struck_calls() == 0 {
            break;
        }
    }
}

#[test]
fn an_outcome_outlives_its_segment_in_each_copy() {
    for (seed, history) in histories(Stop::InOrder) {
        for gone in history.bases.chunks(1).chain(history.bases.windows(2)) {
            let left = history.left(gone);
            let case = format!("seed {seed}, without {gone:?}");
            let node = Node::start(&history.without(gone));
            assert_eq!(committed(&node), left, "{case}");
            let lost = node.lost();
            let disk = node.stop(Stop::InOrder);
            let by_hand = disk.after(&LossPlan::kill());
            move_by_hand(&by_hand);
            let node = Node::start(&by_hand);
            assert_eq!((committed(&node), node.lost()), (left.clone(), lost), "{case}, by hand");
            inspect::accept(&disk, Path::new("/a"), None).unwrap();
            let node = Node::start(&disk);
            let gap_starts = node.log().gap_starts();
            move_by_copy(&node);
            let node = Node::start(&node.stop(Stop::InOrder));
            assert_eq!((committed(&node), node.log().gap_starts()), (left, gap_starts), "{case}");
        }
    }
}

#[test]
fn files_that_are_back_restore_each_outcome() {
    for (seed, history) in histories(Stop::InOrder) {
        for gone in history.bases.windows(2) {
            for order in [[gone[0], gone[1]], [gone[1], gone[0]]] {
                let case = format!("seed {seed}, {order:?}");
                let mut node = Node::start(&history.without(gone));
                for base in order {
                    let disk = node.stop(Stop::InOrder);
                    history.put_back(base, &disk, "/a");
                    node = Node::start(&disk);
                    history.assert_none_aborted(&node, &case);
                }
                let disk = node.stop(Stop::InOrder);
                move_by_hand(&disk);
                let node = Node::start(&disk);
                let found = (committed(&node), node.lost(), node.dirs.aside());
                assert_eq!(found, (history.committed.clone(), vec![], vec![]), "{case}");
            }
        }
    }
}

/// After the export there is no checkpoint that would show that the files were put back.
#[test]
fn files_that_are_back_after_an_export_restore_each_outcome() {
    for (seed, history) in histories(Stop::InOrder) {
        for gone in history.bases.windows(2) {
            for order in [[gone[0], gone[1]], [gone[1], gone[0]]] {
                let case = format!("seed {seed}, {order:?}");
                let mut node = Node::start(&history.without(gone));
                for base in order {
                    let disk = node.stop(Stop::InOrder);
                    export_without_checkpoints(&disk);
                    history.put_back_indexed(base, &disk);
                    node = adopt(&disk);
                    history.assert_none_aborted(&node, &case);
                }
                let found = (committed(&node), node.lost(), node.dirs.aside());
                assert_eq!(found, (history.committed.clone(), vec![], vec![]), "{case}");
            }
        }
    }
}

#[test]
fn a_file_may_come_back_to_a_folder_that_no_checkpoint_describes() {
    for (seed, history) in histories(Stop::InOrder) {
        for gone in &history.bases {
            let case = format!("seed {seed}, {gone}");
            let disk = Node::start(&history.without(&[*gone])).stop(Stop::InOrder);
            history.put_back(*gone, &disk, "/a");
            move_by_hand(&disk);
            let node = Node::start(&disk);
            assert_eq!(committed(&node), history.committed, "{case}, moved by hand");

            let disk = history.without(&[]);
            let bytes = disk.read_file(&segment(*gone), 1 << 20).unwrap();
            disk.replace_file(&segment(*gone), &bytes[..bytes.len() / 2]).unwrap();
            let disk = Node::start(&disk).stop(Stop::InOrder);
            export_without_checkpoints(&disk);
            history.put_back_indexed(*gone, &disk);
            let node = adopt(&disk);
            let found = (committed(&node), node.lost());
            assert_eq!(found, (history.committed.clone(), vec![]), "{case}, shorter");
        }
    }
}

#[test]
fn a_gap_follows_a_folder_that_is_moved_after_an_export() {
    for (seed, history) in histories(Stop::InOrder) {
        for gone in &history.bases[1..history.bases.len() - 1] {
            let node = Node::start(&history.without(&[*gone]));
            let lost = node.lost();
            let disk = node.stop(Stop::InOrder);
            export_without_checkpoints(&disk);
            move_by_hand(&disk);
            let node = adopt(&disk);
            assert_eq!(node.lost(), lost, "seed {seed}, {gone}");
            let disk = node.stop(Stop::InOrder);
            history.put_back(*gone, &disk, "/b");
            assert_eq!(committed(&Node::start(&disk)), history.committed, "seed {seed}, {gone}");
        }
    }
}

/// The last batch may be a marker, so the file that is put back adds no data record, only an outcome.
#[test]
fn a_file_that_lacked_only_its_last_batch_may_come_back_after_an_export() {
    for (seed, history) in histories(Stop::InOrder) {
        for torn in &history.bases {
            let disk = history.without(&[]);
            let bytes = disk.read_file(&segment(*torn), 1 << 20).unwrap();
            disk.replace_file(&segment(*torn), &bytes[..bytes.len() - 1]).unwrap();
            let disk = Node::start(&disk).stop(Stop::InOrder);
            export_without_checkpoints(&disk);
            history.put_back(*torn, &disk, "/a");
            let node = adopt(&disk);
            let found = (committed(&node), node.lost());
            assert_eq!(found, (history.committed.clone(), vec![]), "seed {seed}, {torn}");
        }
    }
}

#[test]
fn a_gap_filler_is_not_trusted_in_another_directory_if_its_gap_has_changed() {
    for (seed, history) in histories(Stop::InOrder) {
        for pair in history.bases[..history.bases.len() - 1].windows(2) {
            for (at, grows) in [(0, false), (1, false), (0, true), (1, true)] {
                let case = format!("seed {seed}, {pair:?}, {at}, grows: {grows}");
                let gone = if grows { &pair[1 - at..][..1] } else { pair };
                let disk = Node::start(&history.without(gone)).stop(Stop::InOrder);
                if grows {
                    disk.remove_file(&segment(pair[at])).unwrap();
                } else {
                    history.put_back(pair[at], &disk, "/a");
                }
                move_by_hand(&disk);
                let node = Node::start(&disk);
                history.assert_none_aborted(&node, &case);
                let disk = node.stop(Stop::InOrder);
                pair.iter().for_each(|base| history.put_back(*base, &disk, "/b"));
                assert_eq!(committed(&Node::start(&disk)), history.committed, "{case}");
            }
        }
    }
}

/// The outcome is unknown in two cases: after a kill, when no checkpoint has seen the markers, and in another directory, whose
/// checkpoint does not describe the folder.
#[test]
fn an_unknown_outcome_counts_as_aborted_until_the_file_is_back() {
    for (stop, root) in [(Stop::Killed, "/a"), (Stop::InOrder, "/b")] {
        for (seed, history) in histories(stop) {
            for gone in &history.bases {
                let case = format!("{stop:?}, seed {seed}, without {gone}");
                let disk = history.without(&[*gone]);
                if root == "/b" {
                    move_by_hand(&disk);
                }
                let node = Node::start(&disk);
                history.assert_none_aborted(&node, &case);
                if Some(gone) != history.bases.last() {
                    let disk = node.stop(Stop::InOrder);
                    history.put_back(*gone, &disk, root);
                    assert_eq!(committed(&Node::start(&disk)), history.committed, "{case}");
                }
            }
        }
    }
}

#[test]
fn a_start_that_writes_markers_may_be_interrupted() {
    for stop in [Stop::InOrder, Stop::Killed] {
        let history = History::new(1, stop);
        for gone in [history.bases[2], *history.bases.last().unwrap()] {
            let disk = history.without(&[gone]);
            let recording = disk.record();
            let node = Node::start(&disk);
            let effects = recording.len();
            let expected = (committed(&node), node.lost());
            for effect in 0..effects {
                let again = Node::start(&recording.state_at(effect, &LossPlan::kill()));
                let found = (committed(&again), again.lost());
                assert_eq!(found, expected, "{stop:?}, without {gone}, effect {effect}");
            }
        }
    }
}

/// The write-ahead log has a small record that would fit into the segment before the missing one.
#[test]
fn a_replay_appends_to_no_segment_before_a_gap() {
    let history = History::new(1, Stop::InOrder);
    let node = Node::start(&history.without(&[]));
    let last = *history.bases.last().unwrap();
    let record = keyed(BatchOptions::default(), &[(0, None)]);
    let appended = node.log().append(record, &AppendOptions::client(0, 1)).unwrap();
    node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
    let disk = node.stop(Stop::Killed);
    disk.remove_file(&segment(last)).unwrap();
    let node = Node::start(&disk);
    assert_eq!(committed(&node), [history.left(&[last]), vec![33]].concat());
    let disk = node.stop(Stop::InOrder);
    history.put_back(last, &disk, "/a");
    assert_eq!(committed(&Node::start(&disk)), [history.committed, vec![33]].concat());
}

/// Recovery reads the outcome from the segment, and a single bit distinguishes a commit from an abort.
#[test]
fn a_damaged_marker_that_only_a_segment_has_is_a_loss_of_its_offset() {
    let node = Node::filled();
    let options = BatchOptions { producer_id: 1, producer_epoch: 0, ..BatchOptions::default() };
    let data = BatchOptions { transactional: true, base_sequence: 0, ..options };
    let marker = control::end_transaction(options, 5, false, 0).unwrap();
    let marker_bytes = marker.len();
    let batches = [
        (keyed(data, &[(0, Some(&[0; 1000]))]), BatchOrigin::Client),
        (marker, BatchOrigin::Coordinator),
    ];
    for (records, origin) in batches {
        let options = AppendOptions { origin, ..AppendOptions::client(0, 1) };
        let appended = node.log().append(records, &options).unwrap();
        node.sim.block_on(node.dirs.main().wait_durable(appended.lsn)).unwrap();
    }
    node.write(14..15);
    let disk = node.stop(Stop::Killed);
    let mut bytes = disk.read_file(&segment(12), 1 << 20).unwrap();
    let at = bytes.len() - batch(&[&[14; 1000]], 1000).len() - marker_bytes;
    // The last byte of the record's key is the kind of marker.
    bytes[at + 61 + 8] ^= 1;
    disk.replace_file(&segment(12), &bytes).unwrap();
    assert_eq!(Node::start(&disk).lost(), [(13, 14)]);
}

#[test]
fn a_damaged_segment_commits_no_record_of_a_set_aside_log() {
    for (seed, history) in histories(Stop::InOrder) {
        for base in &history.bases {
            let disk = history.without(&[]);
            disk.flip_bit(&segment(*base), 30, 1).unwrap();
            let node = Node::start(&disk);
            node.log().set_replicated(true).unwrap();
            node.log().follow(1);
            node.log().truncate_following(1, 0).unwrap();
            let is_committed = |header: &ottla_protocol::records::BatchHeader, _: &_| {
                assert!(history.committed.contains(&header.base_offset), "{seed}, {base}");
                true
            };
            inspect::read_aside(&disk, &node.dirs.aside()[0], is_committed).unwrap();
        }
    }
}

/// The operator moves only the first segment to another directory. The second is lost, and the others stay.
#[test]
fn half_a_move_aborts_no_transaction_whose_marker_is_there() {
    for seed in 0..8 {
        let history = History::new(seed, Stop::InOrder);
        let first = history.bases[0];
        let second = history.bases[1];
        let without_move = committed(&Node::start(&history.without(&[second])));
        let disk = history.without(&[first, second]);
        copy_folder((&history.disk, "/a/t-0"), (&disk, "/b/t-0"));
        for base in &history.bases[1..] {
            disk.remove_file(Path::new(&format!("/b/t-0/{base:020}.log"))).unwrap();
        }
        let node = Node::start(&disk);
        let start = node.log().offsets().local_log_start_offset.get();
        let expected: Vec<i64> = without_move.into_iter().filter(|at| *at >= start).collect();
        assert_eq!(committed(&node), expected, "seed {seed}");
    }
}

#[test]
fn segments_that_were_no_neighbours_commit_no_record_of_a_set_aside_folder() {
    for (seed, history) in histories(Stop::InOrder) {
        let disk = history.without(&[]);
        let path = PathBuf::from("/scattered");
        copy_folder((&history.disk, "/a/t-0"), (&disk, "/scattered"));
        for base in history.bases.iter().skip(1).step_by(2) {
            disk.remove_file(&path.join(format!("{base:020}.log"))).unwrap();
        }
        let node = Node::start(&disk);
        node.dirs.set_aside(id("t", 1, 0).topic_id, 0, AsideReason::UnknownSegments).unwrap();
        let reason = [AsideReason::UnknownSegments, AsideReason::UnknownFolder][seed as usize % 2];
        let log = ottla_log::AsideLog { path, reason, ..node.dirs.aside().remove(0) };
        let is_committed = |header: &ottla_protocol::records::BatchHeader, _: &_| {
            assert!(history.committed.contains(&header.base_offset), "{seed}");
            true
        };
        assert!(!inspect::read_aside(&disk, &log, is_committed).unwrap().is_empty(), "{seed}");
    }
}

/// Goal: a gap filler is not mistaken for the last missing segment, even if it has the same name and size.
#[test]
fn a_gap_filler_fills_no_gap() {
    let node = Node::start(&SimDisk::new(1));
    let config = ottla_log::config::LogConfig { segment_bytes: 1_100, ..config() };
    let log = node.dirs.main().create_partition(&id("t", 1, 0), config).unwrap();
    let plain = BatchOptions::default;
    let of_one = BatchOptions { producer_id: 1, producer_epoch: 0, ..plain() };
    let open = BatchOptions { transactional: true, base_sequence: 0, ..of_one.clone() };
    let record =
        |options, size| (keyed(options, &[(0, Some(&vec![0; size]))]), BatchOrigin::Client);
    let abort = (control::end_transaction(of_one, 5, false, 0).unwrap(), BatchOrigin::Coordinator);
    for (records, origin) in [
        record(open, 1_000),
        abort,
        record(plain(), 1_000),
        record(plain(), 9),
        record(plain(), 1_000),
    ] {
        let appended =
            log.append(records, &AppendOptions { origin, ..AppendOptions::client(0, 1) });
        node.sim.block_on(node.dirs.main().wait_durable(appended.unwrap().lsn)).unwrap();
    }
    let disk = node.stop(Stop::InOrder);
    let size = disk.metadata(&segment(3)).unwrap().len;
    (1..4).for_each(|base| disk.remove_file(&segment(base)).unwrap());
    let disk = Node::start(&disk).stop(Stop::InOrder);
    assert_eq!(disk.metadata(&segment(3)).unwrap().len, size);
    assert_eq!(Node::start(&disk).lost(), [(1, 4)]);
}
