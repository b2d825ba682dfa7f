//! Finds the values that the settings get which `--exact` resets, so that the plan can say whether that costs records.

use ottla_admin::CommandResult;
use ottla_client::Admin;
use ottla_client::admin::{ConfigEntry, ConfigSource, Resource};
use ottla_config::resolve::{Overrides, scoped_text};
use ottla_config::{Layers, Scope, Setting, keys};
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use ottla_trees::CollectTree;

use crate::cluster_state::ClusterState;
use crate::declaration::Declaration;
use crate::ownership::DeclaredResource;

/// Fills `state.defaults`. A default that the caller may not read stays missing.
pub(crate) async fn read(
    admin: &Admin<OsEnv>,
    declared: &Declaration,
    state: &mut ClusterState,
) -> CommandResult<()> {
    let topics = declared.topics.iter().flatten().filter_map(|(name, topic)| {
        Some(DeclaredResource::topic(name, topic, &state.topics.get(name)?.settings))
    });
    let queues = declared.queues.iter().filter_map(|(name, queue)| {
        Some(DeclaredResource::queue(name, queue, state.groups.get(name)?))
    });
    let mut defaults = std::collections::BTreeMap::new();
    for owner in Vec::from_iter(topics.chain(queues)) {
        for key in Vec::from_iter(owner.extra_keys()) {
            if !defaults.contains_key(key) {
                defaults.insert(key.clone(), find(admin, state, &owner.resource, key).await?);
            }
        }
    }
    state.defaults =
        defaults.into_iter().filter_map(|(key, value)| Some((key, value?))).collect_map();
    Ok(())
}

async fn find(
    admin: &Admin<OsEnv>,
    state: &ClusterState,
    resource: &Resource,
    key: &str,
) -> CommandResult<Option<String>> {
    let mut others = state.topics.values().map(|topic| &topic.settings);
    let inheriting = others.find(|other| !other.own.contains(key));
    if let Some(value) = inheriting.and_then(|other| other.values.get(key)) {
        return Ok(Some(value.clone()));
    }
    let scope = if matches!(resource, Resource::Topic(_)) { Scope::Topic } else { Scope::Group };
    let Some(def) = keys::find(scope, key) else { return Ok(None) };
    let entries = admin.describe_configs(resource).await?;
    let mut inherited = inherited_values(entries.iter().filter(|entry| entry.name == *key));
    // The synonyms of a topic's key may lack the brokers' keys in other units, such as `log.retention.hours`.
    if inherited.is_empty() && def.synonyms.len() > 1 {
        let broker = Resource::Broker(admin.client().cluster().brokers.keys().next().copied());
        let entries = match admin.describe_configs(&broker).await {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return Ok(None);
            }
            entries => entries?,
        };
        inherited = inherited_values(entries.iter());
    }
    Ok(scoped_text(scope, &Layers::new(inherited), &Overrides::new(), key))
}

/// The brokers' values among the synonyms. Those that win come last.
fn inherited_values<'a>(entries: impl DoubleEndedIterator<Item = &'a ConfigEntry>) -> Vec<Setting> {
    let synonyms = entries.flat_map(|entry| &entry.synonyms).rev();
    let of_brokers = synonyms
        .filter(|(.., source)| !matches!(source, ConfigSource::Topic | ConfigSource::Group));
    of_brokers
        .filter_map(|(name, value, _)| Some(Setting::flag(&**name, &**value.as_ref()?)))
        .collect()
}
