//! The planner: runs one pass per goal, the most urgent first. No pass undoes an earlier one, or changes a partition's replication
//! factor.

use ottla_trees::CollectTree;

use crate::bytes::WeightBand;
use crate::model::ClusterModel;
use crate::moves::{
    BalancePlan, BalanceProblem, MoveReason, MovedPartitions, ProposedMove, RelievedDisks,
};
use crate::view::{BalanceView, PartitionView};
use crate::{bytes, directories, disks, leaders, replace, spread};

/// The goals of a plan. It always replaces the replicas of leaving and absent brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanGoals {
    pub relieves_disks: bool,
    /// Spreads replicas over racks and brokers, and leaders over brokers.
    pub spreads: bool,
    /// How far a broker's bytes may be from the mean, in percent.
    pub tolerance_percent: i64,
    /// Full disks that replicas are being moved off. The moves continue after such a disk has dropped below the usage at which it
    /// counts as full, until it reaches a lower target.
    pub relieved: RelievedDisks,
    /// Partitions that have been moved to even out bytes, and are not moved for that goal again. Plans are carried out in parts, so
    /// the next plan could otherwise undo half of a swap, again and again.
    pub already_moved: MovedPartitions,
}

impl PlanGoals {
    /// Notes a move for the next plans.
    pub fn note_begun(&mut self, begun: &ProposedMove) {
        if begun.reason == MoveReason::Bytes {
            self.already_moved.insert((begun.topic.clone(), begun.partition));
        }
    }
}

impl Default for PlanGoals {
    fn default() -> PlanGoals {
        let (relieved, already_moved) = Default::default();
        PlanGoals {
            relieves_disks: true,
            spreads: true,
            tolerance_percent: 10,
            relieved,
            already_moved,
        }
    }
}

/// All moves that balance the cluster.
pub fn plan(view: &BalanceView, goals: &PlanGoals) -> BalancePlan {
    let mut model = ClusterModel::new(view, &goals.relieved);
    let mut plan = plan_urgent_moves(&mut model, goals);
    name_peaks_as_cause(view, goals, &mut plan.hindrances);
    if goals.spreads {
        spread::over_racks(&mut model);
        spread::each_topic(&mut model);
        let band = WeightBand::of(&model, goals.tolerance_percent);
        bytes::even_out(&mut model, band, &goals.already_moved);
        bytes::even_counts(&mut model, band);
        directories::spread_each_topic(&mut model);
        leaders::by_number(&mut model);
        leaders::by_traffic(&mut model);
    }
    BalancePlan { moves: model.moves(), ..plan }
}

/// Runs the passes whose failure is a hindrance.
fn plan_urgent_moves(model: &mut ClusterModel<'_>, goals: &PlanGoals) -> BalancePlan {
    let mut plan = BalancePlan::default();
    replace::replace_all(model, &mut plan.hindrances);
    if goals.relieves_disks {
        disks::relieve_all(model, &mut plan);
    }
    plan
}

/// Rewrites the hindrances that a plan with the present sizes would not have. The operator sees free disks in that case, and the
/// advice to add another would mislead.
fn name_peaks_as_cause(view: &BalanceView, goals: &PlanGoals, hindrances: &mut [BalanceProblem]) {
    let is_below_peak = |one: &PartitionView| one.bytes() < one.peak_bytes;
    if hindrances.is_empty() || !view.topics.values().flatten().any(is_below_peak) {
        return;
    }
    let mut present = view.clone();
    present.topics.values_mut().flatten().for_each(|one| one.peak_bytes = 0);
    let plan = plan_urgent_moves(&mut ClusterModel::new(&present, &goals.relieved), goals);
    let remaining = plan.hindrances.collect_set();
    for one in hindrances.iter_mut().filter(|one| !remaining.contains(one)) {
        if let Some((cause, _fix)) = one.text.rsplit_once(". ") {
            one.text = format!("{cause}{AT_PEAK_SIZES}");
        }
    }
}

const AT_PEAK_SIZES: &str = ", because partitions count with the peak sizes that the controller remembers. There is room at their \
    present sizes. If the peaks will not return, set `ottla.balance=off`, so that `decommission` and `rebalance` plan without them";
