//! The simulated network: listeners, packets in transit and links that are cut. It is plain state;
//! time and randomness come as arguments.

mod listeners;
mod pipe;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::random::Random;

pub(super) use listeners::{Arrival, Listeners};
pub(super) use pipe::{Pipe, Readiness};

/// A machine, numbered in the order of creation. Its address is 10.0.0.(number + 1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct MachineId(pub(super) u8);

/// One direction of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct PipeId(pub(super) u64);

/// Bytes that a direction can hold before its writer must wait.
const CAPACITY: (u64, u64) = (16 * 1024, 256 * 1024);

/// Behaviour of the network.
#[derive(Debug, Clone, Copy)]
pub(super) struct NetworkConditions {
    /// Shortest and longest travel time of a packet between two machines.
    pub(super) delay: (Duration, Duration),
    /// Percentage of reads and writes that transfer only part of the possible bytes.
    pub(super) chop_percent: u64,
}

/// State of the whole network.
pub(super) struct SimNetwork {
    pub(super) listeners: Listeners,
    /// By number; `None` if the connection is closed.
    pipes: Vec<Option<Box<Pipe>>>,
    /// Directed links that transport nothing.
    cuts: BTreeSet<(MachineId, MachineId)>,
    pub(super) conditions: NetworkConditions,
    /// Links with a delay of their own.
    slow: BTreeMap<(MachineId, MachineId), (Duration, Duration)>,
}

impl SimNetwork {
    pub(super) fn new() -> SimNetwork {
        SimNetwork {
            listeners: Listeners::default(),
            pipes: Vec::new(),
            cuts: BTreeSet::new(),
            conditions: NetworkConditions {
                delay: (Duration::from_micros(50), Duration::from_micros(500)),
                chop_percent: 10,
            },
            slow: BTreeMap::new(),
        }
    }

    /// The travel time of a packet, in nanoseconds. Within a machine it is a tenth.
    pub(super) fn delay(&self, from: MachineId, to: MachineId, random: &mut Random) -> u64 {
        let (min, max) = self.slow.get(&(from, to)).copied().unwrap_or(self.conditions.delay);
        let nanos = random.between(min.as_nanos() as u64, max.as_nanos() as u64);
        if from == to { nanos / 10 } else { nanos }
    }

    pub(super) fn is_cut(&self, from: MachineId, to: MachineId) -> bool {
        self.cuts.contains(&(from, to))
    }

    /// Opens a connection and returns its two directions: from `near` to `far`, and back.
    pub(super) fn connect(
        &mut self,
        near: MachineId,
        far: MachineId,
        random: &mut Random,
    ) -> (PipeId, PipeId) {
        let there = PipeId(self.pipes.len() as u64);
        let back = PipeId(there.0 + 1);
        let capacity = random.between(CAPACITY.0, CAPACITY.1) as usize;
        let ends = [Pipe::new(near, far, back, capacity), Pipe::new(far, near, there, capacity)];
        self.pipes.extend(ends.map(|pipe| Some(Box::new(pipe))));
        (there, back)
    }

    pub(super) fn pipe(&mut self, id: PipeId) -> Option<&mut Pipe> {
        self.pipes.get_mut(id.0 as usize)?.as_deref_mut()
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Pipe> {
        self.pipes.iter_mut().flatten().map(|pipe| &mut **pipe)
    }

    /// Resets a connection; both ends get an error.
    pub(super) fn reset(&mut self, id: PipeId) {
        let Some(pipe) = self.pipe(id) else { return };
        let back = pipe.back;
        pipe.reset();
        if let Some(pipe) = self.pipe(back) {
            pipe.reset();
        }
    }

    /// Resets every connection between two machines.
    pub(super) fn reset_between(&mut self, one: MachineId, other: MachineId) {
        for pipe in self.all() {
            if (pipe.from, pipe.to) == (one, other) || (pipe.from, pipe.to) == (other, one) {
                pipe.reset();
            }
        }
    }

    pub(super) fn set_link_delay(
        &mut self,
        link: (MachineId, MachineId),
        delay: Option<(Duration, Duration)>,
    ) {
        match delay {
            Some((min, max)) => self.slow.insert(link, (min, max.max(min))),
            None => self.slow.remove(&link),
        };
    }

    pub(super) fn cut(&mut self, from: MachineId, to: MachineId) {
        self.cuts.insert((from, to));
    }

    /// Restores a link. Packets that were held up arrive after a new delay.
    pub(super) fn heal(&mut self, from: MachineId, to: MachineId, now: u64, random: &mut Random) {
        if !self.cuts.remove(&(from, to)) {
            return;
        }
        let delay = self.delay(from, to, random);
        for pipe in self.all().filter(|pipe| (pipe.from, pipe.to) == (from, to)) {
            pipe.delay_until(now + delay);
        }
    }

    /// A machine loses power: it sends nothing more, and its peers get no notice.
    pub(super) fn silence(&mut self, node: MachineId) {
        self.listeners.remove_node(node);
        for pipe in self.all() {
            pipe.silence(node);
        }
        self.forget_done();
    }

    pub(super) fn close_reader(&mut self, id: PipeId) {
        if let Some(pipe) = self.pipe(id) {
            pipe.close_reader();
            self.forget_if_done(id);
        }
    }

    pub(super) fn close_writer(&mut self, id: PipeId, now: u64, random: &mut Random) {
        let Some(pipe) = self.pipe(id) else { return };
        let from = pipe.from;
        let to = pipe.to;
        let delay = self.delay(from, to, random);
        if let Some(pipe) = self.pipe(id) {
            pipe.close_writer(now + delay);
            self.forget_if_done(id);
        }
    }

    fn forget_if_done(&mut self, id: PipeId) {
        if let Some(place) = self.pipes.get_mut(id.0 as usize) {
            place.take_if(|pipe| pipe.is_done());
        }
    }

    fn forget_done(&mut self) {
        for place in &mut self.pipes {
            place.take_if(|pipe| pipe.is_done());
        }
    }
}
