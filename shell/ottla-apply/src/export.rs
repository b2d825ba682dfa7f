//! Writes a cluster as a file for `ottla apply`.

use std::collections::BTreeMap;

use ottla_admin::registry::{RegistryClient, escaped};
use ottla_admin::{CommandResult, Failure};
use ottla_client::Admin;
use ottla_client::admin::AclBinding;
use ottla_client::copying::description::DescribedSettings;
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use ottla_protocol::acl::{AclOperation, AclPatternType, AclResourceType, WILDCARD};
use ottla_schema::CompatibilityLevel;

use crate::cluster_state::ClusterState;
use crate::own_format::{DEFAULT_ENTITY, RESOURCES};
use crate::schemas;
use crate::yaml::scalar;

/// The text of the file. It has schemas only if there is a `registry`. `warn` gets a line for each thing that the file lacks.
pub async fn export(
    admin: &Admin<OsEnv>,
    state: &ClusterState,
    registry: Option<&RegistryClient>,
    warn: fn(&str),
) -> CommandResult<String> {
    let mut text = of_state(state);
    if let Some(registry) = registry {
        let mut subjects = Vec::new();
        for name in registry.get::<Vec<String>>("/subjects?subjectPrefix=:*:").await? {
            subjects.push(subject(registry, &name, warn).await?);
        }
        text += &section("schemas", subjects.into_iter());
    }
    // A cluster does not list what the caller may not see. But it tells whether the caller may see a name that no ACL has.
    let probe = admin.describe_topic(&"-.any.topic.-".into()).await;
    if probe.is_err_and(|error| error.code() == Some(ErrorCode::TopicAuthorizationFailed)) {
        let gap = "this export has only the topics and schemas that its user may describe";
        warn(gap);
        text.insert_str(0, &format!("# Note: {gap}.\n"));
    }
    Ok(text)
}

pub(crate) fn of_state(state: &ClusterState) -> String {
    let topics = state.topics.values().map(|topic| {
        format!(
            "  {}:\n    partitions: {}\n    replicas: {}\n{}",
            scalar(&topic.name),
            topic.partitions,
            topic.replicas,
            config(&topic.settings)
        )
    });
    let groups = state.groups.iter().filter(|(_, settings)| !settings.own.is_empty());
    let quotas = state.quotas.iter().map(|(holder, limits)| {
        let parts = holder.iter().map(|(part, name)| {
            format!("{part}: {}\n    ", scalar(name.as_deref().unwrap_or(DEFAULT_ENTITY)))
        });
        let limits = limits.iter().map(|(key, limit)| format!("      {}: {limit}\n", scalar(key)));
        format!("  - {}limits:\n{}", String::from_iter(parts), String::from_iter(limits))
    });
    let mut operations = BTreeMap::<_, Vec<_>>::new();
    for acl in state.acls.iter().flatten() {
        let without_operation = AclBinding { operation: AclOperation::All, ..acl.clone() };
        operations
            .entry((&acl.principal, without_operation))
            .or_default()
            .push(word(acl.operation.name()));
    }
    [
        section("topics", topics),
        section(
            "queues",
            groups.map(|(name, settings)| format!("  {}:\n{}", scalar(name), config(settings))),
        ),
        section("users", users(state)),
        section("acls", operations.iter().map(|((_, acl), operations)| acl_line(acl, operations))),
        section("quotas", quotas),
    ]
    .concat()
}

/// Each holder of a right is declared, so that `--exact` revokes the right once its line is removed.
fn users(state: &ClusterState) -> impl Iterator<Item = String> {
    let mut kinds = BTreeMap::new();
    for acl in state.acls.iter().flatten() {
        match acl.principal.split_once(':') {
            Some(("User", name)) if !name.is_empty() => _ = kinds.insert(name, "type: external"),
            Some(("Group", name)) if !name.is_empty() => {
                _ = kinds.insert(&*acl.principal, "type: group")
            }
            _ => {}
        }
    }
    let with_quota = state.quotas.keys().filter_map(|holder| holder.get("user")?.as_deref());
    kinds.extend(with_quota.map(|name| (name, "type: external")));
    // YAML would read this key as a merge.
    kinds.remove("<<");
    kinds.extend(state.users.keys().map(|name| (&**name, "")));
    kinds.into_iter().map(|(name, kind)| format!("  {}: {{{kind}}}\n", scalar(name)))
}

fn section(name: &str, entries: impl Iterator<Item = String>) -> String {
    let entries = String::from_iter(entries);
    if entries.is_empty() { entries } else { format!("{name}:\n{entries}") }
}

/// Throttled replicas belong to a move that is running, and not to the topic.
fn config(settings: &DescribedSettings) -> String {
    let own = settings
        .values
        .iter()
        .filter(|(key, _)| settings.own.contains(*key) && !key.ends_with(".throttled.replicas"));
    section(
        "    config",
        own.map(|(key, value)| format!("      {}: {}\n", scalar(key), scalar(value))),
    )
}

fn acl_line(acl: &AclBinding, operations: &[String]) -> String {
    let mut fields = vec![match acl.principal.strip_prefix("User:") {
        Some(name) if !name.is_empty() && !name.starts_with("User:") => {
            format!("user: {}", scalar(name))
        }
        _ => format!("principal: {}", scalar(&acl.principal)),
    }];
    fields.push(format!("{}: [{}]", word(acl.permission.name()), operations.join(", ")));
    let name = if acl.resource_type == AclResourceType::Cluster {
        "true".to_owned()
    } else {
        scalar(&acl.name)
    };
    fields.extend(
        RESOURCES
            .iter()
            .filter(|(_, kind)| *kind == acl.resource_type)
            .map(|(field, _)| format!("{field}: {name}")),
    );
    fields.extend(
        (acl.pattern_type == AclPatternType::Prefixed).then(|| "prefixed: true".to_owned()),
    );
    fields.extend((acl.host != WILDCARD).then(|| format!("host: {}", scalar(&acl.host))));
    format!("  - {{{}}}\n", fields.join(", "))
}

async fn subject(registry: &RegistryClient, name: &str, warn: fn(&str)) -> CommandResult<String> {
    let level = registry.subject_level(name, None).await?;
    let level = level
        .as_str()
        .and_then(CompatibilityLevel::from_name)
        .unwrap_or(CompatibilityLevel::Backward);
    let own = schemas::own_settings(registry, name).await?;
    for key in own
        .as_object()
        .into_iter()
        .flat_map(|all| all.keys())
        .filter(|key| *key != "compatibilityLevel")
    {
        warn(&format!("the export lacks the setting {key:?} of the subject {name:?}"));
    }
    let mut names_level =
        level != CompatibilityLevel::Backward || own["compatibilityLevel"].is_string();
    let mut text = String::new();
    let mut earlier = Vec::new();
    for number in versions(registry, name).await? {
        let version = registry.version(name, Some(number)).await?;
        text += &format!(
            "      - type: {}\n        schema: {}\n",
            word(version.type_name()),
            scalar(&version.schema)
        );
        for (field, json) in [("metadata", &version.metadata), ("rule-set", &version.rule_set)] {
            text.extend(
                json.as_ref()
                    .map(|json| format!("        {field}: {}\n", scalar(&json.to_string()))),
            );
        }
        // The level may have been another when this version came, or a version in between has been deleted.
        let parsed = registry.parsed(&version).await?;
        let newest_first =
            Vec::from_iter(earlier.iter().rev().map(|(number, schema)| (*number, schema)));
        if !level.check(&parsed, &newest_first).is_empty() {
            text += "        force: true\n";
            names_level = true;
        }
        earlier.push((number, parsed));
        let mut references = Vec::new();
        for one in &version.references {
            let listed = versions(registry, &one.subject).await?;
            let index =
                listed.iter().position(|number| *number == one.version).ok_or_else(|| {
                    Failure::Other(format!(
                        "{name:?} refers to a deleted version of {:?}",
                        one.subject
                    ))
                })?;
            references.push(format!(
                "          {}: {}\n",
                scalar(&one.name),
                scalar(&schemas::position(&one.subject, index))
            ));
        }
        text += &section("        references", references.into_iter());
    }
    let level = if names_level {
        format!("    compatibility: {}\n", scalar(level.name()))
    } else {
        String::new()
    };
    Ok(format!("  {}:\n{level}    versions:\n{text}", scalar(name)))
}

async fn versions(registry: &RegistryClient, subject: &str) -> CommandResult<Vec<i32>> {
    registry.get(&format!("/subjects/{}/versions", escaped(subject))).await
}

fn word(constant: &str) -> String {
    constant.to_ascii_lowercase().replace('_', "-")
}
