//! The *active* partitions of a fetch session, which are the only ones that a fetch visits.
//!
//! A partition that is idle at the end of a fetch (`idle.rs`) stops being active, and stays registered with its replica. The
//! registration wakes later fetches, and makes the partition active again with its next change. So the cost of a fetch does not
//! depend on the number of idle partitions.
//!
//! A partition's *place* is its index in the session. Its *turn* is its position in the order of reading, which it keeps when
//! other partitions are removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_replica_manager::{PartitionWatchers, Registration, Waiter};

use super::{CachedPartitions, SessionReader};

/// Each partition of the session is active, or has a registration that will report its next change or has just done so.
#[derive(Default)]
pub(crate) struct ActivePartitions {
    /// One for each partition of the session, by place.
    tracked: Vec<TrackedPartition>,
    /// The place of each active partition, by turn.
    by_turn: BTreeMap<u64, usize>,
    next_turn: u64,
    /// The turn with which the next response begins. It rotates, so that responses that reach their size limit do not always omit
    /// the same partitions.
    first_turn: u64,
    waiter: Arc<Waiter>,
    reader: SessionReader,
}

struct TrackedPartition {
    turn: u64,
    registration: Option<Registration>,
    /// The registration has reported a change. It still counts bytes for the current fetch, but reports no further change.
    has_reported: bool,
}

/// The partition with which the next response begins, relative to a place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextStart {
    At(usize),
    After(usize),
}

impl ActivePartitions {
    /// All of `count` partitions are active.
    pub(super) fn new(count: usize) -> ActivePartitions {
        let mut active = ActivePartitions::default();
        active.tracked.reserve_exact(count);
        (0..count).for_each(|_| active.push());
        active
    }

    /// The waiter of all fetches of the session.
    pub(crate) fn waiter(&self) -> &Arc<Waiter> {
        &self.waiter
    }

    /// The places of the active partitions, in the order of reading.
    pub(crate) fn places(&self) -> impl Iterator<Item = usize> {
        let first = self.first_turn;
        self.by_turn.range(first..).chain(self.by_turn.range(..first)).map(|(_, place)| *place)
    }

    pub(crate) fn set_start(&mut self, start: NextStart) {
        self.first_turn = match start {
            NextStart::At(place) => self.tracked[place].turn,
            NextStart::After(place) => self.tracked[place].turn + 1,
        };
    }

    /// Adds an active partition at the last place.
    pub(super) fn push(&mut self) {
        let turn = self.next_turn;
        self.next_turn += 1;
        self.by_turn.insert(turn, self.tracked.len());
        self.tracked.push(TrackedPartition { turn, registration: None, has_reported: false });
    }

    /// Removes a partition. The last one takes its place.
    pub(super) fn swap_remove(&mut self, place: usize) {
        self.by_turn.remove(&self.tracked.swap_remove(place).turn);
        if let Some(moved) = self.tracked.get_mut(place) {
            // The registration would report the old place.
            moved.registration = None;
            self.activate(place);
        }
    }

    pub(super) fn activate(&mut self, place: usize) {
        self.by_turn.insert(self.tracked[place].turn, place);
    }

    /// Makes all partitions active, for the fetches of `reader`.
    pub(super) fn activate_all(&mut self, reader: SessionReader) {
        if std::mem::replace(&mut self.reader, reader) != reader {
            self.tracked.iter_mut().for_each(|tracked| tracked.registration = None);
        }
        (0..self.tracked.len()).for_each(|place| self.activate(place));
    }

    /// Makes the partitions active that have changed.
    pub(crate) fn activate_changed(&mut self) {
        for place in self.waiter.take_changed() {
            // The partition may have been removed since. If another one has its place now, that one is checked needlessly.
            if let Some(tracked) = self.tracked.get_mut(place) {
                tracked.has_reported = true;
                self.activate(place);
            }
        }
    }

    /// Lets the next change of a partition wake the waiter and make the partition active.
    pub(crate) fn watch(&mut self, place: usize, watchers: &Arc<PartitionWatchers>) {
        self.tracked[place].watch(place, watchers, &self.waiter, self.reader);
    }

    /// Call this when the client gets the response: the partitions that are idle stop being active.
    pub(super) fn deactivate_idle(&mut self, partitions: &CachedPartitions) {
        self.by_turn.retain(|_, place| {
            let tracked = &mut self.tracked[*place];
            let Some(mark) = partitions[*place].idle.as_ref().filter(|mark| mark.holds()) else {
                tracked.registration = None;
                return true;
            };
            tracked.watch(*place, &mark.watchers, &self.waiter, self.reader);
            // The partition may have changed just before the registration.
            !mark.holds()
        });
    }

    /// Upper bound of the memory.
    pub(super) fn bytes(&self) -> usize {
        self.tracked.capacity() * TRACKED_BYTES
    }
}

impl TrackedPartition {
    fn watch(
        &mut self,
        place: usize,
        watchers: &Arc<PartitionWatchers>,
        waiter: &Arc<Waiter>,
        reader: SessionReader,
    ) {
        let is_watched = self.registration.as_ref().is_some_and(|one| one.is_with(watchers));
        if is_watched && !self.has_reported {
            return;
        }
        // The old registration ends first, because a waiter may have only one for a partition.
        self.registration = None;
        self.has_reported = false;
        self.registration = Some(watchers.watch_in_session(
            waiter,
            reader.isolation(),
            reader.awaits_commits,
            place,
        ));
    }
}

/// Memory of one partition: its state here, its entry in a half-full tree, and the replica's side of its registration.
const TRACKED_BYTES: usize = size_of::<TrackedPartition>() + 32 + 40;
