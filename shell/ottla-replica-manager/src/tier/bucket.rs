//! Wraps the calls to the object store of tiered storage. Each call has a time limit, because an upload that hangs would let the
//! local disk fill up. The store's client does its own retries.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_env::store::{ObjectPart, Store, StoreCall, StoreFault, StoredObject, list_page};
use ottla_replica::Throttle;
use parking_lot::Mutex;

use crate::identity::SharedConfig;

pub(crate) struct TierBucket<E: Env> {
    env: E,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) config: SharedConfig,
    /// The error of the last call, if that call failed.
    pub(crate) fault: Mutex<Option<String>>,
    pub(crate) requests: AtomicU64,
    pub(crate) failures: AtomicU64,
    pub(crate) uploaded_bytes: AtomicU64,
    pub(crate) downloaded_bytes: AtomicU64,
    uploading: Mutex<Throttle>,
    downloading: Mutex<Throttle>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TierFault {
    /// The store says that it has no such object.
    Missing(String),
    /// The object's bytes differ from those that were uploaded.
    Damaged(String),
    Failed(String),
}

impl<E: Env> TierBucket<E> {
    pub(super) fn new(env: E, store: Arc<dyn Store>, config: SharedConfig) -> TierBucket<E> {
        TierBucket {
            env,
            store,
            config,
            fault: Mutex::default(),
            requests: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            uploaded_bytes: AtomicU64::new(0),
            downloaded_bytes: AtomicU64::new(0),
            uploading: Mutex::default(),
            downloading: Mutex::default(),
        }
    }

    /// Awaits a call to the object store, with a time limit that depends on the `bytes` that it transfers.
    pub(crate) async fn call<T>(
        &self,
        bytes: usize,
        call: StoreCall<'_, T>,
    ) -> Result<T, TierFault> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let limit = CALL_MAX + Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64);
        let (outcome, fault) = match self.env.timeout(limit, call).await {
            Ok(Ok(value)) => (Ok(value), None),
            Ok(Err(error)) if error.fault == StoreFault::Missing => {
                (Err(TierFault::Missing(error.text)), None)
            }
            Ok(Err(error)) => (Err(TierFault::Failed(error.text.clone())), Some(error.text)),
            Err(_) => {
                let text = format!("no answer within {} s", limit.as_secs());
                (Err(TierFault::Failed(text.clone())), Some(text))
            }
        };
        self.failures.fetch_add(outcome.is_err().into(), Ordering::Relaxed);
        *self.fault.lock() = fault;
        outcome
    }

    pub(crate) async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> Result<Vec<StoredObject>, TierFault> {
        self.call(0, list_page(&*self.store, folder, after, PAGE_NAMES)).await
    }

    pub(crate) async fn list_all(
        &self,
        folder: &str,
        mut after: Option<String>,
    ) -> Result<Vec<StoredObject>, TierFault> {
        let mut all = Vec::new();
        loop {
            let page = self.list(folder, after.as_deref()).await?;
            after = page.get(PAGE_NAMES - 1).map(|last| last.name.clone());
            all.extend(page);
            if after.is_none() {
                return Ok(all);
            }
        }
    }

    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), TierFault> {
        self.call(bytes.len(), self.store.put(name, bytes)).await
    }

    pub(crate) async fn delete(&self, names: &[String]) -> Result<(), TierFault> {
        self.call(0, self.store.delete(names)).await
    }

    pub(super) async fn get(&self, name: &str, span: Range<u64>) -> Result<Bytes, TierFault> {
        let wanted = usize::try_from(span.end - span.start).unwrap_or(usize::MAX);
        let bytes = self.call(wanted, self.store.get(name, ObjectPart::Span(span))).await?;
        self.downloaded_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(bytes)
    }

    /// Waits until the quota allows a reader's download of `bytes`. The node's own downloads are exempt: uploads and local
    /// retention depend on them, so throttling them would fill the disk.
    pub(super) async fn pace_download(&self, bytes: usize) {
        self.pace(&self.downloading, |config| config.get().remote.fetch_bytes_per_second, bytes)
            .await;
    }

    /// Waits until the quota allows the upload of `bytes`.
    pub(super) async fn pace_upload(&self, bytes: usize) {
        self.pace(&self.uploading, |config| config.get().remote.copy_bytes_per_second, bytes).await;
    }

    async fn pace(&self, throttle: &Mutex<Throttle>, rate: fn(&SharedConfig) -> i64, bytes: usize) {
        loop {
            let wait_ms = {
                let mut throttle = throttle.lock();
                let now_ms = self.env.now().as_millis().cast_signed();
                let Some(wait_ms) = throttle.wait_ms(rate(&self.config), now_ms) else {
                    return throttle.pass(bytes);
                };
                wait_ms
            };
            // Sleep for at most a second, because the allowed rate may change meanwhile.
            self.env.sleep(Duration::from_millis(wait_ms.unsigned_abs().min(1000))).await;
        }
    }
}

impl fmt::Display for TierFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Missing(text) | Self::Damaged(text) | Self::Failed(text)) = self;
        f.write_str(text)
    }
}

impl TierFault {
    pub(crate) fn of(error: impl fmt::Display) -> TierFault {
        TierFault::Failed(error.to_string())
    }
}

const CALL_MAX: Duration = Duration::from_secs(30);
/// The slowest transfer that is tolerated: a call's time limit grows by one second for every this many bytes.
const BYTES_PER_SECOND_MIN: usize = 64 << 10;
pub(crate) const PAGE_NAMES: usize = 1000;
