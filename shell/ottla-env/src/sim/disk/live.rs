//! A disk in use: its contents, the process that uses it, and planned faults.
//!
//! An *effect* is one change to the disk, such as a write, a sync or a rename.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::effect::{DiskEffect, Inode, NameChange, fingerprint_of_write};
use super::faults::{Errno, PlannedFaults};
use super::file::PAGE;
use super::loss::LossPlan;
use super::recording::Tape;
use super::state::DiskState;
use crate::sim::random::Random;
use crate::sim::trace::Trace;

/// Default size of a disk in bytes: practically unlimited.
const CAPACITY: u64 = 1 << 40;
/// The minimum and maximum duration of a disk operation such as a sync, typical for a good SSD.
const LATENCY: (Duration, Duration) = (Duration::from_micros(50), Duration::from_micros(500));
/// The wall clock of a disk outside any simulation: 2026-01-01.
const WALL_MS: i64 = 1_767_225_600_000;

/// The state shared by all handles of a disk.
pub(in crate::sim) struct Live {
    pub(super) state: DiskState,
    pub(super) tape: Option<Arc<Mutex<Tape>>>,
    pub(super) faults: PlannedFaults,
    pub(super) capacity: u64,
    pub(super) open_files_max: usize,
    pub(super) large_write_bytes: usize,
    pub(in crate::sim) latency: (Duration, Duration),
    /// Whether the disk hangs.
    pub(super) hangs: watch::Sender<bool>,
    pub(super) locks: BTreeSet<Inode>,
    pub(super) open: BTreeMap<Inode, usize>,
    pub(in crate::sim) random: Random,
    /// The wall clock of the disk's machine.
    pub(in crate::sim) clock: Arc<AtomicI64>,
    pub(in crate::sim) trace: Trace,
    pub(super) effects: u64,
    /// Number of effects before a planned power cut.
    pub(super) cut_after: Option<u64>,
    /// Whether the power was cut during an effect.
    pub(super) tripped: bool,
    /// A flag that is set together with `tripped`. The simulation reads it to learn that it must take the machine down.
    pub(in crate::sim) watch: Arc<AtomicBool>,
    pub(super) process: u64,
}

impl Live {
    pub(super) fn new(state: DiskState, seed: u64) -> Live {
        Live {
            state,
            tape: None,
            faults: PlannedFaults::default(),
            capacity: CAPACITY,
            open_files_max: usize::MAX,
            large_write_bytes: 128 << 10,
            latency: LATENCY,
            hangs: watch::Sender::new(false),
            locks: BTreeSet::new(),
            open: BTreeMap::new(),
            random: Random::new(seed),
            clock: Arc::new(AtomicI64::new(WALL_MS)),
            trace: Trace::default(),
            effects: 0,
            cut_after: None,
            tripped: false,
            watch: Arc::default(),
            process: 0,
        }
    }

    pub(super) fn wall_ms(&self) -> i64 {
        self.clock.load(Ordering::Relaxed)
    }

    /// Applies an effect, and adds it to a running recording.
    pub(super) fn commit(&mut self, effect: DiskEffect) -> io::Result<()> {
        match &mut self.cut_after {
            Some(0) => {
                self.tripped = true;
                self.watch.store(true, Ordering::Relaxed);
                // The power fails during this effect: it may have begun, but nothing of it is
                // durable.
                if self.random.chance(75) {
                    self.state.apply_volatile(&effect);
                }
                return Err(Errno::InputOutput.error());
            }
            Some(left) => *left -= 1,
            None => {}
        }
        self.note(effect.fingerprint());
        self.state.apply(&effect);
        if let Some(tape) = &self.tape {
            tape.lock().push(effect, &self.state);
        }
        Ok(())
    }

    /// Like `commit` for a write, but avoids copying the bytes unless a recording or a planned power cut needs them.
    pub(super) fn commit_write(
        &mut self,
        inode: Inode,
        position: u64,
        bytes: &[u8],
        (dsync, at_ms): (bool, i64),
    ) -> io::Result<()> {
        if self.tape.is_some() || self.cut_after == Some(0) {
            let bytes = Arc::from(bytes);
            return self.commit(DiskEffect::Write { inode, position, bytes, dsync, at_ms });
        }
        if let Some(left) = &mut self.cut_after {
            *left -= 1;
        }
        self.note(fingerprint_of_write(inode, position, bytes.len()));
        self.state.write(inode, (position, bytes), dsync, at_ms);
        Ok(())
    }

    fn note(&mut self, (first, second): (u64, u64)) {
        self.effects += 1;
        self.trace.add(first);
        self.trace.add(second);
    }

    /// Creates a file or folder under a name that is free.
    pub(super) fn link(
        &mut self,
        folder: Inode,
        name: Arc<str>,
        is_folder: bool,
    ) -> io::Result<Inode> {
        if self.free_bytes() == 0 {
            return Err(Errno::NoSpace.error());
        }
        let inode = self.state.next_inode();
        self.commit(DiskEffect::Name(NameChange::Link { folder, name, inode, is_folder }))?;
        Ok(inode)
    }

    /// All names below a folder, deepest first.
    pub(super) fn below(&self, folder: Inode) -> Vec<(Inode, Arc<str>)> {
        let mut found = Vec::new();
        let mut rest = vec![folder];
        while let Some(folder) = rest.pop() {
            for (name, link) in self.state.tree.folder(folder).into_iter().flatten() {
                found.push((folder, name.clone()));
                if link.is_folder {
                    rest.push(link.inode);
                }
            }
        }
        found.reverse();
        found
    }

    pub(super) fn check_process(&self, process: u64) -> io::Result<()> {
        if self.tripped || process != self.process {
            return Err(Errno::InputOutput.error());
        }
        Ok(())
    }

    /// Bytes taken by all files that have a name or are open.
    pub(super) fn used_bytes(&self) -> u64 {
        self.state.usage(&self.open)
    }

    /// Number of free bytes on the disk.
    pub(super) fn free_bytes(&self) -> u64 {
        if self.capacity >= CAPACITY {
            return CAPACITY;
        }
        self.capacity.saturating_sub(self.used_bytes())
    }

    /// Number of bytes of a write that still fit: all, or as many as fill the last free page.
    pub(super) fn bytes_that_fit(&self, inode: Inode, position: u64, len: usize) -> usize {
        let free = self.free_bytes();
        let Some(file) = self.state.file(inode).filter(|_| free < CAPACITY) else { return len };
        if file.growth(position, len) <= free {
            return len;
        }
        let in_first = PAGE - (position % PAGE as u64) as usize;
        let ends = (0..).map(|page| in_first + page * PAGE).take_while(|end| *end < len);
        ends.take_while(|end| file.growth(position, *end) <= free).last().unwrap_or(0)
    }

    pub(super) fn open_files(&self) -> usize {
        self.open.values().sum::<usize>() + self.locks.len()
    }

    /// Whether one more file can be opened.
    pub(super) fn check_handles(&self) -> io::Result<()> {
        if self.open_files_max < usize::MAX && self.open_files() >= self.open_files_max {
            return Err(Errno::ProcessFiles.error());
        }
        Ok(())
    }

    pub(super) fn close(&mut self, inode: Inode) {
        if let Some(count) = self.open.get_mut(&inode) {
            *count -= 1;
            if *count == 0 {
                self.open.remove(&inode);
            }
        }
    }

    /// Ends the process: closes its handles, releases its locks, and loses unsynced data according
    /// to `plan`.
    pub(super) fn end_process(&mut self, plan: &LossPlan) {
        self.process += 1;
        self.locks.clear();
        self.open.clear();
        self.tripped = false;
        self.cut_after = None;
        self.state = self.state.survivor(None, plan);
        // A recording cannot replay a power cut, so it ends here.
        self.tape = None;
    }
}
