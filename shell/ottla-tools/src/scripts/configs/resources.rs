//! Settings of topics, brokers, loggers, groups and subscriptions to client metrics.

use std::collections::BTreeSet;

use ottla_client::Target;
use ottla_protocol::Str;
use ottla_protocol::messages::ListConfigResourcesRequest;
use ottla_trees::{CollectTree, IndirectSort};

use super::{EntityChoice, KeyChanges};
use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::layout::{escape_control, joined};
use crate::scripts::requests;

pub(super) struct ConfiguredKind {
    name: &'static str,
    code: i8,
    /// The config source of a setting that is set on one resource of this kind, as an index into [`SOURCES`].
    source: i8,
}

/// Returns the kind of resource for an entity type, or `None` for the entity types that have quotas instead of settings.
pub(super) fn of(name: &'static str) -> Option<ConfiguredKind> {
    let (code, source) = match name {
        "topic" => (requests::TOPIC, 1),
        "broker" => (requests::BROKER, 2),
        "broker-logger" => (8, 6),
        "client-metric" => (16, 7),
        "group" => (32, 8),
        _ => return None,
    };
    Some(ConfiguredKind { name, code, source })
}

impl ConfiguredKind {
    /// An empty name means the default of all brokers.
    pub(super) async fn alter(
        &self,
        call: &ScriptCall,
        admin: &OsAdmin,
        name: &str,
        changes: &KeyChanges<'_>,
    ) -> ScriptOutcome {
        requests::change_settings(&self.owner(call, admin, name).await?, self.code, name, changes)
            .await
    }

    pub(super) async fn describe(
        &self,
        call: &ScriptCall,
        admin: &OsAdmin,
        choice: EntityChoice<'_>,
    ) -> ScriptOutcome {
        const BROKER_DEFAULT: i8 = 3;
        let kind = self.name;
        let shows_all = call.flags.has("all");
        let names = match choice {
            EntityChoice::All => self.names(call, admin).await?,
            EntityChoice::Default => vec![String::new()],
            EntityChoice::Named(name) => {
                // Ignore a failure to list the resources, because a user may be allowed to read one resource but not to list all of
                // them.
                if !shows_all
                    && self
                        .names(call, admin)
                        .await
                        .is_ok_and(|all| !all.iter().any(|one| one == name))
                {
                    say!(
                        call,
                        "The {kind} '{name}' doesn't exist and doesn't have dynamic config."
                    );
                    return Ok(());
                }
                vec![name.to_owned()]
            }
        };
        for name in names {
            match name.as_str() {
                "" => say!(call, "Default configs for {kind}s in the cluster are:"),
                name => say!(
                    call,
                    "{} configs for {kind} {} are:",
                    if shows_all { "All" } else { "Dynamic" },
                    escape_control(name)
                ),
            }
            let source = if name.is_empty() { BROKER_DEFAULT } else { self.source };
            let mut settings =
                requests::settings(&self.owner(call, admin, &name).await?, self.code, &name)
                    .await?;
            settings.indirect_sort_by(|a, b| a.name.cmp(&b.name));
            for one in settings.iter().filter(|one| shows_all || one.config_source == source) {
                let pair = |key: &str, value: &Option<Str>| {
                    escape_control(&format!("{key}={}", value.as_deref().unwrap_or("null")))
                };
                let synonyms = one.synonyms.iter().map(|synonym| {
                    let source = SOURCES.get(synonym.source as usize).unwrap_or(&SOURCES[0]);
                    format!("{source}:{}", pair(&synonym.name, &synonym.value))
                });
                say!(
                    call,
                    "  {} sensitive={} synonyms={{{}}}",
                    pair(&one.name, &one.value),
                    one.is_sensitive,
                    joined(synonyms, ", ")
                );
            }
        }
        Ok(())
    }

    /// Returns the admin client to ask about a resource. Only a node itself knows its own settings and loggers.
    async fn owner(
        &self,
        call: &ScriptCall,
        admin: &OsAdmin,
        name: &str,
    ) -> ScriptOutcome<OsAdmin> {
        // The active controller keeps the settings of all nodes.
        let is_central = self.name == "broker"
            && call.flags.has("bootstrap-controller")
            && call.flags.has("alter");
        match name.parse() {
            Ok(id) if self.name.starts_with("broker") && !is_central => call.node(admin, id).await,
            _ => Ok(OsAdmin::new(admin.client().clone())),
        }
    }

    async fn names(&self, call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome<Vec<String>> {
        if self.name.starts_with("broker") {
            let ids =
                call.nodes(admin).await?.brokers.into_iter().map(|node| node.broker_id.to_string());
            return Ok(ids.chain([String::new()]).collect());
        }
        if self.name == "topic" {
            return Ok(admin.list_topics().await?.topics.keys().map(Str::to_string).collect());
        }
        let request =
            ListConfigResourcesRequest { resource_types: vec![self.code], ..Default::default() };
        let answer =
            requests::ask(admin, Target::Any, &request, |answer| vec![(answer.error_code, None)])
                .await?;
        let mut names: BTreeSet<Str> =
            answer.config_resources.into_iter().map(|one| one.resource_name).collect_set();
        if self.name == "group" {
            names.extend(admin.list_groups().await?.into_iter().map(|one| one.group));
        }
        Ok(names.into_iter().map(String::from).collect())
    }
}

/// Names of the sources of a setting, by their codes.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];
