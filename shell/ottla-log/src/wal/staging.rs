//! Staging buffers: appends copy their bytes here once. The write-ahead log is written from them, segments are written
//! from them, and recent records are read from them.
//!
//! A buffer is filled from front to back and then retired. Its memory is reused once all its entries are in segments
//! and neither a tail nor a reader refers to it.
//!
//! One write takes one run: a whole group as it will be in the file, with header and padding. A run lies in one buffer
//! and has at most `group_bytes` of entries, unless a single entry is larger. Its header is filled in when the run is
//! closed.
//!
//! All buffers together stay within the budget, except for urgent entries and for those that are too large for it.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_env::buffer::{BufferWriter, Hole, SharedBuffer};
use ottla_protocol::records::BatchHeader;
use smallvec::SmallVec;

use super::checksum::Checksum;
use super::entry::{EntryHead, EntryKind, HEAD_BYTES};
use super::group::{GroupHeader, HEADER_BYTES, PAGE_BYTES, WalSession};
use crate::error::DiskError;

/// Runs for one step of the writer, oldest first. There is mostly one.
pub(crate) type TakenRuns = SmallVec<[StagedRun; 1]>;

/// Partitions with many bytes, by number.
pub(crate) type LargePartitions = SmallVec<[(u64, Arc<dyn Staged>); 1]>;

/// A partition with staged entries.
pub(crate) trait Staged: Send + Sync {
    /// Writes all records to segments, so that the write-ahead log need not hold them.
    ///
    /// # Errors
    /// Those of the disk. The records are still in memory then.
    fn store(&self) -> Result<StoreAnswer, DiskError>;

    /// Makes everything that `store` and earlier flushes have written survive a power cut.
    ///
    /// # Errors
    /// Those of the disk.
    fn sync(&self) -> Result<(), DiskError>;

    /// All entries below `lsn` are durable (`flush=wal`) or written (`flush=none`). If `is_stored`, the records lie in
    /// segments alone.
    fn became_durable(&self, lsn: u64, is_stored: bool);
}

/// Answer of [`Staged::store`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreAnswer {
    /// The records are in segments. `stored_lsn` is the position after the partition's last entry without records.
    Stored { stored_lsn: u64 },
    /// The write-ahead log must hold the records.
    Refused,
}

/// A partition with entries in a run.
pub(crate) struct RunPartition {
    pub(crate) number: u64,
    pub(crate) partition: Arc<dyn Staged>,
    /// Size of its entries in the run.
    pub(crate) bytes: usize,
}

/// The last run that a partition has joined.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RunMark {
    run: u64,
    /// Index of the partition in [`StagedRun::partitions`].
    index: u32,
}

/// A closed run: one group, ready for the file.
pub(crate) struct StagedRun {
    buffer: SharedBuffer,
    range: std::ops::Range<usize>,
    pub(crate) start_lsn: u64,
    pub(crate) end_lsn: u64,
    /// The partitions with entries in this run, each once.
    pub(crate) partitions: Vec<RunPartition>,
    /// All entries add records.
    pub(crate) is_records_only: bool,
}

impl StagedRun {
    /// The group's bytes.
    pub(crate) fn group(&self) -> &[u8] {
        self.buffer.as_written(self.range.clone())
    }

    /// The entries.
    pub(crate) fn payload(&self) -> &[u8] {
        &self.group()[HEADER_BYTES..HEADER_BYTES + self.payload_bytes()]
    }

    /// Size of the entries.
    pub(crate) fn payload_bytes(&self) -> usize {
        usize::try_from(self.end_lsn - self.start_lsn).expect("a group fits a buffer")
    }
}

/// The run that new entries join.
struct OpenRun {
    number: u64,
    /// Where the group begins in the current buffer.
    position: usize,
    header: Hole,
    checksum: Checksum,
    start_lsn: u64,
    payload_bytes: usize,
    partitions: Vec<RunPartition>,
    is_records_only: bool,
}

/// Position of a staged entry.
#[derive(Debug, Clone)]
pub(crate) struct StagedEntry {
    /// The position after the entry.
    pub(crate) lsn: u64,
    /// Number of the staging buffer. Newer buffers have higher numbers.
    pub(crate) buffer: u64,
    /// The buffer. `None` if the author already refers to it.
    pub(crate) memory: Option<SharedBuffer>,
    /// Place of the payload in the buffer.
    pub(crate) range: std::ops::Range<usize>,
}

/// The bytes of an entry behind its head.
pub(crate) struct EntryPayload<'a, F: FnOnce(&mut [u8])> {
    pub(crate) len: usize,
    /// Writes the bytes.
    pub(crate) fill: F,
    /// The batches that they consist of, if their CRCs were checked. Otherwise empty.
    pub(crate) checked: &'a [BatchHeader],
}

impl<F: FnOnce(&mut [u8])> EntryPayload<'_, F> {
    /// Bytes that are no batches.
    pub(crate) fn new(len: usize, fill: F) -> Self {
        EntryPayload { len, fill, checked: &[] }
    }
}

/// The partition that stages an entry.
pub(crate) struct Author<'a> {
    /// Returns the partition. Called for its first entry in each run.
    pub(crate) partition: &'a dyn Fn() -> Arc<dyn Staged>,
    /// The last run that the partition has joined.
    pub(crate) run_mark: &'a mut RunMark,
    /// Number of the newest buffer that the partition refers to, or 0.
    pub(crate) buffer: u64,
}

/// If the disk is too slow, entries of clients up to this size go before larger ones. Clients that write little then do
/// not wait for clients that write much.
const SMALL_BYTES: usize = 4 << 10;

/// Whether an entry may be refused as busy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// Yes, and if there is little room, small entries go first. For entries of clients.
    Client,
    MayWait,
    /// No: it is staged even if the budget is used up. For small and rare entries.
    MustGo,
}

impl Urgency {
    /// Whether an entry of `len` bytes must leave the last free buffer to others.
    pub(super) fn yields(self, len: usize) -> bool {
        self == Urgency::Client && len > SMALL_BYTES
    }
}

/// Format of the groups, and sizes in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StagingLimits {
    pub(crate) session: WalSession,
    /// Groups begin at multiples of this.
    pub(crate) boundary: usize,
    pub(crate) group_bytes: usize,
    pub(crate) buffer_bytes: usize,
    pub(crate) budget_bytes: usize,
}

/// A full buffer.
struct Retired {
    number: u64,
    writer: BufferWriter,
    /// The position after the buffer's last entry.
    end_lsn: u64,
    capacity: usize,
}

/// The staging buffers. The write-ahead log guards them with its lock.
pub(crate) struct Staging {
    limits: StagingLimits,
    current: Option<BufferWriter>,
    current_number: u64,
    retired: VecDeque<Retired>,
    free: Vec<BufferWriter>,
    live_bytes: usize,
    open: Option<OpenRun>,
    queue: VecDeque<StagedRun>,
    next_run: u64,
    next_lsn: u64,
}

/// All buffers are in use.
pub(crate) struct NoRoom;

impl Staging {
    pub(crate) fn new(limits: StagingLimits, next_lsn: u64) -> Staging {
        Staging {
            limits,
            current: None,
            current_number: 0,
            retired: VecDeque::new(),
            free: Vec::new(),
            live_bytes: 0,
            open: None,
            queue: VecDeque::new(),
            next_run: 1,
            next_lsn,
        }
    }

    /// The position after the last entry.
    pub(crate) fn next_lsn(&self) -> u64 {
        self.next_lsn
    }

    /// The number of the current buffer.
    pub(crate) fn current_number(&self) -> u64 {
        self.current_number
    }

    /// Size of all buffers that are in use.
    pub(crate) fn live_bytes(&self) -> usize {
        self.live_bytes
    }

    /// Adds an entry. `durable_lsn` is the position that is known to be durable.
    pub(crate) fn stage(
        &mut self,
        head: &EntryHead,
        payload: EntryPayload<'_, impl FnOnce(&mut [u8])>,
        urgency: Urgency,
        durable_lsn: u64,
        author: Author<'_>,
    ) -> Result<StagedEntry, NoRoom> {
        let EntryPayload { len, fill, checked } = payload;
        let total = HEAD_BYTES + len;
        self.join_run(total, urgency, durable_lsn)?;
        let (Some(open), Some(writer)) = (&mut self.open, &mut self.current) else {
            unreachable!("join_run leaves an open run and a buffer");
        };
        let position = writer
            .append_with(total, |room| {
                head.encode(len, room);
                fill(&mut room[HEAD_BYTES..]);
                open.checksum.update_with(room, checked);
            })
            .expect("join_run left enough room");
        self.next_lsn += total as u64;
        open.payload_bytes += total;
        open.is_records_only &= head.kind == EntryKind::Append;
        if author.run_mark.run != open.number {
            let index = u32::try_from(open.partitions.len()).expect("a run has fewer entries");
            *author.run_mark = RunMark { run: open.number, index };
            let (number, partition) = (head.number, (author.partition)());
            open.partitions.push(RunPartition { number, partition, bytes: 0 });
        }
        open.partitions[author.run_mark.index as usize].bytes += total;
        let buffer = self.current_number;
        let memory = (author.buffer != buffer).then(|| writer.reader());
        let range = position + HEAD_BYTES..position + total;
        Ok(StagedEntry { lsn: self.next_lsn, buffer, memory, range })
    }

    /// Takes the oldest runs, at most `bytes_max` unless the first is larger. No entries join them after that.
    /// `durable_lsn` is the position that is known to be durable.
    pub(crate) fn take_runs(&mut self, durable_lsn: u64, bytes_max: usize) -> TakenRuns {
        if self.queue.is_empty() {
            self.close_run(durable_lsn);
        }
        let (mut runs, mut bytes) = (TakenRuns::new(), 0);
        while let Some(run) = self.queue.front() {
            bytes += run.range.len();
            if bytes > bytes_max && !runs.is_empty() {
                break;
            }
            runs.extend(self.queue.pop_front());
        }
        runs
    }

    /// Number of closed runs that wait for the writer.
    pub(crate) fn queued_runs(&self) -> usize {
        self.queue.len()
    }

    /// The closed runs that wait for the writer.
    pub(crate) fn queue(&self) -> impl Iterator<Item = &StagedRun> {
        self.queue.iter()
    }

    /// Returns runs whose write failed. They are the next ones to be taken.
    pub(crate) fn put_back(&mut self, runs: TakenRuns) {
        runs.into_iter().rev().for_each(|run| self.queue.push_front(run));
    }

    /// Finds out which retired buffers must be freed to keep at most `target_bytes`, if all their entries are below
    /// `flushed_lsn`. Returns the number of the newest. Tails must drop their batches in these buffers first.
    pub(crate) fn excess(&self, flushed_lsn: u64, target_bytes: usize) -> Option<u64> {
        let mut live = self.live_bytes;
        let mut last = None;
        for retired in &self.retired {
            if live <= target_bytes || retired.end_lsn > flushed_lsn {
                break;
            }
            live -= retired.capacity;
            last = Some(retired.number);
        }
        last
    }

    /// Frees the retired buffers up to `number`. If a reader still refers to one, its memory is freed by the reader.
    pub(crate) fn release(&mut self, number: u64) {
        while self.retired.front().is_some_and(|retired| retired.number <= number) {
            let retired = self.retired.pop_front().expect("the loop condition has found it");
            self.live_bytes -= retired.capacity;
            let normal = retired.capacity == self.limits.buffer_bytes;
            if let Some(writer) = retired.writer.recycle()
                && normal
            {
                self.free.push(writer);
            }
        }
    }

    /// Frees the memory that is kept for new buffers.
    pub(crate) fn shed(&mut self) {
        self.free = Vec::new();
    }

    /// Retires the current buffer. It must not have an open run.
    fn retire_current(&mut self) {
        if let Some(writer) = self.current.take() {
            let capacity = writer.published() + writer.remaining();
            let (number, end_lsn) = (self.current_number, self.next_lsn);
            self.retired.push_back(Retired { number, writer, end_lsn, capacity });
        }
    }

    /// Makes sure that the open run has room for `total` more bytes. Closes it and begins another one if necessary.
    fn join_run(&mut self, total: usize, urgency: Urgency, durable_lsn: u64) -> Result<(), NoRoom> {
        let room = self.current.as_ref().map_or(0, BufferWriter::remaining);
        let joins = self
            .open
            .as_ref()
            .is_some_and(|open| open.payload_bytes + total <= self.limits.group_bytes);
        // Buffers end at a boundary, so the padding always fits.
        if joins && room >= total {
            return Ok(());
        }
        self.close_run(durable_lsn);
        self.make_room(HEADER_BYTES + total, urgency)?;
        let writer = self.current.as_mut().expect("make_room leaves a buffer");
        let position = writer.published();
        let header = writer.reserve().expect("make_room left enough room");
        let number = self.next_run;
        self.next_run += 1;
        self.open = Some(OpenRun {
            number,
            position,
            header,
            checksum: Checksum::default(),
            start_lsn: self.next_lsn,
            payload_bytes: 0,
            partitions: Vec::new(),
            is_records_only: true,
        });
        Ok(())
    }

    /// Closes the open run: pads it, writes its header, and queues it.
    fn close_run(&mut self, durable_lsn: u64) {
        let Some(open) = self.open.take() else { return };
        let writer = self.current.as_mut().expect("an open run has a buffer");
        let end = writer.published();
        let padding = end.next_multiple_of(self.limits.boundary) - end;
        writer.append_with(padding, |room| room.fill(0)).expect("a buffer ends at a boundary");
        let range = open.position..writer.published();
        let header = GroupHeader {
            start_lsn: open.start_lsn,
            durable_lsn: durable_lsn.min(open.start_lsn),
            payload_bytes: u32::try_from(open.payload_bytes).expect("a group fits a file"),
            padded_bytes: u32::try_from(range.len()).expect("a group fits a file"),
            elsewhere_bytes: 0,
        };
        writer.fill(open.header, &header.encode(&self.limits.session, open.checksum));
        self.queue.push_back(StagedRun {
            buffer: writer.reader(),
            range,
            start_lsn: open.start_lsn,
            end_lsn: header.end_lsn(),
            partitions: open.partitions,
            is_records_only: open.is_records_only,
        });
        // A buffer that was made for one large entry may take the whole budget. The current buffer is never freed, and
        // a new one would need room in the budget. So retire the large buffer at once.
        if writer.published() + writer.remaining() > self.limits.buffer_bytes {
            self.retire_current();
        }
    }

    fn make_room(&mut self, total: usize, urgency: Urgency) -> Result<(), NoRoom> {
        if self.current.as_ref().is_some_and(|writer| writer.remaining() >= total) {
            return Ok(());
        }
        let size = self.limits.buffer_bytes.max(total.next_multiple_of(PAGE_BYTES));
        // Large entries of clients leave one buffer to the entries that must not wait behind them.
        let kept = if urgency.yields(total) { self.limits.buffer_bytes } else { 0 };
        let over = self.live_bytes + size + kept > self.limits.budget_bytes;
        // The flusher leaves up to half the budget in use, as a cache. An entry that does not fit the rest may exceed
        // the budget, because it would otherwise never fit.
        let floor = self.limits.budget_bytes / 2 + self.limits.buffer_bytes;
        let large = size > self.limits.buffer_bytes && self.live_bytes <= floor;
        if over && !large && urgency != Urgency::MustGo {
            return Err(NoRoom);
        }
        self.retire_current();
        let reused = if size == self.limits.buffer_bytes { self.free.pop() } else { None };
        let writer = reused.unwrap_or_else(|| {
            let (writer, _) = SharedBuffer::new(size);
            // A node with little load never fills its first buffer.
            if self.live_bytes > 0 {
                writer.prefer_huge_pages();
            }
            writer
        });
        self.live_bytes += writer.published() + writer.remaining();
        self.current = Some(writer);
        self.current_number += 1;
        Ok(())
    }
}
