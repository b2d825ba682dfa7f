//! Writes pages of metrics on threads of their own, so that the network threads only pass the pieces on.

use std::sync::Arc;

use ottla_broker::{Monitor, PageOptions};
use ottla_env::Env;
use tokio::sync::mpsc;

/// Limits for the scrapes that wait for a thread, and for the pieces that wait for a client.
const WAITING_MAX: usize = 4;
const PIECES_MAX: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageKind {
    Node,
    Cluster,
    Clients,
}

type ScrapeOrder = (PageKind, PageOptions, mpsc::Sender<Vec<u8>>);

/// The threads end when this is dropped.
pub(crate) struct Scrapes<E: Env> {
    pub(crate) monitor: Arc<Monitor<E>>,
    own: mpsc::Sender<ScrapeOrder>,
    /// This page may wait for other brokers, which must not hold up the node's own.
    cluster: mpsc::Sender<ScrapeOrder>,
}

impl<E: Env> Scrapes<E> {
    pub(crate) fn start(env: &E, monitor: Monitor<E>) -> Self {
        let monitor = Arc::new(monitor);
        let [own, cluster] = ["ottla-metrics", "ottla-survey"].map(|name| {
            let (orders, queue) = mpsc::channel(WAITING_MAX);
            drop(env.spawn_dedicated(name, work(Arc::clone(&monitor), queue)));
            orders
        });
        Self { monitor, own, cluster }
    }

    /// The pieces of a page; the last is empty. `None` if too many scrapes wait.
    pub(crate) fn order(
        &self,
        kind: PageKind,
        options: PageOptions,
    ) -> Option<mpsc::Receiver<Vec<u8>>> {
        let (sender, pieces) = mpsc::channel(PIECES_MAX);
        let queue = if kind == PageKind::Cluster { &self.cluster } else { &self.own };
        queue.try_send((kind, options, sender)).ok().map(|()| pieces)
    }
}

async fn work<E: Env>(monitor: Arc<Monitor<E>>, mut queue: mpsc::Receiver<ScrapeOrder>) {
    while let Some((kind, options, pieces)) = queue.recv().await {
        let sink = &mut |piece| drop(pieces.blocking_send(piece));
        match kind {
            _ if pieces.is_closed() => {}
            PageKind::Node => monitor.node_page(options, sink).await,
            PageKind::Cluster => monitor.cluster_page(options, sink).await,
            PageKind::Clients => monitor.clients_page(sink),
        }
        sink(Vec::new());
    }
}
