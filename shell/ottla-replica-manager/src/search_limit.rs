//! Limits the searches by time that run at once. Otherwise each read of a consumer or a follower would queue behind all of them.

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use tokio::sync::Semaphore;

/// The searches of one node.
pub(crate) struct SearchLimit(Semaphore);

impl SearchLimit {
    pub(crate) fn new() -> SearchLimit {
        SearchLimit(Semaphore::new(SEARCHES_MAX))
    }

    /// Runs one blocking step of a search. It fails only if the node stops.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        env: &impl Env,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let _permit = self.0.acquire().await;
        env.run_blocking(step).await.map_err(|_stopped| ErrorCode::KafkaStorageError)
    }
}

/// Half of the threads for blocking work.
const SEARCHES_MAX: usize = 2;
