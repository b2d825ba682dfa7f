//! Starts the writeback of segments on a worker (`flush=none`).
//!
//! Early writeback keeps the syncs of a checkpoint short. But the call that starts it sleeps while the disk's queue is full. In a
//! step of the WAL writer that would delay all appends, although none of them needs the disk.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_env::{Env, File, MonoTime};
use parking_lot::Mutex;

use super::Wal;
use crate::disk::flood_window::FloodWindow;
use crate::error::{DiskError, SYNC};
use crate::read::open_file::{OpenFile, OpenOf};

/// The ranges whose writeback has not been started.
pub(super) struct WritebackQueue<F> {
    state: Mutex<WritebackState<F>>,
    /// The bytes of all ranges that were ever queued, and of those that have left the queue.
    queued: AtomicU64,
    started: AtomicU64,
    /// Partitions that flood wait while the queue has this many bytes.
    backlog_limit: AtomicU64,
    in_flight: Mutex<FloodWindow>,
    directory: PathBuf,
}

struct WritebackState<F> {
    ranges: VecDeque<(Weak<OpenFile<F>>, Range<u64>)>,
    has_worker: bool,
    congested_until: MonoTime,
}

impl<F> WritebackQueue<F> {
    pub(super) fn new(directory: PathBuf) -> WritebackQueue<F> {
        let congested_until = MonoTime::default();
        let state = WritebackState { ranges: VecDeque::new(), has_worker: false, congested_until };
        let mut in_flight = FloodWindow::new(2 * BACKLOG_BYTES);
        in_flight.window.widen(1.0, BACKLOG_BYTES_MIN);
        WritebackQueue {
            state: Mutex::new(state),
            queued: AtomicU64::new(0),
            started: AtomicU64::new(0),
            backlog_limit: AtomicU64::new(BACKLOG_BYTES),
            in_flight: Mutex::new(in_flight),
            directory,
        }
    }

    fn backlog(&self) -> u64 {
        let started = self.started.load(Ordering::SeqCst);
        self.queued.load(Ordering::SeqCst) - started
    }

    fn is_full(&self) -> bool {
        self.backlog() >= self.backlog_limit.load(Ordering::Relaxed)
    }

    /// Whether a partition must wait. Otherwise a flood would fill the page cache, and the next checkpoint would take minutes.
    ///
    /// Any partition has a range in the queue now and then, so it floods only if it has two. A flood over very many partitions
    /// has no such partition, and so there is a second limit for those with one range. A modest partition waits only at a
    /// third one, because one sync of a checkpoint can stop the worker for long enough to reach the second.
    pub(super) fn holds_back(&self, mark: WritebackMark) -> bool {
        let started = self.started.load(Ordering::SeqCst);
        if mark.second_last > started {
            return self.is_full();
        }
        self.backlog() >= if mark.last > started { WIDE_BACKLOG_BYTES } else { BACKLOG_BYTES_MAX }
    }
}

/// Where the last two ranges of a partition end among all queued bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WritebackMark {
    last: u64,
    second_last: u64,
}

impl<E: Env> Wal<E> {
    /// Asks for the writeback of a range. This is only a hint, so it is dropped if there is no room or no worker.
    pub(crate) fn queue_writeback(
        self: &Arc<Self>,
        file: &OpenOf<E>,
        range: Range<u64>,
        mark: &mut WritebackMark,
    ) {
        let mut state = self.writeback.state.lock();
        if state.ranges.len() >= RANGES_MAX {
            return;
        }
        let bytes = range.end - range.start;
        let last = self.writeback.queued.fetch_add(bytes, Ordering::SeqCst) + bytes;
        *mark = WritebackMark { last, second_last: mark.last };
        state.ranges.push_back((Arc::downgrade(file), range));
        if std::mem::replace(&mut state.has_worker, true) {
            return;
        }
        drop(state);
        let wal = Arc::clone(self);
        if !self.flush_on_worker(Box::pin(async move { wal.start_writebacks() })) {
            while self.next_writeback().is_some() {}
        }
    }

    /// If the queue is full, waits until its next range begins. That may already be enough for the caller's partition, while it
    /// takes a volume 0.4 s to empty the queue.
    pub(super) async fn wait_for_writeback_progress(&self) {
        let progress = self.admission.space_freed.notified();
        if self.writeback.is_full() && self.check_open().is_ok() {
            progress.await;
        }
    }

    /// Whether the disk's queue has recently been full.
    pub(crate) fn is_writeback_congested(&self) -> bool {
        self.env.now() < self.writeback.state.lock().congested_until
    }

    /// Makes a call that starts writeback, and notes whether it had to sleep.
    pub(crate) fn timing_writeback<T>(&self, call: impl FnOnce() -> T) -> T {
        let began = self.env.now();
        let result = call();
        let now = self.env.now();
        if now.since(began) >= SLOW_CALL {
            self.writeback.state.lock().congested_until = now + CONGESTION_MEMORY;
        }
        result
    }

    /// Beside small appends, only few bytes are in flight. An append changes its file's inode, and ext4 makes it wait while a
    /// commit of the journal has that inode in the disk's queue. The backlog is short then too, because the sync of a checkpoint
    /// puts it into that queue at once.
    fn start_writebacks(&self) {
        let queue = &self.writeback;
        let mut in_flight = VecDeque::new();
        while let Some((file, mut range)) = self.next_writeback() {
            let (Some(file), false) = (file, self.has_ended()) else { continue };
            let is_shared = self.scheduler.has_small_appends(self.env.now());
            let limit = if is_shared { queue.in_flight.lock().window.limit() } else { None };
            let limit = limit.unwrap_or(BACKLOG_BYTES);
            queue
                .backlog_limit
                .store((4 * limit).clamp(BACKLOG_BYTES_MIN, BACKLOG_BYTES), Ordering::Relaxed);
            while !range.is_empty() {
                let len =
                    (limit / 2).next_multiple_of(PIECE_BYTES_MIN).min(range.end - range.start);
                let piece = range.start..range.start + len;
                range.start += len;
                let began = self.env.now();
                // The sync before the checkpoint reports an error of the start.
                if self.timing_writeback(|| file.start_writeback(piece.start, len)).is_ok()
                    && is_shared
                {
                    in_flight.push_back(StartedPiece {
                        file: Arc::clone(&file),
                        range: piece,
                        began,
                    });
                }
                self.wait_for_pieces(&mut in_flight, limit);
            }
            // The last pieces are awaited too, because the next run of this loop does not know them.
            while queue.backlog() == 0
                && let Some(piece) = in_flight.pop_front()
            {
                self.wait_for_piece(piece);
            }
        }
    }

    /// Waits until fewer than `limit` bytes are in flight.
    fn wait_for_pieces(&self, in_flight: &mut VecDeque<StartedPiece<E>>, limit: u64) {
        while in_flight.iter().map(StartedPiece::len).sum::<u64>() >= limit
            && let Some(piece) = in_flight.pop_front()
        {
            self.wait_for_piece(piece);
        }
    }

    fn wait_for_piece(&self, piece: StartedPiece<E>) {
        let bytes = piece.len();
        self.wait_for_writeback(&piece.file, piece.range);
        let now = self.env.now();
        let mut window = self.writeback.in_flight.lock();
        window.adjust(bytes, now.since(piece.began), PIECE_TARGET);
        window.note_progress(now, bytes, self.writeback.backlog() > 0);
    }

    /// The kernel reports lost bytes only once. So the directory goes offline before any sync of the file can succeed.
    fn wait_for_writeback(&self, file: &OpenOf<E>, range: Range<u64>) {
        let _turn = file.sync_turn.lock();
        if let Err(error) = file.wait_for_writeback(range.start, range.end - range.start) {
            self.fail(&DiskError::at(SYNC, &self.writeback.directory)(error));
        }
    }

    /// Takes the oldest range. Its file is `None` if it was closed meanwhile.
    fn next_writeback(&self) -> Option<(Option<OpenOf<E>>, Range<u64>)> {
        let mut state = self.writeback.state.lock();
        state.has_worker = !state.ranges.is_empty();
        let (file, range) = state.ranges.pop_front()?;
        self.writeback.started.fetch_add(range.end - range.start, Ordering::SeqCst);
        drop(state);
        self.admission.space_freed.notify_waiters();
        Some((file.upgrade(), range))
    }
}

/// A part of a range whose writeback was started.
struct StartedPiece<E: Env> {
    file: OpenOf<E>,
    range: Range<u64>,
    began: MonoTime,
}

impl<E: Env> StartedPiece<E> {
    fn len(&self) -> u64 {
        self.range.end - self.range.start
    }
}

const BACKLOG_BYTES_MIN: u64 = 4 << 20;
const BACKLOG_BYTES: u64 = 16 << 20;
const WIDE_BACKLOG_BYTES: u64 = 48 << 20;
const BACKLOG_BYTES_MAX: u64 = 128 << 20;
const RANGES_MAX: usize = 256;
const PIECE_BYTES_MIN: u64 = 256 << 10;
/// A piece may spend this long in the disk.
const PIECE_TARGET: Duration = Duration::from_millis(6);
/// A call that takes this long has waited for the disk, and not only for a processor.
const SLOW_CALL: Duration = Duration::from_millis(20);
const CONGESTION_MEMORY: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use ottla_env::sim::{Sim, SimEnv};
    use ottla_protocol::Uuid;

    use super::super::group::WalEpochId;
    use super::*;
    use crate::options::DataDirOptions;

    #[test]
    fn an_append_that_the_largest_backlog_holds_back_waits_for_one_range() {
        let sim = Sim::new(1);
        let epoch_id = WalEpochId { directory: Uuid::ONE, epoch: 1 };
        let wal = Wal::new(SimEnv::clone(&sim.node("n")), &DataDirOptions::new("/d"), epoch_id, 0);
        wal.writeback.queued.store(BACKLOG_BYTES_MAX, Ordering::SeqCst);
        wal.writeback.state.lock().ranges.push_back((Weak::new(), 0..1 << 20));
        assert!(wal.admit_unsynced(WritebackMark::default()).is_err());
        let mut space = pin!(wal.wait_for_space());
        let context = &mut Context::from_waker(Waker::noop());
        assert!(space.as_mut().poll(context).is_pending());
        wal.next_writeback();
        assert!(space.poll(context).is_ready());
        assert_eq!(wal.admit_unsynced(WritebackMark::default()), Ok(()));
    }

    #[test]
    fn a_backlog_holds_back_the_partitions_that_cause_it_and_a_far_larger_one_all() {
        let queue = WritebackQueue::<()>::new(PathBuf::new());
        let marks = [(0, 0), (0, 1), (1, 2)].map(|(second_last, last)| WritebackMark {
            last: last << 20,
            second_last: second_last << 20,
        });
        for (mib, expected) in [
            (2, [false, false, false]),
            (16, [false, false, true]),
            (48, [false, true, true]),
            (128, [true, true, true]),
        ] {
            queue.queued.store(mib << 20, Ordering::SeqCst);
            assert_eq!(marks.map(|mark| queue.holds_back(mark)), expected, "{mib} MiB");
        }
    }
}
