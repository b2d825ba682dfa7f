//! `ottla login` and `ottla logout`: a person's login at an OpenID provider, by the device flow (RFC 8628, ADR 65).

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use ottla_admin::principals;
use ottla_client::issuer::{ProviderError, StoredLogin};
use ottla_env::os::{OsDisk, OsEnv};
use ottla_env::{Disk as _, Env};
use ottla_sasl::oauth::{ClaimedGroups, ProviderMetadata, code_challenge};
use serde_json::Value;

use super::profiles::{ProfileFile, login_path};
use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;
use crate::output::{self, escape_control};

/// `ottla login ...`
#[derive(Debug, Args)]
pub struct LogIn {
    /// URL of the OpenID provider. The profile remembers this flag and the next four.
    #[arg(long, value_name = "URL", requires = "client_id")]
    issuer: Option<String>,
    /// The id of a client that may use the device flow. The brokers must accept it as an audience.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The client's secret, if it has one.
    #[arg(long, value_name = "SECRET", env = "OTTLA_CLIENT_SECRET", hide_env_values = true)]
    client_secret: Option<String>,
    /// Scopes, separated by spaces. By default those of "openid profile email groups offline_access" that the provider offers.
    #[arg(long)]
    scope: Option<String>,
    /// PEM file with the CAs of the provider's certificate. By default those of the system.
    #[arg(long, value_name = "FILE")]
    truststore: Option<PathBuf>,
    #[command(flatten)]
    profile: LoginProfile,
}

/// `ottla logout ...`
#[derive(Debug, Args)]
pub struct LoginProfile {
    /// The profile whose commands use the login. By default the one in use.
    #[arg(long, value_name = "NAME", env = "OTTLA_PROFILE")]
    pub(super) profile: Option<String>,
}

pub fn log_in(flags: &LogIn) -> Exit {
    ClusterFlags::run_unconnected(async |env| {
        let profile = flags.profile.name()?;
        let path = login_path(&profile);
        let mut login = flags.settings(&profile)?;
        login.client.check(&env).await.map_err(Failure::Input)?;
        let provider = login.client.discover(&env).await?;
        let tokens = device_flow(&env, &login, &provider).await?;
        login.take_tokens(&tokens, env.wall_ms()).map_err(Failure::Other)?;
        path.parent().map_or(Ok(()), |folder| OsDisk.create_dir_all(folder))?;
        let lock = StoredLogin::lock(&env, &path).await?;
        let before = StoredLogin::read(&path).ok().flatten();
        login.write(&path).map_err(Failure::Other)?;
        drop(lock);
        let userinfo = login.client.userinfo(&env, &provider, &tokens).await.unwrap_or_default();
        warn_of_gaps(&login, &userinfo);
        let connection = ClusterFlags {
            profile: Some(profile.clone()),
            timeout: CHECK_MAX,
            ..ClusterFlags::default()
        };
        let connected = connection.connect(env.clone()).await;
        let principal = match &connected {
            Ok(client) => principals::of_caller(client).await.ok().flatten(),
            Err(_) => None,
        };
        if let Err(failure) = connected {
            if matches!(failure.exit(), Exit::CannotConnect | Exit::TimedOut) {
                output::eprint_line(
                    "note: the login is stored, but the cluster could not check it",
                );
                return Err(failure);
            }
            let _lock = StoredLogin::lock(&env, &path).await?;
            match before {
                Some(before) => before.write(&path).map_err(Failure::Other)?,
                None => OsDisk.remove_file(&path)?,
            }
            return Err(Failure::Denied(format!(
                "the cluster has refused the login, so the profile stays as it was: {}. The node's log has the reason. Often \
                 its listener lacks OAUTHBEARER, or {:?} in sasl.oauthbearer.expected.audience, or the token lacks \
                 the claim of sasl.oauthbearer.sub.claim.name",
                failure.text(),
                login.client.client_id
            )));
        }
        let claims = login.claims();
        let named = principal.as_ref().and_then(|all| all.first()?.principal.strip_prefix("User:"));
        let user = named.or_else(|| {
            ["preferred_username", "email", "sub"].iter().find_map(|name| claims[name].as_str())
        });
        output::print(&format!(
            "{profile} is logged in as {}\n",
            escape_control(user.unwrap_or_default())
        ));
        Ok(Exit::Done)
    })
}

/// Deletes the tokens, and has the provider revoke the refresh token (RFC 7009). The provider's settings stay for the next login.
pub fn log_out(flags: &LoginProfile) -> Exit {
    ClusterFlags::run_unconnected(async |env| {
        let profile = flags.name()?;
        let path = login_path(&profile);
        if OsDisk.try_exists(&path)? {
            let _lock = StoredLogin::lock(&env, &path).await?;
            let login = StoredLogin::read(&path).map_err(Failure::Input)?.unwrap_or_default();
            StoredLogin { id_token: None, refresh_token: None, ..login.clone() }
                .write(&path)
                .map_err(Failure::Other)?;
            revoke(&env, &login).await.inspect_err(|_| {
                output::eprint_line("note: the tokens are deleted here, but a copy of them would still work; end the session at the provider");
            })?;
        }
        if let Some(file) = ProfileFile::read()?.named(&profile)?.command_config {
            output::eprint_line(&format!(
                "note: commands now use the login in {}, if it has one",
                file.display()
            ));
        }
        output::print(&format!("{profile} is logged out\n"));
        Ok(Exit::Done)
    })
}

impl LoginProfile {
    fn name(&self) -> CommandResult<String> {
        let file = ProfileFile::read()?;
        let name = self.profile.as_ref().filter(|name| !name.is_empty()).or(file.current.as_ref());
        let advice = "a login belongs to a profile; run `ottla profile set NAME -b HOST:PORT` and `ottla profile use NAME`";
        let name = name.ok_or_else(|| Failure::Input(advice.to_owned()))?;
        file.named(name).map(|_| name.clone())
    }
}

impl LogIn {
    /// The flags, and the remembered settings unless the flags name another client.
    fn settings(&self, profile: &str) -> CommandResult<StoredLogin> {
        let stored = match &self.issuer {
            Some(_) => Some(StoredLogin::default()),
            None => StoredLogin::read(&login_path(profile)).map_err(Failure::Input)?,
        };
        let advice = "the first login of a profile needs --issuer and --client-id";
        let StoredLogin { mut client, scope, .. } =
            stored.ok_or_else(|| Failure::Input(advice.to_owned()))?;
        if let Some(client_id) = &self.client_id {
            client.client_id.clone_from(client_id);
            client.client_secret = None;
        }
        let truststore = self.truststore.as_ref().map(std::path::absolute).transpose()?;
        client.truststore_setting = StoredLogin::TRUSTSTORE_FLAG;
        client.issuer = self.issuer.clone().unwrap_or(client.issuer);
        client.client_secret =
            self.client_secret.clone().or(client.client_secret).filter(|secret| !secret.is_empty());
        client.truststore = truststore.map(|path| path.display().to_string()).or(client.truststore);
        Ok(StoredLogin { client, scope: self.scope.clone().or(scope), ..StoredLogin::default() })
    }
}

/// Tells the user where to log in, and polls the provider until it gives the tokens.
async fn device_flow(
    env: &OsEnv,
    login: &StoredLogin,
    provider: &ProviderMetadata,
) -> CommandResult<Value> {
    let mut random = [0; 32];
    env.fill_random(&mut random);
    // Keycloak demands PKCE here too, if the client has it. Other providers ignore it.
    let verifier = URL_SAFE_NO_PAD.encode(random);
    let scope = login.requested_scope(provider);
    let fields = [
        ("scope", scope.as_str()),
        ("code_challenge", &code_challenge(&verifier)),
        ("code_challenge_method", "S256"),
    ];
    let grant = login.client.post(env, provider, "device_authorization_endpoint", &fields).await?;
    let url = ["verification_uri_complete", "verification_uri", "verification_url"]
        .iter()
        .find_map(|name| grant[name].as_str());
    let (Some(url), Some(user_code), Some(device_code)) =
        (url, grant["user_code"].as_str(), grant["device_code"].as_str())
    else {
        return Err(Failure::Other("the provider has sent no code for the device flow".to_owned()));
    };
    output::eprint_line(&escape_control(&format!(
        "Open {url} in a browser. Your code is {user_code}"
    )));
    let seconds = |name: &str, usual| {
        Duration::from_secs(grant[name].as_u64().unwrap_or(usual).clamp(1, CODE_SECONDS_MAX))
    };
    let deadline = env.now() + seconds("expires_in", CODE_SECONDS_MAX);
    let mut interval = seconds("interval", POLL_SECONDS);
    let fields =
        [("grant_type", DEVICE_GRANT), ("device_code", device_code), ("code_verifier", &verifier)];
    while env.now() < deadline {
        env.sleep(interval).await;
        match login.client.post(env, provider, "token_endpoint", &fields).await {
            Err(error) if error.code == "authorization_pending" => {}
            Err(error) if error.code == "slow_down" => {
                interval += Duration::from_secs(POLL_SECONDS)
            }
            Err(error) if error.code == "expired_token" => break,
            Err(error) if error.is_temporary => {
                output::eprint_line(&format!("warning: {}; trying again", error.message))
            }
            outcome => return Ok(outcome?),
        }
    }
    Err(Failure::Denied(
        "nobody has confirmed the code in time; run `ottla login` again".to_owned(),
    ))
}

async fn revoke(env: &OsEnv, login: &StoredLogin) -> Result<(), ProviderError> {
    let Some(token) = &login.refresh_token else { return Ok(()) };
    let provider = login.client.discover(env).await?;
    if !provider.has_endpoint("revocation_endpoint") {
        output::eprint_line(
            "note: the provider cannot revoke tokens, so a copy of them would still work",
        );
        return Ok(());
    }
    let fields = [("token", token.as_str()), ("token_type_hint", "refresh_token")];
    login.client.post(env, &provider, "revocation_endpoint", &fields).await.map(drop)
}

/// Names what would make later commands fail although this login has worked.
fn warn_of_gaps(login: &StoredLogin, userinfo: &Value) {
    let claims = login.claims();
    let is_overridden = ["OTTLA_BOOTSTRAP", "OTTLA_COMMAND_CONFIG"]
        .iter()
        .any(|name| std::env::var_os(name).is_some());
    let gaps = [
        (
            login.refresh_token.is_none(),
            "the provider has sent no refresh token, so the login ends with its first token",
        ),
        (ClaimedGroups::read(&claims, "groups").are_omitted, ClaimedGroups::OMITTED),
        (
            claims["groups"].is_null() && !userinfo["groups"].is_null(),
            "brokers see only the ID token, which lacks your groups; let the provider add them",
        ),
        (
            is_overridden,
            "OTTLA_BOOTSTRAP or OTTLA_COMMAND_CONFIG is set, so only commands with --profile use this login",
        ),
    ];
    for (_, text) in gaps.iter().filter(|(applies, _)| *applies) {
        output::eprint_line(&format!("warning: {text}"));
    }
}

const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
const POLL_SECONDS: u64 = 5;
const CODE_SECONDS_MAX: u64 = 1800;
const CHECK_MAX: Duration = Duration::from_secs(15);
