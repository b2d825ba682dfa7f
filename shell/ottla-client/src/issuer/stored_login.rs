//! The file in which `ottla login` keeps a person's tokens. Only its owner may read it.
//!
//! Many providers replace a refresh token at each use, and end the login when an old one comes again. So a command locks the file
//! for a refresh, and reads it again under the lock. Otherwise the two commands of a pipe would log their user out.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_env::os::OsDisk;
use ottla_env::{Disk, Env, LockError};
use ottla_sasl::oauth::{ProviderMetadata, WebToken};
use serde_json::{Value, json};

use super::{DOCUMENT_BYTES_MAX, OpenIdClient, ProviderError};

/// A provider's settings, and the tokens from it.
#[derive(Clone, Default)]
pub struct StoredLogin {
    pub client: OpenIdClient,
    pub scope: Option<String>,
    /// `None` after `ottla logout`.
    pub id_token: Option<String>,
    pub refresh_token: Option<String>,
    /// The time at which the ID token arrived, by this machine's clock, which may differ from the provider's.
    pub received_ms: i64,
    /// The time of the last refresh that has failed, or 0.
    pub failed_ms: i64,
}

impl StoredLogin {
    pub const TRUSTSTORE_FLAG: &str = "ottla login --truststore";

    /// `None` if there is no such file.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged.
    pub fn read(path: &Path) -> Result<Option<StoredLogin>, String> {
        let bytes = OsDisk.read_file_if_any(path, DOCUMENT_BYTES_MAX);
        let Some(bytes) =
            bytes.map_err(|error| format!("cannot read {}: {error}", path.display()))?
        else {
            return Ok(None);
        };
        let damaged = || {
            format!(
                "{} is damaged or from a later release; delete it, and run `ottla login`",
                path.display()
            )
        };
        StoredLogin::parse(&bytes).map(Some).ok_or_else(damaged)
    }

    fn parse(bytes: &[u8]) -> Option<StoredLogin> {
        let file =
            serde_json::from_slice(bytes).ok().filter(|file: &Value| file["version"] == VERSION)?;
        let text = |name: &str| file[name].as_str().map(str::to_owned);
        Some(StoredLogin {
            client: OpenIdClient {
                issuer: text("issuer")?,
                client_id: text("client_id")?,
                client_secret: text("client_secret"),
                truststore: text("truststore"),
                truststore_setting: Self::TRUSTSTORE_FLAG,
            },
            scope: text("scope"),
            id_token: text("id_token"),
            refresh_token: text("refresh_token"),
            received_ms: file["received_ms"].as_i64()?,
            failed_ms: file["failed_ms"].as_i64().unwrap_or(0),
        })
    }

    /// Replaces the file. The caller must hold [`Self::lock`].
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, path: &Path) -> Result<(), String> {
        let OpenIdClient { issuer, client_id, client_secret, truststore, .. } = &self.client;
        let file = json!({
            "version": VERSION,
            "issuer": issuer,
            "client_id": client_id,
            "client_secret": client_secret,
            "truststore": truststore,
            "scope": self.scope,
            "id_token": self.id_token,
            "refresh_token": self.refresh_token,
            "received_ms": self.received_ms,
            "failed_ms": self.failed_ms,
        });
        let unfinished = path.with_extension("tmp");
        OsDisk
            .remove_file(&unfinished)
            .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
            .and_then(|()| {
                OsDisk.create_private_file(&unfinished, format!("{file:#}\n").as_bytes())
            })
            .and_then(|()| OsDisk.rename(&unfinished, path))
            .and_then(|()| path.parent().map_or(Ok(()), |folder| OsDisk.sync_dir(folder)))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// Waits until no other command changes the file.
    ///
    /// # Errors
    /// If that takes too long, or the folder cannot be written.
    pub async fn lock<E: Env>(
        env: &E,
        path: &Path,
    ) -> Result<<OsDisk as Disk>::Lock, ProviderError> {
        let deadline = env.now() + LOCK_WAIT_MAX;
        loop {
            match OsDisk.lock(&path.with_extension("lock")) {
                Ok(lock) => return Ok(lock),
                Err(LockError::Held) if env.now() < deadline => env.sleep(LOCK_PAUSE).await,
                Err(LockError::Held) => {
                    return Err(ProviderError {
                        is_temporary: true,
                        ..format!("another command holds the lock of {}", path.display()).into()
                    });
                }
                Err(LockError::Io(error)) => {
                    return Err(format!("cannot lock {}: {error}", path.display()).into());
                }
            }
        }
    }

    /// Takes a response of the token endpoint.
    ///
    /// # Errors
    /// If it has no ID token.
    pub fn take_tokens(&mut self, tokens: &Value, now_ms: i64) -> Result<(), String> {
        let id_token = tokens["id_token"]
            .as_str()
            .ok_or("the provider has sent no ID token, for which it needs the scope openid")?;
        self.id_token = Some(id_token.to_owned());
        self.refresh_token =
            tokens["refresh_token"].as_str().map(str::to_owned).or(self.refresh_token.take());
        self.received_ms = now_ms;
        self.failed_ms = 0;
        Ok(())
    }

    /// The scopes that a login asks for.
    pub fn requested_scope(&self, provider: &ProviderMetadata) -> String {
        let usual = || provider.scope(&["profile", "email", "groups", "offline_access"]);
        self.scope.clone().unwrap_or_else(usual)
    }

    /// The unchecked claims of the ID token.
    pub fn claims(&self) -> Value {
        let token = self.id_token.as_deref().and_then(|token| WebToken::parse(token).ok());
        token.map(|token| token.unchecked_claims()).unwrap_or_default()
    }

    /// The ID token in the file, which is refreshed first if that is due.
    pub(crate) async fn current_token<E: Env>(
        env: &E,
        path: &Path,
    ) -> Result<String, ProviderError> {
        let login = StoredLogin::read(path)?.unwrap_or_default();
        if let Some(token) = login.token_without_refresh(env.wall_ms()) {
            return Ok(token);
        }
        // The refresh has a task of its own, so that the new refresh token is stored even if this connection is given up.
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let refreshing = StoredLogin::refresh(env.clone(), path.to_owned());
        drop(env.spawn("token refresh", async move { drop(sender.send(refreshing.await)) }));
        let refreshed =
            receiver.await.unwrap_or_else(|_| Err("the refresh was interrupted".to_owned().into()));
        refreshed.or_else(|error| login.token_within(100, env.wall_ms()).ok_or(error))
    }

    async fn refresh<E: Env>(env: E, path: PathBuf) -> Result<String, ProviderError> {
        let _lock = StoredLogin::lock(&env, &path).await?;
        let mut login = StoredLogin::read(&path)?.unwrap_or_default();
        if let Some(token) = login.token_without_refresh(env.wall_ms()) {
            return Ok(token);
        }
        // The refresh counts as failed until it has succeeded, because the command may end before the provider answers.
        login.failed_ms = env.wall_ms();
        let refresh_token =
            login.refresh_token.as_deref().ok_or_else(|| "the login has ended".to_owned())?;
        login.write(&path)?;
        let provider = login.client.discover(&env).await?;
        let fields = [("grant_type", "refresh_token"), ("refresh_token", refresh_token)];
        let mut tokens = login.client.post(&env, &provider, "token_endpoint", &fields).await?;
        // Some providers send an ID token only for a refresh that names its scope. Others refuse a scope that they have not granted.
        if !tokens["id_token"].is_string() {
            let refresh_token =
                tokens["refresh_token"].as_str().unwrap_or(refresh_token).to_owned();
            login.refresh_token = Some(refresh_token.clone());
            login.write(&path)?;
            let scope = login.requested_scope(&provider);
            let fields = [
                ("grant_type", "refresh_token"),
                ("refresh_token", &refresh_token),
                ("scope", &scope),
            ];
            tokens = login.client.post(&env, &provider, "token_endpoint", &fields).await?;
        }
        login.take_tokens(&tokens, env.wall_ms())?;
        login.write(&path)?;
        Ok(login.id_token.unwrap_or_default())
    }

    /// Makes the next connection refresh a token that came before this time. `None` if the file is in use or cannot be changed.
    pub(crate) fn expire(path: &Path, before_ms: i64) -> Option<()> {
        let _lock = OsDisk.lock(&path.with_extension("lock")).ok()?;
        let login = StoredLogin::read(path).ok()??;
        if login.received_ms < before_ms && login.refresh_token.is_some() {
            StoredLogin { received_ms: 0, ..login }.write(path).ok()?;
        }
        Some(())
    }

    /// After a failed refresh, a valid token serves for a while without another. Otherwise each connection would wait for a provider that hangs.
    fn token_without_refresh(&self, now_ms: i64) -> Option<String> {
        let is_backing_off = (0..BACKOFF_MS).contains(&now_ms.saturating_sub(self.failed_ms));
        self.token_within(
            if is_backing_off { LAST_REFRESH_PERCENT } else { REFRESH_PERCENT },
            now_ms,
        )
    }

    /// The ID token, unless more than `percent` of its life are over.
    fn token_within(&self, percent: u8, now_ms: i64) -> Option<String> {
        let claims = self.claims();
        let life_ms = (claims["exp"].as_f64()? - claims["iat"].as_f64()?) * 1000.0;
        let age_ms = now_ms.saturating_sub(self.received_ms) as f64;
        (0.0..life_ms * f64::from(percent) / 100.0)
            .contains(&age_ms)
            .then(|| self.id_token.clone())?
    }
}

const VERSION: i64 = 1;
/// A connection renews its session later in the token's life, and must then get a new token.
const REFRESH_PERCENT: u8 = 50;
const LAST_REFRESH_PERCENT: u8 = 95;
const BACKOFF_MS: i64 = 300_000;
const LOCK_WAIT_MAX: Duration = Duration::from_secs(20);
const LOCK_PAUSE: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_version_1_gives_its_token_by_the_local_clock() {
        let token = ottla_sasl::oauth::unsecured_token(&[], 0, 100);
        let file = format!(
            r#"{{"version":1,"issuer":"https://id","client_id":"cli","id_token":"{token}","received_ms":900000}}"#
        );
        let login = StoredLogin::parse(file.as_bytes()).unwrap();
        let is_current = [899_999, 900_000, 949_999, 950_000]
            .map(|now_ms| login.token_within(50, now_ms).is_some());
        assert_eq!(is_current, [false, true, true, false]);
        let after_failure = StoredLogin { failed_ms: 950_000, ..login };
        assert_eq!(
            [990_000, 995_000].map(|now_ms| after_failure.token_without_refresh(now_ms).is_some()),
            [true, false]
        );
        assert!(StoredLogin::parse(file.replace(":1,", ":2,").as_bytes()).is_none());
    }
}
