//! A line on the terminal that shows how much of a large input has been read.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use ottla_env::MonoTime;

use super::source::InputSource;

pub(super) struct ProgressLine {
    /// The size of the input in bytes. `None` for a pipe.
    total: Option<u64>,
    read: u64,
    next_at: MonoTime,
    is_drawn: bool,
}

const PAUSE: Duration = Duration::from_millis(250);
const BAR_WIDTH: usize = 30;
const ERASE: &str = "\r\x1b[K";

impl ProgressLine {
    /// Returns `None` if standard error is not a terminal, or if the user is typing the input.
    pub(super) fn new(source: &InputSource, now: MonoTime) -> Option<ProgressLine> {
        (std::io::stderr().is_terminal() && !source.is_typed()).then(|| ProgressLine {
            total: source.bytes,
            read: 0,
            next_at: now + PAUSE,
            is_drawn: false,
        })
    }

    pub(super) fn advance(&mut self, bytes: usize, records: u64, now: MonoTime) {
        self.read += bytes as u64;
        if now >= self.next_at {
            (self.next_at, self.is_drawn) = (now + PAUSE, true);
            let _gone =
                write!(std::io::stderr(), "{ERASE}{}", line(self.read, self.total, records));
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_drawn {
            let _gone = write!(std::io::stderr(), "{ERASE}");
        }
    }
}

fn line(read: u64, total: Option<u64>, records: u64) -> String {
    let amounts = format!("{:.1} MB, {records} records", read as f64 / 1e6);
    let Some(total) = total else { return amounts };
    let percent = (100 * read / total.max(read).max(1)) as usize;
    format!("[{:BAR_WIDTH$}] {percent}% {amounts}", "#".repeat(percent * BAR_WIDTH / 100))
}
