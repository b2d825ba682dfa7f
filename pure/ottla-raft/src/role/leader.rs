//! State of a leader: the progress of the replicas, the high watermark, and whether a majority still
//! fetches from it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_plant::{Plant, planted};

use crate::action::RaftToken;
use crate::message::QuorumFetch;
use crate::replica::{NodeId, ReplicaKey};
use crate::voters::{Voter, VoterSet};

/// An observer that has not fetched for this long is forgotten (Kafka's observer session).
const OBSERVER_SILENCE_MS: i64 = 300_000;
/// A replica may become a voter if it was caught up within this time (Kafka's limit of an hour).
const CAUGHT_UP_MS: i64 = 3_600_000;
/// Limit of remembered observers. Above it, the one whose last fetch is oldest is forgotten.
const OBSERVERS_MAX: usize = 10_000;

/// Progress of another replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The replica has all records below this offset on stable storage. `None` until it fetches in this
    /// epoch.
    pub end: Option<i64>,
    pub last_fetch_ms: Option<i64>,
    /// The last time at which the replica had the leader's whole log.
    pub caught_up_ms: Option<i64>,
    /// End of the leader's log at the replica's last fetch.
    leader_end: i64,
}

impl ReplicaProgress {
    /// Records a fetch from `offset`. As in Kafka, a replica that has reached the log end offset that the leader had at its
    /// previous fetch counts as caught up at the time of that fetch.
    fn fetched(&mut self, offset: i64, leader_end: i64, now_ms: i64) {
        if offset >= leader_end {
            self.caught_up_ms = Some(now_ms).max(self.caught_up_ms);
        } else if self.leader_end > 0 && offset >= self.leader_end {
            self.caught_up_ms = self.last_fetch_ms.max(self.caught_up_ms);
        }
        self.end = Some(offset);
        self.last_fetch_ms = Some(now_ms);
        self.leader_end = leader_end;
    }
}

/// Progress of all replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuorumProgress {
    pub voters: BTreeMap<ReplicaKey, ReplicaProgress>,
    pub observers: BTreeMap<ReplicaKey, ReplicaProgress>,
}

/// A fetch whose response is delayed, because the leader has nothing new to send.
#[derive(Debug, Clone)]
pub(crate) struct DelayedFetch {
    pub(crate) token: RaftToken,
    pub(crate) fetch: QuorumFetch,
    pub(crate) due_ms: i64,
}

#[derive(Debug, Clone)]
pub(crate) struct LeaderRole {
    me: ReplicaKey,
    /// Offset of this epoch's first record.
    epoch_start: i64,
    pub(crate) high_watermark: Option<i64>,
    voters: BTreeMap<ReplicaKey, ReplicaProgress>,
    observers: BTreeMap<ReplicaKey, ReplicaProgress>,
    /// Voters that have fetched since the check-quorum timer was last reset.
    contacted: BTreeSet<ReplicaKey>,
    pub(crate) check_quorum_due_ms: i64,
    pub(crate) begin_quorum_due_ms: i64,
    /// The fetches that wait for new records. If a replica has too many of them, the leader answers its oldest one at once.
    pub(crate) delayed: BTreeMap<(ReplicaKey, RaftToken), DelayedFetch>,
    /// The request for the latest change of the voters, until that change is committed.
    pub(crate) changing: Option<RaftToken>,
    /// The directory ids, endpoints and versions that the voters have reported with UpdateRaftVoter. They are kept here while only
    /// the configuration names the voters (`kraft.version` 0).
    pub(crate) reported: BTreeMap<NodeId, Voter>,
}

impl LeaderRole {
    pub(crate) fn new(
        me: ReplicaKey,
        epoch_start: i64,
        voters: &VoterSet,
        now_ms: i64,
        check_quorum_ms: i64,
    ) -> Self {
        let mut leader = Self {
            me,
            epoch_start,
            high_watermark: None,
            voters: BTreeMap::new(),
            observers: BTreeMap::new(),
            contacted: BTreeSet::new(),
            check_quorum_due_ms: now_ms + check_quorum_ms,
            begin_quorum_due_ms: now_ms,
            delayed: BTreeMap::new(),
            changing: None,
            reported: BTreeMap::new(),
        };
        leader.set_voters(voters);
        leader
    }

    /// Replaces the voter set and keeps the progress of the remaining voters.
    pub(crate) fn set_voters(&mut self, voters: &VoterSet) {
        let mut known = std::mem::take(&mut self.voters);
        for voter in voters.iter() {
            let observed = self.observers.get(&voter.key).cloned();
            let progress = known.remove(&voter.key).or(observed).unwrap_or_default();
            self.voters.insert(voter.key, progress);
        }
        self.contacted.retain(|key| self.voters.contains_key(key));
        // A removed voter may continue as an observer, and an added one was an observer.
        self.observers.extend(known);
        let me = self.me;
        let voters = &self.voters;
        self.observers.retain(|key, _| *key != me && !voters.contains_key(key));
    }

    /// Replaces the voters by the same nodes with their directory ids. Their progress is unknown until
    /// their next fetch.
    pub(crate) fn set_voters_with_directories(&mut self, voters: &VoterSet) {
        self.voters.clear();
        self.set_voters(voters);
    }

    /// The voter that `replica` stands for. Directory ids are compared only if both are known.
    fn voter(&self, replica: &ReplicaKey) -> Option<ReplicaKey> {
        self.voters.keys().find(|voter| replica.is_meant_by(voter)).copied()
    }

    /// Records a fetch from `offset`: `replica` has all records below it. `leader_end` is the end of the
    /// leader's own log.
    pub(crate) fn fetched(
        &mut self,
        replica: &ReplicaKey,
        offset: i64,
        leader_end: i64,
        now_ms: i64,
    ) {
        let progress = match self.voter(replica) {
            Some(voter) => self.voters.entry(voter).or_default(),
            // Tools fetch without an id.
            None if replica.id.0 < 0 => return,
            None => self.observers.entry(*replica).or_default(),
        };
        progress.fetched(offset, leader_end, now_ms);
        self.forget_observers(now_ms);
    }

    fn forget_observers(&mut self, now_ms: i64) {
        let is_recent = |last_ms: i64| now_ms - last_ms < OBSERVER_SILENCE_MS;
        self.observers.retain(|_, observer| observer.last_fetch_ms.is_some_and(is_recent));
        while self.observers.len() > OBSERVERS_MAX {
            let oldest = self.observers.iter().min_by_key(|(_, observer)| observer.last_fetch_ms);
            let Some(oldest) = oldest.map(|(key, _)| *key) else { break };
            self.observers.remove(&oldest);
        }
    }

    /// Voters and observers. The leader itself is among the voters, with its whole log.
    pub(crate) fn replicas(&self, end: i64, now_ms: i64) -> QuorumProgress {
        let mut voters = self.voters.clone();
        if let Some(mine) = self.voter(&self.me)
            && let Some(progress) = voters.get_mut(&mine)
        {
            progress.fetched(end, end, now_ms);
        }
        QuorumProgress { voters, observers: self.observers.clone() }
    }

    /// Whether an observer was caught up recently. Only such an observer may become a voter, because a lagging voter would delay
    /// commits.
    pub(crate) fn is_caught_up(&self, replica: &ReplicaKey, now_ms: i64) -> bool {
        let observer = self.observers.get(replica);
        let caught_up_ms = observer.and_then(|observer| observer.caught_up_ms);
        caught_up_ms.is_some_and(|at_ms| now_ms - at_ms < CAUGHT_UP_MS)
    }

    pub(crate) fn epoch_start(&self) -> i64 {
        self.epoch_start
    }

    /// Records that a voter fetches. Once a majority has done so, the check-quorum timer starts again.
    pub(crate) fn record_contact(
        &mut self,
        replica: &ReplicaKey,
        now_ms: i64,
        check_quorum_ms: i64,
    ) {
        let Some(voter) = self.voter(replica) else { return };
        self.contacted.insert(voter);
        let mine = usize::from(self.voter(&self.me).is_some());
        if self.contacted.len() + mine > self.voters.len() / 2 {
            self.contacted.clear();
            self.check_quorum_due_ms = now_ms + check_quorum_ms;
        }
    }

    /// Computes the offset that a majority has on stable storage; the leader itself has its log up to
    /// `durable`. Returns the high watermark if it moved. It never decreases, and only moves once it covers
    /// a record of this epoch (Raft §5.4.2).
    pub(crate) fn advance(&mut self, durable: i64) -> Option<i64> {
        let mine = self.voter(&self.me);
        let end = |(key, progress): (&ReplicaKey, &ReplicaProgress)| {
            if Some(*key) == mine { Some(durable) } else { progress.end }
        };
        let mut ends: Vec<Option<i64>> = self.voters.iter().map(end).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let of_majority = ends.get(ends.len() / 2).copied().flatten()?;
        let moved = (of_majority > self.epoch_start || planted(Plant::OldEpochCommitted))
            && self.high_watermark.is_none_or(|known| known < of_majority);
        if !moved {
            return None;
        }
        self.high_watermark = Some(of_majority);
        self.high_watermark
    }

    /// Voters that have not fetched for `silence_ms`. They may not know the leader.
    pub(crate) fn silent_voters(&self, now_ms: i64, silence_ms: i64) -> Vec<ReplicaKey> {
        let silent = |progress: &ReplicaProgress| {
            progress.last_fetch_ms.is_none_or(|last| now_ms - last >= silence_ms)
        };
        let mine = self.voter(&self.me);
        let others = self.voters.iter().filter(|(key, _)| Some(**key) != mine);
        others.filter(|(_, progress)| silent(progress)).map(|(key, _)| *key).collect()
    }

    /// The other voters, the most complete log first.
    pub(crate) fn successors(&self) -> Vec<ReplicaKey> {
        let mine = self.voter(&self.me);
        let mut others: Vec<_> =
            self.voters.iter().filter(|(key, _)| Some(**key) != mine).collect();
        others.sort_by_key(|(_, progress)| std::cmp::Reverse(progress.end));
        others.into_iter().map(|(key, _)| *key).collect()
    }

    /// Whether this leader is the only voter.
    pub(crate) fn is_alone(&self) -> bool {
        self.voters.len() == 1 && self.voter(&self.me).is_some()
    }

    pub(crate) fn due_ms(&self) -> i64 {
        let delayed = self.delayed.values().map(|delayed| delayed.due_ms).min().unwrap_or(i64::MAX);
        if self.is_alone() {
            return delayed;
        }
        delayed.min(self.check_quorum_due_ms).min(self.begin_quorum_due_ms)
    }
}
