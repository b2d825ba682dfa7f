//! What a request has written to the directories of a node, and the wait until all of it is durable.

use ottla_env::Env;

use super::DataDirs;
use crate::fault::Failed;
use crate::options::{Appended, DirIndex};

/// A write-ahead log position for each data directory that a request wrote to. The request's writes are durable once every
/// directory is durable up to its position.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WalPositions {
    /// The position in the first directory. Most nodes have no other.
    first: u64,
    others: Vec<(DirIndex, u64)>,
    /// See [`Appended::sync_round`].
    sync_rounds: Vec<(DirIndex, u64)>,
}

impl WalPositions {
    /// Raises the position of directory `dir` to at least `lsn`.
    #[inline]
    pub fn raise(&mut self, dir: DirIndex, lsn: u64) {
        if dir.is_first() {
            self.first = self.first.max(lsn);
            return;
        }
        raise_among(&mut self.others, dir, lsn);
    }

    /// Adds an append, with the sync that its topic's `flush.messages` asks for.
    #[inline]
    pub fn add(&mut self, appended: &Appended) {
        self.raise(appended.dir_index, appended.lsn);
        self.raise_sync_round(appended.dir_index, appended.sync_round);
    }

    /// Adds a round of syncs in directory `dir`. Round 0 is none.
    #[inline]
    pub fn raise_sync_round(&mut self, dir: DirIndex, round: u64) {
        if round > 0 {
            raise_among(&mut self.sync_rounds, dir, round);
        }
    }

    #[inline]
    pub(super) fn positions(&self) -> impl Iterator<Item = (DirIndex, u64)> {
        std::iter::once((DirIndex::FIRST, self.first)).chain(self.others.iter().copied())
    }
}

impl<E: Env> DataDirs<E> {
    /// Whether each directory is durable up to its position in `mark`.
    pub fn is_durable(&self, mark: &WalPositions) -> bool {
        let is_synced = |&(dir, round)| self.at(dir).sync_progress().rounds_done >= round;
        mark.positions().all(|(dir, lsn)| lsn <= self.at(dir).durable())
            && mark.sync_rounds.iter().all(is_synced)
    }

    /// Whether a directory has failed before it reached its position in `mark`, so that those entries can never become durable.
    pub fn has_lost(&self, mark: &WalPositions) -> bool {
        let is_lost = |(dir, lsn): (DirIndex, u64)| {
            let dir = self.at(dir);
            lsn > dir.durable() && dir.failed().is_some()
        };
        let is_never_synced = |&(dir, round)| {
            let progress = self.at(dir).sync_progress();
            progress.has_ended && progress.rounds_done < round
        };
        mark.positions().any(is_lost) || mark.sync_rounds.iter().any(is_never_synced)
    }

    /// Waits until each directory is durable up to its position in `mark`.
    ///
    /// # Errors
    /// If one of the directories goes offline first.
    pub async fn wait_durable(&self, mark: &WalPositions) -> Result<(), Failed> {
        let mut outcome = Ok(());
        for (dir, lsn) in mark.positions() {
            outcome = self.at(dir).wait_durable(lsn).await.and(outcome);
        }
        for &(dir, round) in &mark.sync_rounds {
            outcome = Box::pin(self.at(dir).wait_synced(round)).await.and(outcome);
        }
        outcome
    }
}

fn raise_among(list: &mut Vec<(DirIndex, u64)>, dir: DirIndex, value: u64) {
    match list.iter_mut().find(|(other, _)| *other == dir) {
        Some((_, known)) => *known = value.max(*known),
        None => list.push((dir, value)),
    }
}
