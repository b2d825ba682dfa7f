//! The loop of one fetcher: plans a fetch, sends it and applies the response.
//!
//! In a fetch session, only the partitions of a response have a new position to fetch from, so only those are planned again. All
//! partitions are planned when they or the data directories have changed, and at intervals, because retention or an operator may
//! change a log too. Replicas that are catching up are always planned, because they share their throttles.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use tokio::sync::watch;

use super::connection::LeaderConnection;
use super::members::Members;
use super::schedule::{DueFetch, FetchSchedule};
use super::{FetcherKey, Fetchers};
use crate::durations::idle_check_interval;
use crate::partition::registry::HostedPartition;

/// Longest pause before the plan is made again.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Runs until it is aborted.
pub(super) async fn run<E: Env>(
    fetchers: Arc<Fetchers<E>>,
    key: FetcherKey,
    members: Arc<Members<E>>,
) {
    let leader = key.leader;
    let mut connection = LeaderConnection::closed();
    let mut changes = members.watch();
    let meter = fetchers.meters.new_fetcher();
    let mut is_answering = false;
    let mut changes_seen = None;
    let mut plan = FetchSchedule::new(std::iter::empty());
    let mut planned_for = None;
    let mut plan_expires_at = fetchers.env.now();
    // The partitions of the last response, if the session goes on.
    let mut answered = None;
    loop {
        // Mark the changes so far as seen. A later change of the fetcher's partitions ends the waits below.
        let changes_now = Some(*changes.borrow_and_update());
        if std::mem::replace(&mut changes_seen, changes_now) != changes_now {
            fetchers.pass_on(key, &members);
        }
        let now_ms = fetchers.node_wide.now_ms();
        let throttled_for = |partition: &HostedPartition<E>| fetchers.throttled_for(partition);
        let offline_dirs = fetchers.data_dirs.iter().filter(|dir| dir.failed().is_some()).count();
        let basis = (members.edits(), offline_dirs);
        let now = fetchers.env.now();
        match answered.take() {
            Some(keys) if key.is_in_sync && planned_for == Some(basis) && now < plan_expires_at => {
                members.update(&mut plan, keys, now_ms, throttled_for);
            }
            _ => {
                plan = members.plan(now_ms, throttled_for);
                planned_for = Some(basis);
                plan_expires_at = now + idle_check_interval(&fetchers.config.get());
            }
        }
        if plan.due.is_empty() {
            if plan.next_ms.is_none() {
                connection.problems.forget();
                meter.rest();
            }
            pause(&fetchers, &mut changes, &plan, now_ms).await;
            continue;
        }
        let outcome = tokio::select! {
            biased;
            outcome = connection.fetch(&fetchers, leader, &plan) => Some(outcome),
            // The fetcher's partitions have changed. The leader may hold the current fetch for a long time, and serves one fetch
            // per connection at a time. So close the connection, or a new partition would have to wait.
            _ = changes.changed() => None,
        };
        match outcome {
            None => connection.close(),
            Some(Ok(received)) => {
                connection.problems.answer(leader);
                if !std::mem::replace(&mut is_answering, true) {
                    fetchers.unreachable_leaders.end(leader);
                }
                let applied =
                    super::response::apply(&fetchers, key, &mut connection, &plan, received).await;
                meter.fetched(applied.lag);
                answered = connection.session.is_open().then_some(applied.answered);
            }
            Some(Err(error)) => {
                if std::mem::take(&mut is_answering) {
                    let image = Arc::clone(&fetchers.image.lock());
                    fetchers.unreachable_leaders.begin(leader, &image, fetchers.env.now());
                }
                connection.close();
                let now_ms = fetchers.node_wide.now_ms();
                connection.problems.no_answer(leader, &error, now_ms);
                for due in plan.due.values() {
                    due.partition.unreachable(due.point.leader_epoch, now_ms);
                }
            }
        }
    }
}

async fn pause<E: Env>(
    fetchers: &Fetchers<E>,
    changes: &mut watch::Receiver<u64>,
    plan: &FetchSchedule<DueFetch<E>>,
    now_ms: i64,
) {
    let next = plan.next_ms.map(|next| u64::try_from(next - now_ms).unwrap_or(0).max(1));
    let limit = next.map_or(PAUSE_MAX, Duration::from_millis).min(PAUSE_MAX);
    // After a timeout or a change alike, the caller plans again.
    let _woken = fetchers.env.timeout(limit, changes.changed()).await;
}
