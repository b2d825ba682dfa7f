//! Binds `ottla.http.listen` and serves its connections. It starts before the node, so that health checks get an answer
//! during a long recovery.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_broker::Broker;
use ottla_config::{BrokerConfig, listen_address};
use ottla_env::os::{OsEnv, OsListener, OsStream};
use ottla_env::{Env, Listener, Task};

use crate::exchange::HttpExchange;
use crate::routes;
use crate::scrapes::Scrapes;

const KEY: &str = "ottla.http.listen";
/// More than the scrapes that can wait, so that health checks always find a place.
const CONNECTIONS_MAX: usize = 24;
/// Time limit for a whole connection.
const EXCHANGE_MAX: Duration = Duration::from_secs(60);
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// Empty while the node starts.
type StartedScrapes = Arc<OnceLock<Scrapes<OsEnv>>>;

/// The listener. It closes when this is dropped.
pub struct HttpServer {
    env: OsEnv,
    scrapes: StartedScrapes,
    accepting: Task,
}

impl HttpServer {
    /// `None` if HTTP is turned off, or if no address is configured and the default is taken.
    ///
    /// # Errors
    /// The reason why a configured address cannot be used.
    pub async fn start(env: &OsEnv, config: &BrokerConfig) -> Result<Option<Self>, String> {
        let wanted = &config.ottla.http_listen;
        let Some((host, port)) = listen_address(wanted) else { return Ok(None) };
        let is_set = config.layers.is_set(KEY);
        let bound = match !is_set && config.listeners.iter().any(|listener| listener.port == port) {
            true => Err(io::ErrorKind::AddrInUse.into()),
            false => bind(env, &host, port).await,
        };
        match bound {
            Ok((address, listener)) => {
                tracing::info!("metrics and health checks are at http://{address}");
                let scrapes = StartedScrapes::default();
                let accepting =
                    env.spawn_lasting("http", accept(env.clone(), listener, Arc::clone(&scrapes)));
                Ok(Some(Self { env: env.clone(), scrapes, accepting }))
            }
            Err(error) if is_set => Err(format!(
                "cannot listen on {wanted}: {error}; set {KEY} to another address, or to off"
            )),
            Err(error) => {
                tracing::info!(
                    "this node runs without metrics and health checks, because it cannot listen \
                     on {wanted}: {error}; set {KEY} to another address"
                );
                Ok(None)
            }
        }
    }

    /// Begins to serve the metrics and the readiness of a node that has started.
    pub fn attach(&self, broker: &Broker<OsEnv>) {
        self.scrapes.get_or_init(|| Scrapes::start(&self.env, broker.monitor()));
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// A name may have addresses of a family that this machine lacks, so IPv4 is preferred.
pub(crate) async fn resolve(env: &OsEnv, host: &str, port: u16) -> io::Result<SocketAddr> {
    let found = env.resolve(host, port).await?.into_iter().min_by_key(SocketAddr::is_ipv6);
    found.ok_or(io::ErrorKind::AddrNotAvailable.into())
}

async fn bind(env: &OsEnv, host: &str, port: u16) -> io::Result<(SocketAddr, OsListener)> {
    let listener = env.listen(resolve(env, host, port).await?).await?;
    Ok((listener.local_addr()?, listener))
}

async fn accept(env: OsEnv, listener: OsListener, scrapes: StartedScrapes) {
    // Oldest first, each with whether it gets a page. Its task holds the other reference until it ends.
    let mut open: Vec<(Task, Arc<AtomicBool>)> = Vec::new();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::debug!(%error, "the HTTP listener cannot accept; it tries again");
                env.sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        open.retain(|(_, gets_page)| Arc::strong_count(gets_page) > 1);
        if open.len() >= CONNECTIONS_MAX {
            // Silent clients must not lock out a health check: the node would be restarted.
            let idle = open.iter().position(|(_, gets_page)| !gets_page.load(Relaxed));
            let (oldest, _) = open.remove(idle.unwrap_or(0));
            oldest.abort();
            let _stopped = oldest.await;
        }
        let gets_page = Arc::new(AtomicBool::new(false));
        let (clock, serving) =
            (env.clone(), serve(env.clone(), stream, Arc::clone(&scrapes), Arc::clone(&gets_page)));
        let task = env.spawn("http connection", async move {
            let _client_is_gone = clock.timeout(EXCHANGE_MAX, serving).await;
        });
        open.push((task, gets_page));
    }
}

async fn serve(
    env: OsEnv,
    stream: OsStream,
    scrapes: StartedScrapes,
    gets_page: Arc<AtomicBool>,
) -> io::Result<()> {
    let mut exchange = HttpExchange::new(env.clone(), stream);
    match exchange.receive().await.and_then(|target| routes::answer(&env, scrapes.get(), &target)) {
        Err(reply) => exchange.reply(reply).await?,
        Ok(mut pieces) => {
            gets_page.store(true, Relaxed);
            exchange.begin_page().await?;
            while exchange.wants_body
                && let Some(piece) = pieces.recv().await
            {
                exchange.send_piece(&piece).await?;
            }
            gets_page.store(false, Relaxed);
        }
    }
    exchange.close().await;
    Ok(())
}
