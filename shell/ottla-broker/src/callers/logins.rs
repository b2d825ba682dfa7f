//! Logins of HTTP callers, with the users and tokens of one listener.
//!
//! Every request carries the password, and a SCRAM key takes milliseconds. So the node remembers a keyed hash of each
//! password that was right, and checks only that the user's keys are still the same.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_config::{BrokerConfig, NodeListener, secured};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_sasl::LoginRefusal;
use ottla_sasl::oauth::OAUTHBEARER;
use ottla_sasl::plain::{self, PlainLogin};
use ottla_sasl::scram::{ScramKeys, ScramMechanism, SecretBytes};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use super::{CallerGateway, HttpCaller};
use crate::api::context::RequestContext;
use crate::net::{pace, report};
use crate::security::sasl::LoginRealm;
use crate::security::users::{self, PLAIN};

/// Limit for remembered logins. Beyond it, a new login replaces a random one.
const REMEMBERED_MAX: usize = 4096;

/// The credentials of a request. `has_certificate` says that its connection has presented a trusted certificate.
#[derive(Clone, Copy)]
pub enum Credentials<'a> {
    Password {
        user: &'a str,
        password: &'a str,
        has_certificate: bool,
    },
    Token {
        token: &'a str,
        has_certificate: bool,
    },
    /// The user that a trusted certificate names.
    Certificate(&'a str),
    /// A header or a TLS handshake that is wrong in itself, with the reason.
    Invalid(&'a str),
}

/// The reason for a refused login, as far as the caller may know it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerRefusal {
    Wrong,
    /// The address is far beyond `ottla.login.failures.per.ip`.
    TooOften,
}

/// A caller who has logged in. [`CallerGateway::holds`] tells whether the login is still valid.
#[derive(Clone)]
pub struct CallerLogin {
    pub caller: HttpCaller,
    proof: LoginProof,
    /// The configuration whose listener has accepted the login, and the SASL mechanism by which it has.
    accepted_by: Option<(Weak<BrokerConfig>, &'static str)>,
}

impl CallerLogin {
    /// The login of a caller whose token or session has been checked, and ends at this time of day.
    pub fn until(caller: HttpCaller, until_ms: i64) -> CallerLogin {
        CallerLogin { caller, proof: LoginProof::Token { until_ms }, accepted_by: None }
    }
}

#[derive(Clone)]
enum LoginProof {
    /// A PLAIN login: the configuration in which the user was found, and the hash of the password.
    Plain(Weak<BrokerConfig>, [u8; 32]),
    /// The SCRAM stored key that was derived from the password.
    Scram(ScramMechanism, SecretBytes),
    Token {
        until_ms: i64,
    },
    Certificate,
}

pub(super) struct KnownLogins {
    secret: [u8; 32],
    remembered: Mutex<BTreeMap<[u8; 32], CallerLogin>>,
    /// Lets only one password be checked at a time, so that password guessing occupies at most one thread.
    checking: tokio::sync::Mutex<()>,
}

impl KnownLogins {
    pub(super) fn new(env: &impl Env) -> KnownLogins {
        let mut secret = [0; 32];
        env.fill_random(&mut secret);
        KnownLogins { secret, remembered: Mutex::default(), checking: Default::default() }
    }

    fn hash(&self, parts: &[&str]) -> [u8; 32] {
        let add = |hash: Sha256, part: &&str| {
            hash.chain_update(part.len().to_be_bytes()).chain_update(part)
        };
        parts.iter().fold(Sha256::new_with_prefix(self.secret), add).finalize().into()
    }
}

/// The listener whose users and tokens HTTP accepts.
pub fn login_listener(config: &BrokerConfig) -> Option<&NodeListener> {
    let mut with_login = config.served_listeners().filter(|one| one.protocol.has_login());
    if let Some(name) = &config.ottla.http_login_listener {
        return with_login.find(|one| one.name.eq_ignore_ascii_case(name));
    }
    let of_brokers = config.inter_broker_listener();
    with_login.min_by_key(|one| (one.is_controller, Some(*one) == of_brokers)).filter(|one| {
        // Use a controller listener only on a node that is not a broker. On a broker, the users of that listener are other nodes.
        !one.is_controller || !config.is_broker()
    })
}

/// A login in progress. It counts as failed when it is dropped, unless it has succeeded. A caller who disconnects early must count
/// too, because the delay has already revealed that its guess is not a remembered password.
struct LoginAttempt<'a, E: Env> {
    gateway: &'a CallerGateway<E>,
    host: IpAddr,
    failure: Option<String>,
}

impl<E: Env> Drop for LoginAttempt<'_, E> {
    fn drop(&mut self) {
        let Some(failure) = &self.failure else { return };
        let node = self.gateway.node();
        let context = self.gateway.login_context(&HttpCaller::anonymous(self.host));
        report::failed_login(node, &context, &format!("HTTP: {failure}"));
        if node.security.audit.may_warn(node.env.now()) {
            tracing::info!(peer = %self.host, failure, "login over HTTP failed");
        }
    }
}

impl<E: Env> CallerGateway<E> {
    /// Checks a login, and writes the outcome to the audit log.
    ///
    /// # Errors
    /// If the credentials are wrong, or the address has failed too often.
    pub async fn log_in(
        &self,
        peer: SocketAddr,
        credentials: Credentials<'_>,
    ) -> Result<CallerLogin, CallerRefusal> {
        let node = self.node();
        let host = peer.ip().to_canonical();
        let found = self.find(host, credentials).await;
        match &found {
            Ok(login) => report::login(node, &self.login_context(&login.caller)),
            Err(_) => {
                let delay = node.config.get().sasl.failed_delay_ms.unsigned_abs();
                node.env.sleep(Duration::from_millis(delay.into())).await;
            }
        }
        found
    }

    /// False once the password has changed, the user is gone, the token has expired, or the listener no longer offers the mechanism.
    pub fn holds(&self, login: &CallerLogin) -> bool {
        let config = self.config();
        let user = login.caller.name();
        let listener = || login_listener(&config).map_or("", |listener| &listener.name);
        if let Some((known, mechanism)) = &login.accepted_by
            && known.as_ptr() != Arc::as_ptr(&config)
            && !config.sasl_mechanisms(listener()).iter().any(|offered| offered == mechanism)
        {
            return false;
        }
        match &login.proof {
            LoginProof::Plain(known, _) if known.as_ptr() == Arc::as_ptr(&config) => true,
            LoginProof::Plain(_, hash) => {
                users::plain_users(&config, listener()).is_ok_and(|users| {
                    users
                        .password(user)
                        .is_some_and(|password| self.logins.hash(&[password]) == *hash)
                })
            }
            LoginProof::Scram(mechanism, key) => {
                let stored = users::scram_credential(&self.image(), *mechanism, user);
                stored.is_some_and(|keys| keys.stored_key == *key)
                    || self.scram_keys(listener(), *mechanism, user).stored_key == *key
            }
            LoginProof::Token { until_ms } => self.node().env.wall_ms() < *until_ms,
            LoginProof::Certificate => true,
        }
    }

    /// Whether an address is so far beyond `ottla.login.failures.per.ip` that its logins are refused, and not only delayed.
    pub fn has_failed_too_often(&self, host: IpAddr) -> bool {
        pace::login_delay(self.node(), host).is_none()
    }

    async fn find(
        &self,
        host: IpAddr,
        credentials: Credentials<'_>,
    ) -> Result<CallerLogin, CallerRefusal> {
        // Check this before the remembered logins. Otherwise a blocked address could still tell a right guess from a wrong one.
        let delay = pace::login_delay(self.node(), host).ok_or(CallerRefusal::TooOften)?;
        if !delay.is_zero() {
            self.node().env.sleep(delay).await;
        }
        let mut attempt = LoginAttempt { gateway: self, host, failure: None };
        let (hash, has_certificate) = match credentials {
            Credentials::Password { user, password, has_certificate } => {
                (self.logins.hash(&[user, password]), has_certificate)
            }
            Credentials::Token { token, has_certificate } => {
                (self.logins.hash(&[token]), has_certificate)
            }
            Credentials::Certificate(user) => {
                return Ok(CallerLogin {
                    caller: HttpCaller::user(user, host),
                    proof: LoginProof::Certificate,
                    accepted_by: None,
                });
            }
            Credentials::Invalid(reason) => {
                attempt.failure = Some(reason.to_owned());
                return Err(CallerRefusal::Wrong);
            }
        };
        if !has_certificate && self.needs_certificate() {
            attempt.failure =
                Some("the listener of the users also requires a certificate".to_owned());
            return Err(CallerRefusal::Wrong);
        }
        if let Some(login) = self.remembered(&hash, host) {
            return Ok(login);
        }
        attempt.failure = Some("the login ended before its check".to_owned());
        let _alone = self.logins.checking.lock().await;
        if self.has_failed_too_often(host) {
            return Err(CallerRefusal::TooOften);
        }
        let checked = match self.remembered(&hash, host) {
            Some(login) => Ok(login),
            None => self.check(host, credentials).await,
        };
        attempt.failure = checked.as_ref().err().map(ToString::to_string);
        let login = checked.map_err(|_| CallerRefusal::Wrong)?;
        let mut remembered = self.logins.remembered.lock();
        if remembered.len() >= REMEMBERED_MAX {
            let next = remembered.range(hash..).chain(&*remembered).next().map(|(next, _)| *next);
            remembered.remove(&next.unwrap_or(hash));
        }
        remembered.insert(hash, login.clone());
        Ok(login)
    }

    fn remembered(&self, hash: &[u8; 32], host: IpAddr) -> Option<CallerLogin> {
        let mut login = self.logins.remembered.lock().get(hash).cloned()?;
        login.caller.host = host;
        self.holds(&login).then_some(login)
    }

    fn needs_certificate(&self) -> bool {
        let config = self.config();
        let text = login_listener(&config).filter(|one| one.protocol.has_tls()).and_then(|one| {
            secured::tls_text(&config.layers, &one.name, one.protocol, "ssl.client.auth")
        });
        text.is_some_and(|text| text.trim().eq_ignore_ascii_case("required"))
    }

    async fn check(
        &self,
        host: IpAddr,
        credentials: Credentials<'_>,
    ) -> Result<CallerLogin, LoginRefusal> {
        let node = self.node();
        let config = self.config();
        let listener = login_listener(&config);
        let listener = &listener
            .ok_or(LoginRefusal::Malformed("no listener has SASL, so there are no users"))?
            .name;
        let offered = config.sasl_mechanisms(listener);
        let offers = |name: &str| offered.iter().any(|one| one == name);
        let by = |mechanism| Some((Arc::downgrade(&config), mechanism));
        let (user, password) = match credentials {
            Credentials::Password { user, password, .. } => (user, password),
            Credentials::Token { token, .. } if offers(OAUTHBEARER) => {
                let holder =
                    self.realm(&config, &self.image()).token_holder(listener, token).await?;
                let caller = HttpCaller::member(&holder.user, &holder.groups.names, host);
                let login = CallerLogin::until(caller, holder.session_end_ms);
                let login = CallerLogin { accepted_by: by(OAUTHBEARER), ..login };
                return self
                    .holds(&login)
                    .then_some(login)
                    .ok_or(LoginRefusal::Token("has expired"));
            }
            _ => return Err(LoginRefusal::Token("cannot be checked: OAUTHBEARER is not enabled")),
        };
        let message = plain::message(user, password);
        let caller = HttpCaller::user(user, host);
        let asked = PlainLogin::parse(&message)?;
        let users = offers(PLAIN).then(|| users::plain_users(&config, listener).ok()).flatten();
        if asked.check(users.as_ref().and_then(|users| users.password(user))).is_ok() {
            let proof = LoginProof::Plain(Arc::downgrade(&config), self.logins.hash(&[password]));
            return Ok(CallerLogin { caller, proof, accepted_by: by(PLAIN) });
        }
        for mechanism in ScramMechanism::ALL.into_iter().filter(|one| offers(one.name())) {
            let known = self.scram_keys(listener, mechanism, user);
            let password = password.to_owned();
            let salt = known.salt;
            let iterations = known.iterations;
            let derive = move || ScramKeys::of_password(mechanism, &password, &salt, iterations);
            let derived =
                node.env.run_blocking(derive).await.map_err(|_| LoginRefusal::WrongPassword)?;
            // Both are hashes, so the time of the comparison tells nothing about the password.
            if derived.stored_key == known.stored_key {
                return Ok(CallerLogin {
                    caller,
                    proof: LoginProof::Scram(mechanism, known.stored_key),
                    accepted_by: by(mechanism.name()),
                });
            }
        }
        Err(LoginRefusal::WrongPassword)
    }

    fn scram_keys(&self, listener: &str, mechanism: ScramMechanism, user: &str) -> ScramKeys {
        self.realm(&self.config(), &self.image()).scram_keys(listener, mechanism, user)
    }

    fn realm<'a>(
        &'a self,
        config: &'a BrokerConfig,
        image: &'a MetadataImage,
    ) -> LoginRealm<'a, E> {
        let node = self.node();
        let secret = SecretBytes(self.logins.secret.to_vec());
        LoginRealm {
            env: &node.env,
            config,
            keyring: node.config.keyring(),
            image: Some(image),
            secret,
        }
    }

    pub(super) fn login_context(&self, caller: &HttpCaller) -> RequestContext {
        RequestContext { listener: "HTTP".into(), ..self.context(caller) }
    }
}
