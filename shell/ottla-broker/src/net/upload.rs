//! Decides whether a partly received request is slow or stalled. Pure.
//!
//! Only the time in which the node waits for the client counts. A client cannot send while the node does not read.

use std::time::Duration;

/// The progress of the request that a connection is receiving.
#[derive(Debug, Default)]
pub(super) struct UploadProgress {
    /// The time for which the node has waited, and the bytes that it has received, since the client last sent enough.
    waited: Duration,
    bytes: usize,
    /// Stays set for the rest of the request. Bytes that pile up while a slow request waits for memory prove nothing about its link.
    is_slow: bool,
}

impl UploadProgress {
    /// Call after each wait for the client, with the bytes that it has brought.
    pub(super) fn note(&mut self, waited: Duration, bytes: usize) {
        self.waited += waited;
        self.bytes += bytes;
        if self.bytes >= if self.is_slow { STALL_BYTES } else { SLOW_BYTES } {
            *self = UploadProgress { is_slow: self.is_slow, ..UploadProgress::default() };
        }
    }

    /// Returns whether the request has become slow with this call. Call it only when the socket has no bytes to read.
    pub(super) fn check(&mut self) -> bool {
        let has_become_slow = !self.is_slow && self.waited >= SLOW_AFTER;
        if has_become_slow {
            *self = UploadProgress { is_slow: true, ..UploadProgress::default() };
        }
        has_become_slow
    }

    /// The time until the next check.
    pub(super) fn check_delay(&self) -> Duration {
        match self.is_slow {
            true => STALL_MAX,
            false => SLOW_AFTER.saturating_sub(self.waited).max(CHECK_DELAY_MIN),
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.is_slow
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.is_slow && self.waited >= STALL_MAX
    }
}

/// A request is slow if less than [`SLOW_BYTES`] arrive in this time. It is longer than TCP's shortest retransmission timeout, and
/// than the time for which the low watermark hides bytes.
const SLOW_AFTER: Duration = Duration::from_millis(300);
const SLOW_BYTES: usize = 256 << 10;
/// Keeps a connection from checking incessantly while the node does not read, and its count of time stands still.
const CHECK_DELAY_MIN: Duration = Duration::from_millis(50);
/// A client may hold memory for this long without progress, if other connections wait for memory.
pub(super) const STALL_MAX: Duration = Duration::from_secs(5);
/// Less progress than this within [`STALL_MAX`] counts as none. Otherwise a client could hold memory by sending a byte now and
/// then.
pub(super) const STALL_BYTES: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_judged_by_its_bytes_in_the_time_that_the_node_has_waited() {
        // bytes in each 100 ms of waiting | slow, stalled
        let table = [
            (100_000, (false, false)),
            (80_000, (true, false)),
            (400, (true, false)),
            (300, (true, true)),
            (0, (true, true)),
        ];
        for (bytes, expected) in table {
            let mut progress = UploadProgress::default();
            for _ in 0..53 {
                progress.note(Duration::from_millis(100), bytes);
                progress.check();
            }
            assert_eq!((progress.is_slow(), progress.is_stalled()), expected, "{bytes}");
        }
    }
}
