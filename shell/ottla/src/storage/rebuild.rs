//! `ottla storage rebuild`: creates the metadata of a single-node cluster from the partition directories of a broker that ran with
//! ZooKeeper. An interrupted run can be repeated, because the first data directory gets its new identity last.

use ottla_broker::storage::write_rebuilt_snapshot;
use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_log::data_dir::{random_id, write_identity};
use ottla_log::kafka_dir::meta_properties::MetaProperties;
use ottla_log::migration::{FolderTopic, ZooKeeperBroker};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::ELIGIBLE_LEADER_REPLICAS;
use ottla_protocol::messages::{ConfigRecord, PartitionRecord, ProducerIdsRecord, TopicRecord};
use ottla_protocol::{Str, Uuid};
use ottla_tools::output;

use super::features;
use crate::logging;

/// The end offset of the snapshot. A snapshot at offset 0 would be a bootstrap checkpoint, which only holds a controller's first
/// records.
const METADATA_START: i64 = 1;
/// The next producer id of the rebuilt cluster. It is far above all ids from ZooKeeper, which counts from 0, because a reused id
/// could make new records look like duplicates.
const NEXT_PRODUCER_ID: i64 = 1 << 48;
/// The leader epoch is raised by this much. Clients may know epochs that no record has, and would ignore a leader with an older
/// one.
const EPOCHS_SKIPPED: i32 = 1000;
const COORDINATOR_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
/// The config resource type of a topic.
const TOPIC_RESOURCE: i8 = 2;

pub(super) fn run(env: &OsEnv, config: &BrokerConfig) -> Result<(), String> {
    logging::start();
    if config.has_peers() || !config.is_controller() || !config.is_broker() {
        return Err("Only a cluster of one broker can be rebuilt. Migrate a larger one to KRaft with Kafka 3.9.".into());
    }
    let paths = super::directories(config);
    let node_id = config.node_id;
    let mut broker =
        ZooKeeperBroker::read(env.disk(), &paths).map_err(|error| error.to_string())?;
    let directories: Vec<Uuid> = paths.iter().map(|_| random_id(env)).collect();
    let (_, level) = features::release(&config.ottla.metadata_version)?;
    // Turn eligible leader replicas off, because that feature needs a setting that only a running controller adds.
    let mut records = features::records(level, &[format!("{ELIGIBLE_LEADER_REPLICAS}=0")], false)?;
    let ids = ProducerIdsRecord {
        broker_id: node_id,
        next_producer_id: NEXT_PRODUCER_ID,
        ..Default::default()
    };
    records.push(ids.into());
    let mut report = String::new();
    for (name, topic) in &mut broker.topics {
        topic.id.get_or_insert_with(|| random_id(env));
        records.extend(topic_records(name, topic, node_id, &directories));
        let hint = if topic.was_compacted { ", was compacted" } else { "" };
        report.push_str(&format!(
            "  {}: partitions={}{hint}\n",
            name.escape_debug(),
            topic.partitions.len()
        ));
    }
    broker.prepare(METADATA_START).map_err(|error| error.to_string())?;
    write_rebuilt_snapshot(env, config, METADATA_START, &records)
        .map_err(|error| format!("cannot write to {}: {error}", config.data_dir))?;
    let cluster_id = broker.cluster_id.clone().unwrap_or_else(|| random_id(env).to_string());
    for (path, id) in paths.iter().zip(directories).rev() {
        let identity =
            MetaProperties { cluster_id: cluster_id.clone(), node_id, directory_id: Some(id) };
        write_identity(env, path, &identity).map_err(|error| error.to_string())?;
    }
    output::print(&format!(
        "Rebuilt cluster {cluster_id} as node {node_id}:\n{report}The settings of topics, ACLs, users and quotas were in \
         ZooKeeper: set them again. Until then, your topics keep all records (retention.ms=-1, retention.bytes=-1).\n"
    ));
    Ok(())
}

/// The topic, its partitions and its settings. The broker becomes their leader when it registers.
fn topic_records(
    name: &str,
    topic: &FolderTopic,
    node_id: i32,
    directories: &[Uuid],
) -> Vec<MetadataRecord> {
    // The default retention could delete records that the topic's own settings kept.
    let settings: &[(&str, &str)] = match COORDINATOR_TOPICS.contains(&name) {
        true => &[("cleanup.policy", "compact"), ("segment.bytes", "104857600")],
        false => &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")],
    };
    let name = Str::copy_from(name);
    let topic_id = topic.id.unwrap_or(Uuid::ZERO);
    let partitions = topic.partitions.iter().map(|(partition_id, directory)| PartitionRecord {
        partition_id: *partition_id,
        topic_id,
        replicas: vec![node_id],
        isr: vec![node_id],
        leader: -1,
        leader_epoch: topic.leader_epoch.saturating_add(EPOCHS_SKIPPED),
        partition_epoch: 0,
        directories: vec![directories[*directory]],
        ..Default::default()
    });
    let settings = settings.iter().map(|(key, value)| ConfigRecord {
        resource_type: TOPIC_RESOURCE,
        resource_name: name.clone(),
        name: Str::copy_from(key),
        value: Some(Str::copy_from(value)),
        ..Default::default()
    });
    let mut records =
        vec![TopicRecord { name: name.clone(), topic_id, ..Default::default() }.into()];
    records.extend(partitions.map(MetadataRecord::from));
    records.extend(settings.map(MetadataRecord::from));
    records
}
