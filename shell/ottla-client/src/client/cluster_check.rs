//! Keeps a client's requests away from the nodes of other clusters.
//!
//! A broker behind a forwarded port or a tunnel often advertises an address, such as `localhost:9092`, at which the client finds
//! another cluster. So the client's cluster is the one that answers at the bootstrap addresses, which the user has named, and a new
//! connection to any other address carries no request until the node there has reported the same cluster id. Without this check, a
//! command deletes the other cluster's topic and reports success.
//!
//! The check asks for metadata, which every broker answers. KIP-1242 would save that round trip, but its refusal does not say
//! whether the cluster or only the node differs.

use std::collections::BTreeSet;

use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};

use super::{Client, ClientInner};
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::options::host_and_port;

/// The cluster that has last answered at a bootstrap address.
pub(super) struct BootstrapCluster {
    id: Str,
    address: String,
    /// The advertised addresses that have led to this cluster.
    confirmed: BTreeSet<String>,
}

impl<E: Env> Client<E> {
    /// Opens a connection to the address that a broker advertises.
    ///
    /// # Errors
    /// INCONSISTENT_CLUSTER_ID if another cluster answers there. If the address has been right before, the error is retriable
    /// instead, because a port or a pod's IP address may pass to another cluster while its broker restarts.
    pub(super) async fn open_advertised(
        &self,
        broker: i32,
        address: &str,
    ) -> Result<Connection<E>> {
        let ClientInner { env, options, security, .. } = &*self.inner;
        let opened = Connection::open_with(env, address, options, security);
        if self.is_bootstrap_address(address) {
            return opened.await;
        }
        let explain = |error| self.with_origin(error, broker, address);
        let connection = opened.await.map_err(explain)?;
        let Some(found) = connection.cluster_id().await.map_err(explain)? else {
            return Ok(connection);
        };
        if !self.confirm(address, &found) {
            // The cluster at the bootstrap address may have been made anew, or may not have been asked yet.
            let bootstrap = self.bootstrap_connection().await?;
            let Some(id) = bootstrap.cluster_id().await? else { return Ok(connection) };
            self.set_bootstrap_cluster(bootstrap.address(), &id);
            if !self.confirm(address, &found) {
                return Err(self.other_cluster(
                    broker,
                    address,
                    (bootstrap.address(), &id),
                    &found,
                ));
            }
        }
        Ok(connection)
    }

    /// Notes the cluster id that a node has reported, if the user has named that node's address.
    pub(super) fn set_bootstrap_cluster(&self, address: &str, id: &Str) {
        let mut known = self.inner.bootstrap_cluster.lock();
        if id.is_empty()
            || known.as_ref().is_some_and(|known| known.id == *id)
            || !self.is_bootstrap_address(address)
        {
            return;
        }
        let address = address.to_owned();
        let cluster =
            BootstrapCluster { id: Str::copy_from(id), address, confirmed: BTreeSet::new() };
        if known.replace(cluster).is_some() {
            // Other nodes of the previous cluster may still run.
            self.close_broker_connections();
        }
    }

    fn is_bootstrap_address(&self, address: &str) -> bool {
        let wanted = host_and_port(address);
        self.inner.options.bootstrap.iter().any(|named| host_and_port(named) == wanted)
    }

    /// Whether `id` is that of the client's cluster. If so, the address counts as right from now on.
    fn confirm(&self, address: &str, id: &Str) -> bool {
        match &mut *self.inner.bootstrap_cluster.lock() {
            Some(known) if known.id == *id => {
                if known.confirmed.len() >= CONFIRMED_ADDRESSES_MAX {
                    known.confirmed.pop_first();
                }
                known.confirmed.insert(address.to_owned());
                true
            }
            _ => false,
        }
    }

    /// The bootstrap address that has led the client to `address`, unless `address` has been right before.
    fn origin_of_unconfirmed(&self, address: &str) -> Option<String> {
        let known = self.inner.bootstrap_cluster.lock();
        let known = known.as_ref().filter(|known| !known.confirmed.contains(address));
        known.map(|known| known.address.clone())
    }

    /// Says where an address comes from that the user has never typed, and that has never worked.
    fn with_origin(&self, mut error: Error, broker: i32, address: &str) -> Error {
        let Some(bootstrap) = self.origin_of_unconfirmed(address) else { return error };
        let note = format!(
            "{bootstrap} gave this address for broker {broker}; if that broker runs, {}",
            advice(&bootstrap, address)
        );
        match &mut error {
            Error::Connect { reason, .. }
            | Error::Disconnected { reason, .. }
            | Error::Protocol { reason, .. }
            | Error::Invalid(reason) => *reason = format!("{reason}. {note}"),
            Error::Answer { message, .. } => {
                let own = message.take().map(|text| text + ". ").unwrap_or_default();
                *message = Some(format!("{own}The refusal comes from {address}. {note}"));
            }
            Error::Timeout { .. } | Error::Unsupported { .. } | Error::Closed => {}
        }
        error
    }

    fn other_cluster(
        &self,
        broker: i32,
        address: &str,
        (bootstrap, wanted): (&str, &str),
        found: &str,
    ) -> Error {
        let reason = format!(
            "{bootstrap} is the cluster {wanted} and gave the address {address} for its broker {broker}, but the cluster {found} \
             answers there, so nothing was sent to it. To reach broker {broker}, {}",
            advice(bootstrap, address)
        );
        match self.origin_of_unconfirmed(address) {
            Some(_) => {
                let code = ErrorCode::InconsistentClusterId.code();
                Error::answer(code, format!("use {address}"), Some(&reason))
            }
            None => Error::Connect { address: address.to_owned(), reason },
        }
    }
}

/// Names the setting that corrects an advertised address.
fn advice(bootstrap: &str, advertised: &str) -> String {
    let mut advice =
        "set its advertised.listeners to an address that leads to it from here".to_owned();
    if let (Some((_, outer)), Some(("localhost", inner))) =
        (host_and_port(bootstrap), host_and_port(advertised))
        && outer != inner
    {
        advice += &format!(
            " (or OTTLA_GATEWAY_PORTS={outer}:{inner}, if it is a container with -p {outer}:{inner})"
        );
    }
    advice
}

/// The brokers of a cluster may get a new address at each start.
const CONFIRMED_ADDRESSES_MAX: usize = 4096;
