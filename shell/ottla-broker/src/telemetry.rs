//! Metrics that clients push (KIP-714): the subscriptions, and the last report of each client. Untrusted clients choose the ids,
//! names and labels here, so all of them are bounded.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::{ErrorCode, Uuid};
use parking_lot::Mutex;

use crate::meters::{Counter, shortened};

mod protobuf;
mod report;
mod subscriptions;

pub(crate) use report::ClientReport;
use subscriptions::SubscriptionCache;
pub(crate) use subscriptions::{ClientSubscription, TelemetryClient, selectors};

/// Limits for the clients of one node, and for the memory of their reports.
const CLIENTS_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
/// A client is forgotten after three of its intervals without a request, but not before this time.
const KEPT_MIN: Duration = Duration::from_secs(60);
const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// The clients that push to this node.
#[derive(Default)]
pub(crate) struct ClientTelemetry {
    subscriptions: Mutex<SubscriptionCache>,
    clients: Mutex<PushingClients>,
    /// The number of pushed values that were dropped because of a limit.
    pub(crate) dropped: Counter,
}

#[derive(Default)]
struct PushingClients {
    /// By instance id and user: one user cannot replace or end the reports of another.
    all: BTreeMap<(Uuid, String), PushingClient>,
    bytes: usize,
    swept_at: MonoTime,
}

#[derive(Default)]
struct PushingClient {
    subscription_id: i32,
    may_subscribe_at: MonoTime,
    may_push_at: MonoTime,
    expires_at: MonoTime,
    has_terminated: bool,
    report: Option<Arc<ClientReport>>,
}

impl ClientTelemetry {
    /// Whether the cluster has a subscription.
    pub(crate) fn is_wanted(&self, image: &MetadataImage) -> bool {
        !self.subscriptions.lock().current(image).is_empty()
    }

    pub(crate) fn terms(
        &self,
        image: &MetadataImage,
        client: &TelemetryClient<'_>,
    ) -> ClientSubscription {
        let subscriptions = self.subscriptions.lock().current(image);
        ClientSubscription::of(&subscriptions, client)
    }

    /// Notes that the client has asked for its subscription. It may ask once per interval.
    pub(crate) fn subscribe(
        &self,
        client: &TelemetryClient<'_>,
        terms: &ClientSubscription,
        now: MonoTime,
    ) -> Result<(), ErrorCode> {
        let mut clients = self.clients.lock();
        let Some(known) = clients.enter(client, terms, now) else { return Ok(()) };
        if now < known.may_subscribe_at {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        (known.may_subscribe_at, known.may_push_at) = (now + terms.pause(), now);
        Ok(())
    }

    /// Lets the client ask for its subscription again at once.
    pub(crate) fn allow_new_subscription(&self, client: &TelemetryClient<'_>) {
        if let Some(known) = self.clients.lock().all.get_mut(&key(client)) {
            known.may_subscribe_at = MonoTime::default();
        }
    }

    /// A client may push once in an interval, and once more when it terminates.
    pub(crate) fn admit_push(
        &self,
        client: &TelemetryClient<'_>,
        terms: &ClientSubscription,
        is_last: bool,
        now: MonoTime,
    ) -> Result<(), ErrorCode> {
        let mut clients = self.clients.lock();
        let known = clients.enter(client, terms, now).ok_or(ErrorCode::ThrottlingQuotaExceeded)?;
        if known.has_terminated {
            return Err(ErrorCode::InvalidRequest);
        }
        if is_last {
            (known.has_terminated, known.expires_at) = (true, now + KEPT_MIN);
        } else if now < known.may_push_at {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        known.may_push_at = now + terms.pause();
        known.may_subscribe_at = known.may_push_at;
        Ok(())
    }

    /// Replaces the client's report.
    pub(crate) fn keep(&self, client: &TelemetryClient<'_>, report: ClientReport) {
        let PushingClients { all, bytes, .. } = &mut *self.clients.lock();
        let Some(known) = all.get_mut(&key(client)) else { return };
        *bytes -= known.report.take().map_or(0, |old| old.bytes);
        self.dropped.add(report.dropped);
        if *bytes + report.bytes > BYTES_MAX {
            return self.dropped.add(report.series.len());
        }
        *bytes += report.bytes;
        known.report = Some(Arc::new(report));
    }

    pub(crate) fn reports(&self, now: MonoTime) -> Vec<Arc<ClientReport>> {
        let mut clients = self.clients.lock();
        clients.sweep(now);
        clients.all.values().filter_map(|client| client.report.clone()).collect()
    }

    /// The number of clients, and the bytes of their reports.
    pub(crate) fn size(&self, now: MonoTime) -> (usize, usize) {
        let mut clients = self.clients.lock();
        clients.sweep(now);
        (clients.all.len(), clients.bytes)
    }
}

impl PushingClients {
    /// `None` if the client is new and the table is full.
    fn enter(
        &mut self,
        client: &TelemetryClient<'_>,
        terms: &ClientSubscription,
        now: MonoTime,
    ) -> Option<&mut PushingClient> {
        self.sweep(now);
        let key = key(client);
        if self.all.len() >= CLIENTS_MAX && !self.all.contains_key(&key) {
            return None;
        }
        let known = self.all.entry(key).or_default();
        if std::mem::replace(&mut known.subscription_id, terms.id) != terms.id {
            (known.may_subscribe_at, known.may_push_at) = (now, now);
        }
        known.expires_at = now + KEPT_MIN.max(3 * Duration::from_millis(terms.interval_ms.into()));
        Some(known)
    }

    fn sweep(&mut self, now: MonoTime) {
        if now - self.swept_at >= SWEEP_EVERY {
            self.all.retain(|_, client| now < client.expires_at);
            let reports = self.all.values().filter_map(|client| client.report.as_ref());
            (self.bytes, self.swept_at) = (reports.map(|report| report.bytes).sum(), now);
        }
    }
}

fn key(client: &TelemetryClient<'_>) -> (Uuid, String) {
    (client.instance_id, shortened(client.user).to_owned())
}
