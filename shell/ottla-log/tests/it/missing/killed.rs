//! Goal: a start after a kill has every entry of the write-ahead log, or refuses.

use ottla_log::{FlushMode, RunStage};

use super::put_back::delete_before;
use super::*;

#[test]
fn a_log_start_within_a_batch_survives_a_kill() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        let start = |disk: &SimDisk| Node::start_with(disk, |one| DataDirOptions { flush, ..one });
        let node = start(&Node::filled().stop(Stop::InOrder));
        let records = batch(&[&[12; 600], &[13; 600], &[14; 600]], 1000);
        let lsn = node.log().append(records, &AppendOptions::client(0, 1000)).unwrap().lsn;
        node.sim.block_on(node.dirs.main().wait_durable(lsn)).unwrap();
        delete_before(&node, 14);
        let offsets = start(&node.stop(Stop::Killed)).log().offsets();
        assert_eq!((offsets.log_start, offsets.log_end), (14, 15), "{flush:?}");
    }
}

#[test]
fn a_missing_write_ahead_log_refuses_the_start_only_after_a_kill() {
    for (stop, stage) in [(Stop::InOrder, RunStage::Stopped), (Stop::Killed, RunStage::Running)] {
        let node = Node::filled();
        let dirs = node.dirs.clone();
        dirs.note_run(7, RunStage::Running);
        node.write(12..13);
        let live = node.disk.clone();
        drop(node.stop(stop));
        dirs.note_run(7, stage);
        let disk = live.after(&LossPlan::kill());
        disk.remove_dir_all(Path::new("/a/wal")).unwrap();
        assert_eq!(inspect::check(&disk, Path::new("/a")).is_ok(), stop == Stop::InOrder);
        let sim = Sim::new(1);
        let opened = DataDirs::open(&sim.node_on("n", disk), options(), false);
        assert_eq!(opened.is_ok(), stop == Stop::InOrder);
    }
}
