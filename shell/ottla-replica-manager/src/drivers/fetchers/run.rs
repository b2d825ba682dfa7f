//! The loop of one fetcher: plans a fetch, sends it and applies the response.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use tokio::sync::watch;

use super::connection::LeaderConnection;
use super::members::{FetchSchedule, Members};
use super::{FetcherKey, Fetchers};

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
    loop {
        // Mark the changes so far as seen. A later change of the fetcher's partitions ends the waits below.
        let changes_now = Some(*changes.borrow_and_update());
        if std::mem::replace(&mut changes_seen, changes_now) != changes_now {
            fetchers.pass_on(key, &members);
        }
        let now_ms = fetchers.node_wide.now_ms();
        let plan = members.plan(now_ms, |partition| fetchers.throttled_for(partition));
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
                let lag =
                    super::response::apply(&fetchers, key, &mut connection, &plan, received).await;
                meter.fetched(lag);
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
    plan: &FetchSchedule<E>,
    now_ms: i64,
) {
    let next = plan.next_ms.map(|next| u64::try_from(next - now_ms).unwrap_or(0).max(1));
    let limit = next.map_or(PAUSE_MAX, Duration::from_millis).min(PAUSE_MAX);
    // After a timeout or a change alike, the caller plans again.
    let _woken = fetchers.env.timeout(limit, changes.changed()).await;
}
