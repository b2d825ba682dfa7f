//! The flags that say how to reach the cluster, and how they combine with variables and profiles (ADR 34).

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ottla_client::{Admin, Client, ClientOptions};
use ottla_env::os::OsEnv;

use super::profiles::{ConnectionProfile, ProfileFile};
use super::{CommandResult, Failure, login};
use crate::exit::{self, Exit};
use crate::{output, units};

/// How to reach the cluster.
#[derive(Debug, Clone, Default, Args)]
pub struct ClusterFlags {
    /// Addresses of one or more brokers, separated by commas. By default OTTLA_BOOTSTRAP, those of the profile, or
    /// localhost:9092.
    #[arg(short, long, value_name = "HOST:PORT", alias = "bootstrap-server", alias = "brokers")]
    pub bootstrap: Option<String>,
    /// Give up after this time without success.
    #[arg(long, value_name = "SECONDS", default_value = "30", env = "OTTLA_TIMEOUT", value_parser = units::seconds)]
    pub timeout: Duration,
    /// File with TLS settings and the user to log in as: a client.properties, as Kafka's tools take it. By default
    /// OTTLA_COMMAND_CONFIG, or that of the profile.
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
    /// A connection that `ottla profile set` has named. By default OTTLA_PROFILE, or the one in use.
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,
}

/// Worker threads of a command that talks to a cluster.
const WORKERS: usize = 2;
const SECOND: Duration = Duration::from_secs(1);

impl ClusterFlags {
    /// Runs `work` with a connected client.
    pub(super) fn run<Fut>(&self, work: impl FnOnce(Client<OsEnv>) -> Fut) -> Exit
    where
        Fut: Future<Output = CommandResult>,
    {
        Self::run_unconnected(|env| async move { work(self.connect(env).await?).await })
    }

    /// Runs `command` with a connected admin and its flags.
    pub(super) fn administer<F>(
        &self,
        command: impl AsyncFnOnce(&Admin<OsEnv>, &F) -> CommandResult,
        flags: &F,
    ) -> Exit {
        self.run(|client| async move { command(&Admin::new(client), flags).await })
    }

    /// Runs `work`, which connects to the cluster itself.
    pub(super) fn run_unconnected<Fut>(work: impl FnOnce(OsEnv) -> Fut) -> Exit
    where
        Fut: Future<Output = CommandResult>,
    {
        match ottla_env::os::run(Some(WORKERS), work) {
            Ok(Ok(exit)) => exit,
            Ok(Err(failure)) => exit::report(failure),
            Err(error) => {
                output::eprint_line(&format!("error: cannot start: {error}"));
                Exit::Failed
            }
        }
    }

    pub(super) async fn connect(&self, env: OsEnv) -> CommandResult<Client<OsEnv>> {
        let idle = self.client(env.clone())?;
        Ok(Client::connect_with(env, idle.options().clone(), idle.security().clone()).await?)
    }

    /// A client that has not connected yet.
    pub(super) fn client(&self, env: OsEnv) -> CommandResult<Client<OsEnv>> {
        let ConnectionProfile { bootstrap, command_config, .. } = self.chosen()?;
        let options = ClientOptions {
            api_timeout: self.timeout,
            request_timeout: self.timeout.clamp(SECOND, 30 * SECOND),
            connect_timeout: self.timeout.clamp(SECOND, 10 * SECOND),
            ..ClientOptions::new(&bootstrap)
        };
        let security = command_config.as_deref().map(login::read).transpose()?;
        Ok(Client::with_security(env, options, security.unwrap_or_default()))
    }

    /// Returns `--timeout`, but at least one second. Use it for waits that would always fail with a limit of zero.
    pub(super) fn time_limit(&self) -> Duration {
        self.timeout.max(SECOND)
    }

    /// Combines the flags, the environment variables and the profile into the settings of the connection.
    pub(super) fn chosen(&self) -> CommandResult<ConnectionProfile> {
        // If the command line names a profile, the environment variables are ignored.
        let variable = |name| std::env::var_os(name).filter(|_| self.profile.is_none());
        let text = |name| variable(name).map(|value| value.to_string_lossy().into_owned());
        let name = text("OTTLA_PROFILE").filter(|name| !name.is_empty());
        let address = self.bootstrap.clone().or_else(|| text("OTTLA_BOOTSTRAP"));
        let profile = match (&self.profile, &address) {
            (Some(name), _) => ProfileFile::read()?.chosen(Some(name))?,
            (None, None) => ProfileFile::read()?.chosen(name.as_ref())?,
            (None, Some(_)) if name.is_some() && self.bootstrap.is_none() => {
                let text =
                    "OTTLA_PROFILE and OTTLA_BOOTSTRAP both name a cluster: unset one of them";
                return Err(Failure::Input(text.to_owned()));
            }
            // An address without a named profile uses no profile, so that the current profile's credentials do not go to another
            // cluster.
            (None, Some(_)) => ConnectionProfile::default(),
        };
        let file = self
            .command_config
            .clone()
            .or_else(|| variable("OTTLA_COMMAND_CONFIG").map(Into::into));
        Ok(ConnectionProfile {
            bootstrap: address.unwrap_or(profile.bootstrap),
            command_config: file.or(profile.command_config),
            registry: profile.registry,
        })
    }
}
