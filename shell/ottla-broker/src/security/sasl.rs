//! The login of one connection: SaslHandshake chooses a mechanism, then SaslAuthenticate carries its messages. Clients
//! of the oldest protocol send them without a header.
//!
//! With `connections.max.reauth.ms`, a client logs in again before its session ends.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::{Env, MonoTime};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_sasl::LoginRefusal;
use ottla_sasl::plain::PlainLogin;
use ottla_sasl::scram::{Challenge, ClientFirst, ScramKeys, ScramMechanism, SecretBytes};

use super::keyring::{Keyring, PeerRole};
use crate::users::{self, PLAIN};

/// Random bytes of the server's nonce.
const NONCE_BYTES: usize = 26;

/// The login of a connection.
pub(crate) struct SaslSession {
    listener: Arc<str>,
    state: SaslState,
    /// The user who has logged in. Another one cannot take over the connection.
    user: Option<Str>,
    /// Requests after this time close the connection, unless the client has logged in again.
    ends_at: Option<MonoTime>,
}

/// The places in which a node looks for users.
pub(crate) struct LoginRealm<'a, E> {
    pub(crate) env: &'a E,
    pub(crate) config: &'a BrokerConfig,
    pub(crate) keyring: &'a Keyring,
    /// `None` while the node belongs to no cluster.
    pub(crate) image: Option<&'a MetadataImage>,
    /// Gives an unknown user the same salt each time.
    pub(crate) secret: SecretBytes,
}

impl<E> LoginRealm<'_, E> {
    /// An unknown user gets keys that no password fits, so that nobody can find out who exists.
    fn scram_keys(&self, listener: &str, mechanism: ScramMechanism, user: &str) -> ScramKeys {
        let stored = self.image.and_then(|image| users::scram_credential(image, mechanism, user));
        match (self.keyring.own_user(listener, mechanism, user), stored) {
            // Controllers must elect a leader whatever their metadata says: it may be missing or old.
            (Some((PeerRole::Controller, keys)), _) | (_, Some(keys)) | (Some((_, keys)), None) => {
                keys
            }
            (None, None) => ScramKeys::decoy(mechanism, &self.secret, user),
        }
    }
}

enum SaslState {
    /// Waits for SaslHandshake.
    Begun,
    Chosen(ChosenMechanism),
    Challenged(ChosenMechanism, Box<Challenge>),
    Done,
}

/// The mechanism that the client has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChosenMechanism {
    /// `None` for PLAIN.
    scram: Option<ScramMechanism>,
    /// The messages come without a header.
    pub(crate) is_bare: bool,
}

impl ChosenMechanism {
    pub(crate) fn name(self) -> &'static str {
        self.scram.map_or(PLAIN, ScramMechanism::name)
    }
}

/// The answer to a message of the mechanism.
pub(crate) enum SaslStep {
    /// The client has to go on.
    Continue(Vec<u8>),
    /// The client has logged in.
    Done { message: Vec<u8>, user: Str, session: Option<Duration> },
}

impl SaslSession {
    pub(crate) fn new(listener: Arc<str>) -> SaslSession {
        SaslSession { listener, state: SaslState::Begun, user: None, ends_at: None }
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self.state, SaslState::Done)
    }

    /// Whether the session is over.
    pub(crate) fn has_ended(&self, now: MonoTime) -> bool {
        self.ends_at.is_some_and(|end| end <= now)
    }

    /// Whether the client may log in again.
    pub(crate) fn may_renew(&self) -> bool {
        self.ends_at.is_some()
    }

    /// The mechanism that the client has chosen, while its login goes on.
    pub(crate) fn chosen(&self) -> Option<ChosenMechanism> {
        match &self.state {
            SaslState::Chosen(mechanism) | SaslState::Challenged(mechanism, _) => Some(*mechanism),
            SaslState::Begun | SaslState::Done => None,
        }
    }

    /// Chooses a mechanism. Returns false if the listener does not offer it.
    pub(crate) fn choose(&mut self, offered: &[String], name: &str, is_bare: bool) -> bool {
        let scram = ScramMechanism::by_name(name);
        let is_known = scram.is_some() || name.eq_ignore_ascii_case(PLAIN);
        if !is_known || !offered.iter().any(|one| one.eq_ignore_ascii_case(name)) {
            return false;
        }
        self.state = SaslState::Chosen(ChosenMechanism { scram, is_bare });
        true
    }

    /// Takes a message of the mechanism.
    ///
    /// # Errors
    /// If the login has failed. The session is useless then.
    pub(crate) fn step<E: Env>(
        &mut self,
        realm: &LoginRealm<'_, E>,
        message: &[u8],
    ) -> Result<SaslStep, LoginRefusal> {
        match std::mem::replace(&mut self.state, SaslState::Begun) {
            SaslState::Chosen(chosen) => match chosen.scram {
                None => self.plain(realm, message),
                Some(mechanism) => {
                    let first = ClientFirst::parse(mechanism, message)?;
                    let mut random = [0; NONCE_BYTES];
                    realm.env.fill_random(&mut random);
                    let known = realm.scram_keys(&self.listener, mechanism, &first.user);
                    let challenge = first.challenge(known, &SecretBytes(random.to_vec()).text());
                    let answer = challenge.message.clone().into_bytes();
                    self.state = SaslState::Challenged(chosen, Box::new(challenge));
                    Ok(SaslStep::Continue(answer))
                }
            },
            SaslState::Challenged(_, challenge) => {
                let user = challenge.user().to_owned();
                let answer = challenge.check(message)?;
                self.finish(realm, &user, answer.into_bytes())
            }
            SaslState::Begun | SaslState::Done => {
                Err(LoginRefusal::Malformed("the client has not chosen a mechanism"))
            }
        }
    }

    fn plain<E: Env>(
        &mut self,
        realm: &LoginRealm<'_, E>,
        message: &[u8],
    ) -> Result<SaslStep, LoginRefusal> {
        let login = PlainLogin::parse(message)?;
        // A change of the configuration is checked before it is stored, so this has users.
        let users = users::plain_users(realm.config, &self.listener).ok();
        login.check(users.as_ref().and_then(|users| users.password(login.user)))?;
        self.finish(realm, login.user, Vec::new())
    }

    fn finish<E: Env>(
        &mut self,
        realm: &LoginRealm<'_, E>,
        user: &str,
        message: Vec<u8>,
    ) -> Result<SaslStep, LoginRefusal> {
        let user = Str::from(user.to_owned());
        if self.user.as_ref().is_some_and(|former| *former != user) {
            return Err(LoginRefusal::OtherIdentity);
        }
        let session = u64::try_from(realm.config.sasl.max_reauth_ms).ok().filter(|ms| *ms > 0);
        let session = session.map(Duration::from_millis);
        self.ends_at = session.map(|session| realm.env.now() + session);
        self.user = Some(user.clone());
        self.state = SaslState::Done;
        Ok(SaslStep::Done { message, user, session })
    }
}
