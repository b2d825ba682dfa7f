//! HTTP for `object_store`: hyper's pool of connections, with Ottla's TLS.
//!
//! A request that makes no progress is sent again on another connection, and the first response counts. The earlier attempt goes
//! on, because the store may only be slow.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use http_body_util::{BodyExt as _, Limited};
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::{Method, StatusCode, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{self, Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use ottla_env::Disk;
use ottla_env::os::{OsDisk, OsSleep};
use ottla_tls::{ClientTls, STORE_BYTES_MAX, TlsSettings};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::progress::{CountedBody, SILENCE_MAX, WatchedBody};
use crate::variables::StoreVariables;

/// The connections of one store. The caller of the store sets the time limit of a whole call.
#[derive(Debug, Clone)]
pub(crate) struct StoreTransport {
    client: Client<StoreDialer, CountedBody>,
    /// Until the store has answered once, its address may be wrong. So a failure is reported at once instead of being retried.
    has_answered: Arc<AtomicBool>,
}

#[derive(Debug, Clone)]
struct StoreDialer {
    tcp: connect::HttpConnector,
    /// The TLS configuration, or why there is none. The error is kept for later, so that an endpoint without TLS works on a machine
    /// without CA certificates.
    tls: Result<ClientTls, String>,
}

trait StoreSocket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> StoreSocket for S {}

impl Connection for Box<dyn StoreSocket> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl StoreTransport {
    /// # Errors
    /// If a variable names a file of CAs that cannot be read.
    pub(crate) fn new(variables: &StoreVariables) -> Result<StoreTransport, String> {
        let named = CA_VARIABLES.iter().find_map(|name| Some((name, variables.get(name)?)));
        let value = |key: &str| match key {
            "ssl.truststore.location" => named.map(|(_, path)| path.to_owned()),
            _ => None,
        };
        let file = |path: &std::path::Path| OsDisk.read_file(path, STORE_BYTES_MAX);
        let tls = TlsSettings::read(value, file)
            .and_then(|settings| ClientTls::new(&settings.or_system_roots(file)));
        if let (Some((name, _)), Err(fault)) = (named, &tls) {
            return Err(fault.replace("ssl.truststore.location", name));
        }
        let tls = tls.map_err(|_| "this machine has no CAs; set SSL_CERT_FILE".to_owned());
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_MAX));
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_MAX);
        Ok(StoreTransport {
            client: builder.build(StoreDialer { tcp, tls }),
            has_answered: Arc::default(),
        })
    }
}

impl tower_service::Service<Uri> for StoreDialer {
    type Response = TokioIo<Box<dyn StoreSocket>>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = self.tcp.call(uri.clone());
        let tls = self.tls.clone();
        Box::pin(async move {
            let socket = connecting.await?.into_inner();
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let socket: Box<dyn StoreSocket> = match uri.scheme_str() {
                Some("http") => Box::new(socket),
                _ => Box::new(tls.map_err(io::Error::other)?.connect(host, socket).await?),
            };
            Ok(TokioIo::new(socket))
        })
    }
}

impl HttpConnector for StoreTransport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for StoreTransport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static("ottla"));
        let pieces = Arc::new(AtomicU64::new(0));
        let mut attempts = FuturesUnordered::new();
        attempts.push(self.attempt(request.clone(), Arc::clone(&pieces)));
        let mut seen_pieces = 0;
        let mut silence = Duration::ZERO;
        loop {
            let outcome = match select(attempts.next(), OsSleep::new(PROGRESS_INTERVAL)).await {
                Either::Left((outcome, _)) => outcome,
                Either::Right(_) => None,
            };
            match outcome {
                Some(Err(_)) if !attempts.is_empty() => {}
                Some(outcome) => return outcome,
                None => {
                    let before =
                        std::mem::replace(&mut seen_pieces, pieces.load(Ordering::Relaxed));
                    silence = if before == seen_pieces {
                        silence + PROGRESS_INTERVAL
                    } else {
                        Duration::ZERO
                    };
                }
            }
            if attempts.len() < ATTEMPTS_MAX && silence >= SILENCE_MAX * attempts.len() as u32 {
                attempts.push(self.attempt(request.clone(), Arc::clone(&pieces)));
                silence = Duration::ZERO;
            }
        }
    }
}

impl StoreTransport {
    async fn attempt(
        &self,
        request: HttpRequest,
        pieces: Arc<AtomicU64>,
    ) -> Result<HttpResponse, HttpError> {
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let is_download = request.method() == Method::GET;
        let has_answered = self.has_answered.load(Ordering::Relaxed);
        // `object_store` retries errors of the kind `Request` for every request. That is safe, because each request of Ottla may be
        // repeated.
        let kind = if has_answered { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
        let answer = self.client.request(request.map(|body| CountedBody::new(body, pieces))).await;
        let response = answer.map_err(|error| match error.is_connect() {
            true => failure(kind, &format!("cannot connect to {host}"), &error),
            false => failure(kind, &format!("lost {host}"), &error),
        })?;
        let lost = move |error: hyper::Error| {
            failure(HttpErrorKind::Interrupted, &format!("lost {host}"), &error)
        };
        let mut response = response.map(|body| HttpResponseBody::new(body.map_err(lost)));
        if is_download {
            response = response.map(|body| HttpResponseBody::new(WatchedBody::new(body)));
        }
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(doubt_absence(response, has_answered).await);
        }
        self.has_answered.store(true, Ordering::Relaxed);
        if response.status() == StatusCode::INSUFFICIENT_STORAGE {
            // `object_store` would retry this for so long that a full store looks like a slow one.
            let text = format!("the store answers {} (make room)", response.status());
            return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(text)));
        }
        Ok(response)
    }
}

/// Distinguishes a missing object from a gateway failure. A store's 404 has an error code. A gateway whose store is down answers
/// 404 without one, and that must not count as a lost object. Such a response gets a gateway error status, which is retried; or, if
/// the store has never answered, the status for a request to the wrong server.
async fn doubt_absence(response: HttpResponse, has_answered: bool) -> HttpResponse {
    let (mut head, body) = response.into_parts();
    let body = Limited::new(body, ERROR_BYTES_MAX).collect().await;
    let mut body = body.map(|all| all.to_bytes()).unwrap_or_default();
    let has_code = head.headers.contains_key("x-ms-error-code")
        || String::from_utf8_lossy(&body).contains("<Code>");
    if !has_code {
        head.status =
            if has_answered { StatusCode::BAD_GATEWAY } else { StatusCode::MISDIRECTED_REQUEST };
        body = NOT_FROM_STORE.into();
    }
    HttpResponse::from_parts(head, body.into())
}

/// hyper's own texts leave out the cause.
fn failure(kind: HttpErrorKind, what: &str, error: &(dyn Error + 'static)) -> HttpError {
    let cause = std::iter::successors(Some(error), |error| (*error).source()).last();
    HttpError::new(kind, io::Error::other(format!("{what}: {}", cause.unwrap_or(error))))
}

const NOT_FROM_STORE: &str = "<Error><Code>NotFromStore</Code><Message>a gateway or another server has sent 404 without \
                              a store's error code; check the store and its endpoint</Message></Error>";
const ERROR_BYTES_MAX: usize = 64 << 10;
const ATTEMPTS_MAX: usize = 3;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const CA_VARIABLES: [&str; 2] = ["AWS_CA_BUNDLE", "SSL_CERT_FILE"];
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// S3 closes an idle connection after about 20 seconds.
const IDLE_MAX: Duration = Duration::from_secs(15);
