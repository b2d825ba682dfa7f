//! Tests that the segments of several partitions are written and synced in parallel, each exactly once.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_protocol::Uuid;
use parking_lot::{Condvar, Mutex};

use super::super::run::{DirectAppendResult, LargePartitions, Staged};
use super::super::{Wal, WalEpochId};
use crate::error::{DiskError, SYNC};
use crate::options::DataDirOptions;

const STORED: DirectAppendResult = DirectAppendResult::Written { direct_append_lsn: 0 };
/// A timeout that only a failing test reaches.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// A fake that plays all partitions of a step. A sync returns only once `together` syncs have begun.
#[derive(Default)]
struct Partitions {
    together: usize,
    syncs: Mutex<usize>,
    begun: Condvar,
}

impl Staged for Partitions {
    fn append_directly(&self) -> Result<DirectAppendResult, DiskError> {
        Ok(STORED)
    }

    fn sync(&self) -> Result<(), DiskError> {
        let mut syncs = self.syncs.lock();
        *syncs += 1;
        self.begun.notify_all();
        if self
            .begun
            .wait_while_for(&mut syncs, |syncs| *syncs < self.together, TIME_LIMIT)
            .timed_out()
        {
            return Err(DiskError::at(SYNC, Path::new("alone"))(io::ErrorKind::TimedOut.into()));
        }
        Ok(())
    }

    fn became_durable(&self, _: u64, _: bool) {}
}

/// Runs the direct appends of `count` partitions, and stops the workers. Returns the results and the number of syncs.
async fn direct_append_step<E: Env>(
    env: E,
    count: u64,
    together: usize,
) -> (Vec<DirectAppendResult>, usize) {
    let epoch_id = WalEpochId { directory: Uuid([5; 16]), epoch: 1 };
    let wal = Arc::new(Wal::new(env, &DataDirOptions::new("/unused"), epoch_id, 0));
    let partitions = Arc::new(Partitions { together, ..Partitions::default() });
    let step: LargePartitions =
        (0..count).map(|number| (number, Arc::clone(&partitions) as Arc<dyn Staged>)).collect();
    let answers = wal.append_all(&step, 0).into_iter().map(Result::unwrap).collect();
    wal.join_workers().await;
    let syncs = *partitions.syncs.lock();
    (answers, syncs)
}

#[test]
fn the_syncs_of_32_partitions_run_at_the_same_time() {
    let stored = ottla_env::os::run(Some(1), |env| direct_append_step(env, 32, 32)).unwrap();
    assert_eq!(stored, (vec![STORED; 32], 32));
}

#[test]
fn more_partitions_than_workers_are_each_synced_once() {
    let stored = ottla_env::os::run(Some(1), |env| direct_append_step(env, 500, 1)).unwrap();
    assert_eq!(stored, (vec![STORED; 500], 500));
}

#[test]
fn a_step_ends_even_if_no_worker_runs() {
    let sim = Sim::new(1);
    let stored = sim.block_on(direct_append_step(SimEnv::clone(&sim.node("n")), 5, 1));
    assert_eq!(stored, (vec![STORED; 5], 5));
}
