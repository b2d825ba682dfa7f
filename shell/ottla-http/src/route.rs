//! One HTTP route. It cannot be constructed without its required permission and its description.

use std::pin::Pin;
use std::sync::Arc;

use hyper::Method;
use ottla_protocol::acl::AclOperation;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::answer::{HttpResponse, JSON};
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};

pub struct HttpRoute {
    pub method: Method,
    /// `{name}` stands for one segment of the path.
    pub pattern: &'static str,
    pub right: RouteRight,
    pub summary: &'static str,
    /// Name, JSON type and description of each parameter of the query.
    pub query: &'static [(&'static str, &'static str, &'static str)],
    /// Whether query parameters that are not listed in `query` cause an error or a warning.
    pub checks_query: bool,
    /// The media types of the body, and its JSON Schema.
    pub takes: Option<(&'static [&'static str], BodySchema)>,
    /// The handler reads the body itself, from [`HttpCall::stream`].
    pub takes_stream: bool,
    /// A limit for the body, if the route has a lower one than the node.
    pub body_bytes_max: usize,
    /// The status and the media type of a successful response.
    pub answers: (u16, &'static str),
    /// Further media types that a successful response may have.
    pub other_answers: &'static [&'static str],
    /// Turns a server error into a "retry" response, for a client that accepts only the success media type and would give up at an
    /// error status.
    pub try_again: Option<fn(&HttpError) -> HttpResponse>,
    pub handler: RouteHandler,
}

pub type BodySchema = fn() -> Value;
type RouteHandler = Box<dyn Fn(HttpCall) -> ResponseFuture + Send + Sync>;
type ResponseFuture = Pin<Box<dyn Future<Output = HttpResult<HttpResponse>> + Send>>;

/// The permission that a route requires. `admission` enforces it before the handler runs. All but the first two variants need a
/// running broker, and a login unless the node has no users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteRight {
    /// No permission is needed, because the response reveals nothing about the cluster.
    Open,
    /// With an authorizer, the series that name topics or groups need the right to describe the cluster. With
    /// `ottla.http.metrics.login.enable`, all series do.
    Metrics,
    /// The resources are not named in the path, so the brokers or the handler check the permissions. The text describes them for
    /// the OpenAPI document.
    Each(&'static str),
    Cluster(AclOperation),
    /// The caller needs this operation on the topic that `{topic}` names in the path.
    Topic(AclOperation),
    /// The caller needs this operation on the group that `{group}` names in the path.
    Group(AclOperation),
}

impl HttpRoute {
    /// A route that answers 200 with `application/json`.
    pub fn new<F>(
        (method, pattern): (Method, &'static str),
        right: RouteRight,
        summary: &'static str,
        handler: impl Fn(HttpCall) -> F + Send + Sync + 'static,
    ) -> HttpRoute
    where
        F: Future<Output = HttpResult<HttpResponse>> + Send + 'static,
    {
        let handler: RouteHandler = Box::new(move |call| Box::pin(handler(call)));
        let answers = (200, JSON);
        HttpRoute {
            method,
            pattern,
            right,
            summary,
            query: &[],
            checks_query: false,
            takes: None,
            takes_stream: false,
            body_bytes_max: usize::MAX,
            answers,
            other_answers: &[],
            try_again: None,
            handler,
        }
    }

    pub fn query(self, query: &'static [(&'static str, &'static str, &'static str)]) -> HttpRoute {
        HttpRoute { query, ..self }
    }

    pub fn takes(self, media_types: &'static [&'static str], schema: BodySchema) -> HttpRoute {
        HttpRoute { takes: Some((media_types, schema)), ..self }
    }

    pub fn answers(self, status: u16, media_type: &'static str) -> HttpRoute {
        HttpRoute { answers: (status, media_type), ..self }
    }

    /// The media type of errors. `None` if they are plain text.
    pub(crate) fn error_type(&self) -> Option<&'static str> {
        match self.answers.1 {
            own if own.ends_with("json") => Some(own),
            own if own.starts_with("text/plain") => None,
            _ => Some(JSON),
        }
    }

    /// Whether a path without a slash at its end fits the pattern.
    pub(crate) fn fits(&self, path: &str) -> bool {
        // A request is tried against many routes, and nearly all of them differ in their first bytes.
        let own_bytes = self.pattern.bytes().take_while(|byte| *byte != b'{');
        if own_bytes.zip(path.bytes()).any(|(own, one)| own != one) {
            return false;
        }
        let is_slash = |byte: &u8| *byte == b'/';
        let mut segments = path.as_bytes().split(is_slash);
        let fits = |own: &[u8]| {
            segments
                .next()
                .is_some_and(|one| own.starts_with(b"{") && !one.is_empty() || own == one)
        };
        self.pattern.trim_end_matches('/').as_bytes().split(is_slash).all(fits)
            && segments.next().is_none()
    }

    /// The names in the pattern, each with its value in a path that fits. `None` if one is not UTF-8.
    pub(crate) fn parameters(&self, path: &str) -> Option<Vec<(&'static str, String)>> {
        let pairs = self.pattern.split('/').zip(path.split('/'));
        let named = pairs
            .filter_map(|(own, value)| Some((own.strip_prefix('{')?.strip_suffix('}')?, value)));
        named
            .map(|(name, value)| {
                Some((name, percent_decode_str(value).decode_utf8().ok()?.into_owned()))
            })
            .collect()
    }
}

/// A handler that also gets a state of its own.
pub fn with<S, F>(
    state: &Arc<S>,
    handler: fn(Arc<S>, HttpCall) -> F,
) -> impl Fn(HttpCall) -> F + Send + Sync + use<S, F>
where
    S: Send + Sync,
{
    let state = Arc::clone(state);
    move |call| handler(Arc::clone(&state), call)
}
