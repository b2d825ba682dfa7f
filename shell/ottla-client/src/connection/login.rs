//! Logs in by SASL.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, compile_once};
use ottla_kerberos::{GSSAPI, InitiatorStep, KerberosLogin, LoginStart, TicketError};
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_sasl::oauth::OAUTHBEARER;
use ottla_sasl::plain;
use ottla_sasl::scram::{ClientStart, ScramMechanism, SecretBytes};

use super::Connection;
use crate::bearer::BearerLogin;
use crate::error::{Error, Result};
use crate::login::Login;
use crate::options::{ClientOptions, host_and_port};
use crate::security::{ClientSecurity, TokenLogin};

/// Random bytes of the client's nonce.
const NONCE_BYTES: usize = 26;

/// Whether the broker has refused a Kerberos ticket that was not new.
pub(super) fn needs_new_ticket(security: &ClientSecurity, address: &str) -> bool {
    matches!(&security.token, Some(TokenLogin::Kerberos(login)) if login.needs_new_ticket(host_of(address)))
}

impl ClientSecurity {
    /// Whether a login may have failed because of the KDC, and not because of the broker.
    pub(crate) fn lacks_ticket(&self) -> bool {
        matches!(&self.token, Some(TokenLogin::Kerberos(login)) if login.lacks_ticket())
    }

    /// Asks the KDC for the ticket of this broker, if a login there would have to.
    pub(crate) async fn obtain_ticket<E: Env>(&self, env: &E, address: &str) -> Result<()> {
        let Some(TokenLogin::Kerberos(login)) = &self.token else { return Ok(()) };
        let started = compile_once(login.start(env, host_of(address))).await;
        started.map(drop).map_err(|error| ticket_error(address, error))
    }
}

fn ticket_error(address: &str, error: TicketError) -> Error {
    match error {
        TicketError::Unavailable(reason) => {
            Error::Disconnected { address: address.to_owned(), reason }
        }
        TicketError::Refused(reason) => Error::answer(
            ErrorCode::SaslAuthenticationFailed.code(),
            "get a Kerberos ticket",
            Some(&reason),
        ),
    }
}

fn host_of(address: &str) -> &str {
    host_and_port(address).map_or(address, |(host, _)| host)
}

impl<E: Env> Connection<E> {
    /// Logs in, while no other request is in flight. Returns the lifetime of the session in milliseconds; 0 if it has no end.
    pub(super) async fn log_in(&self, security: &ClientSecurity) -> Result<i64> {
        match (&security.token, &security.login) {
            (Some(TokenLogin::Bearer(bearer)), _) => self.show_token(bearer).await,
            (Some(TokenLogin::Delegation(login)), _) => self.prove_password(login, true).await,
            (Some(TokenLogin::Kerberos(login)), _) => Box::pin(self.show_ticket(login)).await,
            (None, Some(login)) => self.prove_password(login, false).await,
            (None, None) => Ok(0),
        }
    }

    /// A listener that wants a login closes the connection at the first request without one. This asks the listener
    /// whether that caused `error`, and returns a better error if so.
    pub(crate) async fn explain(
        env: &E,
        options: &ClientOptions,
        security: &ClientSecurity,
        error: Error,
    ) -> Error {
        let (Error::Disconnected { address, .. }, None, None) =
            (&error, &security.login, &security.token)
        else {
            return error;
        };
        // Ask for a mechanism with an empty name. No listener has it, so the response lists the mechanisms that are enabled.
        let request = SaslHandshakeRequest { mechanism: Str::default() };
        let asked = compile_once(async {
            let connection = Self::open_with(env, address, options, security).await?;
            connection.call(&request, Duration::ZERO).await
        });
        let code = ErrorCode::UnsupportedSaslMechanism.code();
        let Some(answer) = asked.await.ok().filter(|answer| answer.error_code == code) else {
            return error;
        };
        let names: Vec<&str> = answer.mechanisms.iter().map(Str::as_str).collect();
        let protocol = if security.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let message = format!(
            "the listener wants a login. Set security.protocol={protocol}, sasl.mechanism={}, and the user",
            names.join(" or ")
        );
        let code = ErrorCode::SaslAuthenticationFailed.code();
        Error::answer(code, format!("use {address}"), Some(&message))
    }

    async fn show_token(&self, bearer: &BearerLogin) -> Result<i64> {
        const DOING: &str = "log in with an OAuth token";
        self.choose(OAUTHBEARER).await?;
        let error = match self.send_message(DOING, bearer.message(&self.env).await?).await {
            Ok(answer) if answer.auth_bytes.is_empty() => return Ok(answer.session_lifetime_ms),
            // Kafka rejects a token with a SASL message, and not with an error code.
            Ok(answer) => {
                let message = String::from_utf8_lossy(&answer.auth_bytes);
                Error::answer(ErrorCode::SaslAuthenticationFailed.code(), DOING, Some(&message))
            }
            Err(error) => error,
        };
        if !error.is_retriable() {
            bearer.refused(self.env.wall_ms()).await;
        }
        Err(error)
    }

    async fn show_ticket(&self, login: &KerberosLogin) -> Result<i64> {
        let host = host_of(&self.address);
        let unavailable =
            |reason| Error::Disconnected { address: self.address.to_string(), reason };
        self.choose(GSSAPI).await?;
        let LoginStart { mut initiator, token, has_new_ticket, description } = login
            .start(&self.env, host)
            .await
            .map_err(|error| ticket_error(&self.address, error))?;
        let doing = &format!("log in {description} (the broker's log has the cause)");
        let mut answer = match self.send_message(doing, token).await {
            // The broker's key may have changed since this ticket was issued.
            Err(error @ Error::Answer { .. }) if !has_new_ticket => {
                login.refused(host);
                return Err(unavailable(format!("{error}; the next login has a new ticket")));
            }
            answer => answer?,
        };
        loop {
            let step = initiator.step(&answer.auth_bytes);
            match step.map_err(|fault| {
                Error::Invalid(format!("cannot log in to {}: {fault}", self.address))
            })? {
                InitiatorStep::Continue(token) => answer = self.send_message(doing, token).await?,
                InitiatorStep::Last(token) => {
                    return Ok(self.send_message(doing, token).await?.session_lifetime_ms);
                }
            }
        }
    }

    async fn choose(&self, mechanism: &'static str) -> Result<()> {
        let request = SaslHandshakeRequest { mechanism: Str::from(mechanism) };
        let answer = self.call(&request, Duration::ZERO).await?;
        if answer.error_code == ErrorCode::IllegalSaslState.code() {
            let message = format!(
                "{} does not want a login; remove security.protocol, sasl.mechanism and sasl.jaas.config",
                self.address
            );
            return Err(Error::Invalid(message));
        }
        let offered = || {
            let names: Vec<&str> = answer.mechanisms.iter().map(Str::as_str).collect();
            format!("log in by {mechanism}; the broker offers {}", names.join(", "))
        };
        Error::check(answer.error_code, offered, None)
    }

    async fn prove_password(&self, login: &Login, is_token: bool) -> Result<i64> {
        let scram = login.mechanism.scram();
        if is_token && scram.is_none() {
            return Err(Error::Invalid(
                "a delegation token needs SCRAM-SHA-256 or SCRAM-SHA-512".to_owned(),
            ));
        }
        self.choose(scram.map_or("PLAIN", ScramMechanism::name)).await?;
        let doing = &format!("log in as {:?}", login.user);
        let Some(scram) = scram else {
            let answer =
                self.send_message(doing, plain::message(&login.user, &login.password)).await?;
            return Ok(answer.session_lifetime_ms);
        };
        let mut random = [0; NONCE_BYTES];
        self.env.fill_random(&mut random);
        let start = ClientStart::new(scram, &login.user, &SecretBytes(random.to_vec()).text());
        let start = if is_token { start.with_token() } else { start };
        let refused =
            |refusal| Error::Invalid(format!("cannot log in to {}: {refusal}", self.address));
        let challenge = self.send_message(doing, start.message.clone().into_bytes()).await?;
        let last = start.prove(&login.password, &challenge.auth_bytes).map_err(refused)?;
        let answer = self.send_message(doing, last.message.clone().into_bytes()).await?;
        last.check(&answer.auth_bytes).map_err(refused)?;
        Ok(answer.session_lifetime_ms)
    }

    async fn send_message(
        &self,
        doing: &str,
        message: Vec<u8>,
    ) -> Result<SaslAuthenticateResponse> {
        let request =
            SaslAuthenticateRequest { auth_bytes: Bytes::from(message), ..Default::default() };
        let answer = self.call(&request, Duration::ZERO).await?;
        Error::check(answer.error_code, || doing.to_owned(), answer.error_message.as_deref())?;
        Ok(answer)
    }
}
