//! Writes dead letters. When a share group gives up on a record, a dead letter for it goes to the group's dead-letter topic. Kafka
//! archives the record anyway after five failed writes. Here the record waits until its dead letter is written.
//!
//! A *queue* is what Kafka calls a share-partition: the delivery state of one partition for one share group.

use std::time::Duration;

use ottla_client::admin::queue_setup::{dead_letter_replication_factor, dead_letter_topic_configs};
use ottla_env::Env;
use ottla_metadata::controller::NewInternalTopic;
use ottla_plant::{Plant, planted};
use ottla_protocol::Str;
use ottla_queue::{DeadLetterBatch, DeadRange, LogReading};

use super::QueueDriver;
use super::led::LedQueue;
use super::read::QueueRead;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Limit for a batch of dead letters, and for the batches that are read for it. Only a single dead letter may be larger.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// Writes the dead letters for as many offsets at the front of `dead` as fit into one batch, and retries until that succeeds.
/// Returns `dead`, and the number of offsets that are done.
pub(super) async fn write_with_retries<E: Env>(
    driver: &QueueDriver<E>,
    queue: &LedQueue<E>,
    dead: Vec<DeadRange>,
) -> (Vec<DeadRange>, u64) {
    loop {
        let written = write(driver, queue, &dead).await;
        queue.with_state(|state| state.dead_letter_fault = written.clone().err());
        let error = match written {
            Ok(count) => return (dead, count),
            Err(_) if planted(Plant::ShareDeadLetterDropped) => return (dead, u64::MAX),
            Err(error) => error,
        };
        driver.dead_letter_failures.add(1);
        if driver.warnings.is_over(&driver.env) {
            tracing::warn!(
                group = %queue.key.group,
                partition = %queue.partition.log.id(),
                topic = queue.settings().dead_letter_topic,
                error,
                "cannot write a dead letter; the node tries again, and the partition may stall until then",
            );
        }
        driver.env.sleep(RETRY_PAUSE).await;
    }
}

async fn write<E: Env>(
    driver: &QueueDriver<E>,
    queue: &LedQueue<E>,
    dead: &[DeadRange],
) -> Result<u64, String> {
    let settings = queue.settings();
    if !settings.rules.has_dead_letters {
        // The group has turned dead letters off, so report all offsets as done.
        return Ok(u64::MAX);
    }
    let name = Str::from(&settings.dead_letter_topic);
    let (partitions, message_bytes_max) = target(driver, &name, queue).await?;
    // A dead letter without a copy does not wait for a record that cannot be read. It lacks the fingerprint then.
    let originals = match originals(queue, dead).await {
        Err(_) if !settings.copies_records => None,
        read => read?,
    };
    let form = DeadLetterBatch {
        group: queue.key.group.to_string(),
        topic: queue.partition.topic().to_string(),
        partition: queue.key.partition,
        timestamp: driver.env.wall_ms(),
        copies_records: settings.copies_records,
        keeps_headers: settings.keeps_headers,
        log_start: queue.partition.log.offsets().log_start_offset,
        max_bytes: message_bytes_max.min(BATCH_BYTES_MAX),
    };
    let dead = dead.to_vec();
    let build = move || match form.build(&dead, originals.as_ref()) {
        Err(_) | Ok((_, 0)) if !form.copies_records => form.build(&dead, None),
        built => built,
    };
    let built = driver.env.run_blocking(build).await;
    let (batch, count) = built.map_err(|_| "the node stops")?.map_err(|error| error.to_string())?;
    if count == 0 {
        return Err("the log does not return the record".into());
    }
    if batch.len() > message_bytes_max {
        return Err(format!(
            "a letter has {} bytes: raise the topic's max.message.bytes",
            batch.len()
        ));
    }
    driver.producer.produce(name, queue.key.partition % partitions, batch).await?;
    Ok(count as u64)
}

/// Checks the dead-letter topic, and returns its number of partitions and its batch size limit. The node provides it to a group
/// that asks for that, so that a worker needs no right on it. The group cannot choose just any topic that way, only a usual name.
async fn target<E: Env>(
    driver: &QueueDriver<E>,
    name: &Str,
    queue: &LedQueue<E>,
) -> Result<(i32, usize), String> {
    let config = driver.config.get();
    let prefix = &config.share.dead_letter_topic_prefix;
    if !name.starts_with(prefix) {
        return Err(format!("the topic's name must begin with {prefix}"));
    }
    let image = driver.metadata.image();
    let source_name = queue.settings().provides_topic.then(|| &name[prefix.len()..]);
    let is_usual = source_name.is_some_and(|source| image.topics.contains(source));
    if (is_usual || config.share.dead_letter_auto_create) && !image.topics.contains(name) {
        let source = queue.partition.log.config();
        let usual_bytes_max = config.topic_config(&Default::default()).max_message_bytes;
        let bytes_max = i64::from(source.max_message_bytes).max(usual_bytes_max.into());
        let retention_ms = source.cleanup_policy.delete.then_some(source.retention_ms);
        let state = image.topics.partition(queue.key.topic_id, queue.key.partition);
        let replicas = state.map_or(0, |state| state.replicas.len());
        let topic = NewInternalTopic {
            configs: dead_letter_topic_configs(bytes_max, retention_ms),
            replication_factor: dead_letter_replication_factor(replicas).unwrap_or(-1),
            ..NewInternalTopic::auto(name.clone())
        };
        for created in driver.channel.ensure_topics(vec![topic]).await {
            created.map_err(|refusal| refusal.code.name())?;
        }
    }
    let image = driver.metadata.image();
    let missing =
        "the topic does not exist: create it with errors.deadletterqueue.group.enable=true";
    let partitions = image.topics.get(name).ok_or(missing)?.partitions.len();
    let topic = config.topic_config(image.configs.topic(name));
    // An administrator may have created the usual topic beforehand, without the setting.
    let is_provided = source_name == Some(queue.partition.topic()) && !topic.cleanup_policy.compact;
    if !topic.takes_dead_letters && !is_provided {
        return Err("set errors.deadletterqueue.group.enable=true on the topic".into());
    }
    let bytes_max = usize::try_from(topic.max_message_bytes).unwrap_or(0);
    Ok((i32::try_from(partitions).unwrap_or(1).max(1), bytes_max))
}

/// Reads the batches that contain the first of the given-up records. `None` if retention has removed them all.
async fn originals<E: Env>(
    queue: &LedQueue<E>,
    dead: &[DeadRange],
) -> Result<Option<LogReading>, String> {
    let offsets = queue.partition.log.offsets();
    let kept = dead
        .iter()
        .map(|range| range.offsets.start.max(offsets.log_start_offset)..range.offsets.end);
    let wanted: Vec<_> = kept.filter(|offsets| !offsets.is_empty()).collect();
    if wanted.is_empty() {
        return Ok(None);
    }
    let reading = LogReading::new(wanted, BATCH_BYTES_MAX, true);
    let mut offset_bytes = 256;
    let read = queue.read(reading, offsets.high_watermark, false, true, &mut offset_bytes);
    match read.await.map_err(|error| error.name())? {
        QueueRead::Complete(reading) => Ok(Some(reading)),
        QueueRead::LogChanged => Err("the log has changed during the read".into()),
        QueueRead::AwaitsTier => Err("the tier does not return the record".into()),
    }
}
