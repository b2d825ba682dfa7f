//! Logs in by SASL.

use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_sasl::plain;
use ottla_sasl::scram::{ClientStart, ScramMechanism, SecretBytes};

use super::Connection;
use crate::error::{Error, Result};
use crate::login::Login;

/// Random bytes of the client's nonce.
const NONCE_BYTES: usize = 26;

impl<E: Env> Connection<E> {
    /// Logs in, as the first thing on a new connection. Returns the lifetime of the session in milliseconds; 0 if it has no end.
    pub(super) async fn log_in(&self, login: &Login) -> Result<i64> {
        let scram = login.mechanism.scram();
        let mechanism = scram.map_or("PLAIN", ScramMechanism::name);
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
        Error::check(answer.error_code, offered, None)?;
        let Some(scram) = scram else {
            let answer =
                self.send_message(login, plain::message(&login.user, &login.password)).await?;
            return Ok(answer.session_lifetime_ms);
        };
        let mut random = [0; NONCE_BYTES];
        self.env.fill_random(&mut random);
        let start = ClientStart::new(scram, &login.user, &SecretBytes(random.to_vec()).text());
        let refused =
            |refusal| Error::Invalid(format!("cannot log in to {}: {refusal}", self.address));
        let challenge = self.send_message(login, start.message.clone().into_bytes()).await?;
        let last = start.prove(&login.password, &challenge.auth_bytes).map_err(refused)?;
        let answer = self.send_message(login, last.message.clone().into_bytes()).await?;
        last.check(&answer.auth_bytes).map_err(refused)?;
        Ok(answer.session_lifetime_ms)
    }

    async fn send_message(
        &self,
        login: &Login,
        message: Vec<u8>,
    ) -> Result<SaslAuthenticateResponse> {
        let request =
            SaslAuthenticateRequest { auth_bytes: Bytes::from(message), ..Default::default() };
        let answer = self.call(&request, Duration::ZERO).await?;
        let doing = || format!("log in as {:?}", login.user);
        Error::check(answer.error_code, doing, answer.error_message.as_deref())?;
        Ok(answer)
    }
}
