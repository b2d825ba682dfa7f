//! Counts allocated bytes, and aborts the process if one execution holds more than its limit.
//!
//! The limit applies to the bytes held at one time beyond those held at the beginning. One huge allocation counts in
//! full; a thousand small ones that were freed do not.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};

thread_local! {
    static HELD: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
    static LIMIT: Cell<isize> = const { Cell::new(isize::MAX) };
}

/// The highest memory use of any execution so far, minus four times the size of its input.
static MOST: AtomicUsize = AtomicUsize::new(0);
/// The next peak to report must be larger than this.
static REPORT_ABOVE: AtomicUsize = AtomicUsize::new(0);

/// The system's allocator, with counting.
struct CountedAllocator;

#[global_allocator]
static COUNTED: CountedAllocator = CountedAllocator;

// SAFETY: every call is passed to the system's allocator unchanged.
unsafe impl GlobalAlloc for CountedAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        add(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        add(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        unsafe { System.dealloc(at, layout) };
        take(layout.size());
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // Count the new block before releasing the old one, because both exist while the bytes are copied.
        add(size);
        let moved = unsafe { System.realloc(at, layout, size) };
        take(layout.size());
        moved
    }
}

fn add(bytes: usize) {
    let _ = HELD.try_with(|held| {
        let now = held.get().saturating_add_unsigned(bytes);
        held.set(now);
        PEAK.with(|peak| peak.set(peak.get().max(now)));
        LIMIT.with(|limit| {
            if now > limit.get() {
                let most = limit.replace(isize::MAX);
                stop(bytes, now, most);
            }
        });
    });
}

fn take(bytes: usize) {
    let _ = HELD.try_with(|held| held.set(held.get().saturating_sub_unsigned(bytes)));
}

#[cold]
fn stop(requested: usize, held: isize, limit: isize) -> ! {
    let mut stderr = std::io::stderr();
    let _ = writeln!(
        stderr,
        "ALLOCATION: {requested} bytes requested, {held} held, {limit} allowed\n{}",
        std::backtrace::Backtrace::force_capture()
    );
    std::process::abort();
}

/// Runs `body`, which may hold at most `4 x input + constant` bytes at one time.
pub fn within(input: usize, constant: usize, body: impl FnOnce()) {
    let before = HELD.get();
    let allowed = input.saturating_mul(4).saturating_add(constant);
    PEAK.set(before);
    LIMIT.set(before.saturating_add_unsigned(allowed));
    body();
    LIMIT.set(isize::MAX);
    let peak = usize::try_from(PEAK.get() - before).unwrap_or(0);
    let beyond = peak.saturating_sub(input * 4);
    let most = MOST.load(Ordering::Relaxed);
    if beyond > most {
        MOST.store(beyond, Ordering::Relaxed);
        // Report only clearly larger peaks: a line for each new one would hide the rest.
        if std::env::var_os("FUZZ_SEEDS").is_some() && beyond > REPORT_ABOVE.load(Ordering::Relaxed)
        {
            REPORT_ABOVE.store(beyond + beyond / 8, Ordering::Relaxed);
            eprintln!("HELD {beyond} bytes beyond four times an input of {input}");
        }
    }
}

/// Returns the highest memory use of any execution so far, minus four times the size of its input.
pub fn most() -> usize {
    MOST.load(Ordering::Relaxed)
}
