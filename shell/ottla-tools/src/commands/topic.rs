//! `ottla topic`: creates, lists, describes, empties, deletes and changes topics.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::{Args, Subcommand};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use ottla_admin::replicas;
use ottla_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use ottla_client::cluster::{Partition, Topic};
use ottla_client::{Admin, Isolation, NewTopic, OffsetSpec, TopicPartition};
use ottla_config::{Scope, review};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};
use serde_json::{Value, json};

use super::loss_guard::LossGuard;
use super::{CONCURRENT_MAX, ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;
use crate::{output, units};

/// `ottla topic ...`
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create topics.
    Create(Create),
    /// List topics.
    #[command(alias = "ls")]
    List(ListTopics),
    /// Show a topic's partitions, offsets and configuration.
    Describe(DescribeTopics),
    /// Delete topics with all their records.
    #[command(alias = "rm")]
    Delete(DeleteTopics),
    /// Delete all records of topics, and keep the topics with their settings.
    Empty(EmptyTopics),
    /// Change the configuration of topics, or raise their number of partitions or replicas.
    Alter(Alter),
}

#[derive(Debug, Args)]
pub struct Create {
    /// Names of the topics.
    #[arg(required = true)]
    names: Vec<String>,
    /// Number of partitions; the broker's num.partitions by default.
    #[arg(short, long)]
    partitions: Option<i32>,
    /// Replicas of each partition; the broker's default.replication.factor by default.
    #[arg(short, long, alias = "replication-factor")]
    replicas: Option<i16>,
    /// A setting of the topic, such as cleanup.policy=compact or retention.ms=7d; repeat the flag for more.
    #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = setting)]
    configs: Vec<(String, String)>,
    /// Succeed if a topic already exists.
    #[arg(long)]
    if_not_exists: bool,
    /// Only check whether it would work.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct ListTopics {
    /// Include internal topics.
    #[arg(short, long)]
    internal: bool,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct DescribeTopics {
    /// Names of the topics.
    #[arg(required = true)]
    names: Vec<String>,
    /// Show all settings, not only those set for the topic.
    #[arg(short, long)]
    all: bool,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct DeleteTopics {
    /// Names of the topics.
    #[arg(required = true)]
    names: Vec<String>,
    /// Succeed if a topic does not exist.
    #[arg(long)]
    if_exists: bool,
    /// Only show which topics would be deleted.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct EmptyTopics {
    /// Names of the topics.
    #[arg(required = true)]
    names: Vec<String>,
    /// Only show how many records would be deleted.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Args)]
pub struct Alter {
    /// Names of the topics.
    #[arg(required = true)]
    names: Vec<String>,
    /// New number of replicas of each partition, not lower than before. The command waits until they are in sync.
    #[arg(short, long, alias = "replication-factor", value_parser = clap::value_parser!(u16).range(1..))]
    replicas: Option<u16>,
    /// New number of partitions, higher than before.
    #[arg(short, long)]
    partitions: Option<i32>,
    /// A setting; repeat the flag for more.
    #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = setting)]
    configs: Vec<(String, String)>,
    /// A setting to reset to its default; repeat the flag for more.
    #[arg(long, value_name = "KEY", alias = "delete-config")]
    unset: Vec<String>,
    #[command(flatten)]
    guard: LossGuard,
    /// Only check whether it would work.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: TopicCommand) -> Exit {
    match command {
        TopicCommand::Create(flags) => flags.connection.administer(create, &flags),
        TopicCommand::List(flags) => flags.connection.administer(list, &flags),
        TopicCommand::Describe(flags) => flags.connection.administer(describe, &flags),
        TopicCommand::Delete(flags) => flags.connection.administer(delete, &flags),
        TopicCommand::Empty(flags) => flags.connection.administer(empty, &flags),
        TopicCommand::Alter(flags) => flags.connection.administer(alter, &flags),
    }
}

async fn create(admin: &Admin<OsEnv>, flags: &Create) -> CommandResult {
    for name in &flags.names {
        let configs = flags.configs.iter().map(|(key, value)| (Str::from(key), Str::from(value)));
        let topic = NewTopic {
            partitions: flags.partitions,
            replication_factor: flags.replicas,
            configs: configs.collect(),
            ..NewTopic::new(name)
        };
        let made = admin.create_topic(&topic, flags.dry_run).await.map_err(Failure::from);
        match made {
            Ok(_) if flags.dry_run => output::print(&format!("{name} could be created\n")),
            Ok(_) => output::print(&format!("{name} created\n")),
            Err(failure) if flags.if_not_exists && failure.is(ErrorCode::TopicAlreadyExists) => {
                output::print(&format!("{name} exists\n"));
            }
            Err(failure) => return Err(failure),
        }
    }
    warn_of_idle_settings(
        &Resource::Topic(Str::default()),
        flags.configs.iter().map(|(key, value)| (key, value)),
    );
    Ok(Exit::Done)
}

async fn list(admin: &Admin<OsEnv>, flags: &ListTopics) -> CommandResult {
    let cluster = admin.list_topics().await?;
    let shown = |topic: &&Topic| flags.internal || !topic.is_internal;
    let topics: Vec<&Topic> = cluster.topics.values().filter(shown).collect();
    match flags.output {
        Format::Text => {
            let mut table = table::table(&["NAME", "PARTITIONS", "REPLICAS"]);
            for topic in topics {
                let counts = [topic.partitions.len(), replicas(topic)].map(|n| n.to_string());
                table.add_row([topic.name.to_string()].into_iter().chain(counts));
            }
            output::print(&table::text(&table));
        }
        Format::Json => {
            let all: Vec<Value> = topics.into_iter().map(listed_json).collect();
            output::print(&format!("{:#}\n", Value::from(all)));
        }
        Format::Jsonl => {
            topics
                .into_iter()
                .for_each(|topic| output::print(&format!("{}\n", listed_json(topic))));
        }
    }
    Ok(Exit::Done)
}

fn listed_json(topic: &Topic) -> Value {
    json!({
        "name": &*topic.name,
        "id": topic.id.to_string(),
        "internal": topic.is_internal,
        "partitions": topic.partitions.len(),
        "replicas": replicas(topic),
    })
}

fn replicas(topic: &Topic) -> usize {
    topic.partitions.first().map_or(0, |partition| partition.replicas.len())
}

/// A partition with its log start offset and its end offset.
type TopicRow = (Partition, Option<i64>, Option<i64>);

async fn describe(admin: &Admin<OsEnv>, flags: &DescribeTopics) -> CommandResult {
    let mut documents = Vec::new();
    let ask = async |name: &String| -> CommandResult<_> {
        let topic = admin.describe_topic(&Str::from(name)).await?;
        let rows = rows(admin, &topic).await?;
        let entries = admin.describe_configs(&Resource::Topic(topic.name.clone())).await?;
        Ok((topic, rows, entries))
    };
    let mut answers = stream::iter(&flags.names).map(&ask).buffered(CONCURRENT_MAX);
    while let Some((topic, rows, entries)) = answers.try_next().await? {
        let shown = |entry: &ConfigEntry| flags.all || entry.source == ConfigSource::Topic;
        let configs: Vec<ConfigEntry> = entries.into_iter().filter(shown).collect();
        match flags.output {
            Format::Text => output::print(&described_text(&topic, &rows, &configs)),
            Format::Json => documents.push(described_json(&topic, &rows, &configs)),
            Format::Jsonl => {
                output::print(&format!("{}\n", described_json(&topic, &rows, &configs)));
            }
        }
    }
    match documents.as_slice() {
        [] => {}
        [one] => output::print(&format!("{one:#}\n")),
        _ => output::print(&format!("{:#}\n", Value::from(documents))),
    }
    Ok(Exit::Done)
}

/// Finds the offsets of all partitions that have a leader. Partitions without one are left out: describing a topic must
/// not wait for a failed broker.
async fn rows(admin: &Admin<OsEnv>, topic: &Topic) -> CommandResult<Vec<TopicRow>> {
    let led = topic.partitions.iter().filter(|partition| partition.leader >= 0);
    let led: Vec<TopicPartition> =
        led.map(|p| TopicPartition::new(topic.name.clone(), p.index)).collect();
    let mut found = Vec::new();
    for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
        let wanted: Vec<_> = led.iter().map(|partition| (partition.clone(), spec)).collect();
        match admin.list_offsets(&wanted, Isolation::ReadUncommitted).await {
            Ok(offsets) => found.push(offsets),
            Err(error) if error.code() == Some(ErrorCode::InconsistentClusterId) => {
                return Err(error.into());
            }
            Err(error) => {
                output::eprint_line(&format!(
                    "warning: the offsets of {} are unknown: {error}",
                    topic.name
                ));
                break;
            }
        }
    }
    found.resize(2, BTreeMap::new());
    let offset = |of: &BTreeMap<TopicPartition, ottla_client::offsets::FoundOffset>, index| {
        of.get(&TopicPartition::new(topic.name.clone(), index)).map(|found| found.offset)
    };
    let partitions = topic.partitions.iter();
    Ok(partitions
        .map(|p| (p.clone(), offset(&found[0], p.index), offset(&found[1], p.index)))
        .collect())
}

fn described_text(topic: &Topic, rows: &[TopicRow], configs: &[ConfigEntry]) -> String {
    let mut text = format!("topic {}, id {}\n\n", topic.name, topic.id);
    let header = ["PARTITION", "LEADER", "EPOCH", "REPLICAS", "IN-SYNC", "START", "END"];
    let mut table = table::table(&header);
    for (partition, start, end) in rows {
        let offset = |offset: &Option<i64>| offset.map_or("-".to_owned(), |o| o.to_string());
        table.add_row([
            partition.index.to_string(),
            if partition.leader < 0 { "none".to_owned() } else { partition.leader.to_string() },
            partition.leader_epoch.to_string(),
            numbers(&partition.replicas),
            numbers(&partition.isr),
            offset(start),
            offset(end),
        ]);
    }
    text.push_str(&table::text(&table));
    if !configs.is_empty() {
        let mut table = table::table(&["SETTING", "VALUE", "SOURCE"]);
        for entry in configs {
            let value = entry.value.as_deref().unwrap_or("-");
            table.add_row([&*entry.name, value, &format!("{:?}", entry.source)]);
        }
        let _ = write!(text, "\n{}", table::text(&table));
    }
    text
}

fn described_json(topic: &Topic, rows: &[TopicRow], configs: &[ConfigEntry]) -> Value {
    let partitions = rows.iter().map(|(partition, start, end)| {
        json!({
            "partition": partition.index,
            "leader": partition.leader,
            "leader_epoch": partition.leader_epoch,
            "replicas": partition.replicas,
            "isr": partition.isr,
            "start_offset": start,
            "end_offset": end,
        })
    });
    let configs = configs.iter().map(|entry| {
        let name = entry.name.to_string();
        (name, json!({ "value": entry.value.as_deref(), "source": format!("{:?}", entry.source) }))
    });
    json!({
        "name": &*topic.name,
        "id": topic.id.to_string(),
        "internal": topic.is_internal,
        "partitions": partitions.collect::<Vec<_>>(),
        "configs": Value::Object(configs.collect()),
    })
}

fn numbers(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

async fn delete(admin: &Admin<OsEnv>, flags: &DeleteTopics) -> CommandResult {
    for name in &flags.names {
        let name = Str::from(name);
        let deleted = if flags.dry_run {
            admin.describe_topic(&name).await.map(|_| ())
        } else {
            admin.delete_topic(&name).await
        };
        match deleted.map_err(Failure::from) {
            Ok(()) if flags.dry_run => output::print(&format!("{name} would be deleted\n")),
            Ok(()) => output::print(&format!("{name} deleted\n")),
            Err(failure) if flags.if_exists && failure.is_not_found() => {
                output::print(&format!("{name} does not exist\n"));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(Exit::Done)
}

async fn empty(admin: &Admin<OsEnv>, flags: &EmptyTopics) -> CommandResult {
    for name in &flags.names {
        let offsets = admin.empty_topic(&Str::from(name), flags.dry_run).await?;
        output::print(&match flags.dry_run {
            true => format!("{name} would be emptied of up to {offsets} records\n"),
            false => format!("{name} emptied\n"),
        });
    }
    Ok(Exit::Done)
}

async fn alter(admin: &Admin<OsEnv>, flags: &Alter) -> CommandResult {
    let set = flags.configs.iter();
    let set = set.map(|(key, value)| ConfigChange::Set(Str::from(key), Str::from(value)));
    let unset = flags.unset.iter().map(|key| ConfigChange::Delete(Str::from(key)));
    let changes: Vec<ConfigChange> = set.chain(unset).collect();
    if changes.is_empty() && flags.partitions.is_none() && flags.replicas.is_none() {
        let text = "nothing to change: add --partitions, --replicas, --config or --unset";
        return Err(Failure::Input(text.to_owned()));
    }
    for name in &flags.names {
        flags.guard.check(admin, &Str::from(name), &changes, flags.partitions).await?;
    }
    // Validate all changes with a dry run first, so that a mistake in a later step does not leave the command half done.
    if !flags.dry_run && (flags.names.len() > 1 || flags.replicas.is_some()) {
        for name in &flags.names {
            alter_one(admin, flags, &Str::from(name), &changes, true).await?;
        }
    }
    for name in &flags.names {
        alter_one(admin, flags, &Str::from(name), &changes, flags.dry_run).await?;
        let done = if flags.dry_run { "could be changed" } else { "changed" };
        output::print(&format!("{name} {done}\n"));
    }
    warn_of_idle_settings(
        &Resource::Topic(Str::default()),
        flags.configs.iter().map(|(key, value)| (key, value)),
    );
    Ok(Exit::Done)
}

async fn alter_one(
    admin: &Admin<OsEnv>,
    flags: &Alter,
    name: &Str,
    changes: &[ConfigChange],
    dry_run: bool,
) -> CommandResult<()> {
    // A higher min.insync.replicas would refuse writes while the new replicas are copied, so add the replicas first.
    if let Some(count) = flags.replicas {
        replicas::raise(admin, name, count.into(), dry_run, output::eprint_line).await?;
    }
    if !changes.is_empty() {
        admin.alter_configs(&Resource::Topic(name.clone()), changes, dry_run).await?;
    }
    // Adding partitions cannot be undone, so it comes last.
    if let Some(count) = flags.partitions {
        admin.create_partitions(name, count, dry_run).await?;
    }
    Ok(())
}

/// Warns about settings that an Ottla cluster stores but does not use.
pub(super) fn warn_of_idle_settings<'a>(
    resource: &Resource,
    settings: impl Iterator<Item = (&'a String, &'a String)>,
) {
    let scope = match resource {
        Resource::Topic(_) => Scope::Topic,
        Resource::Broker(_) => Scope::Broker,
        Resource::Group(_) => Scope::Group,
    };
    for line in settings.filter_map(|(key, value)| review::without_effect(scope, key, value)) {
        output::eprint_line(&format!("warning: {line}"));
    }
}

/// Parses a setting, whose value may have a unit.
pub(super) fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_value(text)?;
    units::setting(&key, &value).map(|value| (key, value))
}

/// Parses `KEY=VALUE`. The value may be empty.
pub(super) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("\"{text}\" is not KEY=VALUE")),
    }
}
