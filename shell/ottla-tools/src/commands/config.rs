//! `ottla config get`, `set` and `unset`: the settings of a running cluster.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use ottla_client::Admin;
use ottla_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use ottla_config::UpdateMode;
use ottla_config::keys::find_broker;
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;
use serde_json::json;

use super::loss_guard::LossGuard;
use super::topic::{setting, warn_of_idle_settings};
use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, Subcommand)]
pub enum RunningConfigCommand {
    /// Show the values that a running cluster uses, and where they are set.
    Get {
        /// Keys to show. By default, all that do not have their default.
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
        /// Show all keys.
        #[arg(short, long, conflicts_with = "keys")]
        all: bool,
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
        #[command(flatten)]
        owner: SettingsOwner,
    },
    /// Change settings of a running cluster. The change outlasts restarts.
    Set {
        /// Times and sizes may have units: log.retention.ms=7d, message.max.bytes=8MiB.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = setting)]
        settings: Vec<(String, String)>,
        /// Only check whether it would work.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        guard: LossGuard,
        #[command(flatten)]
        owner: SettingsOwner,
    },
    /// Take back what `set` has changed.
    Unset {
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        /// Only check whether it would work.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        guard: LossGuard,
        #[command(flatten)]
        owner: SettingsOwner,
    },
}

/// Without a flag, the settings are those of all brokers.
#[derive(Debug, Args)]
pub struct SettingsOwner {
    /// The settings of one broker, and not those of all.
    #[arg(long, value_name = "ID", conflicts_with_all = ["topic", "group"])]
    broker: Option<i32>,
    /// The settings of a topic.
    #[arg(short, long, value_name = "NAME", conflicts_with = "group")]
    topic: Option<String>,
    /// The settings of a group.
    #[arg(short, long, value_name = "NAME")]
    group: Option<String>,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub fn run(command: &RunningConfigCommand) -> Exit {
    use RunningConfigCommand::{Get, Set, Unset};
    let (Get { owner, .. } | Set { owner, .. } | Unset { owner, .. }) = command;
    owner.connection.run(|client| async move {
        let admin = Admin::new(client);
        let resource = owner.resource(&admin).await?;
        match command {
            Get { keys, all, output, .. } => get(&admin, &resource, keys, *all, *output).await,
            Set { settings, dry_run, guard, .. } => {
                let changes = settings.iter().map(|(key, value)| (key, Some(value)));
                change(&admin, &resource, changes.collect(), *dry_run, guard).await
            }
            Unset { keys, dry_run, guard, .. } => {
                change(
                    &admin,
                    &resource,
                    keys.iter().map(|key| (key, None)).collect(),
                    *dry_run,
                    guard,
                )
                .await
            }
        }
    })
}

impl SettingsOwner {
    /// Returns the config resource that the flags name. It checks that the topic or broker exists, because requests about a missing
    /// one would be retried until they time out.
    async fn resource(&self, admin: &Admin<OsEnv>) -> CommandResult<Resource> {
        Ok(match (&self.topic, &self.group, self.broker) {
            (Some(topic), ..) => {
                Resource::Topic(admin.describe_topic(&Str::from(topic)).await?.name)
            }
            (_, Some(group), _) => Resource::Group(Str::from(group)),
            (.., Some(id)) if !admin.client().cluster().brokers.contains_key(&id) => {
                return Err(Failure::NotFound(format!(
                    "no broker {id} is running; see `ottla cluster status`"
                )));
            }
            (.., broker) => Resource::Broker(broker),
        })
    }
}

/// The settings in force, each with its broker if it has one. For the whole cluster, every running broker is asked:
/// their files may differ.
async fn effective_settings(
    admin: &Admin<OsEnv>,
    resource: &Resource,
) -> CommandResult<Vec<(Option<i32>, ConfigEntry)>> {
    let brokers = match resource {
        Resource::Broker(None) => {
            admin.client().cluster().brokers.keys().copied().map(Some).collect()
        }
        Resource::Broker(id) => vec![*id],
        _ => vec![None],
    };
    let mut found = Vec::new();
    for id in brokers {
        let asked = id.map_or_else(|| resource.clone(), |id| Resource::Broker(Some(id)));
        found.extend(admin.describe_configs(&asked).await?.into_iter().map(|entry| (id, entry)));
    }
    Ok(found)
}

async fn get(
    admin: &Admin<OsEnv>,
    resource: &Resource,
    keys: &[String],
    all: bool,
    format: Format,
) -> CommandResult {
    let entries = effective_settings(admin, resource).await?;
    if let Some(key) = keys.iter().find(|key| !entries.iter().any(|(_, one)| *one.name == ***key)) {
        return Err(unknown(key));
    }
    // Brokers that have the same value for a key share one row of the output.
    let mut rows: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for (broker, entry) in &entries {
        let is_wanted = match keys {
            [] => all || entry.source != ConfigSource::Default,
            _ => keys.iter().any(|key| **key == *entry.name),
        };
        if is_wanted {
            let row = (
                &*entry.name,
                entry.value.as_deref(),
                format!("{:?}", entry.source),
                entry.sensitive,
            );
            rows.entry(row).or_default().extend(broker);
        }
    }
    let columns = if matches!(resource, Resource::Broker(_)) { 4 } else { 3 };
    let mut table = table::table(&["KEY", "VALUE", "SOURCE", "BROKERS"][..columns]);
    let mut objects = Vec::new();
    for ((key, value, source, sensitive), brokers) in rows {
        let ids = Vec::from_iter(brokers.iter().map(i32::to_string)).join(",");
        let missing = if sensitive { "[hidden]" } else { "-" };
        table.add_row(&[key, value.unwrap_or(missing), &source, &ids][..columns]);
        objects.push(json!({ "key": key, "value": value, "source": source, "sensitive": sensitive, "brokers": brokers }));
    }
    output::print(&format.list(&table, objects));
    Ok(Exit::Done)
}

async fn change(
    admin: &Admin<OsEnv>,
    resource: &Resource,
    wanted: Vec<(&String, Option<&String>)>,
    dry_run: bool,
    guard: &LossGuard,
) -> CommandResult {
    // Brokers accept any unknown key in their own configuration, and the removal of any key. So a mistyped key would look like a
    // success.
    let doubtful = wanted.iter().filter(|(key, value)| match resource {
        Resource::Broker(_) => find_broker(key).is_none(),
        _ => value.is_none(),
    });
    for (key, _) in doubtful {
        if !effective_settings(admin, resource).await?.iter().any(|(_, one)| *one.name == ***key) {
            return Err(unknown(key));
        }
    }
    let changes = wanted.iter().map(|(key, value)| match value {
        Some(value) => ConfigChange::Set(Str::from(*key), Str::from(*value)),
        None => ConfigChange::Delete(Str::from(*key)),
    });
    let changes = Vec::from_iter(changes);
    if let Resource::Topic(topic) = resource {
        guard.check(admin, topic, &changes, None).await?;
    }
    if let Err(error) = admin.alter_configs(resource, &changes, dry_run).await {
        let is_of_brokers = matches!(resource, Resource::Broker(_));
        let is_rejected =
            matches!(error.code(), Some(ErrorCode::InvalidRequest | ErrorCode::InvalidConfig));
        return Err(match wanted.iter().find(|(key, _)| is_read_only(key)) {
            Some((key, _)) if is_of_brokers && is_rejected => Failure::Other(format!(
                "{key} cannot change while a node runs, so nothing was changed. Set it in the configuration of each node, and \
                 restart the nodes"
            )),
            _ => error.into(),
        });
    }
    warn_of_idle_settings(
        resource,
        wanted.iter().filter_map(|(key, value)| Some((*key, (*value)?))),
    );
    for (key, value) in &wanted {
        let could = if dry_run { "could be " } else { "" };
        output::print(&format!("{key} {could}{}\n", if value.is_some() { "set" } else { "unset" }));
    }
    if *resource == Resource::Broker(None) {
        let keys: BTreeSet<&str> = wanted.iter().map(|(key, _)| key.as_str()).collect_set();
        // The change has already been made. If a broker does not respond now, the user only misses a warning, so ignore the error.
        for (broker, ConfigEntry { name, source, .. }) in
            effective_settings(admin, resource).await.unwrap_or_default()
        {
            if let (Some(id), ConfigSource::DynamicBroker, true) =
                (broker, source, keys.contains(&*name))
            {
                output::eprint_line(&format!(
                    "warning: broker {id} keeps its own value; `ottla config unset {name} --broker {id}` removes it"
                ));
            }
        }
    }
    Ok(Exit::Done)
}

fn is_read_only(key: &str) -> bool {
    find_broker(key).is_some_and(|def| def.update == UpdateMode::ReadOnly)
}

fn unknown(key: &str) -> Failure {
    Failure::NotFound(format!(
        "there is no key {key:?}; `ottla config get --all` shows the keys. Those of a topic need --topic, and those \
         of a group --group"
    ))
}
