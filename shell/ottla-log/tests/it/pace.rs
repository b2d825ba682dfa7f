//! No append waits behind a burst of writes for earlier records.

use std::time::Duration;

use ottla_log::{AppendOptions, BatchOrigin, DataDirOptions, LogConfig};

use crate::direct::Written;
use crate::world::batch;

fn written() -> Written {
    let options =
        DataDirOptions { stored_bytes_min: Some(128 << 10), ..DataDirOptions::new("/data") };
    Written::new(options, LogConfig::default())
}

/// Goal: at 45 MB/s, the flusher keeps up and writes less than 1 MB between two appends.
#[test]
fn a_flush_is_spread_over_time() {
    let (at, mut most) = (written(), 0);
    for _ in 0..1200 {
        let before = at.file_bytes();
        at.sim.advance(Duration::from_millis(1));
        at.append(50_000);
        most = most.max(at.file_bytes() - before);
    }
    assert!(most < 1_000_000, "{most} bytes at once");
    assert!(at.file_bytes() > 40_000_000, "{} bytes are flushed", at.file_bytes());
}

/// Goal: a piece of a flush may end in a gap between offsets, as a follower of a compacted topic has them.
#[test]
fn a_flush_in_pieces_passes_gaps() {
    let at = written();
    at.log.follow(0);
    let fetched = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
    let mut bytes = at.file_bytes();
    for number in 1..=100_i64 {
        let mut records = batch(&[&[7; 30_000]], 100).to_vec();
        records[..8].copy_from_slice(&(10 * number).to_be_bytes());
        bytes += records.len() as u64;
        let appended = at.log.append(records.into(), &fetched).unwrap();
        at.sim.block_on(at.dir.wait_durable(appended.lsn)).unwrap();
    }
    at.sim.advance(Duration::from_secs(12));
    assert_eq!(at.file_bytes(), bytes, "one segment has all batches");
}

/// Goal: a large append goes straight to its segment only if few earlier records must go there with it.
#[test]
fn a_large_append_leaves_a_backlog_to_the_flusher() {
    // small appends before it | it is in the segment
    for (count, is_stored) in [(0, true), (20, true), (100, false)] {
        let at = written();
        let before = at.file_bytes();
        (0..count).for_each(|_| at.append(50_000));
        at.append(200_000);
        assert_eq!(at.file_bytes() > before, is_stored, "after {count} appends");
    }
}
