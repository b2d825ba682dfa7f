//! `kafka-topics --describe`.

use std::collections::BTreeMap;

use ottla_client::admin::Reassignment;
use ottla_client::cluster::{Partition, Topic};
use ottla_client::{Error, Target, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeTopicPartitionsRequest;
use ottla_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptError, ScriptOutcome};
use crate::scripts::layout::{escape_control, joined, or};
use crate::scripts::{java, requests};

/// Flags that choose partitions, in the order of [`conditions`].
pub(super) const FILTERS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];

pub(super) async fn print(call: &ScriptCall, admin: &OsAdmin, topics: &[Topic]) -> ScriptOutcome {
    const DEFAULT_SOURCE: i8 = 5;
    let is_filtered = call.flags.any(&FILTERS);
    let only_overrides = call.flags.has("topics-with-overrides");
    let moves = match admin.list_reassignments().await {
        // A user may be allowed to describe topics without any right on the cluster, so continue without the reassignments.
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            BTreeMap::new()
        }
        other => other?,
    };
    let eligible = eligible_replicas(call, admin, topics).await?;
    for topic in topics {
        let key = |partition: &Partition| TopicPartition::new(&topic.name, partition.index);
        let mut settings = requests::settings(admin, requests::TOPIC, &topic.name).await?;
        let min_isr = settings.iter().find(|one| one.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|one| one.value.as_ref()?.parse().ok()).unwrap_or(1);
        java::hash_order(&mut settings, 16, |one| &one.name);
        settings.retain(|one| one.config_source != DEFAULT_SOURCE);
        if !(is_filtered || only_overrides && settings.is_empty()) {
            let pairs = settings
                .iter()
                .map(|one| format!("{}={}", one.name, one.value.as_deref().unwrap_or("null")));
            let factor =
                topic.partitions.first().map_or(0, |first| factor(first, moves.get(&key(first))));
            let count = topic.partitions.len();
            let pairs = escape_control(&joined(pairs, ","));
            say!(
                call,
                "Topic: {}\tTopicId: {}\tPartitionCount: {count}\tReplicationFactor: {factor}\tConfigs: {pairs}",
                topic.name,
                topic.id
            );
        }
        for partition in topic.partitions.iter().filter(|_| !only_overrides) {
            let moving = moves.get(&key(partition));
            let mut conditions = FILTERS.iter().zip(conditions(partition, moving, min_isr));
            if is_filtered && !conditions.any(|(flag, holds)| holds && call.flags.has(flag)) {
                continue;
            }
            let moving = moving.map(|one| {
                format!(
                    "\tAdding Replicas: {}\tRemoving Replicas: {}",
                    joined(&one.adding, ","),
                    joined(&one.removing, ",")
                )
            });
            say!(
                call,
                "\tTopic: {}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}{}\t{}",
                topic.name,
                partition.index,
                or(Some(partition.leader).filter(|id| *id >= 0), "none"),
                joined(&partition.replicas, ","),
                joined(&partition.isr, ","),
                moving.unwrap_or_default(),
                or(eligible.get(&key(partition)), "Elr: N/A\tLastKnownElr: N/A")
            );
        }
    }
    Ok(())
}

fn conditions(partition: &Partition, moving: Option<&Reassignment>, min_isr: usize) -> [bool; 4] {
    let in_sync = partition.isr.len();
    let is_offline = partition.leader < 0;
    [
        in_sync < factor(partition, moving),
        is_offline || in_sync < min_isr,
        in_sync == min_isr,
        is_offline,
    ]
}

/// Returns the partition's replication factor, without the replicas that a reassignment is still adding.
fn factor(partition: &Partition, moving: Option<&Reassignment>) -> usize {
    partition.replicas.iter().filter(|id| moving.is_none_or(|one| !one.adding.contains(id))).count()
}

/// Fetches the eligible leader replicas and the last known ones (KIP-966), which end each partition's line. Brokers before Kafka
/// 3.8 do not report them.
async fn eligible_replicas(
    call: &ScriptCall,
    admin: &OsAdmin,
    topics: &[Topic],
) -> ScriptOutcome<BTreeMap<TopicPartition, String>> {
    let limit = call.flags.get("partition-size-limit-per-response")?.unwrap_or(2000);
    let mut request = DescribeTopicPartitionsRequest {
        topics: topics
            .iter()
            .map(|topic| TopicRequest { name: topic.name.clone(), ..Default::default() })
            .collect(),
        response_partition_limit: limit.max(1),
        cursor: None,
        ..Default::default()
    };
    let mut found = BTreeMap::new();
    loop {
        let answer = match requests::ask(admin, Target::Any, &request, |_| Vec::new()).await {
            Err(ScriptError::Client(Error::Unsupported { .. })) => return Ok(found),
            other => other?,
        };
        let before = found.len();
        for topic in answer.topics {
            let name = topic.name.unwrap_or_default();
            for one in topic.partitions {
                let [now, last] = [one.eligible_leader_replicas, one.last_known_elr]
                    .map(|ids| joined(ids.unwrap_or_default(), ","));
                found.insert(
                    TopicPartition::new(&name, one.partition_index),
                    format!("Elr: {now}\tLastKnownElr: {last}"),
                );
            }
        }
        let Some(next) = answer.next_cursor.filter(|_| found.len() > before) else {
            return Ok(found);
        };
        request.cursor = Some(Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
            ..Default::default()
        });
    }
}
