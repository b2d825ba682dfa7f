//! Goal: if a disk call fails while a directory is opened, only that attempt fails. The error is never mistaken for a missing or
//! damaged file, and the next start has all acknowledged records.

use ottla_env::sim::{DiskFault, Errno, LossPlan, SimDisk};
use ottla_log::OpenError;

use crate::damage::{Seen, filled, open, read_all};

fn assert_whole(disk: SimDisk, expected: &Seen, case: &str) {
    let (_sim, dir) = open(disk).unwrap_or_else(|error| panic!("{case}: {error}"));
    let partition =
        dir.partitions().pop().unwrap_or_else(|| panic!("{case}: the partition is gone"));
    assert_eq!(&read_all(&partition).unwrap(), expected, "{case}");
}

/// Opens the directory again and again, and lets another call fail each time. Returns the number of calls.
fn fail_each_call(
    disk: &SimDisk,
    expected: &Seen,
    turn: usize,
    fault: impl Fn(Errno) -> DiskFault,
) -> usize {
    for call in 0.. {
        // `turn` shifts which error is injected into which call, so that several turns try each call with each error.
        let errno = Errno::ALL[(call + turn) % Errno::ALL.len()];
        let case = format!("turn {turn}: {errno:?} at call {call}");
        let copy = disk.after(&LossPlan::kill());
        copy.plan(fault(errno).after(call as u64));
        let opened = open(copy.clone());
        let was_struck = copy.struck_calls() > 0;
        copy.clear_faults();
        match opened {
            Ok((_sim, dir)) => {
                let partition = dir.partitions().pop();
                let partition =
                    partition.unwrap_or_else(|| panic!("{case}: there is no partition"));
                assert_eq!(&read_all(&partition).unwrap(), expected, "{case}");
            }
            Err(OpenError::Disk { error, .. }) => {
                assert_eq!(error.source.raw_os_error(), Some(errno as i32), "{case}: {error}");
            }
            Err(error) => panic!("{case}: {error}"),
        }
        // The environment retries some `EINTR` calls itself, so such a fault may go uncounted. Do not end the loop on it.
        if !was_struck && errno != Errno::Interrupted {
            return call;
        }
        assert_whole(copy.after(&LossPlan::kill()), expected, &case);
        assert_whole(copy.after(&LossPlan::lose_all()), expected, &case);
    }
    unreachable!("a start ends")
}

#[test]
fn a_failed_call_costs_only_the_start() {
    for (is_orderly, least) in [(false, 40), (true, 15)] {
        let (disk, expected) = filled(is_orderly);
        for turn in 0..2 {
            let calls = fail_each_call(&disk, &expected, turn, DiskFault::new);
            assert!(calls >= least, "{calls} calls, after an orderly stop: {is_orderly}");
        }
        fail_each_call(&disk, &expected, 2, DiskFault::late);
    }
}
