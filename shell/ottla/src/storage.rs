//! `ottla storage`: work on a node's data directories. It takes the verbs and flags of `kafka-storage.sh`, and has its
//! output and exit codes.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::{Args, Parser};
use ottla_config::BrokerConfig;
use ottla_env::os::{self, OsEnv};
use ottla_log::DataDirOptions;
use ottla_log::data_dir::random_id;
use ottla_tools::exit::Exit;
use ottla_tools::output;

use crate::cli::ServerFlags;
use crate::loading;

mod aside;
mod check;
mod features;
mod format;
mod handover;
mod info;
mod quorum;
mod rebuild;
mod scram;

/// Format and inspect data directories, and export them to Apache Kafka.
#[derive(Debug, Parser)]
#[command(name = "ottla storage", no_binary_name = true, bin_name = "ottla storage")]
#[command(infer_long_args = true, args_override_self = true)]
enum StorageCommand {
    /// Prepare empty directories for a cluster. A node also does this by itself.
    Format(format::FormatFlags),
    /// Show the directories of a node, and its ids.
    Info(StorageSources),
    /// Compare the directories of a stopped node with their checkpoints, and read every checksum. Changes nothing; exits with 1 if something is missing or damaged.
    Check(StorageSources),
    /// Accept the loss of the records that a stopped node lacks: it neither reports nor fetches them.
    Accept {
        /// Only the losses of this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Set the node's damaged metadata aside instead; its next start copies that of the other controllers.
        #[arg(long, conflicts_with = "topic")]
        metadata: bool,
        #[command(flatten)]
        sources: StorageSources,
    },
    /// List, read, restore and drop logs that are set aside.
    #[command(subcommand)]
    Aside(aside::AsideCommand),
    /// Print a new id for a cluster or a directory.
    RandomUuid,
    /// Prepare the directories of a stopped node for Apache Kafka. Ottla can start on them too.
    Export(StorageSources),
    /// Keep directories that came from Apache Kafka: the node does not export them at each stop.
    Stay(StorageSources),
    /// Make a cluster of one from the directories of a single broker that ran with ZooKeeper. There is no way back.
    Rebuild(StorageSources),
    /// Write the cluster's metadata, as a stopped controller or broker has it, to a file.
    SaveMetadata(quorum::MetadataFile),
    /// Make a saved file the base of a new metadata quorum, after the old one is lost for good.
    RecoverQuorum(quorum::MetadataFile),
}

/// Sources of the node's configuration. Environment variables count as they do for `ottla server`.
#[derive(Debug, Args)]
struct StorageSources {
    /// The node's configuration file.
    #[arg(short, long, value_name = "FILE", env = "OTTLA_CONFIG")]
    config: Option<PathBuf>,
    /// Data directory (log.dirs).
    #[arg(short, long, value_name = "DIR")]
    data: Option<String>,
    /// A setting; repeat the flag for more.
    #[arg(long = "set", value_name = "KEY=VALUE", alias = "override")]
    settings: Vec<String>,
}

/// Runs the command with the words after its name. Every failure exits with 1, as in Kafka's tool: wrong flags too.
pub(crate) fn run(words: &[OsString]) -> Exit {
    let outcome = match StorageCommand::try_parse_from(words) {
        Ok(command) => os::run(Some(1), |env| execute(env, command))
            .unwrap_or_else(|error| Err(format!("cannot start threads: {error}"))),
        Err(error) if error.use_stderr() => Err(error.to_string()),
        Err(help) => {
            output::print(&help.to_string());
            Ok(Exit::Done)
        }
    };
    outcome.unwrap_or_else(|message| {
        output::eprint_line(message.trim_end());
        Exit::Failed
    })
}

async fn execute(env: OsEnv, command: StorageCommand) -> Result<Exit, String> {
    match command {
        StorageCommand::Format(flags) => format::run(&env, &flags).await?,
        StorageCommand::Info(sources) => return Ok(info::run(&sources.load()?)),
        StorageCommand::Check(sources) => return Ok(check::check(&sources.load()?)),
        StorageCommand::Accept { metadata: true, sources, .. } => {
            quorum::give_up(&env, &sources.load()?)?
        }
        StorageCommand::Accept { topic, sources, .. } => {
            check::accept(&sources.load()?, topic.as_deref())?
        }
        StorageCommand::Aside(command) => aside::run(&env, &command)?,
        StorageCommand::Export(sources) => handover::export(&env, &sources.load()?).await?,
        StorageCommand::Stay(sources) => handover::stay(&sources.load()?)?,
        StorageCommand::Rebuild(sources) => rebuild::run(&env, &sources.load()?)?,
        StorageCommand::SaveMetadata(flags) => quorum::save(&env, &flags).await?,
        StorageCommand::RecoverQuorum(flags) => quorum::recover(&env, &flags).await?,
        StorageCommand::RandomUuid => output::print(&format!("{}\n", random_id(&env))),
    }
    Ok(Exit::Done)
}

impl StorageSources {
    fn load(&self) -> Result<BrokerConfig, String> {
        let flags = ServerFlags {
            config: self.config.clone(),
            data: self.data.clone(),
            settings: self.settings.clone(),
            ..ServerFlags::default()
        };
        let loaded = loading::load(&flags).map_err(|errors| errors.join("\n"))?;
        BrokerConfig::build(loaded.layers)
            .map_err(|errors| errors.iter().map(|error| format!("{error}\n")).collect())
    }
}

/// The options for checking a log directory against the node's stored list of its directories.
fn roll_options(config: &BrokerConfig, path: &Path) -> DataDirOptions {
    DataDirOptions {
        is_controller: config.is_controller(),
        is_broker: config.is_broker(),
        lost_directories: config.ottla.log_dirs_lost.clone(),
        ..DataDirOptions::new(path)
    }
}

/// All directories of a node. The first has the metadata log.
fn directories(config: &BrokerConfig) -> Vec<&Path> {
    std::iter::once(&config.data_dir).chain(&config.more_data_dirs).map(Path::new).collect()
}

/// The verbs and flags, for the reference of commands.
#[cfg(test)]
pub(crate) fn definition() -> clap::Command {
    <StorageCommand as clap::CommandFactory>::command()
}
