//! A recording of all changes ("effects") to a simulated disk. From it, the disk can be rebuilt as if the power had failed between
//! any two of them.

use std::sync::Arc;

use parking_lot::Mutex;

use super::effect::DiskEffect;
use super::handle::SimDisk;
use super::loss::LossPlan;
use super::state::DiskState;

/// The number of effects between two saved states of the disk. At most this many must be replayed to reach any point.
const CHECKPOINT_EFFECTS: usize = 128;

/// The recorded effects. The disk appends to them and recordings read them.
#[derive(Debug)]
pub(super) struct Tape {
    effects: Vec<DiskEffect>,
    /// The state before effect 0, 128, 256 and so on. Shares its pages with the live state.
    checkpoints: Vec<DiskState>,
}

impl Tape {
    pub(super) fn new(base: DiskState) -> Tape {
        Tape { effects: Vec::new(), checkpoints: vec![base] }
    }

    /// Appends an effect. `after` is the state with it applied.
    pub(super) fn push(&mut self, effect: DiskEffect, after: &DiskState) {
        self.effects.push(effect);
        if self.effects.len().is_multiple_of(CHECKPOINT_EFFECTS) {
            self.checkpoints.push(after.clone());
        }
    }
}

/// A handle of a recording. Each clone remembers its own position, so reading the effects in order
/// is cheap, also from several threads with a clone each.
pub struct Recording {
    tape: Arc<Mutex<Tape>>,
    /// The state before effect number `.0`.
    cursor: Mutex<Option<(usize, DiskState)>>,
}

impl Recording {
    pub(super) fn new(tape: Arc<Mutex<Tape>>) -> Recording {
        Recording { tape, cursor: Mutex::new(None) }
    }

    /// Number of effects so far.
    pub fn len(&self) -> usize {
        self.tape.lock().effects.len()
    }

    /// Whether there are no effects.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Describes effect number `index`; empty past the end.
    pub fn effect(&self, index: usize) -> String {
        self.tape.lock().effects.get(index).map(|effect| format!("{effect:?}")).unwrap_or_default()
    }

    /// Returns the disk that a restarted machine would find if the power had failed after the first
    /// `prefix` effects (or all of them, if there are fewer). `plan` decides which unsynced data is
    /// lost.
    pub fn state_at(&self, prefix: usize, plan: &LossPlan) -> SimDisk {
        let tape = self.tape.lock();
        let prefix = prefix.min(tape.effects.len());
        let mut cursor = self.cursor.lock();
        let (mut at, mut state) = match cursor.take() {
            Some((at, state)) if at <= prefix && prefix - at <= CHECKPOINT_EFFECTS => (at, state),
            _ => {
                let checkpoint = prefix / CHECKPOINT_EFFECTS;
                (checkpoint * CHECKPOINT_EFFECTS, tape.checkpoints[checkpoint].clone())
            }
        };
        while at < prefix {
            state.apply(&tape.effects[at]);
            at += 1;
        }
        let in_flight = tape.effects.get(prefix).filter(|_| plan.is_in_flight());
        let survivor = state.survivor(in_flight, plan);
        *cursor = Some((at, state));
        SimDisk::holding(survivor, prefix as u64)
    }
}

impl Clone for Recording {
    fn clone(&self) -> Recording {
        Recording::new(self.tape.clone())
    }
}

impl std::fmt::Debug for Recording {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recording").field("effects", &self.len()).finish()
    }
}
