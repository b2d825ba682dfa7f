//! The connections that have not finished their TLS handshake or their login. Their number and their time are limited,
//! so that they take neither the memory nor the connections of users.
//!
//! When the table is full, the oldest connection of the address with the most connections is closed. Rejecting the newest instead
//! would let anyone lock everybody out with idle connections.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_sasl::oauth::TOKEN_BYTES_MAX;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Time limit from the connect to the end of the login.
const STAY_MAX: Duration = Duration::from_secs(30);
/// The memory that one pending connection can occupy: one message of the handshake or of the login, plus its session state.
const SLOT_BYTES: usize = 96 << 10;
/// Memory of a pending connection that sends a large token.
const LARGE_SLOT_BYTES: usize = SLOT_BYTES + TOKEN_BYTES_MAX;
/// The minimum number of slots. Even a single client logs in on several connections at once.
const SLOTS_MIN: usize = 8;

pub(crate) struct PendingLogins {
    slots_for_memory: usize,
    table: Mutex<PendingTable>,
    /// A second, smaller table for the connections that send large tokens.
    large: Option<Arc<PendingLogins>>,
}

#[derive(Default)]
struct PendingTable {
    /// By address and arrival. Dropping the sender ends the connection.
    slots: BTreeMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
    /// The addresses, ordered by their number of slots and then by their oldest connection. The last address is the first to lose a
    /// connection.
    ranking: BTreeSet<(usize, Reverse<u64>, IpAddr)>,
    count: usize,
    arrivals: u64,
}

/// The reason why a pending connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotLoss {
    TooSlow,
    Crowded,
}

impl PendingLogins {
    pub(crate) fn new(memory_bytes: usize) -> Arc<PendingLogins> {
        let table = |slots_for_memory, large| {
            Arc::new(PendingLogins { slots_for_memory, table: Mutex::default(), large })
        };
        table(memory_bytes / SLOT_BYTES, Some(table(memory_bytes / 4 / LARGE_SLOT_BYTES, None)))
    }

    /// Admits a new connection. Anonymous clients get half of the `connections` that the node allows.
    pub(crate) fn enter(
        self: &Arc<Self>,
        ip: IpAddr,
        connections: usize,
        now: MonoTime,
    ) -> PendingLogin {
        let mut table = self.table.lock();
        let ip = ip.to_canonical();
        if table.count >= self.slots_for_memory.min(connections / 2).max(SLOTS_MIN)
            && let Some(&(_, Reverse(oldest), most)) = table.ranking.last()
        {
            table.set(most, oldest, None);
        }
        let (sender, ended) = oneshot::channel();
        let arrival = table.arrivals;
        table.arrivals += 1;
        table.set(ip, arrival, Some(sender));
        PendingLogin {
            pending_logins: Arc::clone(self),
            ip,
            arrival,
            ended,
            deadline: now + STAY_MAX,
        }
    }
}

impl PendingTable {
    fn set(&mut self, ip: IpAddr, arrival: u64, sender: Option<oneshot::Sender<()>>) {
        let mut slots = self.slots.remove(&ip).unwrap_or_default();
        if let Some(first) = slots.keys().next() {
            self.ranking.remove(&(slots.len(), Reverse(*first), ip));
        }
        self.count -= slots.len();
        slots.remove(&arrival);
        slots.extend(sender.map(|sender| (arrival, sender)));
        self.count += slots.len();
        if let Some(first) = slots.keys().next() {
            self.ranking.insert((slots.len(), Reverse(*first), ip));
            self.slots.insert(ip, slots);
        }
    }
}

/// One connection's slot in the table. Dropping it frees the slot.
pub(crate) struct PendingLogin {
    pending_logins: Arc<PendingLogins>,
    ip: IpAddr,
    arrival: u64,
    ended: oneshot::Receiver<()>,
    deadline: MonoTime,
}

impl PendingLogin {
    /// Takes an additional slot, which has the memory for a large token.
    pub(crate) fn large(&self, now: MonoTime) -> Option<PendingLogin> {
        Some(self.pending_logins.large.as_ref()?.enter(self.ip, usize::MAX, now))
    }

    /// Runs `work` unless the slot is lost first. After a loss the connection must end.
    pub(crate) async fn during<F: Future>(
        &mut self,
        env: &impl Env,
        work: F,
    ) -> Result<F::Output, SlotLoss> {
        tokio::select! {
            biased;
            _dropped = &mut self.ended => Err(SlotLoss::Crowded),
            () = env.sleep_until(self.deadline) => Err(SlotLoss::TooSlow),
            output = work => Ok(output),
        }
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.pending_logins.table.lock().set(self.ip, self.arrival, None);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn a_crowd_from_one_address_displaces_only_itself() {
        let pending_logins = PendingLogins::new(0);
        let enter =
            |last| pending_logins.enter(IpAddr::from([10, 0, 0, last]), 8, MonoTime::default());
        let mut slots = [1, 2, 2, 2, 2, 2, 3, 4, 5, 6, 7].map(enter);
        let kept = slots.each_mut().map(|slot| slot.ended.try_recv() == Err(TryRecvError::Empty));
        assert_eq!(kept, [true, false, false, false, true, true, true, true, true, true, true]);
        drop(slots);
        let table = pending_logins.table.lock();
        assert_eq!((table.count, table.slots.len(), table.ranking.len()), (0, 0, 0));
    }
}
