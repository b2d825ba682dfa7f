//! The flusher's part in erasing removed records from the write-ahead log, which has had a copy of each.
//!
//! An erasure concerns all entries that were staged before the last removal. It first leaves the log time to overwrite its files, and
//! then replaces those that are left. So a removal waits for at most two of these periods: that of a running erasure, and its own.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::{Env, MonoTime};

use super::Flusher;
use super::halt::or_halt;
use crate::write::wal::ErasureStep;

/// The time in which a busy log overwrites all its files twice.
const OVERWRITE_TIME: Duration = Duration::from_secs(60);
/// Replacing files costs their zeroes, so it happens at most this often.
const INTERVAL_MIN: Duration = Duration::from_secs(240);
/// After this time the current file is left even without a spare.
const SPARE_WAIT_MAX: Duration = Duration::from_secs(20);

pub(super) struct ErasureSchedule {
    /// The position of the last erasure that has begun.
    begun_lsn: u64,
    /// The time from which the running erasure replaces files.
    due: Option<MonoTime>,
    /// The earliest `due` of the next erasure.
    next_turn: MonoTime,
}

impl ErasureSchedule {
    pub(super) fn new(now: MonoTime) -> ErasureSchedule {
        ErasureSchedule { begun_lsn: 0, due: None, next_turn: now }
    }
}

impl<E: Env> Flusher<E> {
    pub(super) fn erase(&mut self) {
        let now = self.volume.env.now();
        match self.erasure.due {
            None => {
                let due = self.erasure.next_turn.max(now + OVERWRITE_TIME);
                self.erasure.due = self.begin_erasure().then_some(due);
            }
            Some(due) if now >= due => {
                let waits_for_spare = now < due + SPARE_WAIT_MAX && !self.space.is_short();
                match self.volume.wal.erase(waits_for_spare) {
                    Ok(ErasureStep::Done) => {
                        self.erasure.due = None;
                        self.erasure.next_turn = due + INTERVAL_MIN;
                    }
                    Ok(ErasureStep::Checkpoint) => self.volume.note_wanted_checkpoint(),
                    Ok(ErasureStep::Spare) => {}
                    // The next turn of the loop repeats the step. The pass that follows ends the report of a transient error.
                    Err(error) => self.must_retry = or_halt(&self.volume, Err(error)).is_err(),
                }
            }
            Some(_) => {}
        }
    }

    /// Completes all erasures after the last checkpoint of a clean shutdown, because the node may never start again.
    pub(super) fn erase_at_once(&mut self) {
        if self.begin_erasure() || self.erasure.due.is_some() {
            let _the_next_start_erases_it =
                or_halt(&self.volume, self.volume.wal.erase(false).map(drop));
        }
    }

    /// Returns false if no records have been removed since the last erasure began.
    fn begin_erasure(&mut self) -> bool {
        let lsn = self.volume.last_removal_lsn.load(Ordering::Acquire);
        let is_new = lsn > self.erasure.begun_lsn;
        if is_new {
            self.erasure.begun_lsn = lsn;
            self.volume.wal.begin_erasure(lsn);
        }
        is_new
    }
}
