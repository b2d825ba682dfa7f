//! Handles the fetches of followers on the leader. A fetch tells the leader that the follower has all records below the fetch
//! offset on stable storage.

use ottla_plant::{Plant, planted};

use super::{Leader, LeaderAction};
use crate::progress::NO_BROKER_EPOCH;

/// A follower's fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerFetch {
    pub replica: i32,
    /// Epoch of the follower's broker (KIP-903); -1 if the request version has none.
    pub broker_epoch: i64,
    /// The broker is registered with this epoch and may be in an ISR.
    pub is_eligible: bool,
    /// All records below this offset are on the follower's stable storage.
    pub offset: i64,
    pub log_start: i64,
    pub gaps: Option<FollowerGaps>,
    /// The leader has deleted the records below this offset.
    pub deleted_to: i64,
    /// End of the leader's log when it was read for this fetch.
    pub log_end: i64,
}

/// What a follower reports about gaps in its log: ranges of offsets whose segment files are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerGaps {
    /// The offset below which the follower has really deleted records. A gap at the front of its log does not raise this offset,
    /// because the missing files may be restored.
    pub deleted_to: i64,
    /// The first offset after the last gap in the follower's log.
    pub end: i64,
}

/// Decision on a fetch before it is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FetchVerdict {
    Serve,
    /// The sender is not a replica of the partition.
    NotAReplica,
    /// The fetch is from an earlier registration of the broker.
    Stale,
}

impl Leader {
    /// Decides whether a broker's fetch is served. A fetch that is not served changes nothing here.
    pub fn judge(&self, replica: i32, broker_epoch: i64) -> FetchVerdict {
        match self.followers.iter().find(|follower| follower.id == replica) {
            None => FetchVerdict::NotAReplica,
            Some(known)
                if (0..known.broker_epoch).contains(&broker_epoch)
                    && !planted(Plant::StrangerFollows) =>
            {
                FetchVerdict::Stale
            }
            Some(_) => FetchVerdict::Serve,
        }
    }

    /// Notes that the leader has deleted the records below `deleted_to`, so that a follower that still has them cannot join the
    /// ISR. Call it before a tick or a slow-replica check, because both add followers to the ISR based on their last fetch.
    pub fn note_deleted(&mut self, deleted_to: i64) {
        for follower in &mut self.followers {
            follower.has_valid_start &= !(0..deleted_to).contains(&follower.deleted_to);
        }
    }

    pub(super) fn fetched(
        &mut self,
        now_ms: i64,
        fetch: &FollowerFetch,
        out: &mut Vec<LeaderAction>,
    ) {
        if self.judge(fetch.replica, fetch.broker_epoch) != FetchVerdict::Serve {
            return;
        }
        self.log_end = self.log_end.max(fetch.log_end);
        // A fetch offset above the leader's log end means that the logs diverge, so it is no progress.
        if fetch.offset > self.log_end {
            return;
        }
        let found = self.followers.iter_mut().find(|follower| follower.id == fetch.replica);
        let follower = found.expect("`judge` found the replica");
        if ![NO_BROKER_EPOCH, fetch.broker_epoch].contains(&follower.broker_epoch) {
            follower.interrupt();
        }
        follower.broker_epoch = fetch.broker_epoch;
        (follower.is_eligible, follower.is_removed) =
            (fetch.is_eligible && !follower.is_inactive, false);
        follower.deleted_to = fetch.gaps.map_or(fetch.log_start, |gaps| gaps.deleted_to);
        // A follower that does not report its log start offset is assumed to have a valid one.
        follower.has_valid_start = fetch.log_start < 0
            || fetch.deleted_to <= follower.deleted_to && fetch.log_start <= fetch.offset;
        let gapless_from = fetch.gaps.map_or(fetch.log_start, |gaps| gaps.end.max(fetch.log_start));
        follower.note(fetch.offset, gapless_from, fetch.log_end, now_ms);
        self.expand(now_ms, fetch.replica, out);
    }
}
