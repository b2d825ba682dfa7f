//! Logs why groups rebalance, and keeps the recent causes for the commands and the console.

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_coordinator::{GroupShard, MemberEventKind, Now, RebalanceHistory};
use ottla_env::{Env, Task};
use ottla_protocol::private_fields::GroupEvent;
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::drivers::coordinator::CommittedEffect;

/// Limit for the log lines of each level within [`PERIOD_MS`]. Each level has its own, so that ordinary events do not hide
/// warnings.
const LINES_MAX: usize = 30;
const PERIOD_MS: i64 = 10_000;

type CommittedEvents<E> = UnboundedReceiver<CommittedEffect<E, GroupShard>>;

pub(crate) struct RebalanceLog<E: Env> {
    env: E,
    /// `None` once the task has started.
    events: Mutex<Option<CommittedEvents<E>>>,
    history: Mutex<RebalanceHistory>,
}

/// The lines of one level in the current period.
#[derive(Default)]
struct LineBudget {
    began_ms: i64,
    lines: usize,
    left_out: usize,
}

impl<E: Env> RebalanceLog<E> {
    pub(crate) fn new(env: E, events: CommittedEvents<E>) -> Arc<Self> {
        Arc::new(Self { env, events: Mutex::new(Some(events)), history: Mutex::default() })
    }

    /// Runs until it is aborted.
    pub(crate) fn start(self: &Arc<Self>) -> Option<Task> {
        let events = self.events.lock().take()?;
        Some(self.env.spawn_lasting("rebalance log", Arc::clone(self).run(events)))
    }

    /// Notes a request to leave a group, before the coordinator handles it. `peer` identifies the client's connection.
    pub(crate) fn add_leave(&self, group: &str, member_id: &str, peer: SocketAddr) {
        self.history.lock().add_leave(self.now(), group, member_id, peer.to_string());
    }

    /// The recent events of a group, the oldest first.
    pub(crate) fn events(&self, group: &str) -> Vec<GroupEvent> {
        self.history.lock().events(group)
    }

    /// The groups that keep rebalancing.
    pub(crate) fn rebalancing_groups(&self) -> Vec<String> {
        self.history
            .lock()
            .rebalancing_groups(self.now().mono_ms)
            .map(ToString::to_string)
            .collect()
    }

    fn now(&self) -> Now {
        let mono_ms = i64::try_from(self.env.now().as_millis()).unwrap_or(i64::MAX);
        Now { mono_ms, wall_ms: self.env.wall_ms() }
    }

    async fn run(self: Arc<Self>, mut events: CommittedEvents<E>) {
        let mut notices = LineBudget::default();
        let mut warnings = LineBudget::default();
        while let Some(CommittedEffect { effect, .. }) = events.recv().await {
            let now = self.now();
            let GroupEvent { member_id, client_id, host, reason, fix, .. } =
                self.history.lock().add(now, &effect);
            let budget = if fix.is_empty() { &mut notices } else { &mut warnings };
            let Some(left_out) = budget.take(now.mono_ms) else { continue };
            let lines_left_out = (left_out > 0).then_some(left_out);
            let group = effect.group.as_str();
            let message = match effect.kind {
                MemberEventKind::JoinRefused { .. } => "a client cannot join its group",
                MemberEventKind::LeftTemporarily => "a static member has left its group",
                _ => "a group rebalances",
            };
            if fix.is_empty() {
                tracing::info!(
                    group,
                    member_id,
                    client_id,
                    host,
                    reason,
                    lines_left_out,
                    "{message}"
                );
            } else {
                tracing::warn!(
                    group,
                    member_id,
                    client_id,
                    host,
                    reason,
                    fix,
                    lines_left_out,
                    "{message}"
                );
            }
        }
    }
}

impl LineBudget {
    /// Counts one log line. Returns the number of lines that were suppressed before it, or `None` if it must be suppressed too.
    fn take(&mut self, now_ms: i64) -> Option<usize> {
        if now_ms - self.began_ms >= PERIOD_MS {
            self.began_ms = now_ms;
            self.lines = 0;
        }
        if self.lines == LINES_MAX {
            self.left_out += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.left_out))
    }
}
