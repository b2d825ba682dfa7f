//! Requests in a cluster that has quotas. A client beyond its quota gets its response at once, with the time to wait. Its
//! connection is then left unread for that time (KIP-219).

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::quota::QuotaKind;
use ottla_protocol::{ApiKey, Str};

use super::{ClientConnection, ConnectionEnd};
use crate::api::delegate;
use crate::api::dispatch::ParsedRequest;
use crate::api::throttle::RequestThrottle;
use crate::security::quotas::{Allowance, throttle_time};

/// The quotas that apply to a connection. They are cached until the metadata or the client id changes.
pub(super) struct ConnectionQuotas {
    metadata_offset: i64,
    client_id: Option<Str>,
    produce: Option<Allowance>,
    fetch: Option<Allowance>,
    time: Option<Allowance>,
    /// The last request came from a broker.
    is_exempt: bool,
}

impl ConnectionQuotas {
    /// The request-time quota to which receiving and sending are charged.
    pub(super) fn socket_time(&self) -> Option<Allowance> {
        if self.is_exempt { None } else { self.time.clone() }
    }
}

impl<E: Env> ClientConnection<E> {
    /// Serves a request of `length` bytes.
    pub(super) async fn serve_limited(
        &mut self,
        request: ParsedRequest<E>,
        length: usize,
    ) -> Result<(), ConnectionEnd> {
        let key = request.row.key;
        let env = self.node.env.clone();
        // Brokers send these for the transactions of all clients.
        let is_exempt = key == ApiKey::WriteTxnMarkers
            || key == ApiKey::AddPartitionsToTxn && self.context.version >= 4;
        let mut throttle = RequestThrottle { is_exempt, ..RequestThrottle::default() };
        let mut quotas = self.take_quotas();
        let time = if throttle.is_exempt { None } else { quotas.time.as_ref() };
        let mut wait_ms = time.map_or(0, |time| time.wait_ms(env.now()).min(time.window.sample_ms));
        match (key, &quotas.produce) {
            (ApiKey::Produce, Some(bytes)) => {
                wait_ms = wait_ms.max(bytes.spend(env.now(), length as f64))
            }
            (ApiKey::Fetch | ApiKey::ShareFetch, _) => throttle.fetch.clone_from(&quotas.fetch),
            _ => {}
        }
        throttle.wait_ms = throttle_time(wait_ms);
        let (served, busy) = busy_time(&env, self.route(request, Some(&mut throttle))).await;
        if !throttle.is_exempt
            && let Some(time) = time
        {
            time.spend(env.now(), busy.as_secs_f64() * 100.0);
        }
        if throttle.wait_ms > 0 {
            let wait = Duration::from_millis(throttle.wait_ms.unsigned_abs().into());
            self.muted_until = Some(env.now() + wait);
            self.socket.meter.set_muted(true);
            self.socket.release_memory();
        }
        quotas.is_exempt = throttle.is_exempt;
        self.quotas = Some(quotas);
        served
    }

    /// Sends responses and receives requests, and charges the time to the client's quota. With TLS this costs more than most
    /// handlers.
    pub(super) async fn wait_limited(&mut self, time: Allowance) -> Result<(), ConnectionEnd> {
        // This is not charged, because a group commit also writes the records of other clients.
        self.commit().await;
        let env = self.node.env.clone();
        let (waited, busy) = busy_time(&env, self.acknowledge_and_wait()).await;
        time.spend(env.now(), busy.as_secs_f64() * 100.0);
        waited
    }

    fn take_quotas(&mut self) -> Box<ConnectionQuotas> {
        let ClientConnection { node, context, quotas, .. } = self;
        let image = node.metadata.image();
        let known = quotas.take().filter(|known| {
            known.metadata_offset == image.next_offset && known.client_id == context.client_id
        });
        let of = |kind| {
            if delegate::is_view_reader(node, context) {
                return None;
            }
            node.security.quotas.of_client(
                &image.quotas,
                kind,
                context.quota_names(),
                node.env.now(),
            )
        };
        known.unwrap_or_else(|| {
            Box::new(ConnectionQuotas {
                metadata_offset: image.next_offset,
                client_id: context.client_id.clone(),
                produce: of(QuotaKind::Produce),
                fetch: of(QuotaKind::Fetch),
                time: of(QuotaKind::RequestTime),
                is_exempt: false,
            })
        })
    }
}

/// Runs `work`, and measures the time for which it occupies a thread.
async fn busy_time<F: Future>(env: &impl Env, work: F) -> (F::Output, Duration) {
    let mut work = pin!(work);
    let mut busy = Duration::ZERO;
    let timed = poll_fn(|cx| {
        let began = env.now();
        let polled = work.as_mut().poll(cx);
        busy += env.now() - began;
        polled
    });
    (timed.await, busy)
}
