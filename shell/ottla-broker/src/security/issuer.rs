//! Checks the OAuth tokens of one listener, and keeps the public keys of their issuer current. The last keys stay in
//! use while the issuer cannot be reached.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::issuer::{DOCUMENT_BYTES_MAX, IssuerUrl, complaint};
use ottla_client::web::WebAddress;
use ottla_config::parse::text::{self, Unmarked};
use ottla_config::{Layers, list, secured};
use ottla_env::{Disk, Env, MonoTime};
use ottla_sasl::oauth::{ClaimRules, IssuerKeys, OAUTHBEARER, TokenHolder, WebToken};
use ottla_sasl::{LoginRefusal, jaas};
use parking_lot::Mutex;

const URL_KEY: &str = "sasl.oauthbearer.jwks.endpoint.url";
const TRUSTSTORE_KEY: &str = "ssl.truststore.location";
const PROVIDER_TRUSTSTORE_KEY: &str = "ottla.console.oidc.truststore.location";
const UNSECURED_KEY: &str = "ottla.oauthbearer.allow.unsecured";

/// The issuer that a listener trusts. Its settings never change while the node runs.
pub(crate) struct TokenIssuer {
    rules: ClaimRules,
    /// `None` if the listener accepts unsecured tokens.
    feed: Option<KeyFeed>,
}

struct KeyFeed {
    url: IssuerUrl,
    /// The setting that names the CAs for `url`, for errors.
    truststore_setting: String,
    refresh: Duration,
    pause_min: Duration,
    pause_max: Duration,
    keys: Mutex<Arc<IssuerKeys>>,
    /// Held during a fetch of the keys, so that many logins cause only one fetch.
    last: tokio::sync::Mutex<Option<KeyFetch>>,
}

struct KeyFetch {
    ended_at: MonoTime,
    /// The least time until the next fetch. It doubles with each fetch that brings nothing new, so that unauthenticated clients
    /// cannot make this node flood the issuer.
    pause: Duration,
    fault: Option<String>,
}

impl TokenIssuer {
    /// Reads the settings, and the keys if they are in a file.
    ///
    /// # Errors
    /// If signature, issuer or audience would go unchecked, and no setting allows that.
    pub(super) fn open(
        disk: &impl Disk,
        layers: &Layers,
        listener: &str,
    ) -> Result<TokenIssuer, String> {
        let value = |key: &str| setting(layers, listener, key);
        let own = |key: &str| value(&format!("sasl.oauthbearer.{key}"));
        let is_on =
            |text: Option<String>| text.is_some_and(|text| text.eq_ignore_ascii_case("true"));
        let number = |key| own(key).and_then(|text| text.parse::<i64>().ok()).unwrap_or(0).max(0);
        let rules = claim_rules(layers, listener)?;
        let Some(url) = value(URL_KEY) else {
            return is_on(value(UNSECURED_KEY)).then_some(TokenIssuer { rules, feed: None }).ok_or_else(|| {
                format!("OAUTHBEARER needs the keys of the issuer; set {URL_KEY}, or for tests {UNSECURED_KEY}=true")
            });
        };
        for (claim, is_missing, allowing_key) in [
            ("issuer", rules.issuer.is_none(), "allow.unverified.issuer"),
            ("audience", rules.audiences.is_empty(), "allow.unverified.audience"),
        ] {
            if is_missing && !is_on(own(allowing_key)) {
                return Err(format!(
                    "OAUTHBEARER would accept tokens of every {claim}; set sasl.oauthbearer.expected.{claim}, \
                     or sasl.oauthbearer.allow.unverified.{claim}=true"
                ));
            }
        }
        // As in Kafka, the truststore for the issuer is an option of the login module.
        let module = value("sasl.jaas.config").map(|text| jaas::module(&text)).transpose();
        let module = module.map_err(|fault| format!("sasl.jaas.config: {fault}"))?;
        let option = |key: &str| module.as_ref()?.option(key).map(str::to_owned);
        let has_own_store =
            [TRUSTSTORE_KEY, "ssl.truststore.certificates"].iter().any(|key| option(key).is_some());
        let of_provider = if has_own_store { None } else { truststore_of_provider(layers, &url) };
        let truststore_setting = match of_provider {
            Some(_) => PROVIDER_TRUSTSTORE_KEY.to_owned(),
            None => format!(
                "the option {TRUSTSTORE_KEY} of {}",
                secured::mechanism_key(listener, OAUTHBEARER, "sasl.jaas.config")
            ),
        };
        let ssl = |key: &str| match (key, &of_provider) {
            (TRUSTSTORE_KEY, Some(path)) => Some(path.clone()),
            ("ssl.truststore.type", Some(_)) => Some("PEM".to_owned()),
            _ => option(key),
        };
        let url = IssuerUrl::parse(&url, ssl, disk).map_err(|fault| {
            format!("{URL_KEY}: {}", fault.replace(TRUSTSTORE_KEY, &truststore_setting))
        })?;
        let keys = first_keys(disk, &url).map_err(|fault| format!("{URL_KEY}: {url}: {fault}"))?;
        let time = |key| Duration::from_millis(number(key).unsigned_abs().max(1));
        let feed = KeyFeed {
            refresh: if matches!(url, IssuerUrl::File(_)) {
                Duration::ZERO
            } else {
                time("jwks.endpoint.refresh.ms")
            },
            url,
            truststore_setting,
            pause_min: time("jwks.endpoint.retry.backoff.ms"),
            pause_max: time("jwks.endpoint.retry.backoff.max.ms"),
            keys: Mutex::new(Arc::new(keys)),
            last: tokio::sync::Mutex::default(),
        };
        Ok(TokenIssuer { rules, feed: Some(feed) })
    }

    pub(super) fn is_for_people(&self) -> bool {
        self.rules.is_for_people
    }

    pub(super) fn is_unsecured(&self) -> bool {
        self.feed.is_none()
    }

    /// Checks a token. If no known key fits, the issuer may have a new one: the login then waits for a fetch.
    pub(crate) async fn check<E: Env>(
        &self,
        env: &E,
        token: &str,
    ) -> Result<TokenHolder, LoginRefusal> {
        let token = WebToken::parse(token)?;
        let Some(feed) = &self.feed else {
            return token.check_unsecured(&self.rules, env.wall_ms());
        };
        let keys = feed.keys();
        match token.check(&keys, &self.rules, env.wall_ms()) {
            Err(refusal) if token.needs_other_key(&keys) => {
                let fault = feed.fetch_after(env, Duration::ZERO).await;
                match feed.keys() {
                    newer if newer != keys => token.check(&newer, &self.rules, env.wall_ms()),
                    _ if fault.is_some() => Err(LoginRefusal::Token(
                        "fits no known key, and the issuer's keys cannot be fetched",
                    )),
                    _ => Err(refusal),
                }
            }
            checked => checked,
        }
    }

    /// Fetches the keys if that is due. Returns the fault of the last fetch.
    pub(super) async fn refresh<E: Env>(&self, env: &E) -> Option<String> {
        let feed = self.feed.as_ref()?;
        let fault = feed.fetch_after(env, feed.refresh).await?;
        let fault = fault.replace(TRUSTSTORE_KEY, &feed.truststore_setting);
        Some(format!("cannot use the token issuer's keys at {}, and retries: {fault}", feed.url))
    }
}

/// The claims that a listener requires of a token.
///
/// # Errors
/// If no claim names the user.
pub fn claim_rules(layers: &Layers, listener: &str) -> Result<ClaimRules, String> {
    let own = |key: &str| setting(layers, listener, &format!("sasl.oauthbearer.{key}"));
    let audiences = own("expected.audience").unwrap_or_default();
    let audiences = list::elements(&audiences).into_iter().filter(|one| !one.is_empty());
    let skew_seconds = own("clock.skew.seconds").and_then(|text| text.parse::<i64>().ok());
    let groups_claim = secured::groups_claim(layers, listener);
    let claims = own("sub.claim.name").unwrap_or_default();
    let mut claims = list::elements(&claims).into_iter().filter(|one| !one.is_empty());
    let listed =
        setting(layers, listener, "ottla.oauthbearer.person.client.ids").unwrap_or_default();
    let console = layers.set_value("ottla.console.oidc.client.id").map(str::trim);
    let person_clients = list::elements(&listed).into_iter().chain(console);
    Ok(ClaimRules {
        issuer: own("expected.issuer"),
        audiences: audiences.map(str::to_owned).collect(),
        user_claim: claims.next().ok_or("sasl.oauthbearer.sub.claim.name is empty")?.to_owned(),
        name_prefix: setting(layers, listener, "ottla.oauthbearer.name.prefix").unwrap_or_default(),
        fallback_claims: claims.map(str::to_owned).collect(),
        person_clients: person_clients.map(str::to_owned).collect(),
        is_for_people: groups_claim.is_some()
            || layers.is_set("ottla.console.oidc.issuer")
            || layers
                .set_value("ottla.oauthbearer.node.client.ids")
                .is_some_and(|ids| !ids.trim().is_empty()),
        groups_claim,
        clock_skew_ms: skew_seconds.unwrap_or(0).max(0).saturating_mul(1000),
    })
}

/// The CAs of the console's provider, unless the keys are at another host, whose certificate may come from another CA.
fn truststore_of_provider(layers: &Layers, keys_url: &str) -> Option<String> {
    let origin = |url: &str| WebAddress::parse(url.trim()).map(|address| address.origin());
    let issuer = layers.set_value("ottla.console.oidc.issuer");
    if issuer.is_some_and(|issuer| origin(issuer) != origin(keys_url)) {
        return None;
    }
    layers.set_value(PROVIDER_TRUSTSTORE_KEY).map(|path| path.trim().to_owned())
}

fn setting(layers: &Layers, listener: &str, key: &str) -> Option<String> {
    let text = secured::sasl_text(layers, listener, OAUTHBEARER, key)?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

impl KeyFeed {
    fn keys(&self) -> Arc<IssuerKeys> {
        Arc::clone(&self.keys.lock())
    }

    /// Fetches the issuer's keys, unless they are younger than `age` or the backoff since the last fetch has not ended. Returns the
    /// error of the last fetch.
    async fn fetch_after<E: Env>(&self, env: &E, age: Duration) -> Option<String> {
        let asked_at = env.now();
        let mut last = self.last.lock().await;
        if let Some(KeyFetch { ended_at, pause, fault }) = &*last {
            let wait = if fault.is_some() { *pause } else { age.max(*pause) };
            if asked_at <= *ended_at || asked_at - *ended_at < wait {
                return fault.clone();
            }
        }
        let mut pause = last.as_ref().map_or(self.pause_min, |last| last.pause.saturating_mul(2));
        let fetched = self.url.fetch(env, None).await.and_then(|(status, bytes)| match status {
            200 => read_keys(&bytes),
            _ => Err(format!("{}; check {URL_KEY}", complaint(status, &bytes, &[]))),
        });
        // An empty set counts too: the issuer has withdrawn its keys.
        let fault = fetched.map_or_else(Some, |keys| {
            let fault = keys.is_empty().then(|| NO_KEY.to_owned());
            if *self.keys() != keys {
                tracing::info!("loaded the token issuer's keys from {}", self.url);
                *self.keys.lock() = Arc::new(keys);
                pause = self.pause_min;
            }
            fault
        });
        let fetch = KeyFetch { ended_at: env.now(), pause: pause.min(self.pause_max), fault };
        last.insert(fetch).fault.clone()
    }
}

/// Reads the keys at the start, if they are in a file. A bad file prevents the start. An issuer on the network is not contacted
/// yet, because it may start later than this node.
fn first_keys(disk: &impl Disk, url: &IssuerUrl) -> Result<IssuerKeys, String> {
    let IssuerUrl::File(path) = url else { return Ok(IssuerKeys::default()) };
    let keys =
        read_keys(&disk.read_file(path, DOCUMENT_BYTES_MAX).map_err(|error| error.to_string())?)?;
    if keys.is_empty() { Err(NO_KEY.to_owned()) } else { Ok(keys) }
}

fn read_keys(bytes: &[u8]) -> Result<IssuerKeys, String> {
    IssuerKeys::parse(&text::decode("", bytes, Unmarked::Utf8).map_err(|error| error.message)?)
}

const NO_KEY: &str = "it has no signing key of the types RSA, P-256, P-384, P-521 or Ed25519";
