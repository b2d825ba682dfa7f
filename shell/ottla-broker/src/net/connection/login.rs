//! Requests of a client that has not logged in, or logs in again: ApiVersions, SaslHandshake and SaslAuthenticate.
//! Anything else ends the connection.

use std::time::Duration;

use bytes::Bytes;
use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_kerberos::{GSSAPI, TicketRefusal};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Str};
use ottla_sasl::LoginRefusal;
use ottla_sasl::oauth::{OAUTHBEARER, TOKEN_BYTES_MAX};
use ottla_sasl::scram::SecretBytes;

use super::{ClientConnection, ConnectionEnd, ConnectionLimits};
use crate::api::answer::{self, EncodedResponse, RequestError};
use crate::api::handlers::api_versions;
use crate::api::principal::Principal;
use crate::api::{body, dispatch};
use crate::node::Node;
use crate::security::open_logins::{OpenLogin, login_check};
use crate::security::sasl::{ChosenMechanism, LoginRealm, SaslRefusal, SaslSession, SaslStep};

/// Time that a client has for its login.
const LOGIN_MAX: Duration = Duration::from_secs(30);
/// Largest request before the login, unless it brings an OAuth token or a Kerberos ticket.
const FRAME_MAX: usize = 64 << 10;

/// The login on a listener that wants one.
pub(super) struct ConnectionLogin {
    session: SaslSession,
    /// `None` if the stream cannot be closed from outside.
    entry: Option<OpenLogin>,
    /// `sasl.server.max.receive.size`
    frame_bytes: usize,
    /// The limits that apply to the connection once the client has logged in.
    later: ConnectionLimits,
}

impl ConnectionLogin {
    pub(super) fn new(
        session: SaslSession,
        entry: Option<OpenLogin>,
        frame_bytes: i32,
        later: ConnectionLimits,
    ) -> ConnectionLogin {
        let frame_bytes = usize::try_from(frame_bytes).unwrap_or(0);
        ConnectionLogin { session, entry, frame_bytes, later }
    }

    /// Limits of the connection before the login.
    pub(super) fn limits(&self) -> ConnectionLimits {
        ConnectionLimits {
            frame_bytes: self.later.frame_bytes.min(self.frame_bytes).min(FRAME_MAX),
            idle: self.later.idle.min(LOGIN_MAX),
        }
    }

    /// The size limit for a request that carries an OAuth token or a Kerberos ticket. `None` unless the client has chosen such a
    /// mechanism.
    pub(super) fn token_frame_bytes(&self) -> Option<usize> {
        self.session.chosen().filter(|chosen| [OAUTHBEARER, GSSAPI].contains(&chosen.name()))?;
        Some(self.later.frame_bytes.min(self.frame_bytes).min(TOKEN_BYTES_MAX))
    }

    pub(super) fn is_done(&self) -> bool {
        self.session.is_done()
    }

    /// Whether a request belongs to a login.
    fn takes(&self, frame: &Bytes) -> bool {
        const HANDSHAKE: i16 = ApiKey::SaslHandshake.code();
        const AUTHENTICATE: i16 = ApiKey::SaslAuthenticate.code();
        let key = frame.first_chunk().map(|bytes| i16::from_be_bytes(*bytes));
        !self.session.is_done()
            || self.session.may_renew() && matches!(key, Some(HANDSHAKE | AUTHENTICATE))
    }
}

/// Why a login has failed. For this node's log: the client only learns that it has.
#[derive(Debug)]
pub(crate) enum LoginFailure {
    /// The listener does not offer the mechanism that the client wants.
    Mechanism(String),
    /// The client's message was refused.
    Refused(&'static str, LoginRefusal),
    Ticket(TicketRefusal),
    /// The client began with a Kerberos token, as clients of Kafka 0.9 did.
    NoHandshake,
}

impl std::fmt::Display for LoginFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            LoginFailure::Mechanism(name) => {
                write!(
                    f,
                    "the listener does not offer the mechanism {name:?}; see sasl.enabled.mechanisms"
                )
            }
            LoginFailure::Refused(mechanism, refusal) => write!(f, "{mechanism}: {refusal}"),
            LoginFailure::Ticket(refusal) => write!(f, "{GSSAPI}: {refusal}"),
            LoginFailure::NoHandshake => write!(
                f,
                "{GSSAPI}: the client sent a Kerberos token without a SaslHandshake, which Kafka 4 refuses too; update the client"
            ),
        }
    }
}

/// A response, and why the connection ends after it, if it does.
type LoginAnswer = Result<(EncodedResponse, Option<LoginFailure>), RequestError>;

impl<E: Env> ClientConnection<E> {
    /// Serves the request if it belongs to a login. Otherwise returns it.
    pub(super) async fn serve_login(
        &mut self,
        frame: Bytes,
    ) -> Result<Option<Bytes>, ConnectionEnd> {
        let Some(login) = &self.login else { return Ok(Some(frame)) };
        if !login.takes(&frame) {
            return match login.session.has_ended(self.node.env.now()) {
                true => Err(ConnectionEnd::SessionOver),
                false if is_about_tokens(&frame) && self.is_revoked(login) => {
                    Err(ConnectionEnd::LoginRevoked)
                }
                false => Ok(Some(frame)),
            };
        }
        let chosen = login.session.chosen();
        self.settle().await?;
        // Boxed, because a login is large and would be part of every connection's future.
        let answered = Box::pin(self.answer_login(frame)).await;
        if matches!(answered, Ok((_, Some(_))) | Err(ConnectionEnd::LoginFailed(_))) {
            // Slows down a client that guesses passwords.
            let delay = self.node.config.get().sasl.failed_delay_ms.unsigned_abs();
            self.node.env.sleep(Duration::from_millis(delay.into())).await;
        }
        let (answer, failure) = answered?;
        if chosen.is_some() {
            self.watch_login()?;
        }
        let is_silent = match &failure {
            Some(LoginFailure::Ticket(refusal)) => refusal.is_temporary(),
            // In the oldest SASL protocol, the last token of GSSAPI has no response.
            _ => answer.length == 0 && chosen.is_some_and(|chosen| chosen.name() == GSSAPI),
        };
        if !is_silent {
            self.socket.outgoing.push(answer.chunks, answer.length);
        }
        self.active_at = self.node.env.now();
        failure.map_or(Ok(None), |failure| Err(ConnectionEnd::LoginFailed(failure)))
    }

    /// Lets the node close this connection when its login is ended. That may have happened while the client was logging in.
    fn watch_login(&self) -> Result<(), ConnectionEnd> {
        let Some(login) = self.login.as_deref().filter(|login| login.is_done()) else {
            return Ok(());
        };
        login.entry.iter().for_each(|entry| entry.set_basis(login.session.basis()));
        if self.is_revoked(login) { Err(ConnectionEnd::LoginRevoked) } else { Ok(()) }
    }

    /// A user may delete herself, and must get the response. So her connection is not closed from outside during that request.
    #[cold]
    pub(super) fn suspend_watch(&self) {
        self.login.iter().flat_map(|login| &login.entry).for_each(|entry| entry.set_basis(None));
    }

    #[cold]
    pub(super) fn resume_watch(&self) -> Result<(), ConnectionEnd> {
        let Some(login) = &self.login else { return Ok(()) };
        let Some(basis) = login.session.basis() else { return Ok(()) };
        login.entry.iter().for_each(|entry| entry.set_basis(Some(basis.clone())));
        let config = self.node.config.get();
        let image = self.node.metadata.image();
        let holds = login_check(&config, self.node.config.keyring(), &image)(&basis);
        if holds { Ok(()) } else { Err(ConnectionEnd::LoginRevoked) }
    }

    #[cold]
    fn is_revoked(&self, login: &ConnectionLogin) -> bool {
        let config = self.node.config.get();
        let image = self.node.metadata.image();
        login.session.is_revoked(&realm(&self.node, &config, &image))
    }

    async fn answer_login(
        &mut self,
        frame: Bytes,
    ) -> Result<(EncodedResponse, Option<LoginFailure>), ConnectionEnd> {
        let login = self.login.as_deref().expect("the caller has checked it");
        if login.session.chosen().is_some_and(|chosen| chosen.is_bare) {
            let (message, failure) = match self.log_in(&frame).await {
                Ok((message, _)) => (message, None),
                // The oldest SASL protocol has no response for a failure, so the connection is just closed.
                Err(failure) => return Err(ConnectionEnd::LoginFailed(failure)),
            };
            let answer = EncodedResponse { length: message.len(), chunks: vec![message] };
            return Ok((answer, failure));
        }
        // A token of the GSS-API begins with this tag. No request does, because no API has so large a key.
        if frame.first() == Some(&0x60) {
            return Err(ConnectionEnd::LoginFailed(LoginFailure::NoHandshake));
        }
        let request = dispatch::request::<E>(frame, &mut self.context);
        let request = request.map_err(ConnectionEnd::Refused)?;
        let answered = match request.row.key {
            ApiKey::ApiVersions => api_versions::serve(&self.node, &self.context, request.body)
                .map(|answer| (answer, None)),
            ApiKey::SaslHandshake => self.handshake(request.body),
            ApiKey::SaslAuthenticate => self.authenticate(request.body).await,
            key => return Err(ConnectionEnd::NotLoggedIn(key)),
        };
        answered.map_err(ConnectionEnd::Refused)
    }

    fn handshake(&mut self, body: Bytes) -> LoginAnswer {
        let ClientConnection { node, context, login, .. } = self;
        let login = login.as_mut().expect("the caller has checked it");
        let asked: SaslHandshakeRequest = body::read(body, context.version)?;
        let offered = node.config.get().sasl_mechanisms(&context.listener);
        let is_offered = login.session.choose(&offered, &asked.mechanism, context.version == 0);
        let code = if is_offered { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
        let response = SaslHandshakeResponse {
            error_code: code.code(),
            mechanisms: offered.into_iter().map(Str::from).collect(),
        };
        let answer = answer::encode(ApiKey::SaslHandshake, context, &response)?;
        let failure = (!is_offered).then(|| LoginFailure::Mechanism(asked.mechanism.to_string()));
        Ok((answer, failure))
    }

    async fn authenticate(&mut self, body: Bytes) -> LoginAnswer {
        let asked: SaslAuthenticateRequest = body::read(body, self.context.version)?;
        let (response, failure) = match self.log_in(&asked.auth_bytes).await {
            Ok((auth_bytes, session)) => {
                let session = session.map_or(0, |session| session.as_millis());
                let response = SaslAuthenticateResponse {
                    auth_bytes,
                    session_lifetime_ms: i64::try_from(session).unwrap_or(i64::MAX),
                    ..Default::default()
                };
                (response, None)
            }
            Err(failure) => {
                let message =
                    "Authentication failed during authentication due to invalid credentials";
                let message = match &failure {
                    LoginFailure::Refused(mechanism, _) => {
                        format!("{message} with SASL mechanism {mechanism}")
                    }
                    LoginFailure::Ticket(_) => format!("{message} with SASL mechanism {GSSAPI}"),
                    LoginFailure::Mechanism(_) | LoginFailure::NoHandshake => message.to_owned(),
                };
                let response = SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: Some(Str::from(message)),
                    ..Default::default()
                };
                (response, Some(failure))
            }
        };
        Ok((answer::encode(ApiKey::SaslAuthenticate, &self.context, &response)?, failure))
    }

    /// Takes a message of the mechanism. Returns the server's message, and how long the session lasts.
    async fn log_in(&mut self, message: &[u8]) -> Result<(Bytes, Option<Duration>), LoginFailure> {
        let ClientConnection { node, context, login, limits, .. } = self;
        let login = login.as_mut().expect("the caller has checked it");
        let mechanism = login.session.chosen().map_or("none", ChosenMechanism::name);
        let config = node.config.get();
        let image = node.metadata.image();
        let realm = realm(node, &config, &image);
        match login.session.step(&realm, message).await {
            Ok(SaslStep::Continue(message)) => Ok((message.into(), None)),
            Ok(SaslStep::Done { message, user, groups, is_delegated, session }) => {
                context.principal = Principal {
                    token_authenticated: is_delegated,
                    groups,
                    ..Principal::user(user)
                };
                *limits = login.later;
                Ok((message.into(), session))
            }
            Err(SaslRefusal::Login(refusal)) => Err(LoginFailure::Refused(mechanism, refusal)),
            Err(SaslRefusal::Ticket(refusal)) => Err(LoginFailure::Ticket(refusal)),
        }
    }
}

fn realm<'a, E: Env>(
    node: &'a Node<E>,
    config: &'a BrokerConfig,
    image: &'a MetadataImage,
) -> LoginRealm<'a, E> {
    LoginRealm {
        env: &node.env,
        config,
        keyring: node.config.keyring(),
        image: Some(image),
        secret: SecretBytes(node.identity.directory_id.0.to_vec()),
    }
}

/// Whether the request creates, prolongs, ends or reveals a delegation token. A token outlives the connection.
fn is_about_tokens(frame: &Bytes) -> bool {
    const KEYS: std::ops::RangeInclusive<i16> =
        ApiKey::CreateDelegationToken.code()..=ApiKey::DescribeDelegationToken.code();
    frame.first_chunk().is_some_and(|bytes| KEYS.contains(&i16::from_be_bytes(*bytes)))
}
