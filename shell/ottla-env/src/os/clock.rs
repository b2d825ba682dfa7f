//! Monotonic and wall clock time, and sleeping until a monotonic time.

#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, Timespec, clock_gettime};

use crate::time::MonoTime;

/// Longest sleep: longer than any process lives, and still within tokio's range.
const FAR_AHEAD: Duration = Duration::from_secs(60 * 60 * 24 * 365 * 30);

/// Start of this process's monotonic time.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClockZero(Instant);

impl ClockZero {
    pub(super) fn now() -> ClockZero {
        ClockZero(Instant::now())
    }

    #[inline]
    pub(super) fn elapsed(self) -> MonoTime {
        MonoTime(u64::try_from(self.0.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Must be called within a tokio runtime's context.
    pub(super) fn sleep_until(self, at: MonoTime) -> OsSleep {
        let ahead = Duration::from_nanos(at.0).min(FAR_AHEAD);
        let at = tokio::time::Instant::from_std(self.0 + ahead);
        OsSleep(Box::pin(tokio::time::sleep_until(at)))
    }
}

/// Monotonic time with a precision of a few milliseconds. On Linux it does not read the hardware.
#[inline]
pub(super) fn coarse_now() -> Timespec {
    #[cfg(target_os = "linux")]
    return clock_gettime(ClockId::MonotonicCoarse);
    #[cfg(not(target_os = "linux"))]
    clock_gettime(ClockId::Monotonic)
}

/// Reads the wall clock. Times before 1970 are negative.
pub(super) fn wall_ms() -> i64 {
    match SystemTime::now().duration_since(UNIX_EPOCH) {
        Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
        Err(before) => i64::try_from(before.duration().as_millis()).map_or(i64::MIN, |ms| -ms),
    }
}

/// See [`crate::Env::sleep_until`].
pub struct OsSleep(Pin<Box<tokio::time::Sleep>>);

impl OsSleep {
    /// A sleep for third-party network libraries, which have no [`crate::Env`]. Must be called within a tokio runtime's context.
    pub fn new(duration: Duration) -> OsSleep {
        OsSleep(Box::pin(tokio::time::sleep(duration)))
    }

    /// Lets the sleep end `duration` from now.
    pub fn restart(&mut self, duration: Duration) {
        self.0.as_mut().reset(tokio::time::Instant::now() + duration);
    }
}

impl Future for OsSleep {
    type Output = ();
    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(cx)
    }
}
