//! Assigns producer ids from a block that the controller allocated to this broker.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AllocateProducerIdsRequest;
use tokio::sync::Mutex;

use super::channel::ControllerChannel;
use super::lifecycle::LifecycleDriver;

/// Time limit for the controller to allocate a block.
const LIMIT: Duration = Duration::from_secs(10);

/// The unassigned rest of this broker's current block.
pub(crate) struct ProducerIds<E: Env> {
    channel: Arc<ControllerChannel<E>>,
    lifecycle: Arc<LifecycleDriver<E>>,
    block: Mutex<Range<i64>>,
    /// The number of failed attempts to get a block. Requests that have waited for a failed attempt fail with it.
    failures: AtomicU64,
}

impl<E: Env> ProducerIds<E> {
    pub(crate) fn new(
        channel: Arc<ControllerChannel<E>>,
        lifecycle: Arc<LifecycleDriver<E>>,
    ) -> Arc<Self> {
        let block = Mutex::new(0..0);
        let failures = AtomicU64::new(0);
        Arc::new(Self { channel, lifecycle, block, failures })
    }

    /// Returns an id that no other producer of the cluster has. The only error is COORDINATOR_LOAD_IN_PROGRESS, as in
    /// Kafka: producers of all versions retry after it, also those without a transactional id, which have no
    /// coordinator.
    pub(crate) async fn next(&self) -> Result<i64, ErrorCode> {
        let failures = self.failures.load(Ordering::SeqCst);
        let mut block = self.block.lock().await;
        if let Some(id) = block.next() {
            return Ok(id);
        }
        if self.failures.load(Ordering::SeqCst) == failures {
            match self.allocate().await {
                Ok(allocated) => *block = allocated,
                Err(error) => {
                    self.failures.fetch_add(1, Ordering::SeqCst);
                    tracing::debug!(
                        error = error.name(),
                        "the controller allocated no producer ids"
                    );
                }
            }
        }
        block.next().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// Asks the controller for a block.
    async fn allocate(&self) -> Result<Range<i64>, ErrorCode> {
        let request = AllocateProducerIdsRequest {
            broker_id: self.lifecycle.broker_id(),
            broker_epoch: self.lifecycle.broker_epoch(),
            ..Default::default()
        };
        let response = self.channel.call(request, LIMIT).await?;
        // If the broker's epoch is stale, the next heartbeat registers this broker again.
        match ErrorCode::from_code_or_unknown(response.error_code) {
            ErrorCode::None => {
                let first = response.producer_id_start;
                Ok(first..first.saturating_add(response.producer_id_len.into()))
            }
            error => Err(error),
        }
    }
}
