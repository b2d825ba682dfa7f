//! Leases replace share sessions for consumers that call over HTTP. Their record locks outlast the connection, so a group's queues
//! stay loaded for a while after each such request.
//!
//! A *queue* is what Kafka calls a share-partition: the delivery state of one partition for one share group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::LEASE_IDLE_AFTER;
use ottla_env::{Env, MonoTime};
use ottla_protocol::{ErrorCode, Str};

use super::QueueDriver;

/// How long the queues stay loaded after the last lock can have expired. Loading them again is costly, because it reads their
/// pending records.
pub(super) const LINGER: Duration = Duration::from_secs(60);

impl<E: Env> QueueDriver<E> {
    /// Keeps the group's queues loaded for a request that may lock records until `deadline`.
    ///
    /// # Errors
    /// SHARE_SESSION_LIMIT_REACHED if as many groups have leases as there may be sessions.
    pub(crate) fn lease(
        self: &Arc<Self>,
        group: &Str,
        deadline: MonoTime,
    ) -> Result<(), ErrorCode> {
        let lock = Duration::from_millis(self.lock_ms(group).unsigned_abs().into());
        let until = deadline + lock + LINGER;
        let leased = &mut self.table.lock().leased;
        if let Some(known) = leased.get_mut(group) {
            *known = until.max(*known);
            return Ok(());
        }
        if leased.len() >= usize::try_from(self.config.get().share.max_share_sessions).unwrap_or(0)
        {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        leased.insert(group.detach(), until);
        drop(self.env.spawn("queue lease", Arc::clone(self).end_lease(group.detach(), until)));
        Ok(())
    }

    /// Whether consumers without a session have called within the last seconds, or may still work on records.
    pub(crate) fn has_active_lease(&self, group: &Str) -> bool {
        let lock = Duration::from_millis(self.lock_ms(group).unsigned_abs().into());
        let table = self.table.lock();
        let Some(until) = table.leased.get(group) else { return false };
        let mut queues = table.by_group.get(group).into_iter().flat_map(BTreeMap::values);
        self.env.now() + lock + LINGER < *until + LEASE_IDLE_AFTER
            || queues.any(|queue| queue.counts().is_some_and(|counts| counts.held > 0))
    }

    async fn end_lease(self: Arc<Self>, group: Str, mut until: MonoTime) {
        let mut has_stopped = self.has_stopped.subscribe();
        loop {
            tokio::select! {
                biased;
                _ = has_stopped.wait_for(|has_stopped| *has_stopped) => return,
                () = self.env.sleep_until(until) => {}
            }
            let table = &mut *self.table.lock();
            match table.leased.get(&group) {
                Some(later) if *later > until => until = *later,
                _ => {
                    table.leased.remove(&group);
                    return table.retire_if_unused(&group);
                }
            }
        }
    }
}
