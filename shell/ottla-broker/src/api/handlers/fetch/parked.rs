//! Limits the memory of a fetch while it waits for records.
//!
//! Without a session, each fetch has its own state and result for every partition, which take twenty times the bytes of the request.
//! A fetch keeps them while memory is plentiful. Otherwise it keeps only the request, and decodes it again when it wakes.

use std::sync::Arc;

use bytes::Bytes;

use super::pass::FetchPass;
use super::request::session_request;
use crate::api::body;
use crate::fetch_session::{CachedPartitions, FetchContext};
use crate::memory_account::{MemoryAccount, MemoryCharge};

pub(super) struct ParkedFetch {
    /// `None` if partitions were removed from the request, because decoding it again would bring them back.
    body: Option<Bytes>,
    version: i16,
    charge: Option<MemoryCharge>,
    has_dropped_partitions: bool,
}

impl ParkedFetch {
    pub(super) fn new(body: Option<Bytes>, version: i16) -> ParkedFetch {
        ParkedFetch { body, version, charge: None, has_dropped_partitions: false }
    }

    /// Frees memory before a wait. [`ParkedFetch::resume`] and another pass must follow.
    pub(super) fn park<F>(
        &mut self,
        account: &Arc<MemoryAccount>,
        fetch_context: &mut FetchContext,
        pass: &mut FetchPass<F>,
    ) {
        pass.drop_records();
        let count = fetch_context.partitions().len();
        if fetch_context.is_incremental() || count <= FEW_PARTITIONS || self.charge.is_some() {
            return;
        }
        self.charge = account.try_charge_optional(count * PARTITION_BYTES);
        if self.charge.is_none() && self.body.is_some() {
            *fetch_context.partitions() = CachedPartitions::new();
            pass.fetched = Vec::new();
            self.has_dropped_partitions = true;
        }
    }

    pub(super) fn resume(&mut self, fetch_context: &mut FetchContext) {
        if std::mem::take(&mut self.has_dropped_partitions)
            && let Some(bytes) = &self.body
        {
            let request = body::read(bytes.clone(), self.version).expect("it was decoded before");
            *fetch_context.partitions() = session_request(request, self.version).added;
        }
    }
}

/// The state and the result of one partition.
const PARTITION_BYTES: usize = 700;
/// These take less memory than the connection itself.
const FEW_PARTITIONS: usize = 8;
