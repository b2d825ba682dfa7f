//! Binds `ottla.http.listen` and accepts its connections. It starts before the node, so that health checks get an answer
//! during a long recovery.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::http::Extensions;
use ottla_broker::Broker;
use ottla_broker::callers::login_listener;
use ottla_config::{BrokerConfig, HttpAddress, Layers, http_addresses};
use ottla_env::os::{OsEnv, OsListener};
use ottla_env::{Env, Listener, Task};

use crate::admission::{self, AdmissionRules};
use crate::connection::AcceptedPeer;
use crate::dispatch::HttpDispatcher;
use crate::memory::HttpMemory;
use crate::prefix::PathPrefixes;
use crate::scrapes::MirrorPage;
use crate::sign_on::SignOn;
use crate::sites::SiteRules;
use crate::slots::PendingConnections;
use crate::started::StartedNode;
use crate::table::RouteTable;
use crate::tls::HttpsKeys;
use crate::{base_url, planes};

const KEY: &str = "ottla.http.listen";
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);
/// The interval at which the keystore is checked for changes and the idle state of callers is dropped.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);
/// Memory for connections and bodies in a process without a node.
const OWN_MEMORY_BYTES: usize = 128 << 20;

/// The listeners. They close when this is dropped.
pub struct HttpServer {
    dispatcher: Arc<HttpDispatcher>,
    tasks: Vec<Task>,
    console_url: Option<String>,
    closed_console_note: Option<String>,
}

impl HttpServer {
    /// Starts the HTTP server. Until [`HttpServer::attach`] is called, it serves only the routes that need no permission. Returns
    /// `None` if HTTP is turned off, or if no address is configured and the default one is in use.
    ///
    /// # Errors
    /// The reason why a configured address cannot be used.
    pub async fn start(
        env: &OsEnv,
        config: &BrokerConfig,
        table: Arc<RouteTable>,
        sign_on: Option<SignOn>,
    ) -> Result<Option<Self>, String> {
        Self::open(env, config, table, sign_on, None).await
    }

    /// Serves all routes to everybody. `config` has the addresses, the keystore and the allowed sites.
    ///
    /// # Errors
    /// See [`HttpServer::start`].
    pub async fn start_without_node(
        env: &OsEnv,
        config: &BrokerConfig,
        table: Arc<RouteTable>,
    ) -> Result<Option<Self>, String> {
        Self::open(env, config, table, None, Some(HttpMemory::new(OWN_MEMORY_BYTES))).await
    }

    async fn open(
        env: &OsEnv,
        config: &BrokerConfig,
        table: Arc<RouteTable>,
        sign_on: Option<SignOn>,
        own_memory: Option<Arc<HttpMemory>>,
    ) -> Result<Option<Self>, String> {
        let wanted = http_addresses(&config.ottla.http_listen).unwrap_or_default();
        let listeners = match bind_all(&env.control_plane(), config, &wanted).await {
            Ok(listeners) if listeners.is_empty() => return Ok(None),
            Ok(listeners) => listeners,
            Err(fault) if config.layers.is_set(KEY) => {
                return Err(format!("{fault}; set {KEY} to another address, or to off"));
            }
            Err(fault) => {
                tracing::info!(
                    "this node runs without metrics and health checks, because it {fault}; set {KEY} to another address"
                );
                return Ok(None);
            }
        };
        if let (Some(name), None) = (&config.ottla.http_login_listener, login_listener(config)) {
            return Err(format!(
                "ottla.http.login.listener is {name}; name a listener of this node that has SASL"
            ));
        }
        let keys =
            wanted.iter().any(|one| one.has_tls).then(|| HttpsKeys::open(env, &config.layers));
        let keys =
            keys.transpose().map_err(|fault| format!("{KEY} has https://: {fault}"))?.map(Arc::new);
        let advertised = config.ottla.http_advertised_url.as_deref().map(|url| {
            base_url::advertised_host(url).ok_or_else(|| {
                format!(
                    "ottla.http.advertised.url is {url}; write a URL such as http://kafka-1:9404"
                )
            })
        });
        let own_hosts = wanted.iter().map(|one| one.host.clone()).chain(env.host_name());
        let own_hosts = own_hosts.chain(advertised.transpose()?);
        let has_console = table.pages.is_some() && config.is_broker();
        let rules = AdmissionRules::new(config, SiteRules::new(env, config, own_hosts), sign_on);
        let takes_logins =
            listeners.iter().find(|(one, _)| one.has_tls || config.ottla.http_plaintext_login);
        let console = takes_logins.or(listeners.first()).filter(|_| has_console);
        let console_url = console.map(|(one, (address, _))| url_of(one, *address));
        let closed_console_note = console.and_then(|(one, (address, _))| {
            admission::closed_console_note(config, &url_of(one, *address), is_private(*address))
        });
        let prefixes = PathPrefixes::new(config, &table.routes)?;
        let dispatcher = Arc::new(HttpDispatcher {
            env: env.clone(),
            table,
            started: OnceLock::new(),
            own_memory,
            rules,
            prefixes,
        });
        let pending = Arc::new(PendingConnections::default());
        let mut tasks = vec![env.spawn_lasting(
            "http upkeep",
            run_maintenance(Arc::clone(&dispatcher), keys.clone(), config.layers.clone()),
        )];
        for (one, (address, listener)) in listeners {
            let scheme = if one.has_tls { "https" } else { "http" };
            match dispatcher.table.title {
                Some(title) => tracing::info!("{title} is at {scheme}://{address}"),
                None => tracing::info!("metrics and health checks are at {scheme}://{address}"),
            }
            let keys = keys.clone().filter(|_| one.has_tls);
            let accepting =
                accept(Arc::clone(&dispatcher), (address, listener), keys, Arc::clone(&pending));
            tasks.push(env.control_plane().spawn_lasting("http", accepting));
        }
        Ok(Some(Self { dispatcher, tasks, console_url, closed_console_note }))
    }

    /// The address of the console for a browser on this machine, if the node has one.
    pub fn console_url(&self) -> Option<&str> {
        self.console_url.as_deref()
    }

    /// Logs how to open the console, if [`HttpServer::console_url`] admits nobody.
    pub fn report_closed_console(&self) {
        if let Some(note) = &self.closed_console_note {
            tracing::info!("{note}");
        }
    }

    /// Begins to serve the routes that need a node that has started. `mirror` adds to its metrics, and routes find `parts`
    /// in [`StartedNode::parts`]. Only the first call has an effect.
    pub fn attach(&self, broker: &Broker<OsEnv>, mirror: Option<MirrorPage>, parts: Extensions) {
        let HttpDispatcher { env, table, started, rules, .. } = &*self.dispatcher;
        started.get_or_init(|| {
            let mut node = StartedNode::new(env, broker, mirror, parts);
            if let Some(sign_on) = &rules.sign_on {
                node.parts.insert(Arc::clone(sign_on));
            }
            table.starts.iter().for_each(|start| start(&mut node));
            Arc::new(node)
        });
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.tasks.iter().for_each(Task::abort);
    }
}

/// Whether only this machine can reach a listener.
fn is_private(bound: SocketAddr) -> bool {
    bound.ip().to_canonical().is_loopback()
}

fn url_of(wanted: &HttpAddress, bound: SocketAddr) -> String {
    let scheme = if wanted.has_tls { "https" } else { "http" };
    let ip = bound.ip();
    match ip.is_unspecified() || ip == Ipv4Addr::LOCALHOST {
        true => format!("{scheme}://localhost:{}", bound.port()),
        false if bound.is_ipv6() => format!("{scheme}://{bound}"),
        false => format!("{scheme}://{}:{}", wanted.host, bound.port()),
    }
}

/// Resolves a host name. It prefers IPv4, because a name may have addresses of a family that this machine lacks.
pub(crate) async fn resolve(env: &OsEnv, host: &str, port: u16) -> io::Result<SocketAddr> {
    let found = env.resolve(host, port).await?.into_iter().min_by_key(SocketAddr::is_ipv6);
    found.ok_or(io::ErrorKind::AddrNotAvailable.into())
}

type HttpSocket = (SocketAddr, OsListener);

async fn bind_all<'a>(
    env: &OsEnv,
    config: &BrokerConfig,
    wanted: &'a [HttpAddress],
) -> Result<Vec<(&'a HttpAddress, HttpSocket)>, String> {
    let mut bound = Vec::new();
    for entry @ HttpAddress { host, port, .. } in wanted {
        let binding = async {
            if !config.layers.is_set(KEY)
                && config.listeners.iter().any(|listener| listener.port == *port)
            {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            let address = resolve(env, host, *port).await?;
            // `[::]` serves IPv4 too, unless another entry has the same port.
            let listener = match address.is_ipv6()
                && wanted.iter().filter(|one| one.port == *port).count() > 1
            {
                true => env.listen_beside_ipv4(address).await?,
                false => env.listen(address).await?,
            };
            Ok::<_, io::Error>((listener.local_addr()?, listener))
        };
        let shown = if host.contains(':') { format!("[{host}]") } else { host.clone() };
        match binding.await {
            Ok(socket) => bound.push((entry, socket)),
            // The machine has no IPv6, and another entry serves the port.
            Err(error)
                if error.kind() == io::ErrorKind::AddrNotAvailable
                    && host == "::"
                    && wanted.iter().any(|one| one.port == *port && one.host != *host) => {}
            Err(error) => return Err(format!("cannot listen on {shown}:{port}: {error}")),
        }
    }
    Ok(bound)
}

async fn accept(
    dispatcher: Arc<HttpDispatcher>,
    (bound, listener): HttpSocket,
    keys: Option<Arc<HttpsKeys>>,
    pending: Arc<PendingConnections>,
) {
    let env = dispatcher.env.control_plane();
    let is_private = is_private(bound);
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                let place = pending.enter(dispatcher.started.get().map(|node| &**node));
                dispatcher.own_memory.iter().for_each(|memory| place.promote_standalone(memory));
                let tls = keys.as_deref().map(HttpsKeys::get);
                let accepted = AcceptedPeer { stream, address, is_private, tls, place };
                drop(
                    env.spawn("http connection", planes::serve(Arc::clone(&dispatcher), accepted)),
                );
                // Yield, so that the new connection can read its request and an evicted one can close its socket before the next
                // accept.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::debug!(%error, "the HTTP listener cannot accept; it tries again");
                env.sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// A process without a node keeps the settings with which it has started.
async fn run_maintenance(
    dispatcher: Arc<HttpDispatcher>,
    keys: Option<Arc<HttpsKeys>>,
    first_layers: Layers,
) {
    let HttpDispatcher { env, table, started, own_memory, .. } = &*dispatcher;
    loop {
        env.sleep(MAINTENANCE_INTERVAL).await;
        let config = match started.get() {
            Some(node) => {
                table.sweeps.iter().for_each(|sweep| sweep(env.now()));
                node.sweep();
                keys.iter().for_each(|keys| keys.report(node.gateway.renewal()));
                Some(node.gateway.config())
            }
            None if own_memory.is_some() => None,
            None => continue,
        };
        if let Some(keys) = keys.clone() {
            let reading = env.clone();
            let layers =
                config.map_or_else(|| first_layers.clone(), |config| config.layers.clone());
            let _stopped = env.run_blocking(move || keys.refresh(&reading, &layers)).await;
        }
    }
}
