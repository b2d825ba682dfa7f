//! Fetches one document from an issuer of OAuth tokens: a token, or its public keys. Uses no proxy. Ottla's
//! broker shares this module; it is no part of the client's stable interface.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use ottla_env::{Disk, Env, compile_once};
use ottla_tls::{STORE_BYTES_MAX, TlsSettings, handshake_failure};
use serde_json::Value;

mod openid;
mod stored_login;
mod web;

pub use openid::{OpenIdClient, ProviderError};
pub use stored_login::StoredLogin;
use web::WebEndpoint;

use crate::web::WebAddress;

pub const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
/// The time limit for fetching a document. It is shorter than the ten seconds that clients wait for a login.
const FETCH_MAX: Duration = Duration::from_secs(8);
/// The maximum number of characters of an issuer's error that are shown.
const COMPLAINT_CHARACTERS_MAX: usize = 500;

/// A URL of the scheme file, http or https.
#[derive(Clone, PartialEq, Eq)]
pub enum IssuerUrl {
    File(PathBuf),
    Web(Box<WebEndpoint>),
}

impl IssuerUrl {
    /// Reads a URL. For https, `ssl` has the `ssl.*` settings; without a truststore the system's CAs count.
    ///
    /// # Errors
    /// If the URL has another form, or a store cannot be read.
    pub fn parse(
        url: &str,
        ssl: impl Fn(&str) -> Option<String>,
        disk: &impl Disk,
    ) -> Result<IssuerUrl, String> {
        const FORM: &str =
            "write it like https://host/path, http://host:8080/path or file:/path, without a user";
        let (scheme, rest) = url.trim().split_once(':').ok_or(FORM)?;
        let file = |path: &Path| disk.read_file(path, STORE_BYTES_MAX);
        if scheme.eq_ignore_ascii_case("file") {
            let path = rest.strip_prefix("//").unwrap_or(rest).replace("%20", " ");
            return Ok(IssuerUrl::File(path.into()));
        }
        let address = WebAddress::parse(url.trim()).ok_or(FORM)?;
        match TlsSettings::read(ssl, file).map(|tls| tls.or_system_roots(file)) {
            Err(fault) if address.is_secure => Err(fault),
            tls => Ok(IssuerUrl::Web(Box::new(WebEndpoint { address, tls }))),
        }
    }

    /// Returns the status and the document. With `post`, sends that `Authorization` header and that form, each unless it is empty.
    ///
    /// # Errors
    /// If there is no complete response in time.
    pub async fn fetch<E: Env>(
        &self,
        env: &E,
        post: Option<(&str, &str)>,
    ) -> Result<(u16, Vec<u8>), String> {
        let fetching = async {
            match self {
                IssuerUrl::Web(address) => address.fetch(env, post).await,
                IssuerUrl::File(path) => {
                    let own = env.clone();
                    let path = path.clone();
                    let read =
                        env.run_blocking(move || own.disk().read_file(&path, DOCUMENT_BYTES_MAX));
                    Ok((200, read.await.map_err(|_| io::ErrorKind::Interrupted)??))
                }
            }
        };
        match env.timeout(FETCH_MAX, compile_once(fetching)).await {
            Ok(fetched) => fetched
                .map_err(|error| handshake_failure(&error).unwrap_or_else(|| error.to_string())),
            Err(_) => Err(format!("no answer within {} s", FETCH_MAX.as_secs())),
        }
    }
}

/// Leaves out the query, which may hold a secret.
impl fmt::Display for IssuerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            IssuerUrl::File(path) => write!(f, "{}", path.display()),
            IssuerUrl::Web(web) => web.address.fmt(f),
        }
    }
}

/// The status of a response, and the issuer's own error (RFC 6749, section 5.2) without the `secrets` that it may repeat.
pub fn complaint(status: u16, body: &[u8], secrets: &[String]) -> String {
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    let fields = ["error", "error_description", "errorCode", "errorSummary"];
    let mut text =
        fields.iter().filter_map(|name| answer[name].as_str()).collect::<Vec<_>>().join(": ");
    for secret in secrets.iter().filter(|secret| !secret.is_empty()) {
        text = text.replace(secret, "[hidden]");
    }
    match text.chars().take(COMPLAINT_CHARACTERS_MAX).collect::<String>() {
        text if text.is_empty() => format!("HTTP status {status}"),
        text => format!("HTTP status {status} {text:?}"),
    }
}
