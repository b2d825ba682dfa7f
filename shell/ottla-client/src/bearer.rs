//! The tokens with which a client logs in by OAUTHBEARER.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_env::{Disk, Env, compile_once};
use ottla_protocol::ErrorCode;
use ottla_sasl::jaas::LoginModule;
use ottla_sasl::oauth::{self, WebToken, url_encoded};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::error::{Error, Result};
use crate::issuer::{IssuerUrl, StoredLogin, complaint};

const URL_KEY: &str = "sasl.oauthbearer.token.endpoint.url";

/// A source of tokens. Clones share the current token. [`ClientSecurity::with_sasl`](crate::ClientSecurity::with_sasl)
/// makes one that asks an issuer or reads a file.
#[derive(Clone)]
pub struct BearerLogin {
    source: BearerSource,
    extensions: Vec<(String, String)>,
    /// The issuer's last token, and the wall-clock time at which to ask for the next.
    held: Arc<Mutex<Option<(String, i64)>>>,
}

#[derive(Clone, PartialEq)]
enum BearerSource {
    Caller(TokenFunction),
    /// A file with a token. Another program keeps it current, so each login reads it.
    File(IssuerUrl),
    /// The file of `ottla login`, with a refresh token.
    Stored(PathBuf),
    /// The client credentials grant (RFC 6749, section 4.4).
    Issuer {
        url: IssuerUrl,
        authorization: String,
        form: String,
        /// The forms of the secret that an error must not show.
        secrets: Vec<String>,
    },
    Unsecured {
        claims: Vec<(String, String)>,
        lifetime_seconds: u32,
    },
}

#[derive(Clone)]
struct TokenFunction(Arc<dyn Fn() -> String + Send + Sync>);

impl BearerLogin {
    /// Calls `token` for each login. It must not block.
    pub fn from_fn(token: impl Fn() -> String + Send + Sync + 'static) -> BearerLogin {
        let source = BearerSource::Caller(TokenFunction(Arc::new(token)));
        BearerLogin { source, extensions: Vec::new(), held: Arc::default() }
    }

    /// Presents the ID token that `ottla login` has stored in this file, and refreshes it.
    #[doc(hidden)]
    pub fn from_stored_login(path: PathBuf) -> BearerLogin {
        BearerLogin {
            source: BearerSource::Stored(path),
            extensions: Vec::new(),
            held: Arc::default(),
        }
    }

    /// Reads the settings of Kafka's Java client. As there, keys win over options of the login module.
    pub(crate) fn read(
        module: &LoginModule,
        value: impl Fn(&str) -> Option<String>,
        disk: &impl Disk,
    ) -> Result<BearerLogin, String> {
        let option = |name: &str| module.option(name).map(str::to_owned);
        let options = |prefix| {
            module
                .prefixed(prefix)
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect::<Vec<_>>()
        };
        let either =
            |key: &str, name| value(&format!("sasl.oauthbearer.{key}")).or_else(|| option(name));
        let needed = |key, name| {
            either(key, name).ok_or_else(|| format!("{URL_KEY} needs sasl.oauthbearer.{key}"))
        };
        let url = value(URL_KEY).map(|url| IssuerUrl::parse(&url, option, disk)).transpose();
        let source = match url.map_err(|fault| format!("{URL_KEY}: {fault}"))? {
            Some(url @ IssuerUrl::File(_)) => BearerSource::File(url),
            Some(url) => {
                let mut login = [
                    needed("client.credentials.client.id", "clientId")?,
                    needed("client.credentials.client.secret", "clientSecret")?,
                ];
                let secret = login[1].clone();
                if value("sasl.oauthbearer.header.urlencode")
                    .is_some_and(|on| on.eq_ignore_ascii_case("true"))
                {
                    login = login.map(|part| url_encoded(&part));
                }
                let scope =
                    either("scope", "scope").map(|scope| format!("&scope={}", url_encoded(&scope)));
                let encoded = STANDARD.encode(login.join(":"));
                let authorization = format!("Basic {encoded}");
                // An issuer may decode the secret as a form value, which turns each plus sign into a space. Hide that spelling too.
                let secrets = vec![encoded, url_encoded(&secret), secret.replace('+', " "), secret];
                let form = format!("grant_type=client_credentials{}", scope.unwrap_or_default());
                BearerSource::Issuer { url, authorization, form, secrets }
            }
            None => {
                let claims = options("unsecuredLoginStringClaim_");
                if claims.is_empty() {
                    return Err(format!("OAUTHBEARER needs a token; set {URL_KEY}"));
                }
                let lifetime =
                    module.option("unsecuredLoginLifetimeSeconds").unwrap_or("3600").parse();
                let lifetime_seconds =
                    lifetime.map_err(|_| "unsecuredLoginLifetimeSeconds is not a number")?;
                BearerSource::Unsecured { claims, lifetime_seconds }
            }
        };
        Ok(BearerLogin { source, extensions: options("extension_"), held: Arc::default() })
    }

    /// Builds the client's SASL message for a login.
    pub(crate) async fn message<E: Env>(&self, env: &E) -> Result<Vec<u8>> {
        Ok(oauth::message(&self.token(env).await?, &self.extensions))
    }

    /// The current token, for example for a call over HTTP.
    ///
    /// # Errors
    /// The token's file cannot be read, or its issuer gives none.
    pub async fn token<E: Env>(&self, env: &E) -> Result<String> {
        let token = match &self.source {
            BearerSource::Caller(function) => function.0(),
            BearerSource::File(url) => {
                let unreadable =
                    |fault| Error::Invalid(format!("cannot read the token in {url}: {fault}"));
                let (_, bytes) = url.fetch(env, None).await.map_err(unreadable)?;
                let text = String::from_utf8(bytes)
                    .map_err(|_| unreadable("save the file as UTF-8".to_owned()))?;
                text.trim_start_matches('\u{feff}').to_owned()
            }
            BearerSource::Stored(path) => {
                compile_once(StoredLogin::current_token(env, path)).await.map_err(|error| {
                    if error.is_temporary {
                        return Error::Disconnected {
                            address: "the identity provider".to_owned(),
                            reason: error.message,
                        };
                    }
                    let message = format!("{}; run `ottla login`", error.message);
                    Error::answer(
                        ErrorCode::SaslAuthenticationFailed.code(),
                        "renew the login".to_owned(),
                        Some(&message),
                    )
                })?
            }
            BearerSource::Issuer { url, authorization, form, secrets } => {
                let mut held = self.held.lock().await;
                let current = match held.take().filter(|(_, until_ms)| env.wall_ms() < *until_ms) {
                    Some(current) => current,
                    None => request(env, url, (authorization, form), secrets).await?,
                };
                held.insert(current).0.clone()
            }
            BearerSource::Unsecured { claims, lifetime_seconds } => {
                oauth::unsecured_token(claims, env.wall_ms(), *lifetime_seconds)
            }
        };
        Ok(token.trim().to_owned())
    }

    /// Notes that a broker has rejected the token, so that a new one is requested within a few seconds. The issuer may have
    /// withdrawn its key.
    pub(crate) async fn refused(&self, wall_ms: i64) {
        /// Limits the rate of token requests if brokers reject every token.
        const PAUSE_MS: i64 = 5000;
        if let BearerSource::Stored(path) = &self.source {
            let _or_at_the_next_refusal = StoredLogin::expire(path, wall_ms - PAUSE_MS);
        }
        if let Some((_, until_ms)) = &mut *self.held.lock().await {
            *until_ms = (wall_ms + PAUSE_MS).min(*until_ms);
        }
    }
}

/// Asks the issuer. Returns the token, and the time at which 80 % of its life are over.
async fn request<E: Env>(
    env: &E,
    url: &IssuerUrl,
    post: (&str, &str),
    secrets: &[String],
) -> Result<(String, i64)> {
    let unreachable =
        |reason| Error::Disconnected { address: format!("the token issuer {url}"), reason };
    let (status, body) = url.fetch(env, Some(post)).await.map_err(unreachable)?;
    if status == 429 || status >= 500 {
        return Err(unreachable(complaint(status, &body, secrets)));
    }
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    let Some(token) = answer["access_token"].as_str().filter(|_| status == 200) else {
        let said = complaint(status, &body, secrets);
        let message = format!("{said} without a token; check the URL, client id, secret and scope");
        let code = ErrorCode::SaslAuthenticationFailed.code();
        return Err(Error::answer(code, format!("get a token from {url}"), Some(&message)));
    };
    let now_ms = env.wall_ms();
    let stated_ms = answer["expires_in"].as_i64().map(|seconds| seconds.saturating_mul(1000));
    let own_ms = || Some(WebToken::parse(token).ok()?.expires_at_ms()?.saturating_sub(now_ms));
    Ok((token.to_owned(), now_ms + stated_ms.or_else(own_ms).unwrap_or(0) / 5 * 4))
}

/// Compares the settings.
impl PartialEq for BearerLogin {
    fn eq(&self, other: &BearerLogin) -> bool {
        self.source == other.source && self.extensions == other.extensions
    }
}

impl PartialEq for TokenFunction {
    fn eq(&self, other: &TokenFunction) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Shows no token and no secret.
impl fmt::Debug for BearerLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BearerLogin").finish_non_exhaustive()
    }
}
