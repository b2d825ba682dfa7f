//! The node's interface for the HTTP server: it checks the logins, ACLs and quotas of HTTP callers, and creates Kafka clients that
//! act as a caller (ADR 39).
//!
//! A *view* is a node's in-memory table of the last record of each key of a compacted topic.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_metadata::authorizer::{Authorizer, DecidingRule, NODE_PRINCIPAL, Requester};
use ottla_metadata::image::{MetadataImage, UserGroups};
use ottla_metadata::quota::QuotaKind;
use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, AclResourceType};

use crate::api::context::RequestContext;
use crate::api::principal::Principal;
use crate::net::gate::LentPlace;
use crate::net::listener::ListenerContext;
use crate::node::Node;
use crate::phase::{NodePhase, reached};
use crate::security::audit::AuditEvent;

mod clients;
mod logins;
mod sign_on;

pub use crate::security::issuer::claim_rules;
pub use crate::security::renewal::{RenewalStatus, RenewedPart};
pub use logins::{CallerLogin, CallerRefusal, Credentials, login_listener};

/// The client id of all HTTP callers, in quotas and in the audit log.
pub const CLIENT_ID: &str = crate::api::context::HTTP_CLIENT_ID;

/// Serves the callers of the HTTP server.
pub struct CallerGateway<E: Env> {
    listening: Arc<ListenerContext<E>>,
    /// The inter-broker listener. Every broker has it, so responses can list them all.
    listener: Arc<str>,
    local: SocketAddr,
    logins: logins::KnownLogins,
}

/// A principal, and the address from which it calls. ACLs can name both.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HttpCaller {
    kind: &'static str,
    name: Str,
    groups: UserGroups,
    host: IpAddr,
    client_id: &'static str,
}

impl HttpCaller {
    pub fn anonymous(host: IpAddr) -> HttpCaller {
        HttpCaller::user("ANONYMOUS", host)
    }

    /// The node itself. No ACL limits it.
    pub fn node() -> HttpCaller {
        let (kind, name) = NODE_PRINCIPAL;
        HttpCaller {
            kind,
            name: Str::from_static(name),
            groups: UserGroups::default(),
            host: Ipv4Addr::LOCALHOST.into(),
            client_id: CLIENT_ID,
        }
    }

    /// The node as it fills the views of compacted topics. No quota limits it, because the callers who read a view are charged.
    pub fn view_reader() -> HttpCaller {
        HttpCaller { client_id: crate::api::context::VIEW_CLIENT_ID, ..HttpCaller::node() }
    }

    fn user(name: &str, host: IpAddr) -> HttpCaller {
        HttpCaller::member(name, &[], host)
    }

    /// A user who belongs to these groups.
    pub fn member(name: &str, groups: &[String], host: IpAddr) -> HttpCaller {
        HttpCaller {
            kind: "User",
            name: Str::copy_from(name),
            groups: UserGroups::new(groups),
            host: host.to_canonical(),
            client_id: CLIENT_ID,
        }
    }

    /// The name without its kind: `ann`.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.groups.names()
    }

    fn requester(&self, authorizer: &Authorizer) -> Requester {
        authorizer.member(self.kind, &self.name, &self.groups, self.host)
    }

    fn principal(&self) -> Principal {
        Principal {
            kind: Str::from_static(self.kind),
            groups: self.groups.clone(),
            ..Principal::user(self.name.clone())
        }
    }
}

impl<E: Env> CallerGateway<E> {
    pub(crate) fn new(listening: Arc<ListenerContext<E>>, bound: &[(String, SocketAddr)]) -> Self {
        let config = listening.node.config.get();
        let listener = config.inter_broker_listener().map_or("", |own| &own.name);
        let local = bound.iter().find(|(name, _)| name == listener).map(|(_, address)| *address);
        let local = local.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
        let logins = logins::KnownLogins::new(&listening.node.env);
        CallerGateway { listener: listener.into(), local, logins, listening }
    }

    /// The current configuration.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.node().config.get()
    }

    /// The current metadata, whatever the caller may see of it.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.node().metadata.image()
    }

    /// False if this broker has had no recent contact with the controller, so that [`Self::image`] may name former leaders.
    pub fn has_current_metadata(&self) -> bool {
        self.node().lifecycle.has_current_metadata()
    }

    /// The principals as which this node logs in to other nodes.
    pub fn own_principals(&self) -> Vec<ottla_protocol::private_fields::NodePrincipal> {
        crate::security::node_users::principals(
            &self.config(),
            self.node().config.keyring(),
            &self.image(),
        )
    }

    /// The logins with a password that this node uses at other nodes.
    pub fn own_logins(&self) -> Vec<ottla_client::Login> {
        self.node().config.keyring().own_passwords()
    }

    /// The place to report on the certificate of HTTPS.
    pub fn renewal(&self) -> &RenewalStatus {
        &self.node().config.keyring().renewal
    }

    pub fn cluster_id(&self) -> &str {
        &self.node().identity.cluster_id
    }

    /// Completes when the node begins to close its connections.
    pub async fn draining(&self) {
        reached(&mut self.listening.phase.clone(), NodePhase::Draining).await;
    }

    /// The part of `ottla.memory.budget` for HTTP, in bytes: as much as for requests of Kafka's protocol.
    pub fn memory_bytes(&self) -> usize {
        self.listening.budget.limit_bytes()
    }

    /// Counts a socket against the node's limit of open files. `None` if HTTP has used up its share.
    pub fn lend_place(&self) -> Option<LentPlace> {
        self.listening.gate.lend()
    }

    /// The maximum number of file descriptors that [`Self::lend_place`] grants.
    pub fn places_max(&self) -> usize {
        self.listening.gate.lent_max()
    }

    /// Whether the ACLs allow an operation. Nothing is logged.
    pub fn may(
        &self,
        caller: &HttpCaller,
        operation: AclOperation,
        resource: (AclResourceType, &str),
    ) -> bool {
        self.node().security.authorizer.as_ref().is_none_or(|authorizer| {
            let requester = caller.requester(authorizer);
            requester.may(&self.image(), operation, resource.0, resource.1)
        })
    }

    /// Whether the ACLs allow an operation on at least one name.
    pub fn may_on_some(
        &self,
        caller: &HttpCaller,
        operation: AclOperation,
        kind: AclResourceType,
    ) -> bool {
        self.node().security.authorizer.as_ref().is_none_or(|authorizer| {
            let requester = caller.requester(authorizer);
            requester.may_on_some(&self.image(), operation, kind)
        })
    }

    /// Whether the ACLs allow an operation to any user, and by which rule. `None` if this node enforces no ACLs.
    pub fn explain(
        &self,
        user: &HttpCaller,
        operation: AclOperation,
        (resource_type, name): (AclResourceType, &str),
    ) -> Option<(bool, DecidingRule)> {
        let requester = user.requester(self.node().security.authorizer.as_ref()?);
        let image = self.image();
        let rule = requester.deciding_rule(&image, operation, resource_type, name);
        Some((requester.may(&image, operation, resource_type, name), rule))
    }

    /// Writes a denial to the audit log and to the node's log. `api` names the route.
    pub fn report_denial(
        &self,
        caller: &HttpCaller,
        api: &str,
        operation: AclOperation,
        (resource_type, name): (AclResourceType, &str),
    ) {
        let node = self.node();
        let context = self.context(caller);
        let name = &name[..name.floor_char_boundary(LOGGED_NAME_BYTES_MAX)];
        let resource = format!("{resource_type}:{name}");
        let operation = operation.to_string();
        let details = [("api", api), ("operation", &operation), ("resource", &resource)];
        node.security.audit.record(AuditEvent::Denied, &context.audit_source(&node.env), &details);
        if node.security.audit.may_warn(node.env.now()) {
            tracing::info!(
                principal = context.principal.text().as_str(),
                host = %caller.host,
                api,
                resource = name,
                "denied {operation} on {resource_type}: the ACLs do not allow it",
            );
        }
    }

    /// Writes a change to the audit log. Use it for changes that are not made through a request of Kafka's protocol, which would be
    /// audited anyway.
    pub fn report_change(&self, caller: &HttpCaller, details: &[(&str, &str)]) {
        let node = self.node();
        if node.security.audit.is_on() {
            let source = self.context(caller).audit_source(&node.env);
            node.security.audit.record(AuditEvent::Change, &source, details);
        }
    }

    /// Counts bytes that a caller has read without a Fetch of its own. Returns the time that it has to wait.
    pub fn count_fetched(&self, caller: &HttpCaller, bytes: usize) -> Duration {
        let node = self.node();
        if !node.metadata.has_quotas() {
            return Duration::ZERO;
        }
        let names = (caller.name(), CLIENT_ID);
        let now = node.env.now();
        let allowance =
            node.security.quotas.of_client(&self.image().quotas, QuotaKind::Fetch, names, now);
        Duration::from_millis(allowance.map_or(0, |allowance| allowance.spend(now, bytes as f64)))
    }

    fn node(&self) -> &Arc<Node<E>> {
        &self.listening.node
    }

    fn context(&self, caller: &HttpCaller) -> RequestContext {
        RequestContext {
            version: 0,
            correlation_id: 0,
            client_id: Some(Str::from_static(CLIENT_ID)),
            traits: Default::default(),
            peer: SocketAddr::new(caller.host, 0),
            local: self.local,
            listener: Arc::clone(&self.listener),
            is_controller: false,
            principal: caller.principal(),
        }
    }
}

const LOGGED_NAME_BYTES_MAX: usize = 255;
