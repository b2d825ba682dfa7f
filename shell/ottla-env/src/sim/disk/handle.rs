//! `SimDisk`: the handle of a simulated disk, with which tests read its contents, cut its power and inject faults.
//!
//! An *effect* is one change to the disk, such as a write, a sync or a rename.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::faults::{Call, DiskCallFault, DiskFault, Errno, Op};
use super::live::Live;
use super::loss::LossPlan;
use super::paths::{ResolvedPath, error, find, find_folder};
use super::recording::{Recording, Tape};
use super::state::DiskState;
use crate::sim::panics::panic_point;

/// A simulated disk in memory, as one process sees it. Works with and without a
/// [`crate::sim::Sim`].
#[derive(Clone)]
pub struct SimDisk {
    pub(super) live: Arc<Mutex<Live>>,
    /// The process this handle belongs to. The disk only answers the current process.
    pub(super) process: u64,
}

impl SimDisk {
    /// Creates an empty disk.
    pub fn new(seed: u64) -> SimDisk {
        SimDisk::holding(DiskState::new(), seed)
    }

    pub(super) fn holding(state: DiskState, seed: u64) -> SimDisk {
        SimDisk { live: Arc::new(Mutex::new(Live::new(state, seed))), process: 0 }
    }

    /// Records every effect from now on.
    pub fn record(&self) -> Recording {
        let mut live = self.live.lock();
        let tape = Arc::new(Mutex::new(Tape::new(live.state.clone())));
        live.tape = Some(tape.clone());
        Recording::new(tape)
    }

    /// Returns the disk that a restarted machine would find if the power failed now. This disk is
    /// not changed.
    pub fn after(&self, plan: &LossPlan) -> SimDisk {
        let mut live = self.live.lock();
        let seed = live.random.next_u64();
        SimDisk::holding(live.state.survivor(None, plan), seed)
    }

    /// Copies a folder of `source` to the same path on this disk, as `cp -a` and `sync` would. Shares the pages, so
    /// large files cost nothing.
    ///
    /// # Errors
    /// If `source` has no such folder, or this disk has the name already.
    pub fn copy_folder_from(&self, source: &SimDisk, path: &Path) -> io::Result<()> {
        let source = source.live.lock().state.clone();
        let from = find_folder(&source.tree, path)?;
        let mut live = self.live.lock();
        let ResolvedPath::Named { folder, name, link: None } = find(&live.state.tree, path)? else {
            return Err(error(ErrorKind::AlreadyExists, path));
        };
        live.state.copy_folder(&source, from, (folder, name));
        Ok(())
    }

    /// Makes the next `count` calls of a kind fail with EIO.
    pub fn fail_next(&self, op: Op, count: u64) {
        self.fail_after(op, 0, count);
    }

    /// Lets `skip` calls of a kind succeed, then makes `count` calls fail with EIO.
    pub fn fail_after(&self, op: Op, skip: u64, count: u64) {
        let fault = DiskFault::new(Errno::InputOutput).on_all(op).after(skip).times(count);
        self.plan(fault);
    }

    /// Plans a fault.
    pub fn plan(&self, fault: DiskFault) {
        self.live.lock().faults.plan(fault);
    }

    /// Number of calls that went wrong because of a planned fault or a lost folder.
    pub fn struck_calls(&self) -> u64 {
        self.live.lock().faults.faulty_calls
    }

    /// Makes all calls below a folder fail with EIO from now on, as on a disk that failed.
    pub fn lose_folder(&self, folder: &Path) {
        self.live.lock().faults.lose(folder);
    }

    /// Cancels all planned faults and restores lost folders.
    pub fn clear_faults(&self) {
        self.live.lock().faults.clear();
    }

    /// Number of bytes in use on the disk.
    pub fn used_bytes(&self) -> u64 {
        self.live.lock().used_bytes()
    }

    /// Sets the disk's size in bytes. When it is full, a write stops in the middle with ENOSPC and
    /// no new names can be created. Deleting files or raising the limit frees space.
    pub fn set_capacity(&self, bytes: u64) {
        self.live.lock().capacity = bytes;
    }

    /// Sets how many files and locks the process may have open. Opening one more fails with EMFILE.
    pub fn set_open_files_max(&self, files: usize) {
        self.live.lock().open_files_max = files;
    }

    /// Sets the answer of [`crate::Disk::large_write_bytes`].
    pub fn set_large_write_bytes(&self, bytes: usize) {
        self.live.lock().large_write_bytes = bytes;
    }

    /// Does nothing. It is kept only for compatibility with earlier releases.
    #[deprecated = "every write of a segment goes through the page cache"]
    pub fn set_direct_write_bytes(&self, _bytes: Option<usize>) {}

    /// Number of files and locks the process has open.
    pub fn open_files(&self) -> usize {
        self.live.lock().open_files()
    }

    /// Makes the disk hang: tasks that await [`crate::Env::disk_pause`] or
    /// [`crate::Env::run_blocking`] wait until [`SimDisk::go_on`], even after a restart.
    pub fn hang(&self) {
        self.live.lock().hangs.send_replace(true);
    }

    /// Ends a hang.
    pub fn go_on(&self) {
        self.live.lock().hangs.send_replace(false);
    }

    /// If the disk hangs, returns a receiver to await the end of the hang.
    pub(in crate::sim) fn hanging(&self) -> Option<watch::Receiver<bool>> {
        let live = self.live.lock();
        let hangs = *live.hangs.borrow();
        hangs.then(|| live.hangs.subscribe())
    }

    /// Sets how long a disk operation such as a sync takes: between `min` and `max`, chosen by the seed.
    pub fn set_latency(&self, min: Duration, max: Duration) {
        self.live.lock().latency = (min, max.max(min));
    }

    /// Flips a bit of a file, both on the disk and in the page cache.
    ///
    /// # Errors
    /// If the file does not exist, or the byte is past its end.
    pub fn flip_bit(&self, path: &Path, byte: u64, bit: u8) -> io::Result<()> {
        let mut live = self.live.lock();
        let ResolvedPath::Named { link: Some(link), .. } = find(&live.state.tree, path)? else {
            return Err(error(ErrorKind::NotFound, path));
        };
        match live.state.file_mut(link.inode) {
            Some(file) if byte < file.len() => file.flip_bit(byte, bit),
            _ => return Err(error(ErrorKind::InvalidInput, path)),
        }
        Ok(())
    }

    /// Number of effects so far.
    pub fn effects(&self) -> u64 {
        self.live.lock().effects
    }

    /// Cuts the power during effect number `after` from now (0 is the next).
    pub(in crate::sim) fn cut_power_at(&self, after: u64) {
        self.live.lock().cut_after = Some(after);
    }

    /// Cancels [`SimDisk::cut_power_at`].
    pub(in crate::sim) fn keep_power(&self) {
        self.live.lock().cut_after = None;
    }

    /// Whether the planned power cut has happened.
    pub(in crate::sim) fn lost_power(&self) -> bool {
        self.live.lock().tripped
    }

    /// Ends the current process and starts a new one. `plan` decides which unsynced data is lost.
    pub(in crate::sim) fn next_process(&self, plan: &LossPlan) -> SimDisk {
        let mut live = self.live.lock();
        live.end_process(plan);
        SimDisk { live: self.live.clone(), process: live.process }
    }

    pub(in crate::sim) fn lock_live(&self) -> MutexGuard<'_, Live> {
        self.live.lock()
    }

    /// Carries out a call unless the process is dead, the power is off or a fault prevents it.
    pub(super) fn call<T>(
        &self,
        call: Call,
        path: &Path,
        work: impl FnOnce(&mut Live) -> io::Result<T>,
    ) -> io::Result<T> {
        self.attempt(call, path, |live, fault| match fault {
            Some(DiskCallFault::Fails(errno)) => Err(errno.error()),
            _ => work(live),
        })
    }

    /// Like [`SimDisk::call`], but `work` handles the fault and what a failed call leaves behind.
    pub(super) fn attempt<T>(
        &self,
        call: Call,
        path: &Path,
        work: impl FnOnce(&mut Live, Option<DiskCallFault>) -> io::Result<T>,
    ) -> io::Result<T> {
        panic_point();
        let mut live = self.live.lock();
        live.check_process(self.process)?;
        let fault = live.faults.next(call, path);
        let answer = work(&mut live, fault);
        drop(live);
        panic_point();
        match fault {
            Some(DiskCallFault::FailsLate(errno)) => {
                answer.and_then(|_carried_out| Err(errno.error()))
            }
            _ => answer,
        }
    }
}

impl std::fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimDisk").field("process", &self.process).finish_non_exhaustive()
    }
}
