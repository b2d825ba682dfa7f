//! Decides how many bytes must arrive before a connection is woken (SO_RCVLOWAT). Pure.
//!
//! A large request arrives in pieces of a few dozen kilobytes, and none of it can be served before its last byte. A wake for each
//! piece costs more than reading it. So the connection sleeps until much of the rest is there.
//!
//! The watermark must never be higher than the bytes that the client is sure to send, or the connection would wait for ever.
//! It also hides the progress of a slow client, which would then be closed as idle or stalled. So after [`WAIT_MAX`] without a
//! wake, the rest of that request is read as it arrives.

use std::time::Duration;

/// The low watermark of one socket.
#[derive(Debug, Default)]
pub(super) struct LowWatermark {
    /// `None` for the default of one byte.
    bytes: Option<usize>,
    /// Whether the watermark stays low for the rest of the current request, because that request arrives too slowly.
    is_suspended: bool,
}

impl LowWatermark {
    /// Call before a wait, with the bytes that the client is sure to send. Returns the socket's new watermark, if it changes.
    #[inline]
    pub(super) fn update(&mut self, missing_bytes: usize) -> Option<usize> {
        self.is_suspended &= missing_bytes >= BYTES_MIN;
        let wanted = self.is_wanted(missing_bytes).then(|| missing_bytes.min(BYTES_MAX));
        (std::mem::replace(&mut self.bytes, wanted) != wanted).then(|| wanted.unwrap_or(1))
    }

    /// Whether an update with these bytes leaves the watermark raised.
    pub(super) fn is_wanted(&self, missing_bytes: usize) -> bool {
        missing_bytes >= BYTES_MIN && !self.is_suspended
    }

    /// Lowers the watermark at the next update, until the end of the current request.
    pub(super) fn suspend(&mut self) {
        self.is_suspended = true;
    }
}

/// Longest wait with a raised watermark.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(200);
/// No watermark is set for fewer bytes than this, because they usually arrive in one piece.
const BYTES_MIN: usize = 32 << 10;
/// The highest watermark. It is limited because the kernel enlarges the socket's buffer to hold that many bytes.
const BYTES_MAX: usize = 512 << 10;

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, LowWatermark};

    #[test]
    fn the_watermark_follows_the_missing_bytes_down_to_one() {
        let mut watermark = LowWatermark::default();
        let changes = [0, 100, 9_000_000, 8_000_000, 40_000, 9_000, 0]
            .map(|missing| watermark.update(missing));
        assert_eq!(changes, [None, None, Some(BYTES_MAX), None, Some(40_000), Some(1), None]);
    }

    #[test]
    fn a_slow_request_is_read_as_it_arrives_and_the_next_one_is_not() {
        let mut watermark = LowWatermark::default();
        assert_eq!(watermark.update(200_000), Some(200_000));
        watermark.suspend();
        assert!(!watermark.is_wanted(200_000));
        let changes = [200_000, 100_000, 0, 200_000].map(|missing| watermark.update(missing));
        assert_eq!(changes, [Some(1), None, None, Some(200_000)]);
    }
}
