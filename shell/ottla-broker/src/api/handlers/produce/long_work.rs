//! Estimates whether a batch takes milliseconds, so that it can be appended outside the network threads (ADR 67).

use ottla_env::Env;
use ottla_protocol::records::Compression;
use ottla_replica_manager::HostedTopic;

use super::ProducedBatch;

pub(super) fn is_long<E: Env>(topic: &HostedTopic<E>, batch: &ProducedBatch<'_>) -> bool {
    let Ok(header) = &batch.header else { return false };
    let is_packed = header.compression() != Ok(Compression::None);
    let bytes = batch.records.len() * if is_packed { USUAL_COMPRESSION_RATIO } else { 1 };
    if bytes < SLOW_CONVERSION_BYTES {
        return false;
    }
    let decodes = topic.validation.iter().flat_map(|rules| &rules.demands).any(|one| one.decodes);
    match topic.partition(batch.index).and_then(|partition| partition.log.conversion(header)) {
        Some(Compression::Gzip | Compression::Zstd) => true,
        Some(_) => bytes >= QUICK_CONVERSION_BYTES,
        None if decodes => bytes >= VALIDATION_BYTES,
        None => bytes >= CHECK_BYTES,
    }
}

/// Compressing this many bytes with gzip takes a millisecond or more.
const SLOW_CONVERSION_BYTES: usize = 64 << 10;
/// The same for a conversion to lz4, to snappy, or to no compression.
const QUICK_CONVERSION_BYTES: usize = 512 << 10;
/// The registry validates smaller batches on threads of its own, where they do not wait for large ones. Each of those threads keeps
/// the memory of its largest batch.
const VALIDATION_BYTES: usize = 512 << 10;
/// Unpacking and checking this many bytes of records takes several milliseconds.
const CHECK_BYTES: usize = 4 << 20;
/// A batch does not say how large its records are. This is the ratio of text.
const USUAL_COMPRESSION_RATIO: usize = 8;
