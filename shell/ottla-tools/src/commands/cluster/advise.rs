//! `ottla cluster advise`: lists the parts of a cluster that would not survive one failure, and its open listeners.

use std::collections::BTreeMap;

use ottla_client::Admin;
use ottla_client::admin::{AclFilter, ClusterStatus, ConfigEntry, ConfigSource, Resource};
use ottla_client::client::Target;
use ottla_config::{Layers, Setting, overridden_settings};
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_trees::CollectTree;
use serde_json::json;

use super::{CommandResult, Format, facts};
use crate::exit::Exit;
use crate::output;

mod rules;

use rules::{AdvisedNode, SetupRisk};

pub(super) async fn advise(admin: &Admin<OsEnv>, format: Format) -> CommandResult {
    let status = admin.cluster_status().await?;
    let risks = risks(admin, &status).await?;
    let listed =
        risks.iter().map(|one| json!({ "risk": one.risk, "of": one.places, "cure": one.fix }));
    let up = facts::responsive_brokers(&status);
    let mut unknown = Vec::new();
    let brokers = status.nodes.iter().filter(|node| node.broker.is_some());
    unknown.extend(
        brokers.filter(|node| !up.contains(&node.id)).map(|node| format!("node {}", node.id)),
    );
    unknown.extend(status.quorum.is_none().then(|| "the metadata quorum".to_owned()));
    let json = json!({ "advice": Vec::from_iter(listed), "unknown": unknown });
    output::print(&match format {
        Format::Text if risks.is_empty() && unknown.is_empty() => {
            "no advice: the cluster survives the failure of any one node\n".to_owned()
        }
        Format::Text => risks.iter().map(text).collect(),
        Format::Json => format!("{json:#}\n"),
        Format::Jsonl => format!("{json}\n"),
    });
    if unknown.is_empty() {
        return Ok(Exit::Done);
    }
    output::eprint_line(&format!(
        "error: the list may be incomplete: no answer from {}",
        unknown.join(", ")
    ));
    Ok(Exit::Failed)
}

/// The risks, the worst first.
pub(super) async fn risks(
    admin: &Admin<OsEnv>,
    status: &ClusterStatus,
) -> CommandResult<Vec<SetupRisk>> {
    let up = facts::responsive_brokers(status);
    let topics = facts::topics(admin, &up, |_| true).await?;
    let has_own_controllers =
        status.nodes.iter().any(|node| node.is_voter && node.broker.is_none());
    let replicas = if has_own_controllers { default_replicas(admin).await? } else { None };
    let mut nodes = BTreeMap::new();
    for node in &status.nodes {
        let mut settings = None;
        let mut overridden = Vec::new();
        let mut sets_one_replica = false;
        if up.contains(&node.id) {
            let entries = admin.describe_configs(&Resource::Broker(Some(node.id))).await?;
            let own = layers_of(&entries);
            overridden = overridden_settings(&own, node.id);
            sets_one_replica = own.set_value("default.replication.factor") == Some("1");
            let set = entries
                .into_iter()
                .filter_map(|entry| Some(Setting::flag(&*entry.name, &*entry.value?)));
            settings = Some(Layers::new(set));
        }
        let rack = node.rack.clone();
        let address = node.address.clone();
        let is_broker = node.broker.is_some();
        let is_voter = node.is_voter;
        nodes.insert(
            node.id,
            AdvisedNode {
                is_broker,
                is_voter,
                rack,
                address,
                settings,
                overridden,
                has_one_replica: replicas.map(|replicas| replicas == 1 || sets_one_replica),
            },
        );
    }
    let acls = match admin.list_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        listed => listed?,
    };
    let mut risks = rules::risks(&nodes, &topics);
    risks.extend(rules::of_groups(&nodes, &acls));
    Ok(risks)
}

/// Brokers do not show the settings of a controller, but it tells its default when it validates a topic. `None` if it refuses that.
async fn default_replicas(admin: &Admin<OsEnv>) -> CommandResult<Option<i16>> {
    let topic = CreatableTopic {
        name: "-any-new-topic-".into(),
        num_partitions: 1,
        replication_factor: -1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 5000,
        validate_only: true,
        ..Default::default()
    };
    let answer = admin.client().retry(Target::Controller, &request, |_| Ok(())).await?;
    Ok(answer
        .topics
        .iter()
        .find(|topic| topic.error_code == 0 && topic.replication_factor > 0)
        .map(|topic| topic.replication_factor))
}

/// A broker's own settings and the stored ones, as far as it shows their values.
fn layers_of(entries: &[ConfigEntry]) -> Layers {
    let from = |wanted: ConfigSource| {
        let synonyms = entries.iter().flat_map(|entry| &entry.synonyms);
        let found = synonyms.filter(move |(.., source)| *source == wanted);
        found.filter_map(|(key, value, _)| Some((key.to_string(), value.as_ref()?.to_string())))
    };
    let own = from(ConfigSource::StaticBroker).map(|(key, value)| Setting::flag(key, value));
    Layers::new(own).with_dynamic(
        from(ConfigSource::DynamicBroker).collect_map(),
        from(ConfigSource::DynamicDefaultBroker).collect_map(),
    )
}

fn text(one: &SetupRisk) -> String {
    format!("{}: {}\n  {}\n", one.risk, output::escape_control(&facts::named(&one.places)), one.fix)
}
