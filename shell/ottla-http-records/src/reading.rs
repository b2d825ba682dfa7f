//! Polls a consumer inside the node, and decodes the records that an HTTP queue request has acquired. Decompressed batches are
//! accounted for as memory, and large ones are decompressed in a worker slot.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::share::lease::{LeasedBatches, LeasedRecords};
use ottla_client::{ConsumedRecord, Consumer};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::error::HttpError;
use ottla_http::memory::HttpMemory;
use ottla_http::started::StartedNode;
use ottla_http::work::WorkOwner;
use ottla_protocol::Str;
use ottla_protocol::records::{
    BATCH_HEADER_SIZE, BatchError, BatchHeader, Compression, RecordIter, RecordRefs, decompress,
};

/// The maximum number of bytes that one poll decompresses on a network thread. The memory that a reader has reserved for its fetch
/// also covers an uncompressed batch of this size.
const INLINE_BYTES_MAX: usize = 1 << 20;
/// A header takes at least two bytes in a batch, and this many in a decoded record.
const HEADER_BYTES: usize = size_of::<(Str, Option<Bytes>)>();

/// How long acquired records wait for memory. It is long, because releasing them would use up a delivery attempt.
const JOBS_TIME_LIMIT: Duration = Duration::from_secs(5);
const JOBS_PAUSE: Duration = Duration::from_millis(100);

pub enum PollFault {
    Client(ottla_client::Error),
    /// The node cannot continue. Status 503 means that this is temporary; any other status is permanent.
    Node(HttpError),
}

impl From<PollFault> for HttpError {
    fn from(fault: PollFault) -> HttpError {
        match fault {
            PollFault::Client(error) => error.into(),
            PollFault::Node(error) => error,
        }
    }
}

/// Like [`Consumer::poll`].
pub async fn poll(
    consumer: &mut Consumer<OsEnv>,
    (node, owner): (&StartedNode, &WorkOwner),
    wait: Duration,
) -> Result<Vec<ConsumedRecord>, PollFault> {
    let deadline = node.env.now() + wait;
    while consumer.wait_for_batches(deadline).await.map_err(PollFault::Client)? {
        for is_long in [false, true] {
            let mut opener = CountingOpener::new(&node.memory, is_long);
            let taking = async { consumer.take_fetched(&mut |head, all| opener.open(head, all)) };
            let records = node.workers.work(owner, is_long).run(taking).await;
            match (records.map_err(PollFault::Client)?, opener.refusal) {
                (records, _) if !records.is_empty() => return Ok(records),
                (_, None) => break,
                (_, Some(error)) if is_long => return Err(PollFault::Node(error)),
                (_, Some(_)) => {}
            }
        }
        if node.env.now() >= deadline {
            break;
        }
    }
    Ok(Vec::new())
}

/// Call it after an empty poll. Fails if a leader cannot read a partition, so that the caller does not mistake that for a partition
/// without records.
pub fn check_readable(consumer: &Consumer<OsEnv>) -> Result<(), HttpError> {
    let Some(partition) = consumer.unreadable().next() else { return Ok(()) };
    let advice = "try again; `ottla cluster health` names the cause";
    Err(HttpError::new(503, format!("the leader cannot read {partition}; {advice}")))
}

/// Decodes the acquired records. Also returns the reason if a batch could not be decompressed.
pub async fn unpack_jobs(
    batches: &LeasedBatches,
    (node, owner): (&StartedNode, &WorkOwner),
) -> (LeasedRecords, Option<HttpError>) {
    let deadline = node.env.now() + JOBS_TIME_LIMIT;
    let mut is_long = false;
    loop {
        let mut opener = CountingOpener::new(&node.memory, is_long);
        opener.later_bytes_max = usize::MAX;
        let unpacking = async { batches.unpack(&mut |head, all| opener.open(head, all)) };
        let taken = node.workers.work(owner, is_long).run(unpacking).await;
        let may_pass =
            |error: &HttpError| error.status.is_server_error() && node.env.now() < deadline;
        match opener.refusal {
            Some(_) if !is_long => is_long = true,
            Some(error) if may_pass(&error) => {
                drop(taken);
                node.env.sleep(JOBS_PAUSE).await;
            }
            refusal => return (taken, refusal),
        }
    }
}

/// Decompresses the batches of one poll. Once it has postponed a batch it opens no other, so that the consumer finishes its open
/// batches and frees their memory.
struct CountingOpener<'a> {
    memory: &'a Arc<HttpMemory>,
    /// The maximum decompressed size of the next batch.
    bytes_max: usize,
    /// The maximum decompressed size of each batch after the first. It can be small, because a poll can leave a larger batch for
    /// the next poll.
    later_bytes_max: usize,
    refusal: Option<HttpError>,
}

impl<'a> CountingOpener<'a> {
    fn new(memory: &'a Arc<HttpMemory>, is_long: bool) -> CountingOpener<'a> {
        let most = memory.limit_bytes / 2;
        let bytes_max = if is_long { most } else { most.min(INLINE_BYTES_MAX) };
        CountingOpener { memory, bytes_max, later_bytes_max: INLINE_BYTES_MAX, refusal: None }
    }

    fn open(
        &mut self,
        header: &BatchHeader,
        batch: &Bytes,
    ) -> Result<Option<RecordIter>, BatchError> {
        if self.refusal.is_some() {
            return Ok(None);
        }
        let body = batch.slice(BATCH_HEADER_SIZE.min(batch.len())..);
        match self.unpack(header, body) {
            Ok(body) => return Ok(Some(RecordIter::new(header, body))),
            Err(OpenFault::Damaged(error)) => return Err(error),
            Err(OpenFault::Memory(error)) => self.refusal = Some(error),
            Err(OpenFault::TooLarge) => {
                let offset = header.base_offset;
                let mib = self.bytes_max >> 20;
                let advice = "raise ottla.memory.budget, or use `ottla consume`";
                let text =
                    format!("the batch at offset {offset} needs more than {mib} MiB; {advice}");
                self.refusal = Some(HttpError::new(422, text));
            }
        }
        Ok(None)
    }

    fn unpack(&mut self, header: &BatchHeader, packed: Bytes) -> Result<Bytes, OpenFault> {
        // A batch without records may lack even an empty compressed stream.
        let codec = header.compression().map_err(OpenFault::Damaged)?;
        let codec = if packed.is_empty() { Compression::None } else { codec };
        let body = if codec == Compression::None { packed } else { self.inflate(codec, &packed)? };
        let records = RecordRefs::new(header, &body).map_while(Result::ok);
        let bytes = body.len() + records.map(|one| one.headers_count).sum::<usize>() * HEADER_BYTES;
        let left = self.bytes_max.checked_sub(bytes).ok_or(OpenFault::TooLarge)?;
        self.bytes_max = left.min(self.later_bytes_max);
        if codec == Compression::None && bytes <= INLINE_BYTES_MAX {
            return Ok(body);
        }
        Ok(self.memory.hold(bytes).map_err(OpenFault::Memory)?.with(body))
    }

    /// A batch does not state its decompressed size, so each attempt reserves twice the memory of the last.
    fn inflate(&self, codec: Compression, packed: &[u8]) -> Result<Bytes, OpenFault> {
        let mut limit = INLINE_BYTES_MAX.min(self.bytes_max);
        loop {
            let _room = self.memory.hold_if_large(limit).map_err(OpenFault::Memory)?;
            match decompress(codec, packed, limit) {
                Err(BatchError::TooLarge { .. }) if limit < self.bytes_max => {
                    limit = self.bytes_max.min(2 * limit);
                }
                Err(BatchError::TooLarge { .. }) => return Err(OpenFault::TooLarge),
                body => return body.map_err(OpenFault::Damaged),
            }
        }
    }
}

enum OpenFault {
    Damaged(BatchError),
    TooLarge,
    Memory(HttpError),
}
