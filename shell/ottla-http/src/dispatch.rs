//! Dispatches a request to its route: checks origin and host, authorizes the caller, reads the body, and completes the response.

use std::io::Write as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::body::Incoming;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use ottla_broker::callers::HttpCaller;
use ottla_env::os::OsEnv;

use crate::admission::{AdmissionRules, PAGE_CLOSED, SESSION_ENDED};
use crate::answer::{self, HTML, HttpBody, HttpResponse, JSON, TEXT};
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::memory::HttpMemory;
use crate::peer::HttpPeer;
use crate::prefix::{self, PathPrefixes};
use crate::route::{HttpRoute, RouteRight};
use crate::sites::{self, SiteTarget};
use crate::started::StartedNode;
use crate::table::RouteTable;
use crate::work::{self, SHORT_BYTES_MAX};
use crate::{monitoring, parameters, request_body};

/// Limit for the path and the headers of a request.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// Responses below this size are not compressed, because gzip is not worth its time for them.
const PACKED_BYTES_MIN: usize = 8 << 10;

pub(crate) struct HttpDispatcher {
    pub(crate) env: OsEnv,
    pub(crate) table: Arc<RouteTable>,
    /// Empty while the node starts.
    pub(crate) started: OnceLock<Arc<StartedNode>>,
    /// The memory budget of a process that serves HTTP without a node. Such a process has no users, so its routes are open to all.
    pub(crate) own_memory: Option<Arc<HttpMemory>>,
    pub(crate) rules: AdmissionRules,
    pub(crate) prefixes: PathPrefixes,
}

impl HttpDispatcher {
    /// Whether this is the path of a health route, with or without a configured prefix.
    pub(crate) fn is_health_path(&self, path: &str) -> bool {
        let path = self.prefixes.strip(path).unwrap_or(path);
        matches!(path.trim_end_matches('/'), "/healthz" | "/readyz")
    }

    pub(crate) async fn answer(
        &self,
        peer: Arc<HttpPeer>,
        request: Request<Incoming>,
    ) -> HttpResponse {
        let (mut head, body) = request.into_parts();
        self.prefixes.remove(&mut head);
        if self.table.pages_at(head.uri.path()).is_some() {
            self.rules.attach_session(&mut head);
        }
        let path = head.uri.path().trim_end_matches('/');
        let method = if head.method == Method::HEAD { &Method::GET } else { &head.method };
        let route =
            self.table.routes.iter().find(|route| route.method == method && route.fits(path));
        let is_open = route
            .is_some_and(|route| matches!(route.right, RouteRight::Open | RouteRight::Metrics));
        let has_login =
            peer.certified.is_some() || head.headers.contains_key(header::AUTHORIZATION);
        let pages = self.table.pages_at(path);
        // A link from a chat or a ticket may open a page.
        let may_navigate = is_open || pages.is_some() && method == Method::GET;
        let target = SiteTarget { may_navigate, is_console: pages.is_some() };
        let is_asset = pages.is_some_and(|pages| path.starts_with(pages.assets));
        let granted = check_size(&head).and_then(|()| match is_asset {
            true => Ok(HeaderMap::new()),
            false => self.rules.sites.check_origin(&head, target, has_login),
        });
        let shown = pages.filter(|_| answer::is_html_wanted(&head.headers));
        let write_page = shown.map(|pages| (pages.failure)(&head));
        let accepted = head.headers.get(header::ACCEPT);
        let try_again = route.and_then(|route| {
            route.try_again.filter(|_| accepted.is_some_and(|only| only == route.answers.1))
        });
        let error_type =
            route.map_or_else(|| wants_json(&head.headers).then_some(JSON), HttpRoute::error_type);
        let is_browser = shown.is_some() || sites::is_from_browser(&head.headers);
        let (answered, granted) = match (granted, route) {
            (Err(error), _) => (Err(error), HeaderMap::new()),
            (Ok(granted), None) => (self.without_route(&head, error_type), granted),
            (Ok(granted), Some(route)) => (self.call(route, peer, head, body).await, granted),
        };
        let is_closed = answered.as_ref().is_err_and(|error| self.rules.is_closed(error));
        let mut response = answered.unwrap_or_else(|error| match (try_again, write_page) {
            (Some(try_again), _) if error.status.is_server_error() => try_again(&error),
            (_, Some(write)) => {
                let error =
                    if is_closed { HttpError { code: PAGE_CLOSED, ..error } } else { error };
                failure(&error, Some(HTML)).map(|_| HttpBody::Whole(write(&error).into()))
            }
            (_, None) => failure(&error, error_type),
        });
        let headers = response.headers_mut();
        if is_closed && is_browser {
            // With this header the browser would ask for a password, instead of showing the response.
            headers.remove(header::WWW_AUTHENTICATE);
        }
        // No other origin may read a console page, not even one that CORS allows for the other routes.
        headers.extend(pages.map_or(granted, |pages| (pages.guards)()));
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        response
    }

    async fn call(
        &self,
        route: &HttpRoute,
        peer: Arc<HttpPeer>,
        head: Parts,
        body: Incoming,
    ) -> HttpResult<HttpResponse> {
        let parameters = route.parameters(head.uri.path());
        let mut call = HttpCall {
            env: self.env.clone(),
            started: self.started.get().cloned(),
            pattern: route.pattern,
            parameters: parameters.ok_or_else(|| HttpError::new(400, "the path is not UTF-8"))?,
            caller: HttpCaller::anonymous(peer.address.ip()),
            login: None,
            body: Bytes::new(),
            stream: None,
            peer,
            head,
        };
        if route.right != RouteRight::Open
            && self.table.pages_at(route.pattern).is_some()
            && let Some(redirect) = self.rules.ask_for_sign_on(&call)?
        {
            return Ok(redirect);
        }
        match &self.own_memory {
            Some(_) => self.rules.sites.check_host(&call.head.headers)?,
            None => self.rules.admit(route.right, &mut call).await?,
        }
        let mut _held = None;
        if route.takes_stream {
            call.stream = Some(body);
        } else if !matches!(route.right, RouteRight::Open | RouteRight::Metrics) {
            let memory = match &self.own_memory {
                Some(memory) => memory,
                None => &call.node()?.memory,
            };
            let (bytes, memory) = request_body::read(
                &self.env,
                memory,
                &call.head.headers,
                body,
                route.body_bytes_max,
            )
            .await?;
            (call.body, _held) = (bytes, Some(memory));
        }
        let accepts_gzip = call.accepts_gzip();
        let peer = Arc::clone(&call.peer);
        peer.warnings.lock().clear();
        if route.checks_query {
            parameters::check(route, &call)?;
        }
        let mut response = (route.handler)(call).await?;
        for text in peer.warnings.lock().drain(..) {
            response.headers_mut().append(header::WARNING, warning(&text));
        }
        response
            .headers_mut()
            .append(header::VARY, HeaderValue::from_static("Accept-Encoding, Origin"));
        if accepts_gzip {
            pack(&mut response);
        }
        Ok(response)
    }

    /// Answers an unknown path, a wrong method, and a CORS preflight request.
    fn without_route(
        &self,
        head: &Parts,
        error_type: Option<&'static str>,
    ) -> HttpResult<HttpResponse> {
        let path = head.uri.path().trim_end_matches('/');
        let routes = self.table.routes.iter().filter(|route| route.fits(path));
        let mut methods: Vec<&str> = routes
            .map(
                |route| {
                    if route.method == Method::GET { "GET, HEAD" } else { route.method.as_str() }
                },
            )
            .collect();
        methods.dedup();
        if methods.is_empty() {
            if let Some(prefix) = prefix::guess(&self.table.routes, head) {
                let advice = format!(
                    "if a proxy shows this node below {prefix}, set ottla.http.path={prefix}"
                );
                return Err(self.rules.sites.refusal(404, format!("no such route; {advice}")));
            }
            let text = match error_type {
                Some(_) => "no such route; /openapi.json lists them",
                // Browser pages get a short message, because HTML would join the lines of the list of routes.
                None if self.table.pages_at(path).is_some()
                    && answer::is_html_wanted(&head.headers) =>
                {
                    return Err(HttpError::new(404, "the console has no page at this address"));
                }
                None => monitoring::PATHS,
            };
            let separator = if error_type.is_some() { "; " } else { "\n" };
            let parts = [Some(text), self.table.left_out.as_deref()].into_iter().flatten();
            return Err(HttpError::new(404, Vec::from_iter(parts).join(separator)));
        }
        let methods = methods.join(", ");
        let (mut response, name) = match head.method {
            Method::OPTIONS => (answer::empty(), header::ACCESS_CONTROL_ALLOW_METHODS),
            _ => (
                failure(
                    &HttpError::new(405, format!("use {}", methods.replace(", ", " or "))),
                    error_type,
                ),
                header::ALLOW,
            ),
        };
        let headers = response.headers_mut();
        headers.extend(HeaderValue::from_str(&methods).map(|methods| (name, methods)));
        if let Some(asked) = head.headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
            headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, asked.clone());
            headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
        }
        Ok(response)
    }
}

fn check_size(head: &Parts) -> HttpResult<()> {
    let headers = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len());
    let bytes = headers.sum::<usize>()
        + head.uri.path_and_query().map_or(0, |target| target.as_str().len());
    if bytes > HEAD_BYTES_MAX {
        Err(HttpError::new(431, "send fewer or shorter headers"))
    } else {
        Ok(())
    }
}

fn wants_json(headers: &HeaderMap) -> bool {
    let names = [header::ACCEPT, header::CONTENT_TYPE];
    names
        .iter()
        .filter_map(|name| headers.get(name)?.to_str().ok())
        .any(|text| text.contains("json"))
}

fn failure(error: &HttpError, media_type: Option<&'static str>) -> HttpResponse {
    let mut response = match media_type {
        Some(media_type) => answer::whole(media_type, error.to_json()),
        None => answer::whole(TEXT, format!("{}\n", error.message)),
    };
    let extra = match error.status {
        StatusCode::UNAUTHORIZED if error.code != SESSION_ENDED => {
            Some((header::WWW_AUTHENTICATE, r#"Basic realm="Ottla", charset="UTF-8""#))
        }
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
            Some((header::RETRY_AFTER, "1"))
        }
        _ => None,
    };
    response.headers_mut().extend(extra.map(|(name, text)| (name, HeaderValue::from_static(text))));
    answer::with_status(error.status, response)
}

/// The value of a header `Warning` (RFC 7234), whose text is ASCII in quotes.
fn warning(text: &str) -> HeaderValue {
    let is_plain = |letter: char| (' '..='~').contains(&letter) && !"\"\\".contains(letter);
    let value = format!("299 ottla \"{}\"", text.replace(|letter| !is_plain(letter), "?"));
    HeaderValue::from_str(&value).unwrap_or(HeaderValue::from_static("299 ottla \"?\""))
}

/// A compressed body. It holds on to the uncompressed one, whose memory stays accounted for until the response is sent.
struct CompressedBody {
    packed: Vec<u8>,
    _counted: Bytes,
}

impl AsRef<[u8]> for CompressedBody {
    fn as_ref(&self) -> &[u8] {
        &self.packed
    }
}

fn pack(response: &mut HttpResponse) {
    let HttpBody::Whole(bytes) = response.body() else { return };
    if bytes.len() < PACKED_BYTES_MIN || response.headers().contains_key(header::CONTENT_ENCODING) {
        return;
    }
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    let packing = || packer.write_all(bytes).and_then(|()| packer.finish());
    if let Ok(packed) = work::aside(bytes.len() > SHORT_BYTES_MAX / 4, packing) {
        let packed = CompressedBody { packed, _counted: bytes.clone() };
        *response.body_mut() = HttpBody::Whole(Bytes::from_owner(packed));
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
}
