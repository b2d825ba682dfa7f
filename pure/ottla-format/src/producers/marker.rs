//! The control record that ends a transaction in a partition.

use bytes::Bytes;
use ottla_protocol::records::BatchHeader;
use ottla_protocol::records::control::{ControlRecord, first_of};

use crate::error::Corruption;

/// Decision of the transaction coordinator, and its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndMarker {
    pub commit: bool,
    pub coordinator_epoch: i32,
}

/// The coordinator epoch of the replacement markers that recovery writes for missing segments. It is lower than any real epoch, so
/// it fences no coordinator.
pub const NO_COORDINATOR: i32 = -1;

/// Whether recovery wrote this batch in place of missing segments: an empty batch without a timestamp, or a replacement marker.
pub fn is_filler_batch(header: &BatchHeader, marker: Option<EndMarker>) -> bool {
    let is_empty = header.records_count == 0 && !header.has_producer_id();
    is_empty && header.max_timestamp < 0
        || marker.is_some_and(|marker| marker.coordinator_epoch == NO_COORDINATOR)
}

/// Reads the marker in a batch. `None` for data and for other control records.
///
/// # Errors
/// If the record of a control batch cannot be read.
pub fn end_marker(header: &BatchHeader, batch: &Bytes) -> Result<Option<EndMarker>, Corruption> {
    if !header.is_control() || !header.has_producer_id() {
        return Ok(None);
    }
    let record = first_of(header, batch).map_err(|error| {
        Corruption::new(0, format!("control batch at offset {}: {error}", header.base_offset))
    })?;
    Ok(match record {
        Some(ControlRecord::Commit(marker)) => {
            Some(EndMarker { commit: true, coordinator_epoch: marker.coordinator_epoch })
        }
        Some(ControlRecord::Abort(marker)) => {
            Some(EndMarker { commit: false, coordinator_epoch: marker.coordinator_epoch })
        }
        _ => None,
    })
}
