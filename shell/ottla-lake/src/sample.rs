//! Reads the newest records of a topic, to propose columns or to see which schemas are in use.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::copying::walk::offsets;
use ottla_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, Error, Isolation, OffsetSpec, TopicPartition,
};
use ottla_env::Env;
use ottla_iceberg::proposal::ValueSample;
use ottla_protocol::Str;
use ottla_schema::framing::{RecordPart, SchemaIdentifier, unframe};

/// # Errors
/// If the topic cannot be read, or a partition makes no progress.
pub async fn sample_values<E: Env>(client: &Client<E>, topic: &Str) -> Result<ValueSample, Error> {
    let mut sample = ValueSample::default();
    read_newest(client, topic, SAMPLED_OFFSETS, &mut |record| {
        record.value.iter().for_each(|value| sample.add(value))
    })
    .await?;
    Ok(sample)
}

/// The schemas that the newest values name.
pub(crate) async fn newest_identifiers<E: Env>(
    client: &Client<E>,
    topic: &Str,
) -> Result<BTreeSet<SchemaIdentifier>, Error> {
    let mut identifiers = BTreeSet::new();
    let mut add = |record: &ConsumedRecord| {
        let headers = record.headers.iter().map(|(key, value)| (key.as_bytes(), value.as_deref()));
        let framed =
            record.value.as_ref().and_then(|value| unframe(RecordPart::Value, value, headers));
        identifiers.extend(framed.map(|framed| framed.identifier));
    };
    read_newest(client, topic, CHECKED_OFFSETS, &mut add).await?;
    Ok(identifiers)
}

/// Takes an equal share of the offsets from the end of each partition.
async fn read_newest<E: Env>(
    client: &Client<E>,
    topic: &Str,
    offset_count: usize,
    take: &mut (dyn FnMut(&ConsumedRecord) + Send),
) -> Result<(), Error> {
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
    let share = offset_count.div_ceil(ends.len().max(1)).max(SHARE_MIN) as i64;
    for (partition, end) in &ends {
        consumer.seek(partition, (end - share).max(starts.get(partition).copied().unwrap_or(0)))?;
    }
    let mut deadline = client.env().now() + STALL_MAX;
    while let Some(unfinished) = ends.keys().next() {
        if client.env().now() > deadline {
            return Err(Error::Timeout {
                doing: format!("a read of {unfinished}"),
                after: STALL_MAX,
            });
        }
        for record in consumer.poll(POLL_WAIT).await? {
            take(&record);
            deadline = client.env().now() + STALL_MAX;
        }
        ends.retain(|partition, end| consumer.position(partition) < Some(*end));
        consumer.assign(ends.keys().cloned());
    }
    Ok(())
}

const SAMPLED_OFFSETS: usize = 10_000;
const CHECKED_OFFSETS: usize = 100;
/// The last offsets of a partition may be markers of transactions.
const SHARE_MIN: usize = 4;
const POLL_WAIT: Duration = Duration::from_millis(200);
const STALL_MAX: Duration = Duration::from_secs(30);
