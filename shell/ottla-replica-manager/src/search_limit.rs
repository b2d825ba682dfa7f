//! Limits the searches by time that run at once. Otherwise each read of a consumer or a follower would queue behind all of them.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use tokio::sync::Semaphore;

/// The searches of one node.
pub(crate) struct SearchLimit(Arc<Semaphore>);

impl SearchLimit {
    pub(crate) fn new() -> SearchLimit {
        SearchLimit(Arc::new(Semaphore::new(SEARCHES_MAX)))
    }

    /// Runs one blocking step of a search. It fails only if the node stops.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        env: &impl Env,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let permit = Arc::clone(&self.0).acquire_owned().await;
        // The step releases the permit itself, because the caller may have to wait for its next turn.
        let step = move || {
            let _permit = permit;
            step()
        };
        env.run_blocking(step).await.map_err(|_stopped| ErrorCode::KafkaStorageError)
    }
}

/// Half of the threads for blocking work.
const SEARCHES_MAX: usize = 2;
