//! Decides which replicas join or leave the ISR, and proposes this to the controller. At most one proposal is pending.

use ottla_plant::{Plant, planted};
use smallvec::SmallVec;

use super::{Leader, LeaderAction, PartitionState, Proposal};
use crate::isr::{IsrMember, PendingIsr, ReplicaIds};
use crate::progress::UNKNOWN;

impl Leader {
    /// Proposes a follower that may join the ISR.
    pub(super) fn expand(&mut self, now_ms: i64, id: i32, out: &mut Vec<LeaderAction>) {
        let must_wait = now_ms < self.no_growth_until_ms;
        let never = planted(Plant::IsrNeverGrows);
        if self.isr.is_pending() || must_wait || never || self.isr.committed.contains(&id) {
            return;
        }
        let follower = self.followers.iter().find(|follower| follower.id == id);
        if !self.may_join(id) || !follower.is_some_and(|follower| self.may_return(follower)) {
            return;
        }
        let mut members = self.isr.committed.clone();
        members.push(id);
        self.propose(&members, None, out);
    }

    /// Whether a follower may join the ISR. It must have reached both `replicated_end` and the start of this leader epoch, because
    /// every committed record is below one of the two.
    fn may_join(&self, id: i32) -> bool {
        self.followers.iter().find(|follower| follower.id == id).is_some_and(|follower| {
            let has_committed = follower.end >= self.replicated_end.max(self.epoch_start)
                || planted(Plant::JoinsBehind);
            follower.is_eligible
                && follower.has_valid_start
                && follower.end != UNKNOWN
                && has_committed
        })
    }

    /// Sends a pending proposal again if it is due. Otherwise removes lagging followers, or adds those that have caught
    /// up.
    pub(super) fn tick(&mut self, now_ms: i64, out: &mut Vec<LeaderAction>) {
        if let Some(pending) = &self.isr.pending {
            if pending.retry_at_ms.is_some_and(|again| again <= now_ms) {
                let members: ReplicaIds = pending.members.iter().map(|member| member.id).collect();
                self.propose(&members, None, out);
            }
            return;
        }
        let lags = |id: &i32| {
            self.followers.iter().any(|follower| {
                follower.id == *id
                    && !follower.is_caught_up(self.log_end, now_ms, self.settings.lag_max_ms)
            })
        };
        let kept: ReplicaIds = self.isr.committed.iter().copied().filter(|id| !lags(id)).collect();
        if kept.len() < self.isr.committed.len() {
            self.propose(&kept, None, out);
            return;
        }
        // A follower may have caught up while no proposal was possible, so all of them are checked.
        let ids: ReplicaIds = self.followers.iter().map(|follower| follower.id).collect();
        for id in ids {
            let caught_up = self.followers.iter().any(|follower| {
                follower.id == id
                    && follower.is_caught_up(self.log_end, now_ms, self.settings.lag_max_ms)
            });
            if caught_up {
                self.expand(now_ms, id, out);
            }
        }
    }

    /// Applies a newer state from the controller. Older states are ignored.
    pub(super) fn changed(
        &mut self,
        now_ms: i64,
        state: &PartitionState<'_>,
        out: &mut Vec<LeaderAction>,
    ) {
        assert_eq!(
            state.leader_epoch, self.leader_epoch,
            "a new leader epoch needs a new leader machine"
        );
        if state.partition_epoch > self.partition_epoch {
            self.partition_epoch = state.partition_epoch;
            // The partition epoch has changed, so no earlier proposal can take effect.
            self.install(state.isr, out);
        }
        self.assign(state.replicas, now_ms);
    }

    /// Applies the ISR that the controller stored.
    pub(super) fn install(&mut self, isr: &[i32], out: &mut Vec<LeaderAction>) {
        self.isr.pending = None;
        self.in_flight_until_ms = i64::MIN;
        if self.isr.committed.as_slice() != isr {
            // A replica that the controller removed from the ISR is not proposed again before its next fetch.
            for follower in &mut self.followers {
                if self.isr.committed.contains(&follower.id) && !isr.contains(&follower.id) {
                    (follower.is_eligible, follower.is_removed) = (false, true);
                } else if !self.isr.committed.contains(&follower.id) && isr.contains(&follower.id) {
                    follower.is_held_back = false;
                    follower.catch_up = None;
                }
            }
            self.isr.committed = ReplicaIds::from(isr);
            out.push(LeaderAction::IsrChanged);
        }
    }

    pub(super) fn propose(
        &mut self,
        ids: &[i32],
        successor: Option<i32>,
        out: &mut Vec<LeaderAction>,
    ) {
        let members: SmallVec<IsrMember, 5> = ids.iter().map(|id| self.member(*id)).collect();
        // The committed ISR comes from the controller. If it lacks the leader, the controller rejects the proposal.
        assert!(
            ids.contains(&self.node_id) || !self.isr.committed.contains(&self.node_id),
            "a leader never proposes to remove itself from the ISR"
        );
        self.isr.pending = Some(PendingIsr { members: members.clone(), retry_at_ms: None });
        out.push(LeaderAction::AlterPartition(Proposal {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: members,
            successor,
        }));
    }

    fn member(&self, id: i32) -> IsrMember {
        if id == self.node_id {
            return IsrMember { id, broker_epoch: self.broker_epoch };
        }
        // A repeated proposal keeps the broker epoch with which the follower caught up. If the broker has registered again since,
        // it may have an empty disk, and the controller must be able to reject it (KIP-903).
        let mut proposed = self.isr.pending.iter().flat_map(|pending| &pending.members);
        if let Some(joining) = proposed.find(|member| member.id == id)
            && !self.isr.committed.contains(&id)
            && !self.may_join(id)
        {
            return *joining;
        }
        let follower = self.followers.iter().find(|follower| follower.id == id);
        follower.map_or(IsrMember::bare(id), |follower| IsrMember {
            id,
            broker_epoch: follower.broker_epoch,
        })
    }
}
