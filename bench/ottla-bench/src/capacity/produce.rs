//! The loads that write records, and the batches of all loads.

use std::ops::Range;

use bytes::Bytes;
use ottla_protocol::messages::{EndTxnRequest, ProduceRequest};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_random::SplitMix;

use super::connection::LoadConnection;
use super::encoded::Encoded;
use super::groups::{self, TRANSACTION_COORDINATOR};
use super::load::Load;
use super::stage::Stage;
use crate::batches::{self, next_sequence, produce_request, set_producer};
use crate::fault::{BenchError, BenchResult};
use crate::{flags, topic};

const VERSION: i16 = 9;
/// From this version on, a produce request adds its partition to the transaction (KIP-890).
const TRANSACTION_VERSION: i16 = 12;
const ACKS_ALL: i16 = -1;
/// The time from one stored batch to the next.
pub(super) const BATCH_INTERVAL_MS: i64 = 1_000;
const FILL_IN_FLIGHT: i64 = 5;
const DISTINCT_KEYS: u64 = 50_000;

pub(super) async fn plain(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let records = stage.load.records * stage.load.partitions_per_request;
    stage.repeat(connection, request(stage, &stage.topic, index)?, records as u64).await
}

/// A producer with the defaults of Kafka's Java client. Each batch costs the client a CRC.
pub(super) async fn idempotent(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let init = Encoded::new(4, &topic::producer_id_request(None))?;
    let producer = connection.call_with_retries(&init).await?;
    let batch = batch(&stage.load, index.into(), stage.created_ms, false)?;
    let request = produce_request(&stage.topic, ACKS_ALL, &[(index, batch.clone())]);
    let request = Encoded::new(VERSION, &request)?;
    let place = place_of(&batch, &request);
    let records = stage.load.records;
    let mut sequence = 0;
    let number = |request: &mut Encoded<ProduceRequest>| {
        let batch = &mut request.frame[place.clone()];
        set_producer(batch, producer.producer_id, producer.producer_epoch, sequence);
        sequence = next_sequence(sequence, records);
    };
    stage.pipeline(connection, request, records as u64, number).await
}

/// Each transaction has one batch. Its commit gives the producer a new epoch, in which the sequences begin at 0 (KIP-890).
pub(super) async fn transactions(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let id = stage.name_for(index);
    groups::find_coordinator(connection, &id, TRANSACTION_COORDINATOR).await?;
    let init = Encoded::new(4, &topic::producer_id_request(Some(id.clone())))?;
    let producer = connection.call_with_retries(&init).await?;
    let batch = batch(&stage.load, index.into(), stage.created_ms, true)?;
    let request = ProduceRequest {
        transactional_id: Some(id.clone()),
        ..produce_request(&stage.topic, ACKS_ALL, &[(index, batch.clone())])
    };
    let mut request = Encoded::new(TRANSACTION_VERSION, &request)?;
    let place = place_of(&batch, &request);
    let mut commit = EndTxnRequest {
        transactional_id: id,
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed: true,
        ..EndTxnRequest::default()
    };
    stage.wait_for_start().await;
    loop {
        let batch = &mut request.frame[place.clone()];
        set_producer(batch, commit.producer_id, commit.producer_epoch, 0);
        // The broker refuses the batch until it has written the markers of the last transaction.
        connection.call_with_retries(&request).await?;
        let next = connection.call_with_retries(&Encoded::new(5, &commit)?).await?;
        commit.producer_id = next.producer_id;
        commit.producer_epoch = next.producer_epoch;
        if !stage.count(1) {
            return Ok(());
        }
    }
}

/// Stores the load's number of batches in each partition. The last one has the timestamp `stage.created_ms`.
pub(super) async fn fill(stage: &Stage) -> BenchResult<()> {
    let load = &stage.load;
    let mut connection = stage.endpoint.connect().await?;
    let mut in_flight = 0;
    for left in (0..i64::from(load.batches)).rev() {
        let batch = batch(load, left, stage.created_ms - left * BATCH_INTERVAL_MS, false)?;
        let request = request_of(&stage.topic, 0..load.partitions, &batch)?;
        connection.send(&request).await?;
        in_flight += 1;
        while in_flight > left.min(FILL_IN_FLIGHT - 1) {
            connection.receive(&request).await?;
            in_flight -= 1;
        }
    }
    Ok(())
}

/// The request of the client `index`. The clients take the partitions of the topic in turn.
pub(super) fn request(
    stage: &Stage,
    topic: &str,
    index: i32,
) -> BenchResult<Encoded<ProduceRequest>> {
    let load = &stage.load;
    let each = load.partitions_per_request;
    let first = index % (load.partitions / each) * each;
    request_of(topic, first..first + each, &batch(load, index.into(), stage.created_ms, false)?)
}

fn request_of(
    topic: &str,
    partitions: Range<i32>,
    batch: &Bytes,
) -> BenchResult<Encoded<ProduceRequest>> {
    let parts: Vec<_> = partitions.map(|partition| (partition, batch.clone())).collect();
    let request = Encoded::new(VERSION, &produce_request(topic, ACKS_ALL, &parts))?;
    Ok(request.for_partitions(parts.len() as i32))
}

fn batch(load: &Load, seed: i64, timestamp_ms: i64, transactional: bool) -> BenchResult<Bytes> {
    let codec = flags::codec(load.codec.as_deref().unwrap_or("none"));
    let compression = codec.map_err(BenchError::new)?;
    let options = BatchOptions { compression, transactional, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    let mut random = SplitMix::new(seed.cast_unsigned());
    for _ in 0..load.records {
        let key = format!("key-{:05}", random.below_u64(DISTINCT_KEYS));
        let value = batches::value(load.record_bytes, random.next_u64());
        builder.push(timestamp_ms, Some(key.as_bytes()), Some(&value), &[]);
    }
    Ok(builder.build())
}

fn place_of(batch: &[u8], request: &Encoded<ProduceRequest>) -> Range<usize> {
    let at = batches::find(&request.frame, batch);
    at..at + batch.len()
}
