//! Commands and flags of the command line. The commands themselves are in `commands`, `config_command` and `server`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use ottla_tools::commands::Format;
#[cfg(feature = "tools")]
use ottla_tools::commands::{
    acl::AclCommand, cert::CertCommand, cluster::ClusterCommand, config::RunningConfigCommand,
    consume::Consume, group::GroupCommand, perf::PerfCommand, produce::Produce,
    profile::ProfileCommand, queue::QueueCommand, quota::QuotaCommand, schema::SchemaCommand,
    scripts::ScriptsCommand, token::DelegationCommand, top::Top, topic::TopicCommand,
    txn::TxnCommand, user::UserCommand,
};

pub(crate) mod help;

/// Apache Kafka, rebuilt in Rust: broker, controller and command-line tool.
#[derive(Debug, Parser)]
#[command(name = "ottla", version = env!("OWN_VERSION"), args_conflicts_with_subcommands = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) server: ServerFlags,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a node; `ottla` without a command does the same.
    Server(ServerFlags),
    /// Create, list, describe, empty, delete and alter topics.
    #[command(subcommand, alias = "topics")]
    #[cfg(feature = "tools")]
    Topic(TopicCommand),
    /// Bring topics, queues, ACLs, quotas, users and schemas to the state that a file declares.
    #[cfg(feature = "tools")]
    Apply(ottla_tools::commands::apply::Apply),
    /// Send the lines or the table on standard input as records.
    #[cfg(feature = "tools")]
    Produce(Produce),
    /// Write the records of topics to standard output.
    #[cfg(feature = "tools")]
    Consume(Consume),
    /// List, describe, move and delete consumer groups, and show their lag.
    #[command(subcommand, alias = "groups")]
    #[cfg(feature = "tools")]
    Group(GroupCommand),
    /// Use topics as work queues: run a command or call a webhook for each record, and send dead letters back.
    #[command(subcommand, alias = "queues")]
    #[cfg(feature = "tools")]
    Queue(QueueCommand),
    /// Copy topics from one cluster to another, exactly once.
    #[cfg(feature = "schemas")]
    Mirror(MirrorFlags),
    /// Back a running cluster up to a folder or a bucket, and restore it or one of its topics.
    #[cfg(feature = "backup")]
    #[command(subcommand, alias = "backups")]
    Backup(crate::backup::BackupCommand),
    /// Keep topics as Apache Iceberg tables in a folder or a bucket, for SQL engines.
    #[cfg(feature = "lake")]
    Lake(Box<crate::lake::LakeFlags>),
    /// List, describe and abort transactions.
    #[command(subcommand, alias = "transactions")]
    #[cfg(feature = "tools")]
    Txn(TxnCommand),
    /// List, show, add, check, compare and delete the schemas of the registry.
    #[command(subcommand, alias = "schemas")]
    #[cfg(feature = "tools")]
    Schema(SchemaCommand),
    /// List, add and delete the ACLs that give users their rights.
    #[command(subcommand, alias = "acls")]
    #[cfg(feature = "tools")]
    Acl(AclCommand),
    /// List, set and delete the quotas of users, client ids and addresses.
    #[command(subcommand, alias = "quotas")]
    #[cfg(feature = "tools")]
    Quota(QuotaCommand),
    /// List, create and delete the users who may log in.
    #[command(subcommand, alias = "users")]
    #[cfg(feature = "tools")]
    User(UserCommand),
    /// Create, list, renew and expire delegation tokens.
    #[command(subcommand, alias = "tokens")]
    #[cfg(feature = "tools")]
    Token(DelegationCommand),
    /// Run a cluster on this machine, show a cluster's state, move its leaders and replicas.
    #[command(subcommand)]
    #[cfg(feature = "tools")]
    Cluster(ClusterCommand),
    /// Show rates, lag and health live.
    #[cfg(feature = "tools")]
    Top(Top),
    /// Measure how fast a cluster takes and returns records.
    #[command(subcommand)]
    #[cfg(feature = "tools")]
    Perf(PerfCommand),
    /// List and link the names of Kafka's scripts. `ottla kafka-topics …` runs one, and `ottla cat` takes kcat's flags.
    #[command(subcommand)]
    #[cfg(feature = "tools")]
    Scripts(ScriptsCommand),
    /// Make certificates for development, and check certificates.
    #[command(subcommand)]
    #[cfg(feature = "tools")]
    Cert(CertCommand),
    /// Name the connections to clusters, and choose the one that commands use.
    #[command(subcommand, alias = "profiles")]
    #[cfg(feature = "tools")]
    Profile(ProfileCommand),
    /// Log in at your company's identity provider, for the commands of a profile.
    #[cfg(feature = "tools")]
    Login(ottla_tools::commands::sign_on::LogIn),
    /// End the login of a profile.
    #[cfg(feature = "tools")]
    Logout(ottla_tools::commands::sign_on::LoginProfile),
    /// Explain, list and check a node's settings; get and set those of a running cluster.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Print the script that completes commands, topics and groups in a shell.
    Completion {
        #[arg(value_parser = ["bash", "zsh", "fish"])]
        shell: String,
    },
    /// Write the man pages into a folder.
    Man { dir: PathBuf },
    /// Format and inspect data directories, and hand them back to Apache Kafka.
    #[command(disable_help_flag = true)]
    Storage {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<std::ffi::OsString>,
    },
    /// Ask a node whether it is ready for clients; the exit code is 0 if it is.
    Health(HealthFlags),
    /// Print the version and the commit.
    Version,
}

/// Sources of a node's configuration. Flags override environment variables (KAFKA_*, KAFKA_CFG_*, OTTLA_*), which
/// override the file.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct ServerFlags {
    /// Configuration file: server.properties, or TOML with the same keys.
    #[arg(short, long, value_name = "FILE", env = "OTTLA_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Data directory (log.dirs).
    #[arg(short, long, value_name = "DIR")]
    pub(crate) data: Option<String>,
    /// Address to listen on without encryption (listeners). Port 0 takes a free one.
    #[arg(short, long, value_name = "HOST:PORT")]
    pub(crate) listen: Option<String>,
    /// A setting; repeat the flag for more.
    #[arg(short, long = "set", value_name = "KEY=VALUE", alias = "override")]
    pub(crate) settings: Vec<String>,
    /// Join the running cluster that this address belongs to. The answers are kept in the data directory, so the next
    /// start needs no flag.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) join: Option<String>,
    /// Voters of the metadata quorum that an empty node does not wait for at this start, because they do not exist yet
    /// or lost their data for good: their ids, or their addresses if only controller.quorum.bootstrap.servers lists
    /// them.
    #[arg(long, value_name = "VOTERS", value_delimiter = ',')]
    pub(crate) begin_without: Vec<String>,
    /// Stop when the process with this id has ended.
    #[arg(long, hide = true, value_name = "PID")]
    pub(crate) with_parent: Option<u32>,
    /// The node was started as `kafka-server-start`.
    #[arg(skip)]
    pub(crate) as_kafka: bool,
}

#[cfg(feature = "schemas")]
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct MirrorFlags {
    #[command(subcommand)]
    pub(crate) command: Option<MirrorCommand>,
    #[command(flatten)]
    pub(crate) scope: MirrorScope,
    /// Most bytes a second, such as 500KB or 20MiB.
    #[arg(long, value_name = "BYTES", value_parser = ottla_tools::units::bytes)]
    pub(crate) rate: Option<u64>,
    /// Replicas of new topics. By default three, or as many as in the source if that is more, but at most one on each
    /// broker.
    #[arg(short, long, value_name = "N")]
    pub(crate) replicas: Option<i16>,
    /// Stop at the current end of the topics. Fails unless all that was named has arrived.
    #[arg(short, long)]
    pub(crate) exit: bool,
    /// List what would be copied and what would be left out, and change nothing. Fails if the copy would.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// The format of --dry-run.
    #[arg(short, long, value_enum, default_value_t, requires = "dry_run")]
    pub(crate) output: Format,
    /// Serve /metrics and /healthz at this address.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) metrics: Option<String>,
    /// Stop when the process with this id has ended.
    #[arg(long, hide = true, value_name = "PID")]
    pub(crate) with_parent: Option<u32>,
}

#[cfg(feature = "schemas")]
#[derive(Debug, Subcommand)]
pub(crate) enum MirrorCommand {
    /// Compare both sides: each record, and the settings, schemas and groups. Fails if they differ.
    Verify {
        #[command(flatten)]
        scope: Box<MirrorScope>,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
}

/// The source and target clusters, and what is mirrored between them.
#[cfg(feature = "schemas")]
#[derive(Debug, Args)]
pub(crate) struct MirrorScope {
    /// Topics to copy, as regular expressions for whole names. New topics that match are copied too.
    #[arg(required = true, value_name = "TOPIC")]
    pub(crate) topics: Vec<String>,
    /// The source: addresses of brokers, separated by commas, or the name of a profile.
    #[arg(long, required = true, value_name = "HOST:PORT")]
    pub(crate) from: Option<String>,
    /// The target: addresses of brokers, or the name of a profile.
    #[arg(long, required = true, value_name = "HOST:PORT")]
    pub(crate) to: Option<String>,
    /// File with TLS settings and the login for the source: a client.properties, as Kafka's tools take it.
    #[arg(long, value_name = "FILE")]
    pub(crate) from_config: Option<PathBuf>,
    /// The same for the target.
    #[arg(long, value_name = "FILE")]
    pub(crate) to_config: Option<PathBuf>,
    /// Topics to leave out; repeat the flag for more.
    #[arg(long, value_name = "PATTERN")]
    pub(crate) exclude: Vec<String>,
    /// Consumer groups and share groups whose offsets are translated to the target; repeat the flag for more.
    #[arg(short, long, value_name = "PATTERN")]
    pub(crate) group: Vec<String>,
    /// Text before the name of each topic in the target.
    #[arg(long, value_name = "TEXT")]
    pub(crate) prefix: Option<String>,
    /// The target keeps the position under this name, and a second instance with it replaces the first. By default the
    /// id of the source cluster.
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Leave the schemas behind.
    #[arg(long)]
    pub(crate) no_schemas: bool,
    /// Change no setting of an existing topic, and accept that it may keep less than the source.
    #[arg(long)]
    pub(crate) keep_settings: bool,
    /// Let --exit succeed although the target's topics have records of other writers.
    #[arg(long)]
    pub(crate) allow_other_writers: bool,
    /// Add the source's ACLs to the target.
    #[arg(long)]
    pub(crate) acls: bool,
    /// Set the source's quotas in the target.
    #[arg(long)]
    pub(crate) quotas: bool,
}

#[derive(Debug, Args)]
pub(crate) struct HealthFlags {
    /// The node's HTTP address. By default ottla.http.listen, from the environment or the configuration file.
    #[arg(value_name = "HOST:PORT")]
    pub(crate) address: Option<String>,
    /// The node's configuration file.
    #[arg(short, long, value_name = "FILE", env = "OTTLA_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Succeed also while the node starts or stops.
    #[arg(long)]
    pub(crate) live: bool,
    /// Also fail while the node is so far behind that no other node may stop.
    #[arg(long, conflicts_with = "live")]
    pub(crate) synced: bool,
    /// Give up after this many seconds without an answer.
    #[arg(long, value_name = "SECONDS", default_value = "5", value_parser = ottla_tools::units::seconds)]
    pub(crate) timeout: std::time::Duration,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    #[command(flatten)]
    #[cfg(feature = "tools")]
    Running(RunningConfigCommand),
    /// Show a key's value, its source, its default and the allowed values.
    Explain {
        /// The key, for example log.retention.ms.
        key: String,
        #[command(flatten)]
        sources: ServerFlags,
    },
    /// List keys with their values.
    #[command(alias = "ls")]
    List {
        /// Only keys that were set.
        #[arg(long)]
        changed: bool,
        /// Topic keys instead of broker keys.
        #[arg(long, conflicts_with = "groups")]
        topics: bool,
        /// Group keys instead of broker keys.
        #[arg(long)]
        groups: bool,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
        #[command(flatten)]
        sources: ServerFlags,
    },
    /// Report all errors and all settings without effect; fails if a node would not start.
    Check {
        #[command(flatten)]
        sources: ServerFlags,
    },
}

#[cfg(all(test, feature = "schemas", feature = "tools"))]
mod tests;
