//! Authenticates the caller of a request, and enforces the permission that its route requires.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::http::request::Parts;
use ottla_broker::callers::{CallerLogin, CallerRefusal, Credentials, HttpCaller, login_listener};
use ottla_config::{BrokerConfig, NodeListener, secured};
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};

use crate::answer::{self, HttpResponse};
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::peer::HttpPeer;
use crate::route::RouteRight;
use crate::sign_on::{PASSWORD_PATH, SignOn, SignOnSession};
use crate::sites::{self, SiteRules};
use crate::started::StartedNode;

/// The error code of a 401 for which a browser must not ask for a password.
pub(crate) const SESSION_ENDED: u32 = 40102;
/// The error code of a 401 for a page of a node that has no users. Only the writer of that page gets it.
pub const PAGE_CLOSED: u32 = 40103;
/// The variable that admits callers without a login.
const ANONYMOUS_VARIABLE: &str = "OTTLA_HTTP_ANONYMOUS_ENABLE=true";

/// The settings for authentication and authorization. None of them changes while the node runs.
pub(crate) struct AdmissionRules {
    pub(crate) sites: SiteRules,
    pub(crate) sign_on: Option<Arc<SignOn>>,
    /// At least one listener authenticates users.
    has_users: bool,
    allows_anonymous: bool,
    metrics_need_login: bool,
    takes_plaintext_logins: bool,
}

impl AdmissionRules {
    pub(crate) fn new(
        config: &BrokerConfig,
        sites: SiteRules,
        sign_on: Option<SignOn>,
    ) -> AdmissionRules {
        AdmissionRules {
            sites,
            sign_on: sign_on.map(Arc::new),
            has_users: login_listener(config).is_some(),
            allows_anonymous: config.ottla.http_anonymous,
            metrics_need_login: config.ottla.http_metrics_login,
            takes_plaintext_logins: config.ottla.http_plaintext_login,
        }
    }

    /// Adds the session of the sign-on to a request for the console. No other route accepts its cookie, because only the console's
    /// forms are protected against other sites. A password or a token in the request wins.
    pub(crate) fn attach_session(&self, head: &mut Parts) {
        if let Some(sign_on) = &self.sign_on
            && self.authorization(head).is_none()
            && head.uri.path() != PASSWORD_PATH
            && let Some(session) = sign_on.session(&head.headers)
        {
            head.extensions.insert(session);
        }
    }

    /// The response to a browser that asks for the console without any login, if the node has sign-on.
    pub(crate) fn ask_for_sign_on(&self, call: &HttpCall) -> HttpResult<Option<HttpResponse>> {
        let Some(sign_on) = &self.sign_on else { return Ok(None) };
        let head = &call.head;
        let has_login = head.extensions.get::<SignOnSession>().is_some()
            || self.authorization(head).is_some()
            || call.peer.certified.is_some();
        if has_login || call.pattern == PASSWORD_PATH {
            Ok(None)
        } else if sites::is_from_script(&head.headers) {
            Err(HttpError::new(SESSION_ENDED, "the session has ended"))
        } else {
            Ok(answer::is_html_wanted(&head.headers).then(|| sign_on.redirect_to_login(call)))
        }
    }

    /// Whether the error asks for a login although no password can succeed, because the node has no users.
    pub(crate) fn is_closed(&self, error: &HttpError) -> bool {
        error.status == StatusCode::UNAUTHORIZED && !self.has_users
    }

    /// Clients that are set up for another server send a password even to a node without users.
    fn authorization<'a>(&self, head: &'a Parts) -> Option<&'a HeaderValue> {
        if self.has_users { head.headers.get(AUTHORIZATION) } else { None }
    }

    /// Sets the caller of `call`.
    pub(crate) async fn admit(&self, right: RouteRight, call: &mut HttpCall) -> HttpResult<()> {
        match right {
            RouteRight::Open => return Ok(()),
            RouteRight::Metrics if !self.metrics_need_login => {
                return self.admit_scrape(call).await;
            }
            _ => {}
        }
        let node = call.node()?.clone();
        let is_unguarded = || is_unguarded(&node.gateway.config());
        let is_open = right != RouteRight::Metrics
            && (self.allows_anonymous || call.peer.is_private && is_unguarded());
        call.login = match call.head.extensions.get::<SignOnSession>() {
            Some(SignOnSession { user, groups, end_ms }) => Some(CallerLogin::until(
                HttpCaller::member(user, &groups.names, call.peer.address.ip()),
                *end_ms,
            )),
            None => self.log_in(&node, &call.head, &call.peer).await?,
        };
        match &call.login {
            Some(login) => call.caller = login.caller.clone(),
            None if is_open => self.sites.check_host(&call.head.headers)?,
            None => {
                self.check_transport(&call.peer)?;
                return Err(self.needs_login(right, is_unguarded()));
            }
        }
        if right != RouteRight::Metrics && !node.scrapes.monitor.is_broker() {
            return Err(HttpError::new(404, "this node is only a controller; ask a broker"));
        }
        check_right(right, call)?;
        if right == RouteRight::Metrics { Ok(()) } else { call.peer.place.promote(&node) }
    }

    /// A login is optional here. Without one, a node with an authorizer withholds the series that name topics and groups.
    async fn admit_scrape(&self, call: &mut HttpCall) -> HttpResult<()> {
        // Only a browser gets the `Host` check, because Prometheus may use any name for this node.
        if sites::is_from_browser(&call.head.headers) {
            self.sites.check_host(&call.head.headers)?;
        }
        let Some(node) = call.started.clone() else { return Ok(()) };
        let config = node.gateway.config();
        if !config.has_authorizer() || !config.is_broker() {
            return Ok(());
        }
        let header = self.authorization(&call.head);
        if header.is_some() {
            self.check_transport(&call.peer)?;
        }
        // A scraper with a wrong login keeps the open series, so that its alerts go on. One of them is about the withheld ones.
        call.login = log_in(&node, &call.peer, header).await.unwrap_or_default();
        if let Some(login) = &call.login {
            call.caller = login.caller.clone();
        }
        Ok(())
    }

    async fn log_in(
        &self,
        node: &StartedNode,
        head: &Parts,
        peer: &HttpPeer,
    ) -> HttpResult<Option<CallerLogin>> {
        let header = self.authorization(head);
        if header.is_some() {
            self.check_transport(peer)?;
        }
        log_in(node, peer, header).await
    }

    /// The status is not 401, because a browser would then ask for a password, and send it.
    fn check_transport(&self, peer: &HttpPeer) -> HttpResult<()> {
        if peer.has_tls || self.takes_plaintext_logins {
            return Ok(());
        }
        let text = "this port has no TLS, so it takes no login (ottla.http.plaintext.login.enable); use the node's HTTPS port";
        Err(HttpError::new(403, text))
    }

    fn needs_login(&self, right: RouteRight, is_unguarded: bool) -> HttpError {
        let or_else = match right {
            RouteRight::Metrics => "ottla.http.metrics.login.enable=false",
            _ if self.has_users => "ottla.http.anonymous.enable=true",
            _ => &format!("ottla.http.anonymous.enable=true (the variable {ANONYMOUS_VARIABLE})"),
        };
        let how = match self.has_users {
            true => "send a user and a password (Basic) or a token (Bearer)",
            false => "no listener of this node has SASL, so show a client certificate",
        };
        let text = format!("this route needs a login: {how}, or start the node with {or_else}");
        // On a node without users this rejection is unexpected, so log it. On other nodes every browser visit begins with a 401.
        if is_unguarded { self.sites.refusal(40101, text) } else { HttpError::new(40101, text) }
    }
}

/// The line for the log if nobody can use the console at this address. `is_private` says that the address is a loopback address.
pub(crate) fn closed_console_note(
    config: &BrokerConfig,
    url: &str,
    is_private: bool,
) -> Option<String> {
    let is_open = config.ottla.http_anonymous || is_private && is_unguarded(config);
    (!is_open && !has_authentication(config)).then(|| {
        format!(
            "the console and the schema registry at {url} are closed, because this node has no logins; the variable \
             {ANONYMOUS_VARIABLE} opens them to everybody who reaches that port"
        )
    })
}

/// Whether the node has neither authentication nor ACLs. That can change while it runs, because `ssl.client.auth` can.
fn is_unguarded(config: &BrokerConfig) -> bool {
    !config.has_authorizer() && !has_authentication(config)
}

/// Whether a listener for clients has SASL, or asks for a client certificate.
fn has_authentication(config: &BrokerConfig) -> bool {
    let asks_for_certificate = |one: &NodeListener| {
        let asks = secured::tls_text(&config.layers, &one.name, one.protocol, "ssl.client.auth");
        asks.is_some_and(|text| !text.trim().eq_ignore_ascii_case("none"))
    };
    let mut listeners = config.served_listeners().filter(|one| !one.is_controller);
    listeners
        .any(|one| one.protocol.has_login() || one.protocol.has_tls() && asks_for_certificate(one))
}

fn check_right(right: RouteRight, call: &HttpCall) -> HttpResult<()> {
    use AclResourceType::{Cluster, Group, Topic};
    match right {
        RouteRight::Open | RouteRight::Each(_) => Ok(()),
        RouteRight::Metrics => call.require(AclOperation::Describe, Cluster, CLUSTER_NAME),
        RouteRight::Cluster(operation) => call.require(operation, Cluster, CLUSTER_NAME),
        RouteRight::Topic(operation) => call.require(operation, Topic, call.parameter("topic")),
        RouteRight::Group(operation) => call.require(operation, Group, call.parameter("group")),
    }
}

/// Authenticates the request. Returns `None` if it has no credentials. The result is cached for the connection as long as the
/// `Authorization` header stays the same.
async fn log_in(
    node: &StartedNode,
    peer: &HttpPeer,
    header: Option<&HeaderValue>,
) -> HttpResult<Option<CallerLogin>> {
    // Remove the cached login, so that after a wrong password the connection is subject to the limit on failed logins again.
    let last = peer.login.lock().take();
    let last = last.filter(|(last, login)| last.as_ref() == header && node.gateway.holds(login));
    if let Some((_, login)) = &last {
        let login = login.clone();
        *peer.login.lock() = last;
        return Ok(Some(login));
    }
    let has_certificate = peer.certified.is_some();
    let words = header
        .map(|header| header.to_str().unwrap_or_default().split_once(' ').unwrap_or_default());
    let basic = words.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
    let basic =
        basic.and_then(|(_, text)| String::from_utf8(STANDARD.decode(text.trim()).ok()?).ok());
    let credentials =
        match (basic.as_deref().and_then(|pair| pair.split_once(':')), words, &peer.certified) {
            (Some((user, password)), ..) => {
                Credentials::Password { user, password, has_certificate }
            }
            (_, Some((scheme, token)), _) if scheme.eq_ignore_ascii_case("bearer") => {
                Credentials::Token { token: token.trim(), has_certificate }
            }
            (_, Some(_), _) => {
                Credentials::Invalid("the header Authorization is neither Basic nor Bearer")
            }
            (_, None, Some(user)) => Credentials::Certificate(user),
            (_, None, None) => return Ok(None),
        };
    let login =
        ottla_on_os::log_in(&node.gateway, peer.address, credentials).await.map_err(|refusal| {
            match refusal {
                CallerRefusal::Wrong => {
                    HttpError::new(40101, "the login has failed; the node's log has the reason")
                }
                CallerRefusal::TooOften => HttpError::new(
                    429,
                    "too many logins from this address have failed; try again later",
                ),
            }
        })?;
    // Copy the header, because the original would keep the connection's buffer alive.
    let header = header.and_then(|header| HeaderValue::from_bytes(header.as_bytes()).ok());
    *peer.login.lock() = Some((header, login.clone()));
    Ok(Some(login))
}
