//! A request as its handler gets it, after authentication and authorization.

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ACCEPT_ENCODING, AsHeaderName};
use hyper::http::request::Parts;
use ottla_broker::callers::{CallerLogin, HttpCaller};
use ottla_client::Client;
use ottla_env::os::OsEnv;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;

use crate::error::{HttpError, HttpResult};
use crate::peer::HttpPeer;
use crate::started::StartedNode;
use crate::work::{self, HttpWork, SHORT_BYTES_MAX, WorkOwner};
use crate::{base_url, fields};

/// The maximum number of warnings in a response.
const WARNINGS_MAX: usize = 8;

pub struct HttpCall {
    pub env: OsEnv,
    /// `None` while the node starts. Only open routes are called then.
    pub started: Option<Arc<StartedNode>>,
    pub peer: Arc<HttpPeer>,
    pub head: Parts,
    /// The route's pattern: `/topics/{topic}`.
    pub pattern: &'static str,
    /// The values for the pattern's names, decoded.
    pub parameters: Vec<(&'static str, String)>,
    pub caller: HttpCaller,
    /// `None` for an anonymous caller.
    pub login: Option<CallerLogin>,
    /// Empty on a route that takes a stream.
    pub body: Bytes,
    /// The body on a route that takes a stream.
    pub stream: Option<Incoming>,
}

impl HttpCall {
    pub fn node(&self) -> HttpResult<&Arc<StartedNode>> {
        self.started.as_ref().ok_or_else(|| HttpError::new(503, "the node is starting"))
    }

    /// A client that acts as the caller. The brokers apply the caller's ACLs and quotas to it.
    pub fn client(&self) -> HttpResult<Client<OsEnv>> {
        Ok(self.node()?.client(&self.caller))
    }

    /// Creates a unit of work on behalf of the caller. If it `is_long`, it runs off the network threads and counts against the
    /// caller's share of the worker slots (see `work`).
    pub fn work(&self, is_long: bool) -> HttpResult<HttpWork> {
        Ok(self.node()?.workers.work(&WorkOwner::Caller(self.caller.clone()), is_long))
    }

    /// Tells the caller in a header `Warning`, and the operator in the log, that a part of the request had no effect.
    pub fn warn(&self, text: String) {
        if self.started.as_ref().is_some_and(|node| node.logs_warning()) {
            let method = &self.head.method;
            let route = self.pattern;
            let peer = self.peer.address;
            tracing::warn!("{method} {route} from {peer}: {}", text.escape_debug());
        }
        let mut warnings = self.peer.warnings.lock();
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// The value for `{name}` in the route's pattern. Empty if the pattern has no such name.
    pub fn parameter(&self, name: &str) -> &str {
        self.parameters.iter().find(|(own, _)| *own == name).map_or("", |(_, value)| value)
    }

    /// All values of a parameter of the query, decoded.
    pub fn queries(&self, name: &str) -> impl Iterator<Item = String> {
        let pairs = self.head.uri.query().into_iter().flat_map(|query| query.split('&'));
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.filter(move |(own, _)| *own == name).map(|(_, value)| {
            percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned()
        })
    }

    /// The first value of a parameter of the query.
    pub fn query<T: FromStr>(&self, name: &str) -> HttpResult<Option<T>> {
        let wrong = |text: &str| {
            HttpError::new(400, format!("{text:?} is not a value for the parameter {name}"))
        };
        self.queries(name).next().map(|text| text.parse().map_err(|_| wrong(&text))).transpose()
    }

    pub fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The base for URLs in a response: the advertised URL, or else the one that the request used.
    pub fn base_url(&self) -> String {
        let config = self.started.as_ref().map(|node| node.gateway.config());
        match config.as_ref().and_then(|config| config.ottla.http_advertised_url.as_ref()) {
            Some(url) => url.trim_end_matches('/').to_owned(),
            None => {
                let has_host =
                    self.header(hyper::header::HOST).is_some_and(|host| !host.is_empty());
                let local = if has_host { String::new() } else { self.peer.local.to_string() };
                let prefixed = self.head.extensions.get::<base_url::PrefixedPath>();
                let prefix = prefixed.map_or("", |path| &path.own_prefix);
                base_url::of_request(&self.head.headers, self.peer.has_tls, &local, prefix)
            }
        }
    }

    /// For long-running requests: fails once the caller's password has changed or its token has expired.
    pub fn check_login(&self) -> HttpResult<()> {
        match &self.login {
            Some(login) if !self.node()?.gateway.holds(login) => {
                Err(HttpError::new(40101, "the login has ended"))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn accepts_gzip(&self) -> bool {
        self.header(ACCEPT_ENCODING).unwrap_or_default().split(',').any(|entry| {
            let (name, weight) = entry.split_once(';').unwrap_or((entry, ""));
            let weight = weight.trim().strip_prefix("q=").and_then(|text| text.parse::<f32>().ok());
            name.trim().eq_ignore_ascii_case("gzip") && weight.is_none_or(|weight| weight > 0.0)
        })
    }

    /// The body as a value. Text that is not JSON gets status 400, and JSON of another shape 422. With
    /// [`fields::Posted`] the unknown fields are checked.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> HttpResult<T> {
        let parsed = work::aside(self.body.len() > SHORT_BYTES_MAX, || fields::parse(&self.body));
        let (value, warning) = parsed.map_err(|error| match error.is_data() {
            true => HttpError::new(422, format!("the body does not fit this route: {error}")),
            false => HttpError::new(400, format!("the body is not JSON: {error}")),
        })?;
        warning.into_iter().for_each(|text| self.warn(text));
        Ok(value)
    }

    /// The object in a body that may be left out, with its unknown fields checked.
    pub fn optional_json<'a, T: Deserialize<'a> + fields::BodyObject>(
        &'a self,
    ) -> HttpResult<Option<T>> {
        let posted = if self.body.is_empty() { None } else { self.json()? };
        Ok(posted.map(|fields::Posted(object)| object))
    }

    /// Whether the ACLs allow the caller an operation. Lists use this to omit what the caller may not see.
    pub fn may(&self, operation: AclOperation, resource_type: AclResourceType, name: &str) -> bool {
        self.started
            .as_ref()
            .is_some_and(|node| node.gateway.may(&self.caller, operation, (resource_type, name)))
    }

    /// Like [`Self::may`]. A denial gets status 403 and a line in the audit log.
    pub fn require(
        &self,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: &str,
    ) -> HttpResult<()> {
        if self.may(operation, resource_type, name) {
            return Ok(());
        }
        let api = format!("{} {}", self.head.method, self.pattern);
        self.node()?.gateway.report_denial(&self.caller, &api, operation, (resource_type, name));
        let user = self.caller.name();
        Err(HttpError::new(
            40301,
            format!(
                "User:{user} may not {operation} {resource_type} {name:?}; an administrator must add an ACL that allows it"
            ),
        ))
    }
}

/// Percent-encodes a text for use as a path segment or a query value.
pub fn escaped(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
