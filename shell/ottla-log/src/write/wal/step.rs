//! One step of the WAL writer: writes the staged runs of entries, then tells their partitions and wakes the tasks that wait for
//! them.
//!
//! If a partition has many bytes in the step, it gets a direct append: its records go straight to its segment. The segment is
//! synced before the WAL group with the reference to them is written, so a valid group proves that its records are durable. With
//! `flush=none`, all records go to segments, and neither they nor the group are synced.
//!
//! An entry is *staged* once it is in the buffers of the write-ahead log, which is before it is written. A *run* is a set of staged
//! entries that are written together. A *WAL group* is one write to the write-ahead log (WAL).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_env::Env;
use ottla_plant::{Plant, planted};
use smallvec::SmallVec;

use super::Wal;
use super::assembly::{DirectPartition, Reference, runs_of_group};
use super::bandwidth::LogWrite;
use super::files::WalFiles;
use super::large::large;
use super::run::{DirectAppendResult, LargePartitions, StagedRun, TakenRuns};
use super::write::WriteOutcome;
use crate::error::DiskError;
use crate::options::FlushMode;

/// A step takes at most this many bytes, so that no small append waits long for large ones.
const STEP_BYTES_MAX: usize = 8 << 20;

type DirectPartitions = SmallVec<DirectPartition, 4>;

/// The content of a WAL group whose write failed. The write may still have reached the file, so the retry must be identical. A
/// larger group could go to the next file, and recovery would then find two groups for one position.
pub(super) struct FailedGroup {
    /// Size of its runs in the staging buffers.
    staged_bytes: usize,
    stored: DirectPartitions,
}

impl<E: Env> Wal<E> {
    /// Writes the oldest staged entries.
    pub(super) fn write_step(self: &Arc<Self>, files: &mut WalFiles<E::Disk>) -> WriteOutcome {
        // This check comes first. A write that failed for good has taken its entries out of the queue, so writing the next ones
        // would leave a hole.
        if self.has_ended() {
            return WriteOutcome::Failed;
        }
        let failed = if self.is_stalled() { self.failed_group.lock().take() } else { None };
        if let Some(FailedGroup { staged_bytes, stored }) = failed {
            let runs = self.staging.lock().take_runs(self.known_durable(), staged_bytes);
            return self.write_runs(files, runs, &stored);
        }
        let is_scarce = self.is_bandwidth_scarce();
        let runs = {
            let mut staging = self.staging.lock();
            if is_scarce {
                // The last run shares the syncs of the others.
                staging.close_run(self.known_durable());
            }
            staging.take_runs(self.known_durable(), STEP_BYTES_MAX)
        };
        if runs.is_empty() {
            return WriteOutcome::Done;
        }
        let bytes = runs.iter().map(StagedRun::payload_bytes).sum();
        let large = self.large(&runs, bytes);
        if large.is_empty() {
            return self.write_runs(files, runs, &[]);
        }
        let began = self.env.now();
        let staged = self.next_lsn();
        match self.append_directly(&large, bytes) {
            Ok(stored) => {
                if self.flush == FlushMode::Wal && !stored.is_empty() {
                    // Small appends must not linger for the flood that was held back for their sake.
                    if !self.scheduler.is_holding_back() {
                        self.linger.lock().note_step(self.next_lsn() - self.durable());
                    }
                    if self.next_lsn() > staged {
                        self.pace.note_wait(self.env.now().since(began));
                    }
                }
                self.write_runs(files, runs, &stored)
            }
            Err(error) => {
                self.fail(&error);
                WriteOutcome::Failed
            }
        }
    }

    /// Writes the entries of runs to the write-ahead log. The `stored` partitions get only references, because their records were
    /// appended directly.
    fn write_runs(
        &self,
        files: &mut WalFiles<E::Disk>,
        runs: TakenRuns,
        stored: &[DirectPartition],
    ) -> WriteOutcome {
        let mut done = 0;
        while done < runs.len() {
            let (count, stopped) = self.write_first_group(files, &runs[done..], stored);
            let group = &runs[done..done + count];
            if let Some(stopped) = stopped {
                self.note_failed(group, stored);
                self.staging.lock().put_back(runs.into_iter().skip(done).collect());
                return stopped;
            }
            if let WriteOutcome::Failed = self.publish(group, stored) {
                return WriteOutcome::Failed;
            }
            done += count;
        }
        WriteOutcome::Done
    }

    /// Writes one WAL group for as many of the first runs as fit. Returns their number, and why the write failed, if it did.
    fn write_first_group(
        &self,
        files: &mut WalFiles<E::Disk>,
        runs: &[StagedRun],
        stored: &[DirectPartition],
    ) -> (usize, Option<WriteOutcome>) {
        let mut assembler = self.assembler.lock();
        if let Some(group) = assembler.staged_group(&runs[0], stored) {
            return (1, self.write_group(files, group, runs[0].start_lsn));
        }
        let runs = &runs[..runs_of_group(runs, stored)];
        if assembler.skip(runs, stored) {
            return (runs.len(), None);
        }
        let (group, start_lsn) = assembler.assemble(runs, stored, self.known_durable());
        let stopped = self.write_group(files, group, start_lsn);
        if stopped.is_none() {
            assembler.written();
        }
        (runs.len(), stopped)
    }

    fn note_failed(&self, runs: &[StagedRun], stored: &[DirectPartition]) {
        let staged_bytes = runs.iter().map(StagedRun::size_in_bytes).sum();
        let mut stored = DirectPartitions::from(stored);
        for known in stored.iter_mut().filter(|one| one.reference == Reference::Known) {
            known.reference = Reference::KnownOnce;
        }
        *self.failed_group.lock() = Some(FailedGroup { staged_bytes, stored });
    }

    /// Writes a WAL group to the log's files. Returns why that failed, if it did.
    fn write_group(
        &self,
        files: &mut WalFiles<E::Disk>,
        group: &[u8],
        start_lsn: u64,
    ) -> Option<WriteOutcome> {
        let began = self.env.now();
        let segment_bytes = self.segment_bytes.swap(0, Ordering::Relaxed);
        let before = (files.wants_spare(), files.used_bytes());
        let written = files.write(group, start_lsn);
        let now = self.env.now();
        let time = now.since(began);
        self.pace.note(time.as_nanos(), group.len());
        if self.flush == FlushMode::Wal && written.is_ok() {
            let mut latency = self.scheduler.note_write(now, time);
            let bytes = group.len() as u64;
            let has_background_io = self.scheduler.has_background_io(now);
            let write = LogWrite { began, bytes, segment_bytes, has_background_io };
            let bandwidth = &mut self.large_steps.lock().bandwidth;
            if files.lacks_zeroes() {
                // The write has also waited for the journal's blocks and for its commit record.
                latency *= 3;
                bandwidth.note_zeroes(began, now, 0);
            }
            bandwidth.note_write(now, write, latency);
        }
        self.note_files(files);
        if files.wants_spare() && before != (true, files.used_bytes()) {
            // Wake the flusher once for each file. It prepares the next one, or frees some by a checkpoint.
            self.flush_wanted.notify_one();
        }
        match written {
            Err(error) if !planted(Plant::WriteErrorSwallowed) => {
                if error.passes() && planted(Plant::HalfGroupSkipped) {
                    return None;
                }
                if error.passes() {
                    return Some(WriteOutcome::Later(self.stall(&error)));
                }
                self.fail(&error);
                Some(WriteOutcome::Failed)
            }
            _ => {
                self.end_stall();
                None
            }
        }
    }

    /// Tells the partitions of written runs, and wakes the tasks that wait for them.
    fn publish(&self, runs: &[StagedRun], stored: &[DirectPartition]) -> WriteOutcome {
        // The node may have failed during the write, perhaps because of a record in these runs.
        if self.has_ended() {
            return WriteOutcome::Failed;
        }
        for run in runs {
            for joined in &run.partitions {
                let at = stored.binary_search_by_key(&joined.number, |stored| stored.number);
                let is_direct = at.is_ok_and(|at| stored[at].reference != Reference::KnownOnce);
                joined.partition.became_durable(run.end_lsn, is_direct);
            }
            self.note_durable(run.end_lsn);
        }
        WriteOutcome::Done
    }

    /// Notes that the writeback of `bytes` of a segment has been started.
    pub(crate) fn note_segment_write(&self, bytes: u64) {
        self.segment_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Whether the disk is too slow to write the current load twice.
    pub(crate) fn is_bandwidth_scarce(&self) -> bool {
        self.large_steps.lock().bandwidth.is_scarce()
    }

    /// The partitions whose records may go straight to segments. `bytes` is the size of all entries.
    fn large(&self, runs: &[StagedRun], bytes: usize) -> LargePartitions {
        if self.flush == FlushMode::None && self.direct_append_bytes_min < usize::MAX {
            return large(runs.iter(), |_, _| true);
        }
        let mut steps = self.large_steps.lock();
        if bytes < steps.least() {
            return LargePartitions::new();
        }
        let lsn = self.durable() + bytes as u64;
        large(runs.iter(), |number, bytes| steps.judge(number, bytes, lsn))
    }

    /// Makes the direct appends of these partitions. Returns those that succeeded, sorted by log number. After a transient disk
    /// error the write-ahead log takes the records instead, and the flusher writes them to segments later. `bytes` is the size of
    /// the step.
    fn append_directly(
        self: &Arc<Self>,
        large: &LargePartitions,
        bytes: usize,
    ) -> Result<DirectPartitions, DiskError> {
        let results = self.append_all(large, bytes);
        let mut stored = DirectPartitions::new();
        for ((number, _), result) in large.iter().zip(results) {
            match result {
                Ok(DirectAppendResult::Written { direct_append_lsn }) => {
                    let reference = self.reference(direct_append_lsn);
                    stored.push(DirectPartition { number: *number, reference });
                }
                Ok(DirectAppendResult::Refused) => {}
                Err(error) if error.passes() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(stored)
    }

    /// How the next WAL group refers to a partition's directly appended records. Its last reference ends at `direct_append_lsn`.
    fn reference(&self, direct_append_lsn: u64) -> Reference {
        match self.flush {
            FlushMode::Wal => Reference::Exact,
            FlushMode::None
                if direct_append_lsn > self.positions.covering.load(Ordering::Acquire) =>
            {
                Reference::Known
            }
            FlushMode::None => Reference::OpenEnd,
        }
    }
}
