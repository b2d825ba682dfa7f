//! Metadata of a request: its version, its client, and the connection it came through.

use std::net::SocketAddr;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::{Str, Uuid};

use super::principal::Principal;
use crate::meters::PeerTraits;
use crate::security::audit::AuditSource;
use crate::telemetry::TelemetryClient;

/// The client id of the calls that a node makes for its HTTP callers.
pub(crate) const HTTP_CLIENT_ID: &str = "ottla-http";
/// The client id with which a node fills the views of compacted topics.
pub(crate) const VIEW_CLIENT_ID: &str = "ottla-view";

/// Everything that a handler learns about a request besides its body. Each connection has one and updates it with each
/// request.
#[derive(Debug, Clone)]
pub(crate) struct RequestContext {
    /// Version of the API in which the request is written. The response must have the same.
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) client_id: Option<Str>,
    pub(crate) peer: SocketAddr,
    /// This node's address as the client reached it. Clients get it as the node's address if none is advertised.
    pub(crate) local: SocketAddr,
    pub(crate) listener: Arc<str>,
    pub(crate) traits: Arc<PeerTraits>,
    /// The listener is named in `controller.listener.names`.
    pub(crate) is_controller: bool,
    /// The client's identity. It is `ANONYMOUS` without a login.
    pub(crate) principal: Principal,
}

impl RequestContext {
    /// The client's id, or an empty string if the client sent none.
    pub(crate) fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or_default()
    }

    /// The user and the client id, by which quotas are found.
    pub(crate) fn quota_names(&self) -> (&str, &str) {
        (&self.principal.name, self.client_id())
    }

    /// The client as the audit log names it.
    pub(crate) fn audit_source(&self, env: &impl Env) -> AuditSource {
        let principal = format!("{}:{}", self.principal.kind, self.principal.name);
        AuditSource::new(env, &principal, self.peer, &self.listener, self.client_id())
            .with_groups("groups", self.principal.groups.names())
    }

    /// The client as subscriptions to its metrics see it.
    pub(crate) fn telemetry_client(&self, instance_id: Uuid) -> TelemetryClient<'_> {
        let software = self.traits.software.get();
        TelemetryClient {
            instance_id,
            client_id: self.client_id(),
            software: software.map_or(["unknown"; 2], |one| [&one.name, &one.version]),
            peer: self.peer,
            user: &self.principal.name,
        }
    }

    /// The client's host as Kafka writes it into group metadata: `/127.0.0.1`.
    pub(crate) fn client_host(&self) -> String {
        format!("/{}", self.peer.ip().to_canonical())
    }
}
