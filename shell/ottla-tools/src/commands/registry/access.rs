//! Works out the address of the registry, its TLS and its login from flags, variables, the profile and the client's file.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ottla_admin::registry::{RegistryAddress, RegistryClient, RegistryLogin};
use ottla_client::{Login, LoginMechanism, TokenLogin};
use ottla_env::os::OsEnv;

use super::RegistryFlags;
use crate::commands::{ClusterFlags, CommandResult, Failure, login};

/// The client of a registry, with the settings that are needed to look for it at other addresses.
pub(in crate::commands) struct RegistryFinder {
    pub(in crate::commands) registry: RegistryClient,
    /// Whether the address is only the default, because the user has named none and the command has not asked a broker yet.
    pub(super) is_guessed: bool,
    pub(super) bootstrap: String,
    settings: BTreeMap<String, String>,
}

/// The default of ottla.http.listen.
pub(super) const NODE_PORT: u16 = 9404;

impl RegistryFinder {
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
            registry: RegistryClient::new(env, None, cluster.time_limit()),
            is_guessed: false,
            bootstrap: profile.bootstrap,
            settings,
        };
        let is_guessed = urls.is_none();
        Ok(Self {
            is_guessed,
            ..named.at(&urls.unwrap_or_else(|| url_on_broker_host(&named.bootstrap)))?
        })
    }

    /// A finder with the same settings for other addresses.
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
        let login = read_login(&settings, addresses.iter().all(RegistryAddress::is_private))?;
        let env = self.registry.env.clone();
        let timeout = self.registry.timeout;
        let registry = RegistryClient { env, addresses, tls, login, timeout, local: None };
        let bootstrap = self.bootstrap.clone();
        Ok(Self { registry, is_guessed: false, bootstrap, settings })
    }
}

/// Checks the URLs of a profile, which must hold no secret.
pub(in crate::commands) fn checked_url(urls: &str) -> CommandResult<String> {
    urls.split(',')
        .try_for_each(|url| RegistryAddress::parse(url).map(drop))
        .map(|()| urls.to_owned())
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

fn read_login(
    settings: &BTreeMap<String, String>,
    is_private: bool,
) -> CommandResult<RegistryLogin> {
    let basic =
        |pair: &str| RegistryLogin::Header(format!("Basic {}", BASE64_STANDARD.encode(pair)));
    if let Some(pair) = setting(settings, "basic.auth.user.info") {
        return Ok(basic(&pair));
    }
    if let Some(token) = setting(settings, "bearer.auth.token") {
        return Ok(RegistryLogin::Header(format!("Bearer {token}")));
    }
    let security = login::security(|key| settings.get(key).map(|value| value.trim().to_owned()))
        .map_err(Failure::Input)?;
    // Send the Kafka credentials to the registry only if nobody can read the request, or if Kafka's own connection exposes them
    // anyway, as PLAIN and OAUTHBEARER do without TLS.
    let (login, is_shown) = match (security.login, security.token) {
        (Some(Login { mechanism, user, password }), _) => {
            (basic(&format!("{user}:{password}")), mechanism == LoginMechanism::Plain)
        }
        (_, Some(TokenLogin::Bearer(bearer))) => (RegistryLogin::Bearer(Box::new(bearer)), true),
        _ => return Ok(RegistryLogin::None),
    };
    Ok(if is_private || is_shown && security.tls.is_none() {
        login
    } else {
        RegistryLogin::Withheld
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guessed_url_has_the_host_of_the_first_broker() {
        for (bootstrap, url) in [
            ("a:1,b:2", "http://a:9404"),
            ("[::1]", "http://[::1]:9404"),
            ("[::1]:5", "http://[::1]:9404"),
        ] {
            assert_eq!(url_on_broker_host(bootstrap), url);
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
        assert!(
            matches!(read_login(&settings, true), Ok(RegistryLogin::Header(text)) if text == "Basic YTpi")
        );
        assert!(matches!(read_login(&settings, false), Ok(RegistryLogin::Withheld)));
        settings.insert("schema.registry.basic.auth.user.info".to_owned(), "c:d".to_owned());
        assert!(
            matches!(read_login(&settings, false), Ok(RegistryLogin::Header(text)) if text == "Basic Yzpk")
        );
    }
}
