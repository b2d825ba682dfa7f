//! Runs the passes in the order of their goals. No pass undoes an earlier one, or changes the number of replicas.

use crate::board::PlanBoard;
use crate::bytes::WeightBand;
use crate::moves::{BalancePlan, MoveReason, ProposedMove, RelievedDisks, RestingPartitions};
use crate::view::BalanceView;
use crate::{bytes, directories, disks, leaders, replace, spread};

/// The goals of a plan. It always replaces the replicas of leaving and absent brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanGoals {
    pub relieves_disks: bool,
    /// Spreads replicas over racks and brokers, and leaders over brokers.
    pub spreads: bool,
    /// The distance from the mean bytes that a broker may have.
    pub tolerance_percent: i64,
    /// Disks whose relief has begun. It goes on below the share at which it began.
    pub relieved: RelievedDisks,
    /// Partitions that have been copied for bytes, and are not copied for them again. Plans are carried out in parts, and
    /// the next plan could otherwise take half of an exchange back, for ever.
    pub resting: RestingPartitions,
}

impl PlanGoals {
    /// Notes a move for the next plans.
    pub fn note_begun(&mut self, begun: &ProposedMove) {
        if begun.reason == MoveReason::Bytes {
            self.resting.insert((begun.topic.clone(), begun.partition));
        }
    }
}

impl Default for PlanGoals {
    fn default() -> PlanGoals {
        let (relieved, resting) = Default::default();
        PlanGoals { relieves_disks: true, spreads: true, tolerance_percent: 10, relieved, resting }
    }
}

/// All moves that balance the cluster.
pub fn plan(view: &BalanceView, goals: &PlanGoals) -> BalancePlan {
    let (mut board, mut plan) = (PlanBoard::new(view, &goals.relieved), BalancePlan::default());
    replace::replace_all(&mut board, &mut plan.hindrances);
    if goals.relieves_disks {
        disks::relieve_all(&mut board, &mut plan);
    }
    if goals.spreads {
        spread::over_racks(&mut board);
        spread::each_topic(&mut board);
        let band = WeightBand::of(&board, goals.tolerance_percent);
        bytes::even_out(&mut board, band, &goals.resting);
        bytes::even_counts(&mut board, band);
        directories::spread_each_topic(&mut board);
        leaders::by_number(&mut board);
        leaders::by_traffic(&mut board);
    }
    BalancePlan { moves: board.moves(), ..plan }
}
