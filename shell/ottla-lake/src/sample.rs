//! Reads the newest values of a topic, from which columns are proposed.

use std::time::Duration;

use ottla_client::copying::walk::offsets;
use ottla_client::{
    Client, Consumer, ConsumerOptions, Error, Isolation, OffsetSpec, TopicPartition,
};
use ottla_env::Env;
use ottla_iceberg::proposal::ValueSample;
use ottla_protocol::Str;

/// Takes an equal share of offsets from the end of each partition.
///
/// # Errors
/// If the topic cannot be read, or a partition makes no progress.
pub async fn sample_values<E: Env>(client: &Client<E>, topic: &Str) -> Result<ValueSample, Error> {
    let cluster = client.topics(std::slice::from_ref(topic), false).await?;
    let count = cluster.topic(topic).map_or(0, |known| known.partitions.len());
    let partitions =
        Vec::from_iter((0..count).map(|index| TopicPartition::new(topic.clone(), index as i32)));
    let isolation = Isolation::ReadCommitted;
    let starts = offsets(client, &partitions, OffsetSpec::Earliest, isolation).await?;
    let mut ends = offsets(client, &partitions, OffsetSpec::Latest, isolation).await?;
    ends.retain(|partition, end| starts.get(partition) < Some(end));
    let options =
        ConsumerOptions { isolation, reset: Some(OffsetSpec::Earliest), ..Default::default() };
    let mut consumer = Consumer::new(client.clone(), options);
    consumer.assign(ends.keys().cloned());
    let share = SAMPLED_OFFSETS.div_ceil(ends.len().max(1)) as i64;
    for (partition, end) in &ends {
        consumer.seek(partition, (end - share).max(starts.get(partition).copied().unwrap_or(0)))?;
    }
    let mut sample = ValueSample::default();
    let mut deadline = client.env().now() + STALL_MAX;
    while let Some(unfinished) = ends.keys().next() {
        if client.env().now() > deadline {
            return Err(Error::Timeout {
                doing: format!("a read of {unfinished}"),
                after: STALL_MAX,
            });
        }
        for record in consumer.poll(POLL_WAIT).await? {
            record.value.iter().for_each(|value| sample.add(value));
            deadline = client.env().now() + STALL_MAX;
        }
        ends.retain(|partition, end| consumer.position(partition) < Some(*end));
        consumer.assign(ends.keys().cloned());
    }
    Ok(sample)
}

const SAMPLED_OFFSETS: usize = 10_000;
const POLL_WAIT: Duration = Duration::from_millis(200);
const STALL_MAX: Duration = Duration::from_secs(30);
