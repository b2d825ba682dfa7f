//! What one partition still owes to `flush.messages` and `flush.ms` (`flush=none`).

use std::collections::VecDeque;

use ottla_env::MonoTime;

use crate::lazy::Empty;

/// The syncs that a partition has asked for. Only a log with one of these settings allocates it.
#[derive(Default)]
pub(crate) struct PendingSyncs {
    /// The records since the last sync that `flush.messages` has asked for.
    pub(crate) messages: i64,
    /// When the next sync for `flush.ms` begins.
    pub(crate) due: Option<MonoTime>,
    /// The rounds of syncs that have not ended, each with the first offset that waits for it. There are at most two: the running
    /// round and the next.
    pub(crate) rounds: VecDeque<(u64, i64)>,
}

impl Empty for PendingSyncs {
    const EMPTY: &'static PendingSyncs =
        &PendingSyncs { messages: 0, due: None, rounds: VecDeque::new() };
}

impl PendingSyncs {
    /// The round that the newest record waits for, or 0.
    #[inline]
    pub(crate) fn last_round(&self) -> u64 {
        self.rounds.back().map_or(0, |(round, _)| *round)
    }

    #[inline]
    pub(super) fn first_waiting_offset(&self) -> i64 {
        self.rounds.front().map_or(i64::MAX, |(_, offset)| *offset)
    }
}
