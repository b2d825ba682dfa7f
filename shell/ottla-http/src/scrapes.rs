//! Renders the Prometheus metrics pages on dedicated threads, so that the network threads only pass the chunks on.

use std::io::Write as _;
use std::sync::Arc;

use flate2::Compression;
use flate2::write::GzEncoder;
use ottla_broker::{Monitor, PageOptions};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use tokio::sync::mpsc;

/// The maximum number of scrapes queued for each of the two threads. A scrape whose client has disconnected counts until it is
/// dequeued.
pub(crate) const WAITING_MAX: usize = 8;
/// The maximum number of chunks of a metrics page that wait for the client to read them.
const PIECES_MAX: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageKind {
    Node,
    Cluster,
    Clients,
}

/// Writes the metrics of a mirror, with or without those of single partitions.
pub type MirrorPage = Arc<dyn Fn(bool) -> String + Send + Sync>;

/// A queued scrape. The `bool` asks for gzip.
type ScrapeRequest = (PageKind, PageOptions, bool, mpsc::Sender<Vec<u8>>);

/// The threads end when this is dropped.
pub(crate) struct Scrapes {
    pub(crate) monitor: Arc<Monitor<OsEnv>>,
    own: mpsc::Sender<ScrapeRequest>,
    /// The queue for the cluster-wide metrics. That page may wait for other brokers, so it must not delay the node's own page.
    cluster: mpsc::Sender<ScrapeRequest>,
}

impl Scrapes {
    pub(crate) fn start(env: &OsEnv, monitor: Monitor<OsEnv>, mirror: Option<MirrorPage>) -> Self {
        let monitor = Arc::new(monitor);
        let [own, cluster] = ["ottla-metrics", "ottla-survey"].map(|name| {
            let (orders, queue) = mpsc::channel(WAITING_MAX);
            drop(env.spawn_dedicated(name, work(Arc::clone(&monitor), mirror.clone(), queue)));
            orders
        });
        Self { monitor, own, cluster }
    }

    /// Queues a scrape and returns the chunks of its page; the last chunk is empty. `None` if too many scrapes are queued.
    pub(crate) fn order(
        &self,
        kind: PageKind,
        options: PageOptions,
        gzip: bool,
    ) -> Option<mpsc::Receiver<Vec<u8>>> {
        let (sender, pieces) = mpsc::channel(PIECES_MAX);
        let queue = if kind == PageKind::Cluster { &self.cluster } else { &self.own };
        queue.try_send((kind, options, gzip, sender)).ok().map(|()| pieces)
    }
}

async fn work(
    monitor: Arc<Monitor<OsEnv>>,
    mirror: Option<MirrorPage>,
    mut queue: mpsc::Receiver<ScrapeRequest>,
) {
    while let Some((kind, options, gzip, pieces)) = queue.recv().await {
        let send = |piece: Vec<u8>| {
            if !piece.is_empty() {
                drop(pieces.blocking_send(piece));
            }
        };
        let mut packer = gzip.then(|| GzEncoder::new(Vec::new(), Compression::fast()));
        let sink = &mut |piece: Vec<u8>| match &mut packer {
            None => send(piece),
            Some(packer) => {
                let _memory_takes_all = packer.write_all(&piece);
                send(std::mem::take(packer.get_mut()));
            }
        };
        match kind {
            _ if pieces.is_closed() => {}
            PageKind::Node => {
                let with_partitions = !options.without_partitions && !options.withholds_names;
                let lines = mirror.as_ref().map(|page| page(with_partitions));
                ottla_on_os::node_page(&monitor, options, sink).await;
                sink(lines.unwrap_or_default().into_bytes());
            }
            PageKind::Cluster => ottla_on_os::cluster_page(&monitor, options, sink).await,
            PageKind::Clients => monitor.clients_page(options, sink),
        }
        send(packer.and_then(|packer| packer.finish().ok()).unwrap_or_default());
        drop(pieces.blocking_send(Vec::new()));
    }
}
