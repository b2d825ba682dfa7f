//! Standard output and error of a node. The node must neither fail nor wait because nobody reads
//! its output, so lines that cannot be written are dropped and counted.

use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// The maximum wait for a slow reader of the output. After one such wait, lines are dropped without waiting until the reader
/// continues.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// Bytes that a writable pipe accepts at once.
const PIPE_BYTES: usize = libc::PIPE_BUF;

/// A stream of log lines. Writing never fails and takes at most [`WAIT_MAX`]. The exception is a
/// file on a disk that hangs, which blocks one thread.
pub struct LogOutput {
    stream: fn() -> BorrowedFd<'static>,
    end: Mutex<LastWrite>,
    lost: AtomicU64,
}

/// Result of the last write.
struct LastWrite {
    /// The last write ended in the middle of a line.
    is_torn: bool,
    /// The last write failed: the reader did not read, or the file refused the bytes.
    is_stuck: bool,
}

impl LogOutput {
    /// Standard error.
    pub const fn error() -> LogOutput {
        LogOutput::to(rustix::stdio::stderr)
    }

    /// Standard output.
    pub const fn output() -> LogOutput {
        LogOutput::to(rustix::stdio::stdout)
    }

    const fn to(stream: fn() -> BorrowedFd<'static>) -> LogOutput {
        let end = Mutex::new(LastWrite { is_torn: false, is_stuck: false });
        LogOutput { stream, end, lost: AtomicU64::new(0) }
    }

    /// Writes whole lines, each ending with a line feed. If lines were lost before, their number is
    /// written first.
    pub fn write(&self, lines: &str) {
        // A thread that holds the lock for longer is blocked in a write. Other threads must not
        // wait for it.
        let Some(mut end) = self.end.try_lock_for(WAIT_MAX) else { return self.lose(lines) };
        let lost = self.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            let tear = if end.is_torn { "\n" } else { "" };
            let notice = format!(
                "{tear}... {lost} log lines are missing here: the output could not be written\n"
            );
            if !self.put(notice.as_bytes(), &mut end) {
                self.lost.fetch_add(lost, Ordering::Relaxed);
                return self.lose(lines);
            }
        }
        if !self.put(lines.as_bytes(), &mut end) {
            self.lose(lines);
        }
    }

    fn lose(&self, lines: &str) {
        let count = lines.bytes().filter(|byte| *byte == b'\n').count() as u64;
        self.lost.fetch_add(count.max(1), Ordering::Relaxed);
    }

    /// Writes all bytes and returns whether that succeeded.
    fn put(&self, mut bytes: &[u8], end: &mut LastWrite) -> bool {
        let stream = (self.stream)();
        while !bytes.is_empty() {
            let part = &bytes[..bytes.len().min(PIPE_BYTES)];
            let wait_max = if end.is_stuck { Duration::ZERO } else { WAIT_MAX };
            let written = match is_writable(stream, wait_max) {
                true => rustix::io::write(stream, part),
                false => Err(Errno::AGAIN),
            };
            match written {
                Err(Errno::INTR) => {}
                Err(_) | Ok(0) => {
                    end.is_stuck = true;
                    return false;
                }
                Ok(count) => {
                    end.is_torn = bytes[count - 1] != b'\n';
                    end.is_stuck = false;
                    bytes = &bytes[count..];
                }
            }
        }
        true
    }
}

/// Whether a write would not wait. If `poll` fails, assumes so and lets the write fail.
fn is_writable(stream: BorrowedFd<'_>, wait_max: Duration) -> bool {
    let mut watched = [PollFd::from_borrowed_fd(stream, PollFlags::OUT)];
    let wait_max = Timespec {
        tv_sec: wait_max.as_secs().cast_signed(),
        tv_nsec: wait_max.subsec_nanos().into(),
    };
    loop {
        match poll(&mut watched, Some(&wait_max)) {
            // Retry after a signal. It says nothing about the stream, so a write now could block for ever.
            Err(Errno::INTR) => {}
            answer => return answer != Ok(0),
        }
    }
}

#[cfg(test)]
mod tests;
