//! Keeps bulk work waiting in the node instead of in the disk's queue, so that a small append can pass it (ADR 70).
//!
//! *Bulk work* is of two kinds, and each has its own limit for bytes in flight: the appends of partitions that flood, and
//! background I/O, which includes the reads of old records. No limit applies unless there are small appends too.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_env::MonoTime;
use parking_lot::{Condvar, Mutex};

use super::flood_window::{CHEAP_VOLUME_RATE, FloodWindow};
use super::window::InFlightWindow;

/// The limits of one data directory.
pub(crate) struct IoScheduler {
    state: Mutex<SchedulerState>,
    piece_done: Condvar,
    /// Set by appends and taken by the next step of the WAL writer, so that an append needs no clock.
    has_small_append: AtomicBool,
    /// The bytes of bulk appends that were admitted since the last step.
    bulk_bytes: AtomicU64,
    /// The number of appends that wait for the disk to catch up.
    held_back: AtomicU64,
    /// One of them has ended its wait since the last step.
    has_waited: AtomicBool,
    /// The limit for staged bytes, as of the last step.
    append_limit: AtomicU64,
}

struct SchedulerState {
    appends: FloodWindow,
    background: InFlightWindow,
    /// The time of a write to the idle disk. `None` before the first write.
    latency: Option<Duration>,
    /// A write has been quicker than [`LOCAL_LATENCY`].
    is_local: bool,
    /// The limits apply until then.
    small_appends_until: MonoTime,
    /// Background I/O counts as running until then.
    background_until: MonoTime,
    /// The background I/O since the last write of the write-ahead log.
    background_bytes: u64,
    /// The bytes of the steps since the last one with bulk appends.
    unreported_bytes: u64,
    /// The moving average of the size of a step.
    step_bytes: u64,
    /// Pieces of background I/O begin in the order of their arrival.
    pieces_arrived: u64,
    pieces_done: u64,
}

impl IoScheduler {
    pub(crate) fn new() -> IoScheduler {
        IoScheduler {
            state: Mutex::new(SchedulerState {
                appends: FloodWindow::new(APPEND_WINDOW_MAX),
                background: InFlightWindow::new(BACKGROUND_WINDOW_MAX),
                latency: None,
                is_local: false,
                small_appends_until: MonoTime::default(),
                background_until: MonoTime::default(),
                background_bytes: 0,
                unreported_bytes: 0,
                step_bytes: 0,
                pieces_arrived: 0,
                pieces_done: 0,
            }),
            piece_done: Condvar::new(),
            has_small_append: AtomicBool::new(false),
            bulk_bytes: AtomicU64::new(0),
            held_back: AtomicU64::new(0),
            has_waited: AtomicBool::new(false),
            append_limit: AtomicU64::new(u64::MAX),
        }
    }

    #[inline]
    pub(crate) fn note_small_append(&self) {
        if !self.has_small_append.load(Ordering::Relaxed) {
            self.has_small_append.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn note_bulk_append(&self, bytes: u64) {
        self.bulk_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts an append as held back until the guard is dropped.
    pub(crate) fn hold_back(&self) -> HeldBackGuard<'_> {
        self.held_back.fetch_add(1, Ordering::SeqCst);
        HeldBackGuard(self)
    }

    #[inline]
    pub(crate) fn is_holding_back(&self) -> bool {
        self.held_back.load(Ordering::SeqCst) > 0
    }

    /// Notes the duration of a synced write of the write-ahead log, which shows how long the disk's queue is. Returns the time of a
    /// write to the idle disk.
    pub(crate) fn note_write(&self, now: MonoTime, time: Duration) -> Duration {
        let mut state = self.state.lock();
        let known = state.latency.unwrap_or(time);
        // The estimate must not rise with the queue that it is meant to reveal.
        let drift = if now < state.background_until { Duration::ZERO } else { known / DRIFT_PARTS };
        let latency = time.min(known + drift);
        state.latency = Some(latency);
        // The writes of a simulated disk take no time, which says nothing about it.
        let is_local = !latency.is_zero() && latency < LOCAL_LATENCY;
        if is_local && !std::mem::replace(&mut state.is_local, true) {
            state.appends.window.open();
            state.background.open();
        }
        let bytes = std::mem::take(&mut state.background_bytes);
        if bytes > 0 && now < state.small_appends_until {
            let queue_target = QUEUE_TARGET.max(2 * latency);
            state.background.adjust(bytes, time, latency + queue_target);
            // Each piece costs a round trip. With a long latency, tiny pieces would leave the disk idle, and shorten no wait.
            let within_target = CHEAP_VOLUME_RATE as f64 * queue_target.as_secs_f64();
            state.background.widen(1.0, within_target as u64);
        }
        latency
    }

    /// Notes a step of the WAL writer that has made `bytes` durable.
    pub(crate) fn note_step(&self, now: MonoTime, bytes: u64, time: Duration) {
        let mut state = self.state.lock();
        if self.has_small_append.swap(false, Ordering::Relaxed) {
            state.small_appends_until = now + ACTIVITY_MEMORY;
        }
        state.step_bytes = (7 * state.step_bytes + bytes) / 8;
        let is_shared = now < state.small_appends_until;
        let bulk_bytes = self.bulk_bytes.load(Ordering::Relaxed).min(bytes);
        state.unreported_bytes += bytes;
        let is_flood = state.appends.spend_allowance(now, time, bulk_bytes);
        let target = STEP_TARGET.max(state.latency.unwrap_or_default() * STEP_LATENCIES);
        if bulk_bytes > 0 {
            let is_held_back =
                self.has_waited.swap(false, Ordering::Relaxed) || self.is_holding_back();
            let unreported_bytes = std::mem::take(&mut state.unreported_bytes);
            state.appends.note_progress(now, unreported_bytes, is_held_back);
            self.bulk_bytes.fetch_sub(bulk_bytes, Ordering::Relaxed);
            if is_shared && (is_flood || time <= target) {
                state.appends.adjust_to_step(bytes, time, target);
            }
            tracing::trace!(bytes, ?time, is_held_back, ?state.appends, "a step has bulk appends");
        }
        let limit = if is_shared { state.appends.append_limit() } else { None };
        self.append_limit.store(limit.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Bulk appends wait while this many bytes are staged and not durable.
    pub(crate) fn append_limit(&self) -> u64 {
        self.append_limit.load(Ordering::Relaxed)
    }

    pub(crate) fn has_small_appends(&self, now: MonoTime) -> bool {
        now < self.state.lock().small_appends_until
    }

    pub(crate) fn has_background_io(&self, now: MonoTime) -> bool {
        now < self.state.lock().background_until
    }

    /// The size of a piece of background I/O. `None` if such I/O has no limit now.
    pub(crate) fn piece_bytes(&self, now: MonoTime) -> Option<u64> {
        self.state.lock().piece_bytes(now)
    }

    /// Whether background I/O runs and is limited. The disk then has no room for a burst.
    pub(crate) fn is_limiting(&self, now: MonoTime) -> bool {
        let state = self.state.lock();
        now < state.background_until && state.piece_bytes(now).is_some()
    }

    /// Runs a piece of background I/O, which must wait for the disk itself. Blocks while others use up the limit.
    pub(crate) fn run<T>(&self, now: MonoTime, bytes: u64, piece: impl FnOnce() -> T) -> T {
        let mut state = self.state.lock();
        state.background_until = now + ACTIVITY_MEMORY;
        let mut _guard = None;
        if state.piece_bytes(now).is_some() {
            state.pieces_arrived += 1;
            let number = state.pieces_arrived;
            let is_early = |state: &mut SchedulerState| number > state.pieces_done + PIECES;
            self.piece_done.wait_while_for(&mut state, is_early, PIECE_WAIT_MAX);
            _guard = Some(PieceGuard(self));
        }
        state.background_bytes += bytes;
        drop(state);
        piece()
    }
}

impl SchedulerState {
    fn piece_bytes(&self, now: MonoTime) -> Option<u64> {
        if now >= self.small_appends_until || self.latency.is_none() {
            return None;
        }
        // If the appends themselves fill the disk, the window falls to its minimum. A consumer or a follower that lags must still
        // be faster than they are, or it would never catch up.
        let bytes = (self.background.limit()? / PIECES).max(LEAD_FACTOR * self.step_bytes);
        (bytes < BACKGROUND_WINDOW_MAX / PIECES).then(|| bytes.next_multiple_of(PIECE_ALIGNMENT))
    }
}

/// See [`IoScheduler::hold_back`].
pub(crate) struct HeldBackGuard<'a>(&'a IoScheduler);

impl Drop for HeldBackGuard<'_> {
    fn drop(&mut self) {
        self.0.has_waited.store(true, Ordering::Relaxed);
        self.0.held_back.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Lets the next piece begin.
struct PieceGuard<'a>(&'a IoScheduler);

impl Drop for PieceGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().pieces_done += 1;
        self.0.piece_done.notify_all();
    }
}

/// The limits begin low, because a cloud volume hides its rate at first. A disk that answers this quickly is local, and begins
/// without limits.
const LOCAL_LATENCY: Duration = Duration::from_micros(300);
const APPEND_WINDOW_MAX: u64 = 16 << 20;
const BACKGROUND_WINDOW_MAX: u64 = 8 << 20;
/// The pieces in flight. With two, the disk works on one while the answer to the other is on its way.
const PIECES: u64 = 2;
const PIECE_ALIGNMENT: u64 = 64 << 10;
/// After this time a piece begins anyway, so that reads which hang on a bad sector do not stop all others.
const PIECE_WAIT_MAX: Duration = Duration::from_millis(250);
/// A piece has at least this many times the bytes of a step. Most appends are written twice.
const LEAD_FACTOR: u64 = 4;
/// Background I/O may delay a write by this time, or by twice the disk's latency.
const QUEUE_TARGET: Duration = Duration::from_millis(2);
/// A step with bulk appends may take this long, or [`STEP_LATENCIES`] times the disk's latency.
const STEP_TARGET: Duration = Duration::from_millis(6);
/// The syncs of a step take about five round trips. In a much shorter step than this, the disk would mostly be idle.
const STEP_LATENCIES: u32 = 6;
/// With each slower write, the estimate of the latency rises by itself divided by this.
const DRIFT_PARTS: u32 = 256;
/// Small appends and background I/O count as running for this long after the last one.
const ACTIVITY_MEMORY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
