//! No append waits behind a burst of writes for earlier records.

use std::time::Duration;

use ottla_log::{DataDirOptions, LogConfig};

use crate::direct::Written;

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
