//! Tracks how much of their quotas this node's clients have used. A *meter* measures the usage of one quota, and clients that share
//! a quota share its meter.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_env::MonoTime;
use ottla_metadata::image::Quotas;
use ottla_metadata::quota::{self, QuotaKind, QuotaWindow, RateMeter, TokenBucket};
use parking_lot::Mutex;

/// Limit for the number of meters. Clients choose their ids, so all beyond the limit share one meter of each kind.
const METERS_MAX: usize = 100_000;
/// Client ids that are equal in this many first bytes share a meter.
const CLIENT_ID_BYTES_MAX: usize = 256;

/// All meters of a node.
pub(crate) struct QuotaLedger {
    window: QuotaWindow,
    mutation_window: QuotaWindow,
    table: Mutex<MeterTable>,
}

#[derive(Default)]
struct MeterTable {
    meters: BTreeMap<(QuotaKind, MeterOwner), Arc<Mutex<QuotaMeter>>>,
    swept_ms: u64,
}

/// The clients that share a meter.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MeterOwner {
    Client {
        user: Option<Box<str>>,
        client_id: Option<Box<str>>,
    },
    Address(IpAddr),
    FailuresOf(IpAddr),
    /// `None` stands for all listeners.
    Listener(Option<Arc<str>>),
    /// All clients that arrived after the number of meters had reached its limit.
    Others,
}

enum QuotaMeter {
    Rate(RateMeter),
    Bucket(TokenBucket),
}

impl QuotaLedger {
    pub(crate) fn new(config: &BrokerConfig) -> QuotaLedger {
        let keys = &config.quota;
        QuotaLedger {
            window: QuotaWindow::new(keys.window_num, keys.window_size_seconds),
            mutation_window: QuotaWindow::new(
                keys.controller_window_num,
                keys.controller_window_size_seconds,
            ),
            table: Mutex::default(),
        }
    }

    /// `None` if no quota holds for the client.
    pub(crate) fn of_client(
        &self,
        quotas: &Quotas,
        kind: QuotaKind,
        (user, client_id): (&str, &str),
        now: MonoTime,
    ) -> Option<Allowance> {
        let matched = quota::of_client(quotas, kind, user, client_id)?;
        let client_id = &client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        let owner = MeterOwner::Client {
            user: matched.is_by_user.then(|| user.into()),
            client_id: matched.is_by_client.then(|| client_id.into()),
        };
        Some(self.allowance(kind, owner, matched.limit, now))
    }

    /// New connections of an address. `None` if no quota holds for it.
    pub(crate) fn of_address(
        &self,
        quotas: &Quotas,
        ip: IpAddr,
        now: MonoTime,
    ) -> Option<Allowance> {
        let limit = quota::of_address(quotas, ip)?;
        let owner = MeterOwner::Address(ip.to_canonical());
        Some(self.allowance(QuotaKind::Connections, owner, limit, now))
    }

    /// Failed logins of an address.
    pub(crate) fn of_failures(&self, ip: IpAddr, limit: i32, now: MonoTime) -> Allowance {
        let owner = MeterOwner::FailuresOf(ip.to_canonical());
        self.allowance(QuotaKind::Connections, owner, limit.into(), now)
    }

    /// New connections of a listener, or of all of them.
    pub(crate) fn of_listener(
        &self,
        name: Option<Arc<str>>,
        limit: i32,
        now: MonoTime,
    ) -> Allowance {
        self.allowance(QuotaKind::Connections, MeterOwner::Listener(name), limit.into(), now)
    }

    fn allowance(
        &self,
        kind: QuotaKind,
        owner: MeterOwner,
        limit: f64,
        now: MonoTime,
    ) -> Allowance {
        let mut table = self.table.lock();
        let now_ms = now.as_millis();
        if now_ms.saturating_sub(table.swept_ms) >= self.window.whole_ms() {
            table.swept_ms = now_ms;
            table.meters.retain(|_, meter| match Arc::get_mut(meter).map(Mutex::get_mut) {
                Some(QuotaMeter::Rate(rate)) => !rate.is_idle(self.window, now_ms),
                Some(QuotaMeter::Bucket(bucket)) => !bucket.is_idle(now_ms),
                None => true,
            });
        }
        let (window, new) = match kind {
            QuotaKind::Mutations => {
                (self.mutation_window, QuotaMeter::Bucket(TokenBucket::default()))
            }
            _ => (self.window, QuotaMeter::Rate(RateMeter::default())),
        };
        let mut key = (kind, owner);
        if table.meters.len() >= METERS_MAX && !table.meters.contains_key(&key) {
            match key.1 {
                // Never let addresses share a meter for failed logins, or the failures of an attacker would lock other users out.
                MeterOwner::FailuresOf(_) => {
                    return Allowance { limit, window, meter: Arc::new(Mutex::new(new)) };
                }
                MeterOwner::Listener(_) => {}
                _ => key.1 = MeterOwner::Others,
            }
        }
        let meter = table.meters.entry(key).or_insert_with(|| Arc::new(Mutex::new(new)));
        Allowance { limit, window, meter: Arc::clone(meter) }
    }
}

/// A quota with its meter. All methods return the milliseconds that the client has to wait.
#[derive(Clone)]
pub(crate) struct Allowance {
    /// The allowed amount per second.
    pub(crate) limit: f64,
    pub(crate) window: QuotaWindow,
    meter: Arc<Mutex<QuotaMeter>>,
}

impl Allowance {
    pub(crate) fn wait_ms(&self, now: MonoTime) -> u64 {
        match &mut *self.meter.lock() {
            QuotaMeter::Rate(rate) => rate.wait_ms(self.window, now.as_millis(), self.limit, 0.0),
            QuotaMeter::Bucket(bucket) => bucket.wait_ms(self.window, now.as_millis(), self.limit),
        }
    }

    /// Counts an amount that the client has used.
    pub(crate) fn spend(&self, now: MonoTime, amount: f64) -> u64 {
        match &mut *self.meter.lock() {
            QuotaMeter::Rate(rate) => rate.add(self.window, now.as_millis(), amount),
            QuotaMeter::Bucket(bucket) => bucket.take(now.as_millis(), self.limit, amount),
        }
        self.wait_ms(now)
    }

    /// Counts the amount if the client may use it. An amount too large for a whole window passes while the client is
    /// within its limit: otherwise it never would (KAFKA-9677).
    pub(crate) fn try_spend(&self, now: MonoTime, amount: f64) -> Result<u64, u64> {
        let &Allowance { limit, window, .. } = self;
        let now_ms = now.as_millis();
        match &mut *self.meter.lock() {
            QuotaMeter::Rate(rate) => {
                let is_huge = amount > limit * window.least_ms() as f64 / 1000.0;
                match rate.wait_ms(window, now_ms, limit, if is_huge { 0.0 } else { amount }) {
                    0 => rate.add(window, now_ms, amount),
                    wait_ms => return Err(wait_ms),
                }
            }
            QuotaMeter::Bucket(bucket) => match bucket.wait_ms(window, now_ms, limit) {
                0 => bucket.take(now_ms, limit, amount),
                wait_ms => return Err(wait_ms),
            },
        }
        Ok(self.wait_ms(now))
    }
}

/// A wait as the field `throttle_time_ms` of a response.
pub(crate) fn throttle_time(wait_ms: u64) -> i32 {
    i32::try_from(wait_ms).unwrap_or(i32::MAX)
}
