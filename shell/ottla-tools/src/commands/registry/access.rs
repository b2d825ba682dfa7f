//! Works out the address of the registry, its TLS and its login from flags, variables, the profile and the client's file.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::{Method, Uri};
use ottla_client::{BearerLogin, Login, LoginMechanism, TokenLogin};
use ottla_env::os::OsEnv;
use ottla_tls::ClientTls;

use super::RegistryFlags;
use crate::commands::{ClusterFlags, CommandResult, Failure, login};

pub(in crate::commands) struct RegistryClient {
    pub(super) env: OsEnv,
    /// The registry's addresses. They are tried in order until one accepts a connection.
    pub(super) addresses: Vec<RegistryAddress>,
    pub(super) tls: Option<ClientTls>,
    pub(super) login: RegistryLogin,
    pub(in crate::commands) timeout: Duration,
    /// Whether the address is only the default, because the user has named none and the command has not asked a broker yet.
    pub(super) is_guessed: bool,
    pub(super) bootstrap: String,
    settings: BTreeMap<String, String>,
    /// It takes the place of the addresses.
    pub(super) local: Option<LocalRegistry>,
}

/// The routes of a registry in this process. A call takes the method, the path and the body, and gives the status and the body.
pub type LocalRegistry = Arc<
    dyn Fn(Method, String, String) -> Pin<Box<dyn Future<Output = (u16, Vec<u8>)> + Send>>
        + Send
        + Sync,
>;

#[cfg_attr(test, derive(Debug, PartialEq))]
pub(super) enum RegistryLogin {
    None,
    /// The value of the header Authorization.
    Header(String),
    Bearer(Box<BearerLogin>),
    /// The client's properties file has Kafka credentials, but they are not sent, because the connection to the registry is not
    /// encrypted.
    Withheld,
}

#[derive(Debug, PartialEq)]
pub(super) struct RegistryAddress {
    pub(super) is_secure: bool,
    pub(super) authority: String,
    pub(super) host: String,
    pub(super) port: u16,
    /// The path before the registry's routes, without a slash at its end.
    pub(super) prefix: String,
}

/// The default of ottla.http.listen.
pub(super) const NODE_PORT: u16 = 9404;

impl RegistryClient {
    /// Does not connect yet. Call [`Self::located`] or [`Self::located_by`] before the first request.
    pub(in crate::commands) fn new(
        env: OsEnv,
        flags: &RegistryFlags,
        cluster: &ClusterFlags,
    ) -> CommandResult<Self> {
        let mut profile = cluster.chosen()?;
        let variable = std::env::var("OTTLA_REGISTRY")
            .ok()
            .filter(|url| !url.is_empty() && cluster.profile.is_none());
        // The login of a profile must not go to another registry by accident (ADR 34).
        let named = flags.registry.as_ref().or(variable.as_ref());
        if cluster.profile.is_none()
            && named.is_some_and(|url| Some(url) != profile.registry.as_ref())
        {
            let of_variable =
                || std::env::var_os("OTTLA_COMMAND_CONFIG").filter(|path| !path.is_empty());
            profile.command_config =
                cluster.command_config.clone().or_else(|| of_variable().map(Into::into));
        }
        let settings =
            profile.command_config.as_deref().map(login::settings).transpose()?.unwrap_or_default();
        let urls = flags
            .registry
            .clone()
            .or(variable)
            .or(profile.registry)
            .or_else(|| setting(&settings, "url"));
        let named = Self {
            env,
            addresses: Vec::new(),
            tls: None,
            login: RegistryLogin::None,
            timeout: cluster.time_limit(),
            is_guessed: false,
            bootstrap: profile.bootstrap,
            settings,
            local: None,
        };
        let is_guessed = urls.is_none();
        Ok(Self {
            is_guessed,
            ..named.at(&urls.unwrap_or_else(|| url_on_broker_host(&named.bootstrap)))?
        })
    }

    pub(in crate::commands) fn of_node(
        env: OsEnv,
        routes: LocalRegistry,
        timeout: Duration,
    ) -> Self {
        Self {
            env,
            addresses: Vec::new(),
            tls: None,
            login: RegistryLogin::None,
            timeout,
            is_guessed: false,
            bootstrap: String::new(),
            settings: BTreeMap::new(),
            local: Some(routes),
        }
    }

    /// A client with the same settings for other addresses.
    pub(super) fn at(&self, urls: &str) -> CommandResult<Self> {
        let settings = self.settings.clone();
        let addresses: Vec<_> =
            urls.split(',').map(RegistryAddress::parse).collect::<CommandResult<_>>()?;
        let wants_tls = addresses.iter().any(|address| address.is_secure);
        let tls_setting = |key: &str| {
            if key == "security.protocol" {
                Some("SSL".to_owned())
            } else {
                setting(&settings, key)
            }
        };
        let tls = wants_tls
            .then(|| login::security(tls_setting))
            .transpose()
            .map_err(Failure::Input)?
            .and_then(|security| security.tls);
        let login =
            RegistryLogin::read(&settings, addresses.iter().all(RegistryAddress::is_private))?;
        let env = self.env.clone();
        let timeout = self.timeout;
        let bootstrap = self.bootstrap.clone();
        Ok(Self {
            env,
            addresses,
            tls,
            login,
            timeout,
            is_guessed: false,
            bootstrap,
            settings,
            local: None,
        })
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

/// Checks the URLs of a profile, which must hold no secret.
pub(in crate::commands) fn checked_url(urls: &str) -> CommandResult<String> {
    urls.split(',')
        .try_for_each(|url| RegistryAddress::parse(url).map(drop))
        .map(|()| urls.to_owned())
}

impl RegistryAddress {
    fn parse(url: &str) -> CommandResult<Self> {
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
    fn is_private(&self) -> bool {
        self.is_secure
            || self.host == "localhost"
            || self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }
}

/// Looks up a registry setting. Confluent's clients take their keys with the prefix `schema.registry.`, and many keys also without
/// it.
fn setting(settings: &BTreeMap<String, String>, key: &str) -> Option<String> {
    let own = settings.get(&format!("schema.registry.{key}"));
    own.or(settings.get(key).filter(|_| key != "url")).map(|value| value.trim().to_owned())
}

fn url_on_broker_host(bootstrap: &str) -> String {
    format!("http://{}:{NODE_PORT}", bootstrap_host(bootstrap))
}

/// The host of the first address, with brackets if it has them.
pub(super) fn bootstrap_host(bootstrap: &str) -> &str {
    let first =
        bootstrap.split(',').next().unwrap_or_default().trim().trim_start_matches("PLAINTEXT://");
    first.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(first, |(host, _)| host)
}

impl RegistryLogin {
    fn read(settings: &BTreeMap<String, String>, is_private: bool) -> CommandResult<Self> {
        let basic = |pair: &str| Self::Header(format!("Basic {}", BASE64_STANDARD.encode(pair)));
        if let Some(pair) = setting(settings, "basic.auth.user.info") {
            return Ok(basic(&pair));
        }
        if let Some(token) = setting(settings, "bearer.auth.token") {
            return Ok(Self::Header(format!("Bearer {token}")));
        }
        let security =
            login::security(|key| settings.get(key).map(|value| value.trim().to_owned()))
                .map_err(Failure::Input)?;
        // Send the Kafka credentials to the registry only if nobody can read the request, or if Kafka's own connection exposes them
        // anyway, as PLAIN and OAUTHBEARER do without TLS.
        let (login, is_shown) = match (security.login, security.token) {
            (Some(Login { mechanism, user, password }), _) => {
                (basic(&format!("{user}:{password}")), mechanism == LoginMechanism::Plain)
            }
            (_, Some(TokenLogin::Bearer(bearer))) => (Self::Bearer(Box::new(bearer)), true),
            _ => return Ok(Self::None),
        };
        Ok(if is_private || is_shown && security.tls.is_none() { login } else { Self::Withheld })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_defaults_and_holds_no_login() {
        let found = RegistryAddress::parse("https://[::1]/apis/").unwrap();
        assert_eq!((&*found.host, found.port, &*found.prefix), ("::1", 443, "/apis"));
        for (bootstrap, url) in [
            ("a:1,b:2", "http://a:9404"),
            ("[::1]", "http://[::1]:9404"),
            ("[::1]:5", "http://[::1]:9404"),
        ] {
            assert_eq!(url_on_broker_host(bootstrap), url);
        }
        for url in ["http://ann:secret@a", "ftp://a", "http://a:99999", "", "a b"] {
            assert!(
                !format!("{:?}", RegistryAddress::parse(url).unwrap_err()).contains("secret"),
                "{url}"
            );
        }
    }

    #[test]
    fn a_scram_password_travels_only_in_private() {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required username=a password=b;";
        let scram = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "SCRAM-SHA-256"),
            ("sasl.jaas.config", module),
        ];
        let mut settings =
            BTreeMap::from(scram.map(|(key, value)| (key.to_owned(), value.to_owned())));
        assert_eq!(
            RegistryLogin::read(&settings, true).unwrap(),
            RegistryLogin::Header("Basic YTpi".to_owned())
        );
        assert_eq!(RegistryLogin::read(&settings, false).unwrap(), RegistryLogin::Withheld);
        settings.insert("schema.registry.basic.auth.user.info".to_owned(), "c:d".to_owned());
        assert_eq!(
            RegistryLogin::read(&settings, false).unwrap(),
            RegistryLogin::Header("Basic Yzpk".to_owned())
        );
    }
}
