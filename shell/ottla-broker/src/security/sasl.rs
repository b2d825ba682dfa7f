//! The login of one connection: SaslHandshake chooses a mechanism, then SaslAuthenticate carries its messages. Clients
//! of the oldest protocol send them without a header.
//!
//! A session ends after `connections.max.reauth.ms`, or when its token expires. A client logs in again before that.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{BrokerConfig, secured};
use ottla_env::{Env, MonoTime};
use ottla_kerberos::{AcceptorStep, GSSAPI, TicketAcceptor, TicketRefusal};
use ottla_metadata::image::{MetadataImage, UserGroups};
use ottla_protocol::Str;
use ottla_sasl::LoginRefusal;
use ottla_sasl::oauth::{BearerMessage, ClaimedGroups, OAUTHBEARER, TokenHolder};
use ottla_sasl::plain::PlainLogin;
use ottla_sasl::scram::{Challenge, ClientFirst, ScramKeys, ScramMechanism, SecretBytes};

use super::keyring::{Keyring, PeerRole};
use super::node_users;
use super::open_logins::{LoginBasis, LoginCredential};
use crate::security::users::{self, PLAIN};

/// Random bytes of the server's nonce.
const NONCE_BYTES: usize = 26;
/// Ten years. Clients overflow on sessions of centuries.
const SESSION_MS_MAX: i64 = 3650 * 86_400_000;

/// The login of a connection.
pub(crate) struct SaslSession {
    listener: Arc<str>,
    state: SaslState,
    /// The user who has logged in, and the mechanism. A later login on the connection must have the same.
    user: Option<(Str, MechanismKind)>,
    /// Requests after this time close the connection, unless the client has logged in again.
    ends_at: Option<MonoTime>,
    /// The password of PLAIN or the stored key of SCRAM that the login was checked against.
    credential: Option<SecretBytes>,
    /// The delegation token of the login, and the time at which it expired then.
    delegation_token: Option<(Str, i64)>,
}

/// The places in which a node looks for users.
pub(crate) struct LoginRealm<'a, E> {
    pub(crate) env: &'a E,
    pub(crate) config: &'a BrokerConfig,
    pub(crate) keyring: &'a Keyring,
    /// `None` while the node belongs to no cluster.
    pub(crate) image: Option<&'a MetadataImage>,
    /// The secret from which a fake salt is derived, so that an unknown user gets the same salt each time.
    pub(crate) secret: SecretBytes,
}

impl<E: Env> LoginRealm<'_, E> {
    /// Checks an OAuth token by the rules of a listener.
    pub(crate) async fn token_holder(
        &self,
        listener: &str,
        token: &str,
    ) -> Result<TokenHolder, LoginRefusal> {
        let issuer = self.keyring.issuer(listener);
        let issuer =
            issuer.ok_or(LoginRefusal::Token("cannot be checked: the listener has no issuer"))?;
        let holder = issuer.check(self.env, token).await?;
        if issuer.is_for_people() && !node_users::is_token_of_node(self.config, &holder) {
            node_users::check(self.config, self.keyring, self.image, &holder.user)?;
        }
        if holder.groups.are_omitted {
            self.keyring
                .warn(self.env, format!("user {:?}: {}", holder.user, ClaimedGroups::OMITTED));
        }
        Ok(holder)
    }

    /// The SCRAM keys of a delegation token. An unknown token gets fake keys that match no password.
    async fn token_keys(&self, mechanism: ScramMechanism, token_id: &str) -> ScramKeys {
        // The fake salt must differ from that of an unknown user of this name. Otherwise comparing the two would reveal who exists.
        let secret = SecretBytes([&self.secret.0[..], b"token"].concat());
        let decoy = ScramKeys::decoy(mechanism, &secret, token_id);
        let is_known =
            self.image.is_some_and(|image| image.delegation_tokens.get(token_id).is_some());
        if !is_known {
            return decoy;
        }
        let Some(secret) = self.config.security.token_secret() else {
            return decoy;
        };
        let keys =
            self.keyring.token_keys.get(self.env, secret, token_id, mechanism, decoy.salt.clone());
        keys.await.unwrap_or(decoy)
    }

    fn token_owner(&self, token_id: &str) -> Result<ProvenUser, LoginRefusal> {
        let token = self.image.and_then(|image| image.delegation_tokens.get(token_id));
        let token = token.ok_or(LoginRefusal::Token("has been removed"))?;
        let name = token
            .owner
            .strip_prefix("User:")
            .ok_or(LoginRefusal::Token("does not belong to a user"))?;
        Ok(ProvenUser {
            until_ms: Some(token.end_ms()),
            is_delegated: true,
            ..ProvenUser::by_password(name)
        })
    }

    /// The SCRAM keys of a user. An unknown user gets fake keys that match no password, so that nobody can find out which users
    /// exist.
    pub(crate) fn scram_keys(
        &self,
        listener: &str,
        mechanism: ScramMechanism,
        user: &str,
    ) -> ScramKeys {
        let stored = self.image.and_then(|image| users::scram_credential(image, mechanism, user));
        match (self.keyring.own_user(listener, mechanism, user), stored) {
            // Between controllers the configured credentials take precedence. They must be able to elect a leader even if their
            // metadata is missing or old.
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
    Challenged {
        chosen: ChosenMechanism,
        challenge: Box<Challenge>,
        is_token: bool,
    },
    /// A Kerberos ticket has been accepted, and more tokens follow.
    Ticketed(ChosenMechanism, Box<TicketAcceptor>),
    Done,
}

/// The mechanism that the client has chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChosenMechanism {
    kind: MechanismKind,
    /// The messages come without a header.
    pub(crate) is_bare: bool,
}

impl ChosenMechanism {
    pub(crate) fn name(self) -> &'static str {
        match self.kind {
            MechanismKind::Plain => PLAIN,
            MechanismKind::Scram(mechanism) => mechanism.name(),
            MechanismKind::Bearer => OAUTHBEARER,
            MechanismKind::Kerberos => GSSAPI,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MechanismKind {
    Plain,
    Scram(ScramMechanism),
    Bearer,
    Kerberos,
}

/// The outcome of a mechanism.
struct ProvenUser {
    name: String,
    groups: UserGroups,
    /// The time of day at which the user's token expires.
    until_ms: Option<i64>,
    is_delegated: bool,
}

impl ProvenUser {
    fn by_password(name: &str) -> ProvenUser {
        ProvenUser {
            name: name.to_owned(),
            groups: UserGroups::default(),
            until_ms: None,
            is_delegated: false,
        }
    }
}

/// The response to a message of the mechanism.
pub(crate) enum SaslStep {
    /// The login needs another message from the client. This is the challenge to send.
    Continue(Vec<u8>),
    /// The client has logged in, with a delegation token if `is_delegated`.
    Done {
        message: Vec<u8>,
        user: Str,
        groups: UserGroups,
        is_delegated: bool,
        session: Option<Duration>,
    },
}

pub(crate) enum SaslRefusal {
    Login(LoginRefusal),
    Ticket(TicketRefusal),
}

impl fmt::Display for SaslRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SaslRefusal::Login(refusal) => refusal.fmt(f),
            SaslRefusal::Ticket(refusal) => refusal.fmt(f),
        }
    }
}

impl From<LoginRefusal> for SaslRefusal {
    fn from(refusal: LoginRefusal) -> SaslRefusal {
        SaslRefusal::Login(refusal)
    }
}

impl SaslSession {
    pub(crate) fn new(listener: Arc<str>) -> SaslSession {
        SaslSession {
            listener,
            state: SaslState::Begun,
            user: None,
            ends_at: None,
            credential: None,
            delegation_token: None,
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self.state, SaslState::Done)
    }

    /// Whether the session is over.
    pub(crate) fn has_ended(&self, now: MonoTime) -> bool {
        self.ends_at.is_some_and(|end| end <= now)
    }

    /// `None` before the login, and for a login that this node cannot see end.
    pub(crate) fn basis(&self) -> Option<LoginBasis> {
        let (user, kind) = self.user.clone()?;
        let credential = match (kind, self.delegation_token.clone()) {
            (_, Some((id, end_ms))) => LoginCredential::DelegationToken { id, end_ms },
            (MechanismKind::Plain, _) => LoginCredential::Plain,
            (MechanismKind::Scram(mechanism), _) => LoginCredential::Scram(mechanism),
            (MechanismKind::Bearer | MechanismKind::Kerberos, _) => return None,
        };
        Some(LoginBasis { listener: Arc::clone(&self.listener), user, credential })
    }

    /// Whether the user has been deleted, has got another password, or has lost her delegation token since the login began.
    pub(crate) fn is_revoked<E: Env>(&self, realm: &LoginRealm<'_, E>) -> bool {
        if let Some((id, end_ms)) = &self.delegation_token {
            let token = realm.image.and_then(|image| image.delegation_tokens.get(id));
            return token.is_none_or(|token| token.end_ms() < *end_ms);
        }
        let (Some((user, kind)), Some(credential)) = (&self.user, &self.credential) else {
            return false;
        };
        match kind {
            MechanismKind::Plain => {
                let users = users::plain_users(realm.config, &self.listener).ok();
                users.as_ref().and_then(|users| users.password(user)).map(str::as_bytes)
                    != Some(&credential.0)
            }
            MechanismKind::Scram(mechanism) => {
                realm.scram_keys(&self.listener, *mechanism, user).stored_key.0 != credential.0
            }
            MechanismKind::Bearer | MechanismKind::Kerberos => false,
        }
    }

    /// Whether the client may log in again.
    pub(crate) fn may_renew(&self) -> bool {
        self.ends_at.is_some()
    }

    /// The mechanism that the client has chosen, while its login goes on.
    pub(crate) fn chosen(&self) -> Option<ChosenMechanism> {
        match &self.state {
            SaslState::Chosen(chosen)
            | SaslState::Challenged { chosen, .. }
            | SaslState::Ticketed(chosen, _) => Some(*chosen),
            SaslState::Begun | SaslState::Done => None,
        }
    }

    /// Chooses a mechanism. Returns false if the listener does not offer it.
    pub(crate) fn choose(&mut self, offered: &[String], name: &str, is_bare: bool) -> bool {
        let kind = match ScramMechanism::by_name(name) {
            Some(mechanism) => MechanismKind::Scram(mechanism),
            None if name.eq_ignore_ascii_case(PLAIN) => MechanismKind::Plain,
            None if name.eq_ignore_ascii_case(OAUTHBEARER) => MechanismKind::Bearer,
            None if name.eq_ignore_ascii_case(GSSAPI) => MechanismKind::Kerberos,
            None => return false,
        };
        if !offered.iter().any(|one| one.eq_ignore_ascii_case(name)) {
            return false;
        }
        self.state = SaslState::Chosen(ChosenMechanism { kind, is_bare });
        true
    }

    /// Takes a message of the mechanism.
    ///
    /// # Errors
    /// If the login has failed. The session is useless then.
    pub(crate) async fn step<E: Env>(
        &mut self,
        realm: &LoginRealm<'_, E>,
        message: &[u8],
    ) -> Result<SaslStep, SaslRefusal> {
        let (chosen, user, answer) = match std::mem::replace(&mut self.state, SaslState::Begun) {
            SaslState::Chosen(chosen) => match chosen.kind {
                MechanismKind::Plain => (chosen, self.plain(realm, message)?, Vec::new()),
                MechanismKind::Bearer => (chosen, self.bearer(realm, message).await?, Vec::new()),
                MechanismKind::Kerberos => {
                    let step =
                        realm.keyring.kerberos.accept(realm.env, &self.listener, message).await;
                    let step = step.ok_or(LoginRefusal::Token(
                        "cannot be checked: the listener has no keytab",
                    ))?;
                    return self.kerberos(realm, chosen, step);
                }
                MechanismKind::Scram(mechanism) => {
                    let first = ClientFirst::parse(mechanism, message)?;
                    let mut random = [0; NONCE_BYTES];
                    let is_token = first.is_token;
                    realm.env.fill_random(&mut random);
                    let known = match is_token {
                        true => realm.token_keys(mechanism, &first.user).await,
                        false => realm.scram_keys(&self.listener, mechanism, &first.user),
                    };
                    self.credential = (!is_token).then(|| SecretBytes(known.stored_key.0.clone()));
                    let challenge =
                        Box::new(first.challenge(known, &SecretBytes(random.to_vec()).text()));
                    let answer = challenge.message.clone().into_bytes();
                    self.state = SaslState::Challenged { chosen, challenge, is_token };
                    return Ok(SaslStep::Continue(answer));
                }
            },
            SaslState::Challenged { chosen, challenge, is_token } => {
                let named = ProvenUser::by_password(challenge.user());
                let answer = challenge.check(message)?.into_bytes();
                let owner = is_token.then(|| realm.token_owner(&named.name)).transpose()?;
                let end_ms = owner.as_ref().and_then(|owner| owner.until_ms);
                self.delegation_token = end_ms.map(|end_ms| (Str::from(&named.name), end_ms));
                (chosen, owner.unwrap_or(named), answer)
            }
            SaslState::Ticketed(chosen, acceptor) => {
                return self.kerberos(realm, chosen, acceptor.step(message));
            }
            SaslState::Begun | SaslState::Done => {
                return Err(LoginRefusal::Malformed("the client has not chosen a mechanism").into());
            }
        };
        Ok(self.finish(realm, chosen, user, answer)?)
    }

    /// As in Kafka, the session does not end with the ticket.
    fn kerberos<E: Env>(
        &mut self,
        realm: &LoginRealm<'_, E>,
        chosen: ChosenMechanism,
        step: Result<AcceptorStep, TicketRefusal>,
    ) -> Result<SaslStep, SaslRefusal> {
        match step.map_err(SaslRefusal::Ticket)? {
            AcceptorStep::Continue(acceptor, answer) => {
                self.state = SaslState::Ticketed(chosen, acceptor);
                Ok(SaslStep::Continue(answer))
            }
            AcceptorStep::Done(user) => {
                Ok(self.finish(realm, chosen, ProvenUser::by_password(&user), Vec::new())?)
            }
        }
    }

    fn plain<E: Env>(
        &mut self,
        realm: &LoginRealm<'_, E>,
        message: &[u8],
    ) -> Result<ProvenUser, LoginRefusal> {
        let login = PlainLogin::parse(message)?;
        // This cannot fail, because a change of the configuration is checked before it is stored.
        let users = users::plain_users(realm.config, &self.listener).ok();
        let password = users.as_ref().and_then(|users| users.password(login.user));
        login.check(password)?;
        self.credential = password.map(|password| SecretBytes(password.into()));
        Ok(ProvenUser::by_password(login.user))
    }

    async fn bearer<E: Env>(
        &self,
        realm: &LoginRealm<'_, E>,
        message: &[u8],
    ) -> Result<ProvenUser, LoginRefusal> {
        let message = BearerMessage::parse(message)?;
        let holder = realm.token_holder(&self.listener, message.token).await?;
        message.check_user(&holder.user)?;
        Ok(ProvenUser {
            name: holder.user,
            groups: UserGroups::new(holder.groups.names),
            until_ms: Some(holder.session_end_ms),
            is_delegated: false,
        })
    }

    fn finish<E: Env>(
        &mut self,
        realm: &LoginRealm<'_, E>,
        chosen: ChosenMechanism,
        proven: ProvenUser,
        message: Vec<u8>,
    ) -> Result<SaslStep, LoginRefusal> {
        let user = Str::from(proven.name);
        match &self.user {
            Some((former, _)) if *former != user => return Err(LoginRefusal::OtherIdentity),
            Some((_, former)) if *former != chosen.kind => {
                return Err(LoginRefusal::Malformed("the session began with another mechanism"));
            }
            _ => {}
        }
        let left_ms = proven.until_ms.map(|until_ms| until_ms.saturating_sub(realm.env.wall_ms()));
        // A lifetime of 0 would mean a session without an end.
        if left_ms.is_some_and(|left_ms| left_ms <= 0) {
            return Err(LoginRefusal::Token("has expired"));
        }
        let limit = secured::sasl_text(
            &realm.config.layers,
            &self.listener,
            chosen.name(),
            "connections.max.reauth.ms",
        );
        let limit_ms = limit.and_then(|text| text.trim().parse::<i64>().ok()).filter(|ms| *ms > 0);
        let session_ms = left_ms.into_iter().chain(limit_ms).min();
        let session =
            session_ms.map(|ms| Duration::from_millis(ms.min(SESSION_MS_MAX).unsigned_abs()));
        self.ends_at = session.map(|session| realm.env.now() + session);
        let event = if self.user.is_some() { "session renewed" } else { "logged in" };
        tracing::debug!(user = user.as_str(), mechanism = chosen.name(), session_ms, "{event}");
        self.user = Some((user.clone(), chosen.kind));
        self.state = SaslState::Done;
        Ok(SaslStep::Done {
            message,
            user,
            groups: proven.groups,
            is_delegated: proven.is_delegated,
            session,
        })
    }
}
