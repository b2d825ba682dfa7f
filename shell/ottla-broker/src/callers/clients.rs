//! Clients whose requests have the principal and the address of an HTTP caller. They pass through the same connection
//! code as those of any client, so no ACL, quota or line of the audit log can be forgotten.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Client, ClientOptions, Connection, Error};
use ottla_config::SecurityProtocol;
use ottla_env::Env;
use ottla_protocol::messages::EnvelopeRequest;

use super::{CallerGateway, HttpCaller};
use crate::api::context::RequestContext;
use crate::api::principal::Principal;
use crate::net::listener::{ListenerContext, serve_inner};
use crate::node::Node;
use crate::security::keyring::PeerRole;

/// Time limit for a call with its retries. HTTP clients rarely wait longer.
const CALL_MAX: Duration = Duration::from_secs(25);

/// Makes the two ends of a connection inside this process.
type StreamPair<E> = fn() -> io::Result<(<E as Env>::Stream, <E as Env>::Stream)>;

impl<E: Env> CallerGateway<E> {
    /// A client that acts as `caller` on every broker. It connects at its first request.
    pub fn client(&self, caller: &HttpCaller, pair: StreamPair<E>) -> Client<E> {
        let listening = Arc::clone(&self.listening);
        let context = self.context(caller);
        let is_node = caller.principal() == HttpCaller::node().principal();
        let options = options(caller.client_id);
        let dial_options = options.clone();
        let dial = move |broker: Option<(i32, String)>| {
            let listening = Arc::clone(&listening);
            let context = RequestContext { traits: Default::default(), ..context.clone() };
            let options = dial_options.clone();
            Box::pin(async move {
                match broker.filter(|(id, _)| *id != listening.node.identity.node_id) {
                    None => to_this_node(&listening, context, pair, &options).await,
                    Some((id, address)) => {
                        to_other_node(
                            &listening.node,
                            id,
                            &address,
                            (!is_node).then_some(&context),
                            &options,
                        )
                        .await
                    }
                }
            }) as _
        };
        Client::with_dialer(self.node().env.clone(), options, Box::new(dial))
    }
}

fn options(client_id: &str) -> ClientOptions {
    ClientOptions {
        client_id: client_id.to_owned(),
        api_timeout: CALL_MAX,
        ..ClientOptions::default()
    }
}

async fn to_this_node<E: Env>(
    listening: &Arc<ListenerContext<E>>,
    context: RequestContext,
    pair: StreamPair<E>,
    options: &ClientOptions,
) -> Result<Connection<E>, Error> {
    let failed = |reason: String| Error::Disconnected { address: "this node".to_owned(), reason };
    let (near, far) = pair().map_err(|error| failed(error.to_string()))?;
    serve_inner(listening, far, context)
        .map_err(|_| failed("the caller or the node has too many connections".to_owned()))?;
    Connection::open_on(&listening.node.env, near, options).await
}

/// Logs in as this node, and then names the caller: see `api/delegate.rs`.
async fn to_other_node<E: Env>(
    node: &Node<E>,
    id: i32,
    address: &str,
    caller: Option<&RequestContext>,
    options: &ClientOptions,
) -> Result<Connection<E>, Error> {
    let connection =
        node.config.keyring().connect(&node.env, PeerRole::Broker, address, options).await?;
    let connection = connection.verify_broker(&node.identity.cluster_id, id).await?;
    let Some(caller) = caller.filter(|caller| needs_naming(node, caller)) else {
        return Ok(connection);
    };
    let request = EnvelopeRequest {
        request_principal: caller.principal.to_bytes(),
        client_host_address: match caller.peer.ip() {
            IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
        },
        ..Default::default()
    };
    let answer =
        connection.call_unlisted(&request, 0).await.map_err(|error| Error::Disconnected {
            address: address.to_owned(),
            reason: format!("{error}; only a broker of this release can act for an HTTP caller"),
        })?;
    Error::check(answer.error_code, || format!("act for an HTTP caller at {address}"), None)?;
    Ok(connection)
}

/// Whether the other broker must be told who the caller is. Not if it would treat the caller exactly like this node; it may then
/// also be a broker of Apache Kafka.
fn needs_naming<E: Env>(node: &Node<E>, caller: &RequestContext) -> bool {
    let protocol = node.config.get().inter_broker_listener().map(|listener| listener.protocol);
    protocol != Some(SecurityProtocol::Plaintext)
        || caller.principal != Principal::anonymous()
        || node.security.authorizer.is_some()
        || node.security.audit.is_on()
}
