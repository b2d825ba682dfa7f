//! The loads that read records. Their consumers have no fetch sessions, like those of kafkajs, and read only the headers of batches.

use std::ops::Range;
use std::rc::Rc;

use ottla_protocol::messages::FetchRequest;
use ottla_protocol::records::BatchHeader;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::connection::LoadConnection;
use super::encoded::{Encoded, VARIABLE};
use super::produce;
use super::stage::{Stage, join_all};
use crate::fault::{BenchError, BenchResult};
use crate::topic;

const VERSION: i16 = 11;
const READ_COMMITTED: i8 = 1;
const RESPONSE_BYTES_MAX: i32 = 10 << 20;
const TAIL_WAIT_MS: i32 = 5_000;

/// Reads the partition `index` from its start to its end, again and again.
pub(super) async fn replay(
    stage: &Stage,
    index: i32,
    connection: &mut LoadConnection,
) -> BenchResult<()> {
    let mut reader = PartitionReader::new(stage, index..index + 1, 0)?;
    let end = i64::from(stage.load.batches) * i64::from(stage.load.records);
    stage.wait_for_start().await;
    while stage.count(reader.fetch(connection).await?) {
        reader.offset %= end;
    }
    Ok(())
}

/// Consumers wait on all partitions. The first partition gets a record whenever all consumers have the one before.
pub(super) async fn fan_out(stage: &Stage, connection: &mut LoadConnection) -> BenchResult<()> {
    let delivered = Rc::new(Semaphore::new(0));
    let mut consumers = JoinSet::new();
    for _ in 0..stage.load.consumers {
        let reader = PartitionReader::new(stage, 0..stage.load.partitions, TAIL_WAIT_MS)?;
        consumers.spawn_local(follow(reader, stage.endpoint.connect().await?, delivered.clone()));
    }
    let request = produce::request(stage, &stage.topic, 0)?;
    let deliveries = (stage.load.consumers * stage.load.records) as u32;
    let producer = async {
        stage.wait_for_start().await;
        loop {
            connection.call(&request).await?;
            let all = delivered.acquire_many(deliveries).await;
            all.map_err(|error| BenchError::new(error.to_string()))?.forget();
            if !stage.count(deliveries.into()) {
                return Ok(());
            }
        }
    };
    tokio::select! {
        biased;
        failed = join_all(&mut consumers) => failed,
        ended = producer => ended,
    }
}

/// Adds a permit for each record, and ends only with an error.
async fn follow(
    mut reader: PartitionReader,
    mut connection: LoadConnection,
    delivered: Rc<Semaphore>,
) -> BenchResult<()> {
    loop {
        delivered.add_permits(reader.fetch(&mut connection).await? as usize);
    }
}

/// Fetches some partitions, of which only the first has records.
struct PartitionReader {
    request: Encoded<FetchRequest>,
    offset: i64,
}

impl PartitionReader {
    fn new(stage: &Stage, partitions: Range<i32>, max_wait_ms: i32) -> BenchResult<Self> {
        let count = partitions.len() as i32;
        let offsets = std::iter::once(VARIABLE).chain(std::iter::repeat(0));
        let from = partitions.zip(offsets);
        let request = FetchRequest {
            isolation_level: READ_COMMITTED,
            max_bytes: RESPONSE_BYTES_MAX,
            ..topic::fetch_request(&stage.topic, from, max_wait_ms, stage.load.fetch_bytes)
        };
        let request = Encoded::new(VERSION, &request)?.for_partitions(count).with_variables();
        Ok(PartitionReader { request, offset: 0 })
    }

    /// Returns the number of records in the whole batches of the response.
    async fn fetch(&mut self, connection: &mut LoadConnection) -> BenchResult<u64> {
        self.request.set_variables(self.offset);
        let response = connection.call(&self.request).await?;
        let before = self.offset;
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let mut rest = partition.records.as_deref().unwrap_or_default();
            // The last batch may be incomplete.
            while let Ok(header) = BatchHeader::parse(rest)
                && let Some(later) = rest.get(header.size_in_bytes()..)
            {
                if header.base_offset != self.offset {
                    let text = format!(
                        "a fetch from offset {} got offset {}",
                        self.offset, header.base_offset
                    );
                    return Err(BenchError::new(text));
                }
                self.offset = header.next_offset();
                rest = later;
            }
        }
        Ok((self.offset - before) as u64)
    }
}
