//! `Balancer`: decides which moves of a plan begin, and when. Its state only serves to delay moves and to report their reasons, so
//! none of it is stored. A new controller begins with an empty state, and all waiting times start again.

use std::collections::BTreeMap;

use ottla_protocol::Str;
use ottla_trees::IndirectSort;

use crate::history::BalanceHistory;
use crate::load::LoadNotes;
use crate::moves::{BalancePlan, MoveReason, ProposedMove};
use crate::planner::{PlanGoals, plan};
use crate::report::{BalanceReport, ROWS_MAX, ReportedMove};
use crate::view::BalanceView;

mod admission;
mod history;
mod presence;

use history::LoadHistory;
use presence::BrokerPresence;

/// After a broker has started, the balancer waits this many of its intervals before it spreads replicas. The next constant is the
/// number of intervals for which bytes or traffic must stay uneven before anything moves.
const SETTLE_INTERVALS: i64 = 5;
const WAIT_INTERVALS: i64 = 10;
/// Once moves have begun, they continue until each broker is within this percentage of the mean bytes. It is tighter than the
/// normal tolerance, so that a small change does not start them again.
const BUSY_TOLERANCE_PERCENT: i64 = 8;
/// The minimum time that the balancer allows a disk to free the space of a removed replica.
const FREEING_MS_MIN: i64 = 10_000;

/// The balancer's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalancerSettings {
    /// False if the balancer only proposes moves, and begins none.
    pub acts: bool,
    pub interval_ms: i64,
    pub absent_ms: i64,
}

/// The decisions of one round, in which the balancer makes one plan and chooses the moves that begin now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BalanceRound {
    pub begin: Vec<ProposedMove>,
    /// Moves of this balancer whose new replica cannot catch up.
    pub cancel: Vec<ProposedMove>,
    /// Moves are under way, and more may follow when they end.
    pub is_busy: bool,
    pub report: BalanceReport,
    pub history: BalanceHistory,
}

/// The state that the active controller keeps between plans.
#[derive(Debug, Default)]
pub struct Balancer {
    presence: BrokerPresence,
    history: LoadHistory,
    under_way: BTreeMap<(Str, i32), ProposedMove>,
    /// The goals that carry over from one plan to the next while moves continue. They list the full disks that replicas are being
    /// moved off, and the partitions that were already moved to even out bytes.
    goals: PlanGoals,
    /// The last time at which data was being moved off a full disk, and (next field) at which replicas were being spread.
    relieved_ms: i64,
    spread_ms: Option<i64>,
    /// The time since which every plan has had moves to even out bytes, and (next field) to even out traffic.
    uneven_bytes_ms: Option<i64>,
    uneven_traffic_ms: Option<i64>,
}

impl BalancerSettings {
    fn intervals(self, count: i64) -> i64 {
        self.interval_ms.saturating_mul(count)
    }
}

impl Balancer {
    /// Notes each registered broker with its epoch, and whether it is unfenced. Call it whenever that may have changed.
    pub fn observe(&mut self, now_ms: i64, brokers: impl Iterator<Item = (i32, i64, bool)>) {
        self.presence.observe(now_ms, brokers);
    }

    /// Makes a plan, and chooses the moves that begin now. `view` has the disk and replica sizes that the brokers have reported,
    /// and `notes` has the rest of the same reports, such as the traffic counters.
    pub fn round(
        &mut self,
        now_ms: i64,
        pace: BalancerSettings,
        mut view: BalanceView,
        notes: BTreeMap<i32, LoadNotes>,
    ) -> BalanceRound {
        self.history.apply(now_ms, pace, &mut view, notes);
        let (spreads, mut waits) = self.presence.judge(now_ms, pace, &mut view);
        self.follow_moves(now_ms, pace, &view);
        let mut goals = PlanGoals { spreads, ..self.goals.clone() };
        if self.spread_ms.is_some() {
            goals.tolerance_percent = BUSY_TOLERANCE_PERCENT;
        }
        let plan = plan(&view, &goals);
        if !plan.relieved.is_empty() && pace.acts {
            self.goals.relieved.extend(plan.relieved.clone());
            self.relieved_ms = now_ms;
        }
        let due = self.due(now_ms, pace, &plan, &mut waits);
        let (begin, cancel) = match pace.acts {
            true => (admission::admit(&view, due), self.stuck(now_ms, pace, &view)),
            false => Default::default(),
        };
        let is_busy = pace.acts && !(self.under_way.is_empty() && begin.is_empty());
        let report = BalanceReport { waits, ..self.report(plan, &begin) };
        let history = BalanceHistory::of(&view, |topic, at| self.history.low_bytes(topic, at));
        BalanceRound { begin, cancel, is_busy, report, history }
    }

    /// Notes that the cluster has accepted a move.
    pub fn note_begun(&mut self, now_ms: i64, begun: ProposedMove) {
        match begun.reason {
            MoveReason::Traffic { .. } => self.uneven_traffic_ms = None,
            reason if is_spreading(reason) => self.spread_ms = Some(now_ms),
            _ => {}
        }
        self.goals.note_begun(&begun);
        self.under_way.insert((begun.topic.clone(), begun.partition), begun);
    }

    /// Forgets the moves that have ended, and the goals that they served.
    fn follow_moves(&mut self, now_ms: i64, pace: BalancerSettings, view: &BalanceView) {
        for begun in self.under_way.values() {
            match begun.reason {
                MoveReason::FullDisk { .. } => self.relieved_ms = now_ms,
                reason if is_spreading(reason) => self.spread_ms = Some(now_ms),
                _ => {}
            }
        }
        self.under_way.retain(|(topic, index), begun| {
            view.partition(topic, *index).is_some_and(|now| {
                let staying = now.replicas.iter().filter(|one| !one.is_removing);
                now.is_moving() && staying.map(|one| one.broker).eq(begun.to.iter().copied())
            })
        });
        if now_ms - self.relieved_ms > pace.interval_ms.max(FREEING_MS_MIN) {
            self.goals.relieved.clear();
        }
        if self.spread_ms.take_if(|last_ms| now_ms - *last_ms > pace.intervals(2)).is_some() {
            self.goals.already_moved.clear();
        }
    }

    /// The planned moves that need not wait any longer. Sizes and traffic fluctuate, so a move that evens them out is due only
    /// after the imbalance has lasted for some time.
    fn due<'a>(
        &mut self,
        now_ms: i64,
        pace: BalancerSettings,
        plan: &'a BalancePlan,
        waits: &mut Vec<String>,
    ) -> Vec<&'a ProposedMove> {
        let mut lasts = |since: &mut Option<i64>, goal: &str, is_begun: bool| {
            let is_uneven = plan.moves.iter().any(|one| one.reason.goal() == goal);
            *since = is_uneven.then(|| since.unwrap_or(now_ms));
            let waited = since.is_none_or(|since| now_ms - since >= pace.intervals(WAIT_INTERVALS));
            if pace.acts && !waited && !is_begun {
                waits.push(format!(
                    "Moves for {goal} wait until the difference has lasted for ten intervals."
                ));
            }
            waited || is_begun
        };
        let has_reason =
            |one: &ProposedMove| matches!(one.reason, MoveReason::Racks | MoveReason::Topic);
        let is_begun = self.spread_ms.is_some() || plan.moves.iter().any(has_reason);
        let moves_bytes = lasts(&mut self.uneven_bytes_ms, "bytes", is_begun);
        let moves_traffic = lasts(&mut self.uneven_traffic_ms, "traffic", false);
        // The plan's less urgent moves assume that the moves that even out bytes are done, so they must wait for those moves.
        let is_due = |one: &&ProposedMove| match one.reason {
            MoveReason::Traffic { .. } => moves_bytes && moves_traffic,
            reason => moves_bytes || reason < MoveReason::Bytes,
        };
        plan.moves.iter().filter(is_due).collect()
    }

    /// The moves begun by this balancer whose new replica is on a broker that stays down, or on a disk that rejects records.
    fn stuck(&self, now_ms: i64, pace: BalancerSettings, view: &BalanceView) -> Vec<ProposedMove> {
        let is_stuck = |begun: &&ProposedMove| {
            let replicas = view.partition(&begun.topic, begun.partition).map(|now| &now.replicas);
            replicas.into_iter().flatten().filter(|one| one.is_adding && !one.is_in_sync).any(
                |one| {
                    let disk = view.brokers.get(&one.broker).and_then(|at| at.disks.get(one.disk?));
                    self.presence.down_ms(one.broker, now_ms)
                        >= Some(pace.intervals(SETTLE_INTERVALS))
                        || disk.is_some_and(|disk| disk.is_exhausted)
                },
            )
        };
        self.under_way.values().filter(is_stuck).cloned().collect()
    }

    fn report(&self, mut plan: BalancePlan, begin: &[ProposedMove]) -> BalanceReport {
        let under_way = self.under_way.values().chain(begin).map(|one| ReportedMove::of(one, true));
        let planned = plan.moves.iter().filter(|one| !begin.contains(one));
        let moves = under_way.chain(planned.map(|one| ReportedMove::of(one, false)));
        let hindrances_total = plan.hindrances.len();
        // List the problems of disks before those of partitions, because they are few and must stay when the list is truncated.
        plan.hindrances.indirect_sort_by_key(|one| one.partition.is_some());
        plan.hindrances.truncate(ROWS_MAX);
        BalanceReport {
            has_planned: true,
            moves: moves.take(ROWS_MAX).collect(),
            moves_total: self.under_way.len() + plan.moves.len(),
            hindrances: plan.hindrances,
            hindrances_total,
            ..BalanceReport::default()
        }
    }
}

fn is_spreading(reason: MoveReason) -> bool {
    (MoveReason::Racks..=MoveReason::Directories).contains(&reason)
}
