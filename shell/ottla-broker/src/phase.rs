//! The phases of a node's shutdown, for connections and listeners.

use std::pin::Pin;

use tokio::sync::watch;

/// A node's phase. It never goes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NodePhase {
    /// The node accepts connections and serves requests.
    Serving,
    /// The node accepts no new requests, and answers those in progress.
    Draining,
    /// The time for requests in progress is over. Connections close at once.
    Closing,
}

/// Sets the phase.
pub(crate) type PhaseSender = watch::Sender<NodePhase>;
/// Watches the phase.
pub(crate) type PhaseWatch = watch::Receiver<NodePhase>;

/// Completes once the node is in `phase` or a later one, or is gone.
pub(crate) async fn reached(watch: &mut PhaseWatch, phase: NodePhase) {
    let _ = watch.wait_for(|now| *now >= phase).await;
}

/// A wait for a phase that can be stored and reused. It registers as a waiter once, and not for each request.
pub(crate) type PhaseWait = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// Like [`reached`]. It may not be polled again once it has completed.
pub(crate) fn lasting_wait(mut watch: PhaseWatch, phase: NodePhase) -> PhaseWait {
    Box::pin(async move { reached(&mut watch, phase).await })
}
