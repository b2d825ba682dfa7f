//! Writes records during a run, and checks at its end that each acknowledged one is at its offset.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{
    Client, Consumer, ConsumerOptions, OffsetSpec, Producer, ProducerOptions, ProducerRecord,
    TopicPartition,
};
use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};

/// The name, the partitions and the replication factor of each topic.
pub(super) const TOPICS: [(&str, i32, i16); 2] = [("three", 7, 3), ("two", 5, 2)];
const READ_LIMIT: Duration = Duration::from_secs(30);

/// Values by partition and offset.
pub(super) type AcknowledgedValues = BTreeMap<(TopicPartition, i64), Bytes>;

/// Produces until `is_over`. The first partitions get the largest records.
pub(super) async fn write(
    client: Client<SimEnv>,
    mut random: Random,
    is_over: &Cell<bool>,
) -> Result<AcknowledgedValues, String> {
    let env = client.env().clone();
    let options = ProducerOptions {
        delivery_timeout: Duration::from_secs(120),
        ..ProducerOptions::default()
    };
    let producer = Producer::new(client, options).map_err(|error| error.to_string())?;
    let mut sent = Vec::new();
    while !is_over.get() {
        let (topic, partitions, _) = TOPICS[random.index(TOPICS.len())];
        let partition = random.below(partitions as u64) as i32;
        let padding = "x".repeat(random.index(40_000 >> partition));
        let value = Bytes::from(format!("{} {padding}", sent.len()));
        let record = ProducerRecord {
            partition: Some(partition),
            ..ProducerRecord::new(topic, value.clone())
        };
        let delivery =
            producer.send(record).await.map_err(|error| format!("a send failed: {error}"))?;
        sent.push((TopicPartition::new(topic, partition), value, delivery));
        env.sleep(Duration::from_millis(random.below(150))).await;
    }
    let mut acknowledged = AcknowledgedValues::new();
    for (partition, value, delivery) in sent {
        let failed = |error| format!("{partition} took no record for two minutes: {error}");
        let offset = delivery.timed().await.map_err(failed)?.0.offset;
        if acknowledged.insert((partition.clone(), offset), value).is_some() {
            return Err(format!("two records were acknowledged at offset {offset} of {partition}"));
        }
    }
    Ok(acknowledged)
}

/// Reads all partitions. They must have exactly the acknowledged records. Returns their number.
pub(super) async fn read_back(
    client: Client<SimEnv>,
    acknowledged: &AcknowledgedValues,
) -> Result<usize, String> {
    let env = client.env().clone();
    let mut missing = acknowledged.clone();
    let options =
        ConsumerOptions { reset: Some(OffsetSpec::Earliest), ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(client, options);
    let of_topic =
        |(topic, count, _)| (0..count).map(move |index| TopicPartition::new(topic, index));
    consumer.assign(TOPICS.into_iter().flat_map(of_topic));
    let deadline = env.now() + READ_LIMIT;
    while let Some(((partition, offset), _)) = missing.first_key_value() {
        if env.now() > deadline {
            return Err(format!(
                "{} records are lost, first offset {offset} of {partition}",
                missing.len()
            ));
        }
        let polled = consumer.poll(Duration::from_millis(300)).await;
        for record in polled.map_err(|error| format!("reading back: {error}"))? {
            let place = (TopicPartition::new(record.topic, record.partition), record.offset);
            if missing.remove(&place) != record.value {
                return Err(format!("offset {} of {} has another record", place.1, place.0));
            }
        }
    }
    Ok(acknowledged.len())
}
