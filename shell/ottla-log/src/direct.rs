//! Writes the end of a segment past the page cache. `bypass.rs` decides when.
//!
//! Such a write covers whole pages. It begins with the bytes that the file's last page has already, and ends with zeroes.
//! The next write replaces them; the partition cuts them off when no write follows (`partition/direct.rs`).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_env::buffer::{ALIGNMENT, AlignedBuffer};
use ottla_env::{Disk, Env, File, MonoTime};
use ottla_plant::{Plant, planted};
use parking_lot::Mutex;

use crate::bypass::Bypass;
use crate::options::{DataDirOptions, FlushMode};

/// A direct write waits for the disk, which costs as much processor time as a copy of this many bytes to the cache.
const DIRECT_BYTES_MIN: usize = 48 << 10;
/// Size of the buffer for one write: a huge page.
const BUFFER_BYTES_MAX: usize = 2 << 20;
/// The limit of open segment files divided by this is the limit of their second handles.
const HANDLE_PARTS: usize = 4;

/// The direct writes of a data directory.
pub(crate) struct DirectWrites {
    /// `None` if load, disk and readers have no say.
    bypass: Option<Mutex<Bypass>>,
    /// Smaller writes go through the cache.
    pub(crate) bytes_min: usize,
    /// With `flush=none`, appends must not wait for the disk. Some file systems have no direct writes.
    is_possible: AtomicBool,
    buffer_bytes: usize,
    /// Unused buffers, at most one for each thread that writes segments.
    buffers: Mutex<Vec<AlignedBuffer>>,
    /// Each [`DirectEnd`] has a clone.
    handles: Arc<()>,
    handles_max: usize,
    written_bytes: AtomicU64,
}

/// The end of a file that gets direct writes.
pub(crate) struct DirectEnd<F> {
    direct: F,
    /// The position after the last write, without its zeroes.
    position: u64,
    /// The bytes before `position` in the same page.
    last_page: Vec<u8>,
    pub(crate) written_at: MonoTime,
    _handle: Arc<()>,
}

impl DirectWrites {
    pub(crate) fn new<E: Env>(env: &E, options: &DataDirOptions, start_lsn: u64) -> DirectWrites {
        let fixed = options.direct_bytes_min.or_else(|| env.disk().direct_write_bytes());
        DirectWrites {
            bypass: fixed.is_none().then(|| Mutex::new(Bypass::new(env.now(), start_lsn))),
            bytes_min: fixed.unwrap_or(DIRECT_BYTES_MIN),
            is_possible: AtomicBool::new(
                options.flush == FlushMode::Wal && fixed != Some(usize::MAX),
            ),
            buffer_bytes: (options.buffer_bytes / 2).clamp(2 * ALIGNMENT, BUFFER_BYTES_MAX),
            buffers: Mutex::default(),
            handles: Arc::default(),
            handles_max: options.handles_max / HANDLE_PARTS,
            written_bytes: AtomicU64::new(0),
        }
    }

    /// Whether the directory can have direct writes at all.
    pub(crate) fn are_possible(&self) -> bool {
        self.is_possible.load(Ordering::Relaxed)
    }

    /// Whether large writes of a partition should be direct. `lsn` is the durable position.
    pub(crate) fn pay(&self, now: MonoTime, lsn: u64, wants_cache: bool) -> bool {
        let pays = |bypass: &Mutex<Bypass>| bypass.lock().pays(now, lsn) && !wants_cache;
        self.bypass.as_ref().is_none_or(pays)
    }

    /// A recovery has many records to write, which counts as a heavy load until [`DirectWrites::end_replay`].
    pub(crate) fn note_large_replay(&self) {
        self.bypass.iter().for_each(|bypass| bypass.lock().is_replaying = true);
    }

    pub(crate) fn end_replay(&self) {
        self.bypass.iter().for_each(|bypass| bypass.lock().is_replaying = false);
        self.shed();
    }

    /// The most bytes that always fit one write.
    pub(crate) fn bytes_max(&self) -> usize {
        self.buffer_bytes - ALIGNMENT
    }

    /// Bytes of batches that were written directly since the start.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// Whether a file may end with zeroes.
    pub(crate) fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.handles) > 1
    }

    /// Frees the memory of the buffers.
    pub(crate) fn shed(&self) {
        self.buffers.lock().clear();
    }

    /// Prepares a file for direct writes. `None` leaves it to the page cache, which works in any case.
    pub(crate) fn open<F: File>(&self, file: &F) -> Option<DirectEnd<F>> {
        if Arc::strong_count(&self.handles) > self.handles_max {
            return None;
        }
        let opened = file.reopen_direct().inspect_err(|error| {
            tracing::debug!(%error, "cannot open a segment for direct writes; they go through the page cache");
        });
        let Some(direct) = opened.ok()? else {
            self.is_possible.store(false, Ordering::Relaxed);
            return None;
        };
        let (last_page, _handle) = (Vec::new(), self.handles.clone());
        Some(DirectEnd { direct, position: 0, last_page, written_at: MonoTime(0), _handle })
    }

    /// Writes `slices` at `position`, where the records of `file` end. `end` belongs to this file, and the file must not
    /// have been cut since its last write.
    ///
    /// # Errors
    /// Those of the disk. The file may have some of the bytes then, and `end` is of no further use.
    pub(crate) fn write<E: Env>(
        &self,
        env: &E,
        (file, end): (&<E::Disk as Disk>::File, &mut DirectEnd<<E::Disk as Disk>::File>),
        slices: &[&[u8]],
        position: u64,
    ) -> io::Result<()> {
        if end.position != position {
            end.read_last_page(file, position)?;
        }
        let taken = self.buffers.lock().pop();
        let mut buffer = taken.unwrap_or_else(|| {
            let buffer = AlignedBuffer::zeroed(self.buffer_bytes);
            buffer.prefer_huge_pages();
            buffer
        });
        let began = env.now();
        let written = end.write(&mut buffer, slices);
        self.buffers.lock().push(buffer);
        written?;
        end.written_at = env.now();
        let bytes = end.position - position;
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        if let Some(bypass) = &self.bypass {
            bypass.lock().note_write(end.written_at, bytes, end.written_at.since(began));
        }
        Ok(())
    }
}

impl<F: File> DirectEnd<F> {
    /// Continues behind bytes that were written through the cache.
    fn read_last_page(&mut self, file: &F, position: u64) -> io::Result<()> {
        let inside = position % ALIGNMENT as u64;
        self.last_page.resize(inside as usize, 0);
        if !planted(Plant::LastPageStale) {
            file.read_exact_at(&mut self.last_page, position - inside)?;
        }
        self.position = position;
        Ok(())
    }

    fn write(&mut self, buffer: &mut [u8], slices: &[&[u8]]) -> io::Result<()> {
        let mut start = self.position - self.last_page.len() as u64;
        let mut filled = self.last_page.len();
        buffer[..filled].copy_from_slice(&self.last_page);
        for slice in slices {
            let mut rest = *slice;
            while !rest.is_empty() {
                if filled == buffer.len() {
                    self.direct.write_all_at(buffer, start)?;
                    (start, filled) = (start + filled as u64, 0);
                }
                let (part, later) = rest.split_at(rest.len().min(buffer.len() - filled));
                buffer[filled..filled + part.len()].copy_from_slice(part);
                (filled, rest) = (filled + part.len(), later);
            }
        }
        // Old bytes of the buffer could look like a batch.
        let padded = filled.next_multiple_of(ALIGNMENT);
        buffer[filled..padded].fill(0);
        self.direct.write_all_at(&buffer[..padded], start)?;
        self.position = start + filled as u64;
        self.last_page.clear();
        self.last_page.extend_from_slice(&buffer[filled - filled % ALIGNMENT..filled]);
        Ok(())
    }
}
