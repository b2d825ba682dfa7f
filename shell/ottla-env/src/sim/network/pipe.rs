//! One direction of a connection: packets in order, each with its time of arrival.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::task::Waker;

use bytes::{Buf, Bytes};

use super::{MachineId, PipeId};
use crate::sim::timers::TimerKey;

/// State of one end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PipeEnd {
    Open,
    Closed,
    /// The machine lost power: it sends nothing, not even the end of the connection.
    Silent,
    /// The machine lost power, and the handle was dropped with its task.
    Gone,
}

enum Packet {
    Bytes(Bytes),
    End,
}

/// When the reader of a connection can next read something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sim) enum Readiness {
    Now,
    /// The next packet arrives at this time.
    At(u64),
    /// No packet is in transit.
    Never,
}

/// One direction of a connection.
pub(in crate::sim) struct Pipe {
    pub(in crate::sim) from: MachineId,
    pub(in crate::sim) to: MachineId,
    /// The other direction.
    pub(in crate::sim) back: PipeId,
    packets: VecDeque<(u64, Packet)>,
    buffered: usize,
    capacity: usize,
    writer: PipeEnd,
    reader: PipeEnd,
    is_reset: bool,
    pub(in crate::sim) read_waker: Option<Waker>,
    pub(in crate::sim) write_waker: Option<Waker>,
    /// The reader's timer for the next packet.
    pub(in crate::sim) read_timer: Option<TimerKey>,
}

impl Pipe {
    pub(super) fn new(from: MachineId, to: MachineId, back: PipeId, capacity: usize) -> Pipe {
        Pipe {
            from,
            to,
            back,
            packets: VecDeque::new(),
            buffered: 0,
            capacity,
            writer: PipeEnd::Open,
            reader: PipeEnd::Open,
            is_reset: false,
            read_waker: None,
            write_waker: None,
            read_timer: None,
        }
    }

    pub(in crate::sim) fn readiness(&self, now: u64, is_cut: bool) -> Readiness {
        if self.is_reset {
            return Readiness::Now;
        }
        match self.packets.front() {
            _ if is_cut => Readiness::Never,
            Some((at, _)) if *at <= now => Readiness::Now,
            Some((at, _)) => Readiness::At(*at),
            None => Readiness::Never,
        }
    }

    /// Takes up to `most` bytes that have arrived. Empty at the end of the stream.
    pub(in crate::sim) fn read(&mut self, now: u64, most: usize) -> io::Result<Bytes> {
        if self.is_reset {
            return Err(ErrorKind::ConnectionReset.into());
        }
        let Some((at, packet)) = self.packets.front_mut() else {
            return Err(ErrorKind::WouldBlock.into());
        };
        if *at > now {
            return Err(ErrorKind::WouldBlock.into());
        }
        let Packet::Bytes(bytes) = packet else { return Ok(Bytes::new()) };
        let taken = bytes.split_to(most.min(bytes.len()));
        if !bytes.has_remaining() {
            self.packets.pop_front();
        }
        self.buffered -= taken.len();
        wake(&mut self.write_waker);
        Ok(taken)
    }

    /// Number of bytes that fit now. An error if they could never be read.
    pub(in crate::sim) fn free_bytes(&self) -> io::Result<usize> {
        if self.is_reset {
            return Err(ErrorKind::ConnectionReset.into());
        }
        if self.reader == PipeEnd::Closed || self.writer != PipeEnd::Open {
            return Err(ErrorKind::BrokenPipe.into());
        }
        Ok(self.capacity - self.buffered)
    }

    /// Whether the reader's machine lost power.
    pub(in crate::sim) fn reader_is_silent(&self) -> bool {
        matches!(self.reader, PipeEnd::Silent | PipeEnd::Gone)
    }

    pub(in crate::sim) fn send(&mut self, at: u64, bytes: Bytes) {
        self.buffered += bytes.len();
        self.push(at, Packet::Bytes(bytes));
    }

    pub(super) fn reset(&mut self) {
        self.is_reset = true;
        self.packets.clear();
        wake(&mut self.read_waker);
        wake(&mut self.write_waker);
    }

    /// Nothing arrives before `at`.
    pub(super) fn delay_until(&mut self, at: u64) {
        for (arrives, _) in &mut self.packets {
            *arrives = at.max(*arrives);
        }
        wake(&mut self.read_waker);
    }

    pub(super) fn silence(&mut self, node: MachineId) {
        if self.from == node && self.writer == PipeEnd::Open {
            self.writer = PipeEnd::Silent;
        }
        if self.to == node && self.reader == PipeEnd::Open {
            self.reader = PipeEnd::Silent;
        }
    }

    pub(super) fn close_reader(&mut self) {
        match self.reader {
            PipeEnd::Silent => self.reader = PipeEnd::Gone,
            PipeEnd::Open => {
                self.reader = PipeEnd::Closed;
                self.packets.clear();
                wake(&mut self.write_waker);
            }
            PipeEnd::Closed | PipeEnd::Gone => {}
        }
    }

    pub(super) fn close_writer(&mut self, at: u64) {
        match self.writer {
            PipeEnd::Silent => self.writer = PipeEnd::Gone,
            PipeEnd::Open => {
                self.writer = PipeEnd::Closed;
                self.push(at, Packet::End);
            }
            PipeEnd::Closed | PipeEnd::Gone => {}
        }
    }

    /// Whether both handles are dropped.
    pub(super) fn is_done(&self) -> bool {
        let dropped = |end| matches!(end, PipeEnd::Closed | PipeEnd::Gone);
        dropped(self.writer) && dropped(self.reader)
    }

    /// Adds a packet. It never overtakes an earlier one.
    fn push(&mut self, at: u64, packet: Packet) {
        let at = self.packets.back().map_or(at, |(last, _)| at.max(*last));
        self.packets.push_back((at, packet));
        wake(&mut self.read_waker);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
