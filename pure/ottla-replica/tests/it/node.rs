//! Simulated broker with one replica. It does what the real broker does around the `Leader` and `Follower` state machines.

use ottla_replica::follower::{self, LeaderResponse};
use ottla_replica::leader::{
    self, AlterOutcome, Altered, FetchVerdict, FollowerFetch, LeaderSettings, Proposal,
};
use ottla_replica::{FetchPoint, Follower, IsrMember, Leader, PartitionState};

use crate::controller::{AlterResponse, View};
use crate::log::{Log, Record};

pub(crate) const LAG_MS: i64 = 100;
const BACKOFF_MS: i64 = 20;

#[derive(Debug, Clone)]
pub(crate) enum Role {
    None,
    Leader(Box<Leader>),
    Follower(Follower),
}

#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) id: i32,
    pub(crate) is_up: bool,
    pub(crate) log: Log,
    pub(crate) role: Role,
    /// Number of the controller's states that this node has read.
    pub(crate) seen: usize,
    pub(crate) broker_epoch: i64,
    /// A fetch is in flight.
    pub(crate) is_fetching: bool,
    pub(crate) view: Option<View>,
}

/// A fetch in flight.
#[derive(Debug, Clone)]
pub(crate) struct FetchRequest {
    pub(crate) from: i32,
    pub(crate) to: i32,
    broker_epoch: i64,
    point: FetchPoint,
    log_start: i64,
}

#[derive(Debug, Clone)]
pub(crate) struct FetchResponse {
    pub(crate) to: i32,
    point: FetchPoint,
    found: Found,
}

#[derive(Debug, Clone)]
enum Found {
    Records { records: Vec<Record>, high_watermark: i64, log_start: i64 },
    Diverging(follower::EpochEnd),
    OutOfRange { leader_epoch: i32, log_start: i64, log_end: i64 },
    Refused,
}

impl Node {
    pub(crate) fn new(id: i32, broker_epoch: i64) -> Node {
        Node {
            id,
            is_up: true,
            log: Log::default(),
            role: Role::None,
            seen: 0,
            broker_epoch,
            is_fetching: false,
            view: None,
        }
    }

    /// Applies a state that the controller stored.
    pub(crate) fn learn(
        &mut self,
        view: &View,
        now_ms: i64,
        min_insync: usize,
        out: &mut Vec<leader::LeaderAction>,
    ) {
        let replicas: Vec<i32> = (0..view.brokers.len()).map(|id| id as i32).collect();
        let state = PartitionState {
            replicas: &replicas,
            isr: &view.isr,
            leader_epoch: view.leader_epoch,
            partition_epoch: view.partition_epoch,
        };
        let before = self.view.replace(view.clone()).map_or(-1, |view| view.leader_epoch);
        let is_new = before != view.leader_epoch;
        let settings = LeaderSettings { lag_max_ms: LAG_MS, min_insync };
        if view.leader == self.id && view.brokers[self.id as usize].0 == self.broker_epoch {
            match &mut self.role {
                Role::Leader(leader) if !is_new => {
                    leader.handle(now_ms, leader::LeaderEvent::Changed(state, settings), out);
                }
                _ => {
                    self.log.begin_epoch(view.leader_epoch);
                    let me = IsrMember { id: self.id, broker_epoch: self.broker_epoch };
                    let own = self.log.own();
                    self.role = Role::Leader(Box::new(Leader::new(
                        now_ms, me, &state, &own, settings, out,
                    )));
                }
            }
        } else if is_new || matches!(self.role, Role::None) {
            let follower = Follower::new(view.leader, view.leader_epoch, BACKOFF_MS);
            self.role = Role::Follower(follower);
        }
        if let Role::Leader(leader) = &mut self.role {
            let active = view.brokers.iter().enumerate().filter(|(_, (_, active))| *active);
            let active: Vec<IsrMember> = active
                .map(|(id, (epoch, _))| IsrMember { id: id as i32, broker_epoch: *epoch })
                .collect();
            leader.handle(now_ms, leader::LeaderEvent::Brokers(&active), out);
        }
    }

    pub(crate) fn fetch(&mut self, now_ms: i64) -> Option<FetchRequest> {
        let Role::Follower(follower) = &self.role else { return None };
        if self.is_fetching || !self.is_up {
            return None;
        }
        let point = follower.fetch_point(now_ms, &self.log.bounds())?;
        self.is_fetching = true;
        Some(FetchRequest {
            from: self.id,
            to: follower.leader(),
            broker_epoch: self.broker_epoch,
            point,
            log_start: self.log.start() as i64,
        })
    }

    /// Serves a fetch as the leader, with at most `limit` records.
    pub(crate) fn serve(
        &mut self,
        request: &FetchRequest,
        limit: usize,
        now_ms: i64,
        out: &mut Vec<leader::LeaderAction>,
    ) -> FetchResponse {
        let point = request.point;
        let answer = |found| FetchResponse { to: request.from, point, found };
        let Role::Leader(leader) = &mut self.role else { return answer(Found::Refused) };
        let is_known = leader.judge(request.from, request.broker_epoch) == FetchVerdict::Serve;
        if leader.leader_epoch() != point.leader_epoch || !is_known {
            return answer(Found::Refused);
        }
        let log_start = self.log.start() as i64;
        let log_end = self.log.end() as i64;
        if point.last_fetched_epoch >= 0 {
            let end = self.log.end_of(point.last_fetched_epoch);
            if end.epoch < 0 {
                let leader_epoch = leader.leader_epoch();
                return answer(Found::OutOfRange { leader_epoch, log_start, log_end });
            }
            if end.epoch < point.last_fetched_epoch || end.end_offset < point.offset {
                return answer(Found::Diverging(end));
            }
        }
        if point.offset < log_start || point.offset > log_end {
            let leader_epoch = leader.leader_epoch();
            return answer(Found::OutOfRange { leader_epoch, log_start, log_end });
        }
        let from = usize::try_from(point.offset).unwrap();
        let to = (from + limit).min(self.log.end());
        let records = self.log.records()[from..to].to_vec();
        let view = self.view.as_ref().unwrap();
        let (epoch, is_active) = view.brokers[request.from as usize];
        let fetch = FollowerFetch {
            replica: request.from,
            broker_epoch: request.broker_epoch,
            is_eligible: is_active && epoch == request.broker_epoch,
            offset: point.offset,
            log_start: request.log_start,
            gaps: None,
            deleted_to: log_start,
            log_end,
        };
        leader.handle(now_ms, leader::LeaderEvent::Fetched(fetch), out);
        let high_watermark = leader.high_watermark();
        answer(Found::Records { records, high_watermark, log_start })
    }

    /// Handles the leader's response as a follower. `truth` has the committed records.
    pub(crate) fn handle_response(
        &mut self,
        response: FetchResponse,
        now_ms: i64,
        truth: &[Record],
    ) {
        let Role::Follower(follower) = &mut self.role else { return };
        let bounds = self.log.bounds();
        let mut records = Vec::new();
        let mut leader_bounds = None;
        let answer = match response.found {
            Found::Records { records: found, high_watermark, log_start } => {
                records = found;
                let is_empty = records.is_empty();
                LeaderResponse::Records { high_watermark, log_start, is_empty }
            }
            Found::Diverging(leaders) => {
                LeaderResponse::Diverging { leaders, own: self.log.end_of(leaders.epoch) }
            }
            Found::OutOfRange { leader_epoch, log_start, log_end } => {
                leader_bounds = Some((leader_epoch, log_start, log_end));
                LeaderResponse::OutOfRange
            }
            Found::Refused => LeaderResponse::Refused,
        };
        let mut out = Vec::new();
        let answered = follower::FollowerEvent::Answered { point: response.point, answer };
        follower.handle(now_ms, &bounds, answered, &mut out);
        if let (Some(bounds_found), Some(follower::FollowerAction::AskBounds)) =
            (leader_bounds, out.first())
        {
            out.clear();
            let (leader_epoch, log_start, log_end) = bounds_found;
            let event = follower::FollowerEvent::Bounds { leader_epoch, log_start, log_end };
            follower.handle(now_ms, &bounds, event, &mut out);
        }
        for action in out {
            match action {
                follower::FollowerAction::Append => {
                    records.iter().for_each(|record| self.log.append(*record));
                }
                follower::FollowerAction::Truncate { to, below_high_watermark } => {
                    assert!(
                        !below_high_watermark,
                        "only an unclean election truncates committed records"
                    );
                    self.log.truncate(usize::try_from(to).unwrap());
                }
                follower::FollowerAction::Restart { at } => {
                    self.log.restart(usize::try_from(at).unwrap(), truth);
                }
                follower::FollowerAction::RaiseHighWatermark(to) => {
                    let to = usize::try_from(to).unwrap().min(self.log.end());
                    self.log.high_watermark = self.log.high_watermark.max(to);
                }
                follower::FollowerAction::RaiseLogStart(to) => {
                    self.log.raise_start(usize::try_from(to).unwrap());
                }
                follower::FollowerAction::BeginAtTierEnd => unreachable!("the model has no tier"),
                follower::FollowerAction::AskBounds => {
                    unreachable!("the response already had the bounds")
                }
            }
        }
        follower.handle(now_ms, &self.log.bounds(), follower::FollowerEvent::Done, &mut Vec::new());
    }

    pub(crate) fn handle_ruling(
        &mut self,
        proposal: &Proposal,
        ruling: &AlterResponse,
        now_ms: i64,
        out: &mut Vec<leader::LeaderAction>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        let outcome = match ruling {
            AlterResponse::Stored(view) => AlterOutcome::Stored {
                leader_epoch: view.leader_epoch,
                partition_epoch: view.partition_epoch,
                isr: &view.isr,
            },
            AlterResponse::Refused => AlterOutcome::Refused,
            AlterResponse::Unknown => AlterOutcome::Unknown,
        };
        let leader_epoch = proposal.leader_epoch;
        let partition_epoch = proposal.partition_epoch;
        let altered = Altered { leader_epoch, partition_epoch, outcome };
        leader.handle(now_ms, leader::LeaderEvent::Altered(altered), out);
    }
}
