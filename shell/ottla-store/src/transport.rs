//! HTTP for `object_store`: hyper's pool of connections, with Ottla's TLS.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::Uri;
use hyper::header::{HeaderValue, USER_AGENT};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{self, Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use ottla_env::Disk;
use ottla_env::os::OsDisk;
use ottla_tls::{ClientTls, STORE_BYTES_MAX, TlsSettings};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::variables::StoreVariables;

/// The connections of one store. A request has no time limit once it is connected: the caller of the store sets it.
#[derive(Debug, Clone)]
pub(crate) struct StoreTransport(Client<StoreDialer, HttpRequestBody>);

#[derive(Debug, Clone)]
struct StoreDialer {
    tcp: connect::HttpConnector,
    /// An endpoint without TLS works on a machine without CAs.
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
        Ok(StoreTransport(builder.build(StoreDialer { tcp, tls })))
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
        let (connecting, tls) = (self.tcp.call(uri.clone()), self.tls.clone());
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
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let response = self.0.request(request).await.map_err(|error| match error.is_connect() {
            true => failure(HttpErrorKind::Connect, &format!("cannot connect to {host}"), &error),
            false => failure(HttpErrorKind::Interrupted, &format!("lost {host}"), &error),
        })?;
        let lost = move |error: hyper::Error| {
            failure(HttpErrorKind::Interrupted, &format!("lost {host}"), &error)
        };
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(lost))))
    }
}

/// hyper's own texts leave out the cause.
fn failure(kind: HttpErrorKind, what: &str, error: &(dyn Error + 'static)) -> HttpError {
    let cause = std::iter::successors(Some(error), |error| (*error).source()).last();
    HttpError::new(kind, io::Error::other(format!("{what}: {}", cause.unwrap_or(error))))
}

const CA_VARIABLES: [&str; 2] = ["AWS_CA_BUNDLE", "SSL_CERT_FILE"];
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// S3 closes an idle connection after about 20 seconds.
const IDLE_MAX: Duration = Duration::from_secs(15);
