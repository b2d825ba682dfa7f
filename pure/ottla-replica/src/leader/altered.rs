//! Handles the controller's AlterPartition response to an ISR that the leader has proposed.

use ottla_plant::{Plant, planted};

use super::{Leader, LeaderAction};

/// Delay before a proposal is sent again.
const RETRY_MS: i64 = 500;
/// A proposal without a response may still be in flight for this long, and then take effect. This is longer than the
/// request timeout of the sender.
const IN_FLIGHT_MAX_MS: i64 = 10_000;

/// Response to one proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Altered<'a> {
    /// Epochs of the proposal.
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    pub outcome: AlterOutcome<'a>,
}

/// The controller's decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AlterOutcome<'a> {
    /// The controller stored this state.
    Stored { leader_epoch: i32, partition_epoch: i32, isr: &'a [i32] },
    /// The proposal will not take effect, because one of its replicas is not allowed in the ISR (INELIGIBLE_REPLICA), or because
    /// the controller did not process the request. The leader drops the proposal.
    Refused,
    /// The controller has another state of the partition (a fenced leader, an invalid update version), or its decision
    /// is unknown. The proposal stays pending, because it may have taken effect already.
    Unknown,
}

impl Leader {
    pub(super) fn altered(
        &mut self,
        now_ms: i64,
        altered: &Altered<'_>,
        out: &mut Vec<LeaderAction>,
    ) {
        let is_ours = altered.leader_epoch == self.leader_epoch
            && altered.partition_epoch == self.partition_epoch;
        if !is_ours || !self.isr.is_pending() {
            return;
        }
        match altered.outcome {
            AlterOutcome::Stored { leader_epoch, partition_epoch, isr } => {
                // A new state takes effect only when it arrives in the metadata, because this response may overtake a change of
                // `min.insync.replicas`. The proposal stays pending until then.
                if (leader_epoch, partition_epoch) == (self.leader_epoch, self.partition_epoch) {
                    self.install(isr, out);
                }
            }
            // An earlier request with this proposal may still be in flight, and may succeed once the rejected replica is eligible
            // again. So the proposed members must stay in the maximal ISR.
            AlterOutcome::Refused
                if now_ms < self.in_flight_until_ms && !planted(Plant::RefusalBelieved) =>
            {
                self.retry_at(now_ms.saturating_add(RETRY_MS));
            }
            AlterOutcome::Refused => {
                self.isr.pending = None;
                self.no_growth_until_ms = now_ms.saturating_add(RETRY_MS);
            }
            AlterOutcome::Unknown => {
                self.in_flight_until_ms = now_ms.saturating_add(IN_FLIGHT_MAX_MS);
                self.retry_at(now_ms.saturating_add(RETRY_MS));
            }
        }
    }

    fn retry_at(&mut self, at_ms: i64) {
        if let Some(pending) = &mut self.isr.pending {
            pending.retry_at_ms = Some(at_ms);
        }
    }
}
