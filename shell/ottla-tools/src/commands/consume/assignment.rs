//! The partitions that a command reads, and whether its consumer has reached their ends.

use std::collections::BTreeMap;

use ottla_client::{Client, Consumer, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_protocol::Str;

use crate::commands::{CommandResult, Failure};

/// The given partitions of each topic, or all partitions if none are given.
pub(in crate::commands) fn partitions(
    client: &Client<OsEnv>,
    topics: &[Str],
    asked: &[i32],
) -> CommandResult<Vec<TopicPartition>> {
    let cluster = client.cluster();
    let mut found = Vec::new();
    for name in topics {
        let Some(topic) = cluster.topic(name) else { continue };
        let wanted = topic.partitions.iter().map(|partition| partition.index);
        let wanted: Vec<i32> = if asked.is_empty() { wanted.collect() } else { asked.to_vec() };
        for index in wanted {
            if topic.partition(index).is_none() {
                let count = topic.partitions.len();
                let text =
                    format!("{name} has no partition {index}: it has {count}, counted from 0");
                return Err(Failure::Input(text));
            }
            found.push(TopicPartition::new(name.clone(), index));
        }
    }
    Ok(found)
}

/// Whether every assigned partition was read to its end.
pub(in crate::commands) fn is_at_end(
    consumer: &Consumer<OsEnv>,
    ends: &BTreeMap<TopicPartition, i64>,
) -> bool {
    let mut assigned = consumer.assignment().peekable();
    let nothing_yet = assigned.peek().is_none();
    let reached = |partition: &TopicPartition| {
        let end = ends.get(partition).copied().unwrap_or(0);
        consumer.position(partition).is_some_and(|position| position >= end)
    };
    // A member without partitions is done as soon as it has joined.
    if nothing_yet { consumer.membership().1 >= 0 } else { assigned.all(reached) }
}
