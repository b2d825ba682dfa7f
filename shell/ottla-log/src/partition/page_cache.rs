//! Writes bytes of a segment to the page cache, and decides when their writeback starts (ADR 26).

use std::io;
use std::ops::Range;

use ottla_env::{Env, File};

use super::PartitionLog;
use crate::options::FlushMode;
use crate::read::open_file::OpenOf;

impl<E: Env> PartitionLog<E> {
    /// Writes to a range of the file. `is_unread` says that the page cache need not keep it.
    pub(super) fn write_cached(
        &self,
        file: &OpenOf<E>,
        slices: &[&[u8]],
        range: Range<u64>,
        is_unread: bool,
    ) -> io::Result<()> {
        let wal = &self.volume.wal;
        let is_durable = self.volume.options.flush == FlushMode::Wal;
        let is_large = range.end - range.start >= LARGE_WRITE_BYTES;
        // An uncached write may start its writeback itself. That is not worth it for a small write, and sleeps on a busy disk.
        if is_unread && is_large && (is_durable || !wal.is_writeback_congested()) {
            // Do not mark the range as verified. It leaves the page cache, so its first reader gets it from the disk and must check
            // the CRC.
            wal.timing_writeback(|| file.write_all_uncached_at(slices, range.start))?;
        } else {
            file.write_all_vectored_at(slices, range.start)?;
            file.mark_checked(range.clone());
        }
        // This only smooths the load on the disk. A sync makes the bytes durable.
        let due = if is_durable && is_large { range } else { completed_units(&range) };
        if due.is_empty() {
            return Ok(());
        }
        if is_durable {
            let started = file.start_writeback(due.start, due.end - due.start);
            if is_large && started.is_ok() {
                wal.note_segment_write(due.end - due.start);
            }
        } else {
            wal.queue_writeback(file, due, &mut self.state.lock().wal.writeback_mark);
        }
        Ok(())
    }
}

/// The units of [`WRITEBACK_BYTES`] that a write has completed. No later append touches their pages.
fn completed_units(written: &Range<u64>) -> Range<u64> {
    written.start - written.start % WRITEBACK_BYTES..written.end - written.end % WRITEBACK_BYTES
}

const LARGE_WRITE_BYTES: u64 = 64 << 10;
const WRITEBACK_BYTES: u64 = 1 << 20;
