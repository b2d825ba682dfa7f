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
use ottla_env::compile_once;
use ottla_protocol::{ErrorCode, Str};

use super::{Client, ClientInner};
use super::{Lane, Target};
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::options::{ClientOptions, host_and_port};

/// The cluster that has last answered at a bootstrap address.
pub(super) struct BootstrapCluster {
    id: Str,
    address: String,
    /// The advertised addresses that have led to this cluster.
    confirmed: BTreeSet<String>,
}

/// The source of a bootstrap address that the user has not named.
pub(super) struct AddressOrigin {
    /// The addresses that the user has named.
    bootstrap: String,
    cluster_id: Str,
    node_id: i32,
}

impl<E: Env> Client<E> {
    /// Creates a client whose bootstrap address is the one that this client's cluster advertises for a node. Its connections are
    /// checked like those of this client.
    #[doc(hidden)]
    pub fn for_advertised(&self, cluster_id: &Str, node_id: i32, address: String) -> Client<E> {
        let ClientInner { env, options, security, .. } = &*self.inner;
        let origin = (!self.is_bootstrap_address(&address)).then(|| AddressOrigin {
            bootstrap: options.bootstrap.join(","),
            cluster_id: cluster_id.clone(),
            node_id,
        });
        let options = ClientOptions { bootstrap: vec![address], ..options.clone() };
        Self::assemble(env.clone(), options, security.clone(), None, origin)
    }

    /// Opens a connection to a bootstrap address.
    pub(super) async fn open_bootstrap(&self, address: &str) -> Result<Connection<E>> {
        let ClientInner { env, options, security, origin, .. } = &*self.inner;
        let opened = Connection::open_with(env, address, options, security).await;
        let Some(AddressOrigin { bootstrap, cluster_id, node_id }) = origin else { return opened };
        let explain = |error| with_origin(error, bootstrap, *node_id, address);
        let connection = opened.map_err(explain)?;
        match connection.cluster_id().await.map_err(explain)? {
            Some(found) if !cluster_id.is_empty() && found != *cluster_id => Err(refusal(
                address,
                &other_cluster(bootstrap, cluster_id, *node_id, address, &found),
            )),
            _ => Ok(connection),
        }
    }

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
        if self.is_bootstrap_address(address) {
            return self.open_bootstrap(address).await;
        }
        let explain = |error| match self.origin_of_unconfirmed(address) {
            Some(bootstrap) if !security.lacks_ticket() => {
                with_origin(error, &bootstrap, broker, address)
            }
            _ => error,
        };
        let opened = Connection::open_with(env, address, options, security).await;
        let connection = opened.map_err(explain)?;
        let Some(found) = connection.cluster_id().await.map_err(explain)? else {
            return Ok(connection);
        };
        if !self.confirm(address, &found) {
            // The cluster at the bootstrap address may have been made anew, or may not have been asked yet.
            let bootstrap = self.bootstrap_connection().await?;
            let Some(id) = bootstrap.cluster_id().await? else { return Ok(connection) };
            self.set_bootstrap_cluster(bootstrap.address(), &id);
            if !self.confirm(address, &found) {
                let reason = other_cluster(bootstrap.address(), &id, broker, address, &found);
                return Err(match self.origin_of_unconfirmed(address) {
                    Some(_) => refusal(address, &reason),
                    None => Error::Connect { address: address.to_owned(), reason },
                });
            }
        }
        Ok(connection)
    }

    /// Fails if another node answers at a broker's address, as when all names lead to one forwarded port (KIP-1242). Call it before a
    /// request that each broker answers for itself alone, or the result would have one broker's part several times.
    #[doc(hidden)]
    pub async fn require_own_node(&self, broker: i32) -> Result<()> {
        let cluster = self.cluster();
        let Some(cluster_id) = cluster.cluster_id.as_ref().filter(|_| cluster.brokers.len() > 1)
        else {
            return Ok(());
        };
        let connection = self.connection(Target::Broker(broker), Lane::default()).await?;
        if compile_once(connection.is_other_node(cluster_id, broker)).await? {
            let address = connection.address();
            return Err(Error::Invalid(format!(
                "another node answers at {address}, the address of broker {broker}, so the result would be incomplete: forward a port \
                 to each broker, or correct its advertised.listeners"
            )));
        }
        Ok(())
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
}

/// Says where an address comes from that the user has never typed, and that has never worked.
fn with_origin(mut error: Error, bootstrap: &str, node_id: i32, address: &str) -> Error {
    let advice = advice(bootstrap, address);
    let note = format!(
        "{bootstrap} gave the address {address} for its node {node_id}; if that node runs, {advice}"
    );
    match &mut error {
        Error::Connect { reason, .. }
        | Error::Disconnected { reason, .. }
        | Error::Protocol { reason, .. } => *reason = format!("{reason}. {note}"),
        // The advice in these errors is wrong if they come from another cluster.
        Error::Invalid(reason) => *reason = format!("{note}. If the address is right: {reason}"),
        Error::Answer { message, .. } => {
            let own = message.take().map(|text| text + ". ").unwrap_or_default();
            *message = Some(own + &note);
        }
        Error::Timeout { .. } | Error::Unsupported { .. } | Error::Closed => {}
    }
    error
}

fn other_cluster(
    bootstrap: &str,
    wanted: &str,
    node_id: i32,
    address: &str,
    found: &str,
) -> String {
    format!(
        "{bootstrap} is the cluster {wanted} and gave the address {address} for its node {node_id}, but the cluster {found} answers \
         there, so nothing was sent to it. To reach node {node_id}, {}",
        advice(bootstrap, address)
    )
}

fn refusal(address: &str, reason: &str) -> Error {
    Error::answer(ErrorCode::InconsistentClusterId.code(), format!("use {address}"), Some(reason))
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
