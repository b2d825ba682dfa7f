//! The HTTP server that `queue push` calls: its address, headers and secrets, and one request to it.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue, RETRY_AFTER, USER_AGENT};
use hyper::{HeaderMap, Method, Request, Uri};
use ottla_admin::{CommandResult, Failure};
use ottla_client::ConsumedRecord;
use ottla_client::web::{ConnectionPool, RequestFailure, WebAddress};
use ottla_env::Env as _;
use ottla_env::os::{OsEnv, read_input};
use ottla_tls::{ClientTls, STORE_BYTES_MAX, TlsSettings};
use sha2::{Digest, Sha256};

use crate::forwarding::ForwardedHeaders;
use crate::outcome::{JobOutcome, ServiceFailureKind};
use crate::signature::WebhookSigner;
use crate::{answer, files};

pub struct Receiver {
    env: OsEnv,
    /// Scheme, host and port. Messages show no more, because many services put a secret into the path or the query.
    origin: String,
    url_hash: String,
    target: Uri,
    method: Method,
    headers: HeaderMap,
    forwarded: ForwardedHeaders,
    signer: Option<WebhookSigner>,
    time_limit: Duration,
    pool: ConnectionPool<OsEnv>,
}

/// The settings of a [`Receiver`], in the forms that `ottla queue push` documents.
pub struct ReceiverOptions<'a> {
    /// The address, or `@FILE`.
    pub url: &'a str,
    pub method: &'a str,
    /// Each is `NAME=VALUE` or `NAME=@FILE`.
    pub headers: &'a [String],
    pub forward_headers: &'a [String],
    pub secret_file: Option<&'a Path>,
    pub ca_file: Option<&'a Path>,
    pub time_limit: Duration,
}

pub struct RequestBody {
    pub content_type: &'static str,
    pub body: Bytes,
    /// Whether the body is the value as it is stored, so that the record's header `content-type` describes it.
    pub is_unchanged: bool,
}

impl Receiver {
    /// Identifies the URL without showing a secret in it.
    pub fn url_hash(&self) -> &str {
        &self.url_hash
    }

    /// Checks the options and reads their files. It opens no connection. `warn` is told if a secret is too short.
    pub fn new(env: OsEnv, options: &ReceiverOptions, warn: fn(&str)) -> CommandResult<Receiver> {
        let invalid_url = || Failure::Input(URL_FORM.to_owned());
        let address =
            WebAddress::parse(&files::text_or_file(options.url)?).ok_or_else(invalid_url)?;
        if options.time_limit.is_zero() {
            return Err(Failure::Input("--time-limit must be more than 0".to_owned()));
        }
        let mut headers = HeaderMap::new();
        for header in options.headers {
            let (name, value) = parse_header(header)?;
            headers.append(name, value);
        }
        let host = HeaderValue::try_from(&address.authority).map_err(|_| invalid_url())?;
        headers.entry(HOST).or_insert(host);
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("ottla"));
        let tls = match (address.is_secure, options.ca_file) {
            (true, ca_file) => Some(client_tls(ca_file)?),
            (false, None) => None,
            (false, Some(_)) => {
                return Err(Failure::Input("--ca-file needs a URL with https".to_owned()));
            }
        };
        let url = format!("{}{}", address.origin(), address.target);
        Ok(Receiver {
            url_hash: Sha256::digest(url)[..16].iter().map(|byte| format!("{byte:02x}")).collect(),
            origin: address.origin(),
            target: address.target.parse().map_err(|_| invalid_url())?,
            method: Method::from_bytes(options.method.to_ascii_uppercase().as_bytes())
                .map_err(|error| Failure::Input(error.to_string()))?,
            headers,
            forwarded: ForwardedHeaders::new(options.forward_headers)?,
            signer: options.secret_file.map(|path| read_secrets(path, warn)).transpose()?,
            time_limit: options.time_limit,
            pool: ConnectionPool::new(env.clone(), address, tls),
            env,
        })
    }

    /// Each attempt is signed when it is sent, because receivers refuse a timestamp that is older than a few minutes.
    pub async fn send(
        &self,
        id: &str,
        record: &ConsumedRecord,
        payload: RequestBody,
    ) -> JobOutcome {
        let timestamp = self.env.wall_ms() / 1000;
        let mut request = Request::builder().method(&self.method).uri(self.target.clone());
        if let Some(headers) = request.headers_mut() {
            *headers = match self.forwarded.of(record) {
                Ok(forwarded) => forwarded,
                Err(cause) => {
                    return JobOutcome::Reject(format!("cannot forward its headers: {cause}"));
                }
            };
            if !payload.is_unchanged {
                headers.remove(CONTENT_TYPE);
            }
            // This replaces forwarded headers that have the same names.
            headers.extend(self.headers.clone());
            headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(payload.content_type));
        }
        if record.value.is_none() {
            request = request.header("ottla-tombstone", "true");
        }
        // Without this header, some servers answer 411 to an empty body.
        request = request.header("content-length", payload.body.len());
        request = request.header("webhook-id", id).header("webhook-timestamp", timestamp);
        if let Some(signer) = &self.signer {
            request =
                request.header("webhook-signature", signer.sign(id, timestamp, &payload.body));
        }
        let request = match request.body(payload.body) {
            Ok(request) => request,
            Err(error) => return JobOutcome::Reject(error.to_string()),
        };
        let origin = &self.origin;
        match self.pool.send(request, self.time_limit).await {
            Ok(head) => {
                let header = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok());
                let wait = header.and_then(|value| answer::retry_after(value, self.env.wall_ms()));
                answer::outcome(origin, head.status, wait)
            }
            Err(RequestFailure::Unreachable(error)) => JobOutcome::failed(
                ServiceFailureKind::Unreachable,
                format!("cannot reach {origin}: {error}"),
            ),
            Err(RequestFailure::Closed(error)) => JobOutcome::failed(
                ServiceFailureKind::NoAnswer,
                format!("{origin} gave no answer: {error}"),
            ),
            Err(RequestFailure::TimedOut) => JobOutcome::failed(
                ServiceFailureKind::NoAnswer,
                format!("{origin} gave no answer in {:?}", self.time_limit),
            ),
        }
    }
}

/// Parses `NAME=VALUE` or `NAME=@FILE`. No error message quotes the value, because it is often a token.
fn parse_header(argument: &str) -> CommandResult<(HeaderName, HeaderValue)> {
    let form = || Failure::Input("write a header as -H NAME=VALUE or -H NAME=@FILE".to_owned());
    let (name, value) = argument.split_once('=').ok_or_else(form)?;
    let name = HeaderName::try_from(name).map_err(|_| form())?;
    if RESERVED_HEADERS.contains(&name.as_str()) {
        return Err(Failure::Input(format!("the command sets the header {name} itself")));
    }
    let value = HeaderValue::try_from(files::text_or_file(value)?).map_err(|_| {
        Failure::Input(format!("the header {name} must be one line without control characters"))
    })?;
    Ok((name, value))
}

fn read_secrets(path: &Path, warn: fn(&str)) -> CommandResult<WebhookSigner> {
    let signer = WebhookSigner::parse(&files::read_text(path)?)
        .map_err(|fault| Failure::Input(format!("cannot use {}: {fault}", path.display())))?;
    if let Some(warning) = signer.warning() {
        warn(&format!("{}: {warning}", path.display()));
    }
    Ok(signer)
}

fn client_tls(ca_file: Option<&Path>) -> CommandResult<ClientTls> {
    let read = |path: &Path| read_input(path, STORE_BYTES_MAX);
    let system_only = || {
        let settings = TlsSettings::read(|_| None, read)?.or_system_roots(read);
        ClientTls::new(&settings).map_err(|_| "this machine has no CAs; set --ca-file".to_owned())
    };
    let Some(path) = ca_file else { return system_only().map_err(Failure::Input) };
    let own = files::read_text(path)?;
    let trusting = |certificates: String| {
        let value = |key: &str| match key {
            "ssl.truststore.type" => Some("PEM".to_owned()),
            "ssl.truststore.certificates" => Some(certificates.clone()),
            _ => None,
        };
        ClientTls::new(&TlsSettings::read(value, read)?).map_err(|fault| {
            fault.replace("ssl.truststore.certificates", &path.display().to_string())
        })
    };
    // Load the user's CA file alone first. Combined with the system's CAs, a file without a certificate would go unnoticed.
    let own_only = trusting(own.clone()).map_err(Failure::Input)?;
    let system = ottla_tls::SYSTEM_ROOTS.into_iter().find_map(|name| read(Path::new(name)).ok());
    match system {
        Some(system) => {
            trusting(format!("{own}\n{}", String::from_utf8_lossy(&system))).map_err(Failure::Input)
        }
        None => Ok(own_only),
    }
}

const URL_FORM: &str = "the URL is invalid: write it as https://HOST/PATH or http://HOST:PORT/PATH, with %20 for a space and \
                        without a user; a login goes into -H authorization=@FILE";
const RESERVED_HEADERS: [&str; 5] =
    ["content-length", "transfer-encoding", "webhook-id", "webhook-timestamp", "webhook-signature"];
