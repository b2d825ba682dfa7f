//! Decides whether a voter with an empty metadata directory may take part in elections. Such a voter may
//! have voted before: a disk that is not mounted looks like a new one. Its vote could then elect a leader
//! that lacks committed records. So it asks all other voters about their logs, and decides by the table at
//! [`BootstrapDecision`].

use std::collections::{BTreeMap, BTreeSet};

use crate::replica::NodeId;

/// What this voter knows about the metadata log of another voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum VoterLogState {
    /// The voter does not answer.
    Silent,
    /// The log has no record.
    Empty,
    Kept,
}

/// The decision for a voter with an empty metadata directory. A voter is "given up" if the operator has told the quorum to start
/// without it (`--begin-without`).
///
/// | the other voters | outlook |
/// |--|--|
/// | all are empty, or silent and given up | `Found` |
/// | some have records; all the rest, and this voter, are given up | `Restore` |
/// | any other case | `Wait` |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BootstrapDecision {
    /// No voter has records, so none can be lost. This voter takes part in the elections of a new quorum.
    Found,
    /// The operator has given up all voters that lost their data. This voter may vote for one that still has records.
    Restore,
    /// This voter waits for a leader and fetches the log from it.
    Wait,
}

/// Decides by the table above. `others` has the log state of each other voter, and whether it is given up.
pub fn outlook(
    others: impl Iterator<Item = (VoterLogState, bool)> + Clone,
    is_given_up: bool,
) -> BootstrapDecision {
    let remembers = others.clone().any(|(memory, _)| memory == VoterLogState::Kept);
    let allows_founding = |(memory, given_up): (VoterLogState, bool)| match memory {
        VoterLogState::Silent => given_up,
        VoterLogState::Empty => given_up || !remembers,
        VoterLogState::Kept => true,
    };
    match others.clone().all(allows_founding) {
        true if !remembers => BootstrapDecision::Found,
        true if is_given_up => BootstrapDecision::Restore,
        _ => BootstrapDecision::Wait,
    }
}

/// All voters, including this one, grouped by the state of their logs. It is used to explain why the quorum has no leader.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VoterLogs {
    pub silent: Vec<NodeId>,
    pub empty: Vec<NodeId>,
    pub kept: Vec<NodeId>,
}

/// The last report of another voter.
#[derive(Debug, Clone, Copy)]
struct VoterReport {
    is_empty: bool,
    /// The time since which all reports of this voter have given the same log state.
    since_ms: i64,
    /// The time at which the last answered probe was sent. A probe is a pre-vote that asks whether a voter's log is empty.
    asked_ms: i64,
    reported_ms: i64,
}

/// The latest reports of the other voters.
#[derive(Debug, Clone)]
pub(crate) struct VoterReports {
    given_up: BTreeSet<NodeId>,
    asked_ms: BTreeMap<NodeId, i64>,
    reports: BTreeMap<NodeId, VoterReport>,
    /// Voters that cannot be probed, because they lack pre-votes (KIP-996). Their own Vote requests are used instead.
    without_pre_vote: BTreeSet<NodeId>,
    /// A voter that has not reported for this long counts as not responding (`VoterLogState::Silent`).
    silence_ms: i64,
}

impl VoterReports {
    pub(crate) fn new(given_up: BTreeSet<NodeId>, silence_ms: i64) -> Self {
        let asked_ms = BTreeMap::new();
        let reports = BTreeMap::new();
        Self { given_up, asked_ms, reports, without_pre_vote: BTreeSet::new(), silence_ms }
    }

    pub(crate) fn is_given_up(&self, id: NodeId) -> bool {
        self.given_up.contains(&id)
    }

    pub(crate) fn asked(&mut self, id: NodeId, now_ms: i64) {
        self.asked_ms.insert(id, now_ms);
    }

    pub(crate) fn probe_unsupported(&mut self, id: NodeId) {
        self.without_pre_vote.insert(id);
    }

    /// Records a voter's response to the probe of whether its log is empty.
    pub(crate) fn answered(&mut self, id: NodeId, is_empty: bool, now_ms: i64) {
        let asked_ms = self.asked_ms.get(&id).copied().unwrap_or(i64::MIN);
        self.note(id, is_empty, asked_ms, now_ms);
    }

    /// Records whether a voter's log is empty, according to its own Vote request. The request may have been delayed for long, so it
    /// counts as a fresh response only if the voter cannot be probed.
    pub(crate) fn vote_requested_by(&mut self, id: NodeId, is_empty: bool, now_ms: i64) {
        let known = self.reports.get(&id).map_or(i64::MIN, |report| report.asked_ms);
        let asked_ms = if self.without_pre_vote.contains(&id) { now_ms } else { known };
        self.note(id, is_empty, asked_ms, now_ms);
    }

    fn note(&mut self, id: NodeId, is_empty: bool, asked_ms: i64, now_ms: i64) {
        let before = self.reports.get(&id).filter(|report| {
            report.is_empty == is_empty && now_ms - report.reported_ms < self.silence_ms
        });
        let since_ms = before.map_or(now_ms, |report| report.since_ms);
        self.reports.insert(id, VoterReport { is_empty, since_ms, asked_ms, reported_ms: now_ms });
    }

    pub(crate) fn memory(&self, id: NodeId, now_ms: i64) -> VoterLogState {
        match self.reports.get(&id) {
            Some(report) if now_ms - report.reported_ms < self.silence_ms => {
                if report.is_empty {
                    VoterLogState::Empty
                } else {
                    VoterLogState::Kept
                }
            }
            _ => VoterLogState::Silent,
        }
    }

    /// Decides for voter `me`, which has an empty directory. Another voter may have restarted with its disk
    /// since it reported an empty log. So this returns [`BootstrapDecision::Found`] only if all logs were empty at
    /// one moment.
    pub(crate) fn outlook(
        &self,
        me: NodeId,
        voters: &BTreeSet<NodeId>,
        now_ms: i64,
    ) -> BootstrapDecision {
        let others = voters.iter().copied().filter(|id| *id != me);
        let reporting =
            others.clone().filter(|id| self.memory(*id, now_ms) != VoterLogState::Silent);
        let reports = || reporting.clone().filter_map(|id| self.reports.get(&id));
        let last_since_ms = reports().map(|report| report.since_ms).max();
        let first_asked_ms = reports().map(|report| report.asked_ms).min();
        let memories = others.clone().map(|id| (self.memory(id, now_ms), self.is_given_up(id)));
        match outlook(memories, self.is_given_up(me)) {
            BootstrapDecision::Found if last_since_ms > first_asked_ms => BootstrapDecision::Wait,
            outlook => outlook,
        }
    }
}

#[cfg(test)]
mod tests;
