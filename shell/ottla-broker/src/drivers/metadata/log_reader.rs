//! Reads `__cluster_metadata-0` in batches. An unknown record is an error and never skipped.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_protocol::records::{BatchHeader, records};

use super::MetadataError;
use crate::drivers::retrying_read;
use crate::log::{PartitionLog, ReadOptions};

/// Bytes to read at a time.
const READ_BYTES: usize = 1 << 20;
/// Time limit for one read. After it, this node cannot follow the cluster.
const READ_LIMIT: Duration = Duration::from_secs(30);
/// Size limit for a decompressed batch. Kafka's largest batch of metadata has 8 MiB.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// Reads whole batches that begin at `from` or later, and below `upper`.
pub(super) async fn read<E: Env>(
    env: &E,
    partition: &Arc<PartitionLog<E>>,
    from: i64,
    upper: i64,
) -> Result<Bytes, MetadataError> {
    let options = ReadOptions { max_bytes: READ_BYTES, min_one_batch: true, upper };
    let deadline = env.now() + READ_LIMIT;
    let is_in_time = || env.now() < deadline;
    let slices = retrying_read::read(env, partition, from, &options, is_in_time).await?;
    Ok(slices.ok_or(MetadataError::Stopped)?.into_bytes())
}

/// Returns the metadata records of a batch with their offsets. Control batches, with changes of the quorum's leader
/// and voters, have none.
pub(super) fn records_of(
    header: &BatchHeader,
    batch: &Bytes,
) -> Result<Vec<(i64, MetadataRecord)>, MetadataError> {
    if header.is_control() {
        return Ok(Vec::new());
    }
    let offset = header.base_offset;
    let damaged = |error| MetadataError::Batch { offset, error };
    let decoded = records(header, batch, BATCH_BYTES_MAX).map_err(damaged)?.map(|record| {
        let record = record.map_err(damaged)?;
        let offset = record.offset;
        let value = record.value.unwrap_or_default();
        let record = MetadataRecord::decode(value)
            .map_err(|error| MetadataError::Record { offset, error })?;
        Ok((offset, record))
    });
    decoded.collect()
}

#[cfg(test)]
mod tests {
    use ottla_metadata::MetadataRecordError;
    use ottla_protocol::messages::{LeaderChangeMessage, NoOpRecord};
    use ottla_protocol::records::control::{self, ControlRecord};
    use ottla_protocol::records::{BatchBuilder, BatchOptions, batches};

    use super::*;

    fn read_one(batch: Bytes) -> Result<Vec<(i64, MetadataRecord)>, MetadataError> {
        let (header, batch) = batches(&batch).next().unwrap().unwrap();
        records_of(&header, &batch)
    }

    fn batch_of(values: &[&[u8]]) -> Bytes {
        let options = BatchOptions { base_offset: 7, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        for value in values {
            builder.push(0, None, Some(value), &[]);
        }
        builder.build()
    }

    /// Goal: an unknown record is an error, and the known records before it in the batch are not applied either.
    #[test]
    fn an_unknown_record_is_never_skipped() {
        let known = MetadataRecord::from(NoOpRecord::default());
        let value = known.encode().unwrap();
        assert_eq!(read_one(batch_of(&[&value])).unwrap(), [(7, known)]);
        let unknown = [1, 0xcf, 0x0f, 0];
        let error = read_one(batch_of(&[&value, &unknown])).unwrap_err();
        let MetadataError::Record { offset, error } = error else { panic!("{error}") };
        assert_eq!((offset, error), (8, MetadataRecordError::UnknownKey(1999)));
        assert!(matches!(read_one(batch_of(&[&[]])), Err(MetadataError::Record { .. })));
    }

    #[test]
    fn control_records_are_skipped() {
        let change = ControlRecord::LeaderChange(LeaderChangeMessage::default());
        let batch = control::batch(BatchOptions::default(), 0, &[change]).unwrap();
        assert_eq!(read_one(batch).unwrap(), []);
    }
}
