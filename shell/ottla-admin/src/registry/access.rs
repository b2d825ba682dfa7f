//! The addresses of a schema registry, with its TLS and its login.

use std::fmt;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::{Method, Uri};
use ottla_client::BearerLogin;
use ottla_env::os::OsEnv;
use ottla_tls::ClientTls;

use crate::{CommandResult, Failure};

pub struct RegistryClient {
    pub env: OsEnv,
    /// The registry's addresses. They are tried in order until one accepts a connection.
    pub addresses: Vec<RegistryAddress>,
    pub tls: Option<ClientTls>,
    pub login: RegistryLogin,
    pub timeout: Duration,
    /// It takes the place of the addresses.
    pub local: Option<LocalRegistry>,
}

/// The routes of a registry in this process. A call takes the method, the path and the body, and gives the status and the body.
pub type LocalRegistry = Arc<
    dyn Fn(Method, String, String) -> Pin<Box<dyn Future<Output = (u16, Vec<u8>)> + Send>>
        + Send
        + Sync,
>;

pub enum RegistryLogin {
    None,
    /// The value of the header Authorization.
    Header(String),
    Bearer(Box<BearerLogin>),
    /// The client's properties file has Kafka credentials, but they are not sent, because the connection to the registry is not
    /// encrypted.
    Withheld,
}

#[derive(Debug, PartialEq)]
pub struct RegistryAddress {
    pub is_secure: bool,
    pub authority: String,
    pub host: String,
    pub port: u16,
    /// The path before the registry's routes, without a slash at its end.
    pub prefix: String,
}

impl RegistryClient {
    /// A client without addresses and without a login.
    pub fn new(env: OsEnv, local: Option<LocalRegistry>, timeout: Duration) -> Self {
        Self { env, addresses: Vec::new(), tls: None, login: RegistryLogin::None, timeout, local }
    }

    pub(super) fn login_advice(&self) -> &'static str {
        match matches!(self.login, RegistryLogin::Withheld) {
            true => {
                "the login for Kafka is not sent without https: use an https URL, or set basic.auth.user.info=USER:PASSWORD"
            }
            false => {
                "give --command-config a file with a PLAIN, SCRAM or OAUTHBEARER login, basic.auth.user.info or bearer.auth.token"
            }
        }
    }
}

impl fmt::Display for RegistryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.local.is_some() {
            return f.write_str("this node's registry");
        }
        let places: Vec<_> = self
            .addresses
            .iter()
            .map(|address| format!("{}{}", address.authority, address.prefix))
            .collect();
        write!(f, "the registry at {}", places.join(", "))
    }
}

impl RegistryAddress {
    pub fn parse(url: &str) -> CommandResult<Self> {
        // The URL stays out of the message, because it may hold a password.
        let invalid =
            |advice: &str| Failure::Input(format!("the URL of the registry is invalid: {advice}"));
        if url.contains('@') {
            return Err(invalid(
                "put the login into --command-config, as basic.auth.user.info=USER:PASSWORD",
            ));
        }
        let url = if url.contains("://") {
            url.trim().to_owned()
        } else {
            format!("http://{}", url.trim())
        };
        let uri = url.parse::<Uri>().ok().filter(|uri| {
            matches!(uri.scheme_str(), Some("http" | "https")) && uri.query().is_none()
        });
        let parts = uri.as_ref().and_then(|uri| Some((uri, uri.authority()?)));
        let parts = parts.filter(|(_, at)| {
            !at.host().is_empty() && (at.port_u16().is_some() || at.as_str() == at.host())
        });
        let (uri, authority) =
            parts.ok_or_else(|| invalid("write it as http://HOST:PORT or https://HOST:PORT"))?;
        let is_secure = uri.scheme_str() == Some("https");
        Ok(Self {
            is_secure,
            authority: authority.to_string(),
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(if is_secure { 443 } else { 80 }),
            prefix: uri.path().trim_end_matches('/').to_owned(),
        })
    }

    /// Whether nobody on the network can read a request.
    pub fn is_private(&self) -> bool {
        self.is_secure
            || self.host == "localhost"
            || self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_defaults_and_holds_no_login() {
        let found = RegistryAddress::parse("https://[::1]/apis/").unwrap();
        assert_eq!((&*found.host, found.port, &*found.prefix), ("::1", 443, "/apis"));
        for url in ["http://ann:secret@a", "ftp://a", "http://a:99999", "", "a b"] {
            assert!(
                !format!("{:?}", RegistryAddress::parse(url).unwrap_err()).contains("secret"),
                "{url}"
            );
        }
    }
}
