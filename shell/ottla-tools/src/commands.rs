//! Commands that talk to a running cluster: topics, records, groups, cluster state, measurements.
//!
//! Results go to standard output, as tables for people or JSON for programs; notes go to standard error. Commands use
//! only the Kafka protocol.

use std::future::Future;
use std::path::PathBuf;
use std::time::Duration;

use crate::{position, template, text_input};
use clap::{Args, ValueEnum};
use ottla_client::{Client, ClientOptions, ClientSecurity};
use ottla_env::os::OsEnv;

use crate::exit::Exit;
use crate::output;

mod failure;
mod login;
pub mod record_json;
pub mod table;

pub mod acl;
pub mod quota;
pub mod cluster;
pub mod cert;
pub mod consume;
pub mod group;
pub mod names;
pub mod perf;
pub mod produce;
pub mod token;
pub mod scripts;
pub mod topic;
pub mod txn;
pub mod user;

use failure::Failure;

/// How the program ends, or why the command failed.
type CommandResult<T = Exit> = Result<T, Failure>;

/// How to reach the cluster.
#[derive(Debug, Clone, Args)]
pub struct ClusterFlags {
    /// Addresses of one or more brokers, separated by commas.
    #[arg(
        short,
        long,
        value_name = "HOST:PORT",
        default_value = "localhost:9092",
        env = "OTTLA_BOOTSTRAP",
        alias = "bootstrap-server",
        alias = "brokers"
    )]
    pub bootstrap: String,
    /// Give up after this many seconds without success.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, env = "OTTLA_TIMEOUT")]
    pub timeout: u64,
    /// File with TLS settings and the user to log in as: a client.properties, as Kafka's tools take it.
    #[arg(long, value_name = "FILE", env = "OTTLA_COMMAND_CONFIG")]
    pub command_config: Option<PathBuf>,
}

/// Format of the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
pub enum Format {
    /// For people.
    #[default]
    Text,
    /// One JSON document.
    Json,
    /// One JSON document per line.
    Jsonl,
}

/// Worker threads of a command that talks to a cluster.
const WORKERS: usize = 2;

impl ClusterFlags {
    /// Runs `work` with a connected client.
    fn run<F, Fut>(&self, work: F) -> Exit
    where
        F: FnOnce(Client<OsEnv>) -> Fut,
        Fut: Future<Output = CommandResult>,
    {
        let options = ClientOptions {
            api_timeout: Duration::from_secs(self.timeout),
            request_timeout: Duration::from_secs(self.timeout.clamp(1, 30)),
            connect_timeout: Duration::from_secs(self.timeout.clamp(1, 10)),
            ..ClientOptions::new(&self.bootstrap)
        };
        Self::run_unconnected(|env| async move {
            work(Client::connect_with(env, options, self.security()?).await?).await
        })
    }

    /// TLS and login from `--command-config`.
    fn security(&self) -> CommandResult<ClientSecurity> {
        self.command_config.as_deref().map_or_else(|| Ok(ClientSecurity::default()), login::read)
    }

    /// Runs `work`, which connects to the cluster itself.
    fn run_unconnected<F, Fut>(work: F) -> Exit
    where
        F: FnOnce(OsEnv) -> Fut,
        Fut: Future<Output = CommandResult>,
    {
        match ottla_env::os::run(Some(WORKERS), work) {
            Ok(Ok(exit)) => exit,
            Ok(Err(failure)) => failure.report(),
            Err(error) => {
                output::complain(&format!("error: cannot start: {error}"));
                Exit::Failed
            }
        }
    }
}
