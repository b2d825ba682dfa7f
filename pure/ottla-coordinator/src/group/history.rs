//! The recent rebalances of each group, for `ottla group describe`, the console and `ottla cluster health`. A broker keeps them in
//! memory, so the history is lost when another broker becomes the coordinator.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_protocol::Str;
use ottla_protocol::private_fields::GroupEvent;

use crate::group::event::{MemberEvent, MemberEventKind};
use crate::now::Now;

const EVENTS_MAX: usize = 20;
/// The maximum number of groups with a history. Beyond it, the group whose last event is the oldest is forgotten.
const GROUPS_MAX: usize = 1_000;
/// Names and reasons come from clients, and are cut to this length.
const TEXT_BYTES_MAX: usize = 200;
/// A group counts as constantly rebalancing if, within [`RECENT_MS`], it has lost members to timeouts `TIMEOUTS_MIN` times, or has
/// rebalanced in `MINUTES_MIN` different minutes. Timeouts within [`BURST_MS`] count once, because one process may have several
/// members.
const TIMEOUTS_MIN: usize = 3;
const MINUTES_MIN: usize = 6;
const RECENT_MS: i64 = 600_000;
const BURST_MS: i64 = 2_000;
/// A group counts as stable again after this time without an event.
const REST_MS: i64 = 180_000;
/// The minimum time between two leaves of a client that can be caused by `max.poll.interval.ms`. Clients require that setting to be
/// at least the session timeout, which is six seconds or more.
const LEAVE_GAP_MIN_MS: i64 = 6_000;
/// The maximum number of leave requests that are remembered for all groups together.
const LEAVES_MAX: usize = 2_000;
const REPEATED_LEAVE_FIX: &str = "This client keeps leaving while its process runs. Unless it unsubscribes, it has not polled \
                                  in time: take fewer records at once, or raise max.poll.interval.ms.";

#[derive(Debug, Default)]
pub struct RebalanceHistory {
    groups: BTreeMap<Str, GroupHistory>,
    /// The groups by the time of their last event.
    by_age: BTreeSet<(i64, Str)>,
    /// The oldest comes first.
    leaves: VecDeque<LeaveRequest>,
}

/// A request to leave a group, and the connection on which it came.
#[derive(Debug)]
struct LeaveRequest {
    at_ms: i64,
    group: String,
    member_id: String,
    connection: String,
}

#[derive(Debug, Default)]
struct GroupHistory {
    /// The oldest comes first.
    events: VecDeque<GroupEvent>,
    last_ms: i64,
    timeouts_ms: VecDeque<i64>,
    /// The time of the first rebalance in each minute in which the group has rebalanced.
    minutes_ms: VecDeque<i64>,
}

impl RebalanceHistory {
    /// Records an event, and returns it in the form in which it is shown to users.
    pub fn add(&mut self, now: Now, event: &MemberEvent) -> GroupEvent {
        let mut shown = GroupEvent {
            time_ms: now.wall_ms,
            kind: event.kind.name().to_owned(),
            member_id: shortened(&event.member_id),
            client_id: shortened(&event.client.client_id),
            host: shortened(event.client.client_host.trim_start_matches('/')),
            reason: shortened(&event.kind.to_string()),
            fix: event.kind.fix().unwrap_or_default().to_owned(),
        };
        let is_unexplained = matches!(
            event.kind,
            MemberEventKind::Left { reason: None } | MemberEventKind::LeftTemporarily
        );
        if is_unexplained && self.has_left_before(&shortened(&event.group), &shown.member_id) {
            REPEATED_LEAVE_FIX.clone_into(&mut shown.fix);
        }
        let group = self.groups.entry(event.group.clone()).or_default();
        self.by_age.remove(&(group.last_ms, event.group.clone()));
        self.by_age.insert((now.mono_ms, event.group.clone()));
        group.add(now.mono_ms, &event.kind, shown.clone());
        if self.groups.len() > GROUPS_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.groups.remove(&oldest);
        }
        shown
    }

    /// Remembers the connection of a request to leave. Call it before the coordinator handles the request.
    pub fn add_leave(&mut self, now: Now, group: &str, member_id: &str, connection: String) {
        if self.leaves.len() == LEAVES_MAX {
            self.leaves.pop_front();
        }
        let group = shortened(group);
        let member_id = shortened(member_id);
        self.leaves.push_back(LeaveRequest { at_ms: now.mono_ms, group, member_id, connection });
    }

    /// Whether the connection on which this member has just left had already left the group twice in the last minutes, with at
    /// least `LEAVE_GAP_MIN_MS` between its leaves.
    ///
    /// librdkafka leaves its group without giving a reason when `max.poll.interval.ms` has passed, and joins again at its next
    /// poll. A consumer that shuts down sends the same request, and the consumers of a rolling deployment often share their client
    /// id and their host. But a connection ends with its process, so only a consumer that still runs can leave on it again.
    fn has_left_before(&self, group: &str, member_id: &str) -> bool {
        let mut leaves = self.leaves.iter().rev().filter(|leave| leave.group == group);
        let Some(last) = leaves.find(|leave| leave.member_id == member_id) else { return false };
        let mut later_ms = last.at_ms;
        let mut count = 0;
        for earlier in leaves.filter(|leave| leave.connection == last.connection) {
            if (LEAVE_GAP_MIN_MS..=RECENT_MS).contains(&(later_ms - earlier.at_ms)) {
                later_ms = earlier.at_ms;
                count += 1;
            }
        }
        count >= 2
    }

    pub fn events(&self, group: &str) -> Vec<GroupEvent> {
        self.groups.get(group).map_or_else(Vec::new, |group| Vec::from(group.events.clone()))
    }

    /// The groups that keep rebalancing.
    pub fn rebalancing_groups(&self, now_ms: i64) -> impl Iterator<Item = &Str> {
        self.groups.iter().filter(move |(_, group)| group.is_restless(now_ms)).map(|(id, _)| id)
    }
}

impl GroupHistory {
    fn add(&mut self, now_ms: i64, kind: &MemberEventKind, shown: GroupEvent) {
        self.last_ms = now_ms;
        // A rejected client retries at once. Its repeated events must not evict the rebalances from the history.
        let is_repeated = self.events.back().is_some_and(|last| {
            last.reason == shown.reason
                && last.client_id == shown.client_id
                && last.host == shown.host
        });
        let is_refusal = matches!(kind, MemberEventKind::JoinRefused { .. });
        if is_refusal && is_repeated {
            self.events.pop_back();
        }
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        let needs_fix = !shown.fix.is_empty();
        self.events.push_back(shown);
        // A static member that restarts causes no rebalance.
        if !is_refusal && (needs_fix || *kind != MemberEventKind::LeftTemporarily) {
            count(&mut self.minutes_ms, now_ms, 60_000, MINUTES_MIN);
            if needs_fix {
                count(&mut self.timeouts_ms, now_ms, BURST_MS, TIMEOUTS_MIN);
            }
        }
    }

    fn is_restless(&self, now_ms: i64) -> bool {
        let recent = |times_ms: &VecDeque<i64>| {
            times_ms.iter().filter(|at_ms| now_ms - **at_ms <= RECENT_MS).count()
        };
        now_ms - self.last_ms < REST_MS
            && (recent(&self.timeouts_ms) >= TIMEOUTS_MIN
                || recent(&self.minutes_ms) >= MINUTES_MIN)
    }
}

/// Adds `now_ms` to the list unless it is within `gap_ms` of the last entry, and keeps only the last `kept` entries.
fn count(times_ms: &mut VecDeque<i64>, now_ms: i64, gap_ms: i64, kept: usize) {
    if times_ms.back().is_none_or(|last_ms| now_ms - last_ms >= gap_ms) {
        times_ms.push_back(now_ms);
    }
    if times_ms.len() > kept {
        times_ms.pop_front();
    }
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ErrorCode;

    use super::*;

    fn add(history: &mut RebalanceHistory, group: &str, second: i64, kind: MemberEventKind) {
        let event = MemberEvent {
            group: Str::copy_from(group),
            member_id: "m".into(),
            client: Default::default(),
            kind,
        };
        history.add(Now { mono_ms: second * 1000, wall_ms: second * 1000 }, &event);
    }

    #[test]
    fn timeouts_and_endless_joins_are_restless_and_a_deployment_is_not() {
        let mut history = RebalanceHistory::default();
        let timeout = MemberEventKind::SessionTimeout { timeout_ms: Some(6000), is_static: false };
        for second in 400..450 {
            add(&mut history, "deployed", second, MemberEventKind::Joined);
            add(&mut history, "crashed", 400, timeout.clone());
        }
        for round in 0..7 {
            add(&mut history, "cron", round * 70, MemberEventKind::Joined);
            add(&mut history, "slow", 380 + round * 10, timeout.clone());
        }
        assert_eq!(Vec::from_iter(history.rebalancing_groups(450_000)), ["cron", "slow"]);
        assert_eq!(history.rebalancing_groups(630_000).count(), 0);
    }

    #[test]
    fn a_connection_that_keeps_leaving_gets_a_fix_and_a_rolling_deployment_gets_none() {
        for kind in [MemberEventKind::Left { reason: None }, MemberEventKind::LeftTemporarily] {
            let mut history = RebalanceHistory::default();
            for round in 0..5 {
                let leaves =
                    [("slow", round * 9, 0), ("quick", round, 0), ("deployed", round * 9, round)];
                for (group, second, port) in leaves {
                    let now = Now { mono_ms: second * 1000, wall_ms: 0 };
                    history.add_leave(now, group, "m", format!("10.0.0.1:{port}"));
                    add(&mut history, group, second, kind.clone());
                }
            }
            let fixes =
                |group| Vec::from_iter(history.events(group).iter().map(|one| !one.fix.is_empty()));
            assert_eq!(fixes("slow"), [false, false, true, true, true]);
            assert_eq!([fixes("quick"), fixes("deployed")], [[false; 5]; 2]);
            assert_eq!(Vec::from_iter(history.rebalancing_groups(40_000)), ["slow"]);
        }
    }

    #[test]
    fn the_timeout_of_a_static_member_points_to_its_poll_interval() {
        let fix =
            MemberEventKind::SessionTimeout { timeout_ms: None, is_static: true }.fix().unwrap();
        assert_eq!(
            ["max.poll.interval.ms", "kafkajs"].map(|word| fix.contains(word)),
            [true, false]
        );
    }

    #[test]
    fn refusals_and_many_groups_take_bounded_memory() {
        let mut history = RebalanceHistory::default();
        add(&mut history, "g", 0, MemberEventKind::Joined);
        for second in 0..100 {
            let error = ErrorCode::InconsistentGroupProtocol;
            add(&mut history, "g", second, MemberEventKind::JoinRefused { error });
        }
        let kinds = Vec::from_iter(history.events("g").into_iter().map(|event| event.kind));
        assert_eq!(kinds, ["joined", "join_refused"]);
        for group in 0..GROUPS_MAX {
            add(&mut history, &group.to_string(), 100, MemberEventKind::Joined);
        }
        assert_eq!((history.groups.len(), history.events("g").len()), (GROUPS_MAX, 0));
    }
}
