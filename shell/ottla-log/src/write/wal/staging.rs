//! Staging buffers: small appends copy their bytes here once. The write-ahead log is written from them, segments are written from
//! them, and recent records are read from them. A large append instead *retains* the buffer of its request for the same uses.
//!
//! A buffer is filled from front to back and then retired. A retained buffer counts as retired from the beginning. The memory of
//! both is released once all their entries are in segments and no partition refers to them.
//!
//! Entries are collected in a *run*, which is laid out like a WAL group (one write) in the file, with header and padding. A run
//! lies in one buffer and has at most `group_bytes` of entries, unless a single entry is larger. Its header is filled in when the
//! run is closed.
//!
//! All buffers together stay within the budget, except for urgent entries and for those that are too large for it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::buffer::{BufferWriter, Hole, SharedBuffer};
use ottla_protocol::records::BatchHeader;

use super::checksum::Checksum;
use super::entry::{EntryHead, EntryKind, HEAD_BYTES};
use super::group::{GroupHeader, HEADER_BYTES, PAGE_BYTES, WalEpochId};
use super::run::{RetainedEntry, RunMark, RunPartition, Staged, StagedRun, TakenRuns};
use crate::write::retained::RetainedRecords;

/// The run that new entries join.
struct OpenRun {
    number: u64,
    /// Where the run's WAL group begins in the current buffer.
    position: usize,
    header: Hole,
    checksum: Checksum,
    start_lsn: u64,
    payload_bytes: usize,
    retained: Vec<RetainedEntry>,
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
    /// A reference to the buffer. `None` if the partition already holds one, or if the records stay in their request's buffer.
    pub(crate) memory: Option<SharedBuffer>,
    /// Place of the payload in the buffer, or in the retained records.
    pub(crate) range: std::ops::Range<usize>,
}

/// The payload of an entry, which follows its head.
pub(crate) struct EntryPayload<'a, F: FnOnce(&mut [u8])> {
    pub(crate) len: usize,
    /// Writes the bytes.
    pub(crate) fill: F,
    /// The headers of the batches in the payload, if their CRCs were verified; otherwise empty. The WAL group's checksum reuses
    /// those CRCs.
    pub(crate) checked: &'a [BatchHeader],
    /// If set, the bytes stay where they are, and `fill` is not called.
    pub(crate) retained: Option<RetainedPayload<'a>>,
}

/// Records that an entry keeps in the buffer of their request.
pub(crate) struct RetainedPayload<'a> {
    pub(crate) records: Arc<RetainedRecords>,
    /// All the memory that the records keep alive. It counts towards the budget.
    pub(crate) buffer: &'a Bytes,
    /// The offset after the last record.
    pub(crate) end_offset: i64,
}

impl<F: FnOnce(&mut [u8])> EntryPayload<'_, F> {
    /// A payload that is not made of record batches.
    pub(crate) fn new(len: usize, fill: F) -> Self {
        EntryPayload { len, fill, checked: &[], retained: None }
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
    /// An entry of a client. It may be refused as busy, and if memory is short, small entries are preferred over large ones.
    Client,
    MayWait,
    /// An entry of the metadata log. It has a reserve beyond the limits, so that the quorum does not wait while the records of
    /// clients fill the write-ahead log.
    Metadata,
    /// It is staged even if the budget is used up. For small and rare entries.
    MustGo,
}

impl Urgency {
    /// Whether an entry of `len` bytes must leave the last free buffer to smaller or more urgent entries. That applies to large
    /// entries of clients.
    pub(super) fn yields(self, len: usize) -> bool {
        self == Urgency::Client && len > SMALL_BYTES
    }
}

/// The format of WAL groups, and size limits in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StagingLimits {
    pub(crate) epoch_id: WalEpochId,
    /// WAL groups begin at multiples of this.
    pub(crate) boundary: usize,
    pub(crate) group_bytes: usize,
    pub(crate) buffer_bytes: usize,
    pub(crate) budget_bytes: usize,
}

/// How many of the newest buffers are searched for a request that is already retained. The batches of one request are appended
/// right after each other, so this is enough. A buffer that is not found counts twice, which is safe.
const RECENT_BUFFERS: usize = 32;

/// A buffer that gets no more bytes.
struct Retired {
    number: u64,
    memory: RetiredMemory,
    /// The position after the buffer's last entry.
    end_lsn: u64,
    capacity: usize,
}

enum RetiredMemory {
    Staging(BufferWriter),
    Request(Bytes),
}

/// The staging buffers. The write-ahead log guards them with its lock.
pub(crate) struct Staging {
    limits: StagingLimits,
    current: Option<BufferWriter>,
    /// Rises with each new staging buffer and each retained entry, so buffers are released in the order of the log.
    current_number: u64,
    retired: VecDeque<Retired>,
    free: Vec<BufferWriter>,
    live_bytes: usize,
    /// The current buffer exceeds the budget for the sake of the metadata log, so other logs must not fill it.
    is_in_reserve: bool,
    open: Option<OpenRun>,
    queue: VecDeque<StagedRun>,
    next_run: u64,
    /// The number of the newest run that had already been closed when the writer last took runs from the queue.
    taken_run: u64,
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
            is_in_reserve: false,
            open: None,
            queue: VecDeque::new(),
            next_run: 1,
            taken_run: 0,
            next_lsn,
        }
    }

    /// The position after the last entry.
    pub(crate) fn next_lsn(&self) -> u64 {
        self.next_lsn
    }

    /// The memory in use, counted in whole staging buffers.
    pub(crate) fn live_buffers(&self) -> usize {
        self.live_bytes / self.limits.buffer_bytes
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
        author: &mut Author<'_>,
    ) -> Result<StagedEntry, NoRoom> {
        let EntryPayload { len, fill, checked, retained } = payload;
        let total = HEAD_BYTES + len;
        let copied = if retained.is_some() { 0 } else { total };
        if self.is_in_reserve && self.live_bytes <= self.limits.budget_bytes {
            self.is_in_reserve = false;
        }
        if self.is_in_reserve && matches!(urgency, Urgency::Client | Urgency::MayWait) {
            return Err(NoRoom);
        }
        if !self.fits_open_run(total, copied) {
            self.close_run(durable_lsn);
            self.make_room(HEADER_BYTES + copied, urgency)?;
        }
        let buffer = self.current_number;
        if let Some(retained) = &retained {
            self.retain(retained.buffer, total, urgency)?;
        }
        if self.open.is_none() {
            self.open_run();
        }
        let (Some(open), Some(writer)) = (&mut self.open, &mut self.current) else {
            unreachable!("there is an open run, and a run has a buffer");
        };
        self.next_lsn += total as u64;
        open.payload_bytes += total;
        open.is_records_only &= head.kind == EntryKind::Append;
        let mark = &mut *author.run_mark;
        if mark.run != open.number {
            mark.unwritten_bytes = if mark.run > self.taken_run { mark.unwritten_bytes } else { 0 };
            mark.run = open.number;
            mark.index = u32::try_from(open.partitions.len()).expect("a run has fewer entries");
            let partition = (author.partition)();
            open.partitions.push(RunPartition { number: head.number, partition, bytes: 0 });
        }
        mark.unwritten_bytes += total;
        open.partitions[mark.index as usize].bytes += total;
        if let Some(RetainedPayload { records, end_offset, .. }) = retained {
            open.retained.push(RetainedEntry {
                copied_before: writer.published() - open.position - HEADER_BYTES,
                head: *head,
                records,
                checked: checked.into(),
                end_offset,
            });
            return Ok(StagedEntry { lsn: self.next_lsn, buffer, memory: None, range: 0..len });
        }
        let position = writer
            .append_with(total, |room| {
                head.encode(len, room);
                fill(&mut room[HEAD_BYTES..]);
                open.checksum.update_with(room, checked);
            })
            .expect("the buffer has room");
        let memory = (author.buffer != buffer).then(|| writer.reader());
        let range = position + HEAD_BYTES..position + total;
        Ok(StagedEntry { lsn: self.next_lsn, buffer, memory, range })
    }

    /// Takes the oldest runs, at most `bytes_max` unless the first is larger. No entries join them after that.
    /// `durable_lsn` is the position that is known to be durable.
    pub(crate) fn take_runs(&mut self, durable_lsn: u64, bytes_max: usize) -> TakenRuns {
        // While other runs are queued, leave the open run open so that it can grow, because each run of copied entries needs a
        // write of its own. Close it anyway if it has records in request buffers, which only add a reference to the current write.
        if self.queue.is_empty() || self.open.as_ref().is_some_and(|open| !open.retained.is_empty())
        {
            self.close_run(durable_lsn);
        }
        self.taken_run = self.open.as_ref().map_or(self.next_run, |open| open.number) - 1;
        let mut runs = TakenRuns::new();
        let mut bytes = 0;
        while let Some(run) = self.queue.front() {
            bytes += run.size_in_bytes();
            if bytes > bytes_max && !runs.is_empty() {
                break;
            }
            runs.extend(self.queue.pop_front());
        }
        runs
    }

    /// Returns runs whose write failed. They are the next ones to be taken.
    pub(crate) fn put_back(&mut self, runs: TakenRuns) {
        runs.into_iter().rev().for_each(|run| self.queue.push_front(run));
    }

    /// Finds out which retired buffers must be freed to keep at most `target_bytes`. Only buffers whose entries are all below
    /// `flushed_lsn` qualify. Returns the number of the newest one. The partitions must first drop their batches in these buffers.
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
            if let RetiredMemory::Staging(writer) = retired.memory
                && retired.capacity == self.limits.buffer_bytes
                && let Some(writer) = writer.recycle()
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
            let number = self.current_number;
            let end_lsn = self.next_lsn;
            let memory = RetiredMemory::Staging(writer);
            self.retired.push_back(Retired { number, memory, end_lsn, capacity });
        }
    }

    /// Whether the open run takes an entry of `total` bytes, of which `copied` go to its buffer.
    fn fits_open_run(&self, total: usize, copied: usize) -> bool {
        let (Some(open), Some(writer)) = (&self.open, &self.current) else { return false };
        // The run's padding needs no check, because a buffer's size is a multiple of the alignment.
        open.payload_bytes + total <= self.limits.group_bytes && writer.remaining() >= copied
    }

    /// Counts the buffer of a request towards the budget, until the next entry, of `total` bytes, is in a segment.
    fn retain(&mut self, buffer: &Bytes, total: usize, urgency: Urgency) -> Result<(), NoRoom> {
        let is_same = |retired: &Retired| match &retired.memory {
            RetiredMemory::Request(known) => std::ptr::eq(&known[..], &buffer[..]),
            RetiredMemory::Staging(_) => false,
        };
        match self.retired.iter().rev().take(RECENT_BUFFERS).position(is_same) {
            Some(newer) => drop(self.retired.remove(self.retired.len() - 1 - newer)),
            None if self.exceeds_budget(buffer.len(), total, urgency) => return Err(NoRoom),
            None => self.live_bytes += buffer.len(),
        }
        // Free an unused staging buffer if keeping it, together with the retained request buffers, would exceed the memory budget.
        if self.live_bytes + self.free.len() * self.limits.buffer_bytes > self.limits.budget_bytes {
            self.free.pop();
        }
        self.retired.push_back(Retired {
            number: self.current_number,
            memory: RetiredMemory::Request(buffer.clone()),
            end_lsn: self.next_lsn + total as u64,
            capacity: buffer.len(),
        });
        self.current_number += 1;
        Ok(())
    }

    /// Whether an entry of `total` bytes must wait, if it needs `size` bytes of further memory.
    fn exceeds_budget(&self, size: usize, total: usize, urgency: Urgency) -> bool {
        // Large entries of clients leave one buffer free for small entries, which must not wait for them.
        let kept = if urgency.yields(total) { self.limits.buffer_bytes } else { 0 };
        let reserve = if urgency == Urgency::Metadata { self.limits.buffer_bytes } else { 0 };
        self.live_bytes + size + kept > self.limits.budget_bytes + reserve
            && urgency != Urgency::MustGo
    }

    /// Begins a run in the current buffer, which must have room for its header.
    fn open_run(&mut self) {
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
            retained: Vec::new(),
            partitions: Vec::new(),
            is_records_only: true,
        });
    }

    /// Closes the open run: pads it, writes its header, and queues it.
    pub(super) fn close_run(&mut self, durable_lsn: u64) {
        let Some(open) = self.open.take() else { return };
        let writer = self.current.as_mut().expect("an open run has a buffer");
        let end = writer.published();
        let padding = end.next_multiple_of(self.limits.boundary) - end;
        writer.append_with(padding, |room| room.fill(0)).expect("a buffer ends at a boundary");
        let range = open.position..writer.published();
        // If the run has retained entries, this header is never written, because the assembler builds another one.
        let header = GroupHeader {
            start_lsn: open.start_lsn,
            durable_lsn: durable_lsn.min(open.start_lsn),
            payload_bytes: u32::try_from(open.payload_bytes).expect("a group fits a file"),
            padded_bytes: u32::try_from(range.len()).expect("a group fits a file"),
            elsewhere_bytes: 0,
        };
        writer.fill(open.header, &header.encode(&self.limits.epoch_id, open.checksum));
        self.queue.push_back(StagedRun {
            buffer: writer.reader(),
            range,
            copied_bytes: end - open.position - HEADER_BYTES,
            retained: open.retained,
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
        // The flusher leaves up to half the budget in use as a cache, so an entry that is larger than the rest would never fit.
        // Such an entry may exceed the budget.
        let floor = self.limits.budget_bytes / 2 + self.limits.buffer_bytes;
        let large = size > self.limits.buffer_bytes && self.live_bytes <= floor;
        if self.exceeds_budget(size, total, urgency) && !large {
            return Err(NoRoom);
        }
        self.retire_current();
        let reused = if size == self.limits.buffer_bytes { self.free.pop() } else { None };
        let writer = reused.unwrap_or_else(|| {
            let (writer, _) = SharedBuffer::new(size);
            // Use huge pages only from the second buffer on, because a node with little load never fills its first.
            if self.live_bytes > 0 {
                writer.prefer_huge_pages();
            }
            writer
        });
        self.live_bytes += writer.published() + writer.remaining();
        self.is_in_reserve =
            urgency == Urgency::Metadata && self.live_bytes > self.limits.budget_bytes;
        self.current = Some(writer);
        self.current_number += 1;
        Ok(())
    }
}
