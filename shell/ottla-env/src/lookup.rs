//! Finds the addresses of a host for a new connection, also while its name servers are slow or down (ADR 68).
//!
//! Each connection asks anew, because pods change their addresses. The lookup is a task of its own, which all callers for that host
//! share, and which finishes even if they give up. While it is late or fails, callers get the last good addresses.
//!
//! Such an address may belong to nobody by now, or to another machine. So a refusal there does not prove that a peer is dead, and
//! the check for that takes only [`prompt`] answers. Otherwise a node that has only moved would be fenced. And a connection there
//! must end once [`HostAddresses::replaced`] completes. Otherwise a follower could go on fetching from the wrong broker for ever.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use crate::Env;
use crate::time::MonoTime;

/// Returns the addresses at which to try `host`. Call it before the time limit of the connection begins.
///
/// # Errors
/// If the lookup fails, and `fallback` allows no earlier result.
pub async fn addresses<E: Env>(
    env: &E,
    host: &str,
    port: u16,
    fallback: AddressFallback,
) -> io::Result<HostAddresses> {
    let Some(mut known) = join_lookup(env, host) else {
        return Ok(HostAddresses { sockets: env.resolve(host, port).await?, unconfirmed: None });
    };
    let survives_failure = fallback == AddressFallback::WhileLateOrFailing;
    let is_recent = known.confirmed_at.is_some_and(|at| env.now().since(at) <= CLIENT_AGE_MAX);
    let last_good = if survives_failure || is_recent { known.last_good.take() } else { None };
    let found = tokio::select! {
        biased;
        found = wait_for(&mut known.outcome) => Some(found),
        () = env.sleep_until(known.began + LATE_AFTER), if last_good.is_some() => None,
    };
    match found {
        Some(Ok(found)) => Ok(HostAddresses { sockets: with_port(found, port), unconfirmed: None }),
        Some(Err(error)) if !survives_failure || last_good.is_none() => Err(error),
        _ => Ok(HostAddresses {
            sockets: with_port(last_good.unwrap_or_default(), port),
            unconfirmed: Some((host.to_owned(), known)),
        }),
    }
}

/// When a caller takes the last good addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressFallback {
    /// For a client: only if the previous lookup gave them, at most 30 s ago. A name may have moved to another cluster, or its
    /// address may have, and the wrong cluster would take the client's records.
    WhileLate,
    /// For a node. Its requests name their cluster or their topics' ids, so another cluster rejects them.
    WhileLateOrFailing,
}

/// Returns the addresses of `host` if the name servers give them within a second. A slower answer may be outdated. It shares no
/// lookup, because one that has lost a packet would delay a failover.
pub async fn prompt<E: Env>(env: &E, host: &str, port: u16) -> Option<Vec<SocketAddr>> {
    env.timeout(PROMPT_MAX, env.resolve(host, port)).await.ok()?.ok()
}

/// Begins a lookup without waiting for it, so that `host` has a last good address when it is first needed.
pub fn prefetch<E: Env>(env: &E, host: &str) {
    join_lookup(env, host);
}

/// Makes the next connections to `host` wait for a lookup.
pub fn forget<E: Env>(env: &E, host: &str) {
    if let Some(cache) = env.address_cache() {
        cache.0.lock().remove(host);
    }
}

/// The result of [`addresses`].
pub struct HostAddresses {
    sockets: Vec<SocketAddr>,
    /// The host and its lookup that was late or has failed, if these are the last good addresses.
    unconfirmed: Option<(String, KnownHost)>,
}

impl HostAddresses {
    /// Whether a name server has just given these addresses.
    pub fn is_current(&self) -> bool {
        self.unconfirmed.is_none()
    }

    /// Connects to the first address that accepts. The attempt begins anew if a late lookup brings other addresses, and a refusal
    /// at an old address counts only once that lookup has had a second.
    ///
    /// # Errors
    /// The error of the last address that was tried.
    pub async fn connect<E: Env>(&self, env: &E) -> io::Result<E::Stream> {
        let attempt = async {
            let stream = connect_to_first(env, &self.sockets).await;
            if let (Err(_), Some((_, mut known))) = (&stream, self.unconfirmed.clone()) {
                let left = (known.began + PROMPT_MAX).since(env.now());
                let _either = env.timeout(left, wait_for(&mut known.outcome)).await;
            }
            stream
        };
        tokio::select! {
            biased;
            sockets = self.replaced(env) => connect_to_first(env, &sockets).await,
            stream = attempt => stream,
        }
    }

    /// Completes if these are old addresses and the next successful lookup finds others, and returns those.
    pub async fn replaced<E: Env>(&self, env: &E) -> Vec<SocketAddr> {
        if let (Some((host, known)), Some(first)) = (&self.unconfirmed, self.sockets.first()) {
            let mut outcome = wait_for(&mut known.outcome.clone()).await;
            let found = loop {
                if let Ok(found) = outcome {
                    break found;
                }
                env.sleep(RETRY_PAUSE).await;
                outcome = current(env, host, 0).await;
            };
            if !found.iter().any(|new| new.ip() == first.ip()) {
                return with_port(found, first.port());
            }
        }
        std::future::pending().await
    }
}

/// The hosts that a process has looked up.
#[derive(Clone, Default)]
pub struct AddressCache(Arc<Mutex<BTreeMap<String, KnownHost>>>);

#[derive(Clone)]
struct KnownHost {
    /// The result of the newest successful lookup before the one in `outcome`.
    last_good: Option<Vec<SocketAddr>>,
    /// The end of that lookup. `None` if another one has failed since.
    confirmed_at: Option<MonoTime>,
    /// The start of the newest lookup.
    began: MonoTime,
    outcome: LookupOutcome,
    /// Notified when another caller joins that lookup.
    joined: Arc<Notify>,
}

/// The addresses, and the time at which they came. `None` while the lookup runs.
type LookupState = Option<io::Result<(Vec<SocketAddr>, MonoTime)>>;
type LookupOutcome = watch::Receiver<LookupState>;

/// Returns the lookup of `host` that is running, or begins one. `None` if `host` needs no name server, or `env` has no cache.
fn join_lookup<E: Env>(env: &E, host: &str) -> Option<KnownHost> {
    if host.parse::<IpAddr>().is_ok() {
        return None;
    }
    let began = env.now();
    let mut hosts = env.address_cache()?.0.lock();
    let mut last_good = None;
    let mut confirmed_at = None;
    if let Some(known) = hosts.get(host) {
        let has_task = known.outcome.has_changed().is_ok();
        last_good = match &*known.outcome.borrow() {
            None if has_task => {
                known.joined.notify_one();
                return Some(known.clone());
            }
            Some(Ok((found, ended))) => {
                confirmed_at = Some(*ended);
                Some(found.clone())
            }
            None | Some(Err(_)) => known.last_good.clone(),
        };
    } else if hosts.len() >= HOSTS_MAX {
        let oldest = hosts.values().map(|known| known.began).min();
        hosts.retain(|_, known| Some(known.began) != oldest);
    }
    let (sender, outcome) = watch::channel(None);
    let known = KnownHost { last_good, confirmed_at, began, outcome, joined: Arc::default() };
    hosts.insert(host.to_owned(), known.clone());
    drop(hosts);
    drop(env.spawn(
        "lookup",
        run_lookup(env.clone(), host.to_owned(), sender, Arc::clone(&known.joined)),
    ));
    Some(known)
}

/// Publishes the first answer for `host`. It asks again for new callers, and now and then while callers wait, because one lost packet or one query for a
/// name that did not exist yet would otherwise delay all of them.
async fn run_lookup<E: Env>(
    env: E,
    host: String,
    state: watch::Sender<LookupState>,
    joined: Arc<Notify>,
) {
    let (answers, mut answered) = mpsc::channel(1);
    let mut queries = 0;
    let mut has_new_caller = true;
    // The first query has a time limit, so this loop ends.
    let found = loop {
        // One receiver is the cache's.
        if queries < QUERIES_MAX && (has_new_caller || state.receiver_count() > 1) {
            queries += 1;
            let own = env.clone();
            let host = host.clone();
            let answers = answers.clone();
            drop(env.spawn("lookup", async move {
                let _late = answers.try_send(resolve_in_time(&own, &host, 0).await);
            }));
        }
        let pause = async {
            env.sleep(RETRY_PAUSE).await;
            env.timeout(QUERY_PAUSE - RETRY_PAUSE, joined.notified()).await.is_ok()
        };
        tokio::select! {
            biased;
            Some(found) = answered.recv() => break found,
            has_joined = pause => has_new_caller = has_joined,
        }
    };
    state.send_replace(Some(found.map(|found| (found, env.now()))));
}

/// Asks the name servers, with a time limit. It never returns old addresses, so it suits a peer that cannot prove who it is.
///
/// # Errors
/// If the name is unknown or no name server answers.
pub async fn current<E: Env>(env: &E, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    match join_lookup(env, host) {
        Some(mut known) => Ok(with_port(wait_for(&mut known.outcome).await?, port)),
        None => resolve_in_time(env, host, port).await,
    }
}

async fn resolve_in_time<E: Env>(env: &E, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    env.timeout(LOOKUP_MAX, env.resolve(host, port)).await.unwrap_or_else(|_| {
        let text = format!("no name server has answered for {host} in {LOOKUP_MAX:?}");
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    })
}

/// Connects to the first of `sockets` that accepts.
///
/// # Errors
/// The error of the last one.
pub async fn connect_to_first<E: Env>(env: &E, sockets: &[SocketAddr]) -> io::Result<E::Stream> {
    let mut stream = Err(io::Error::other("the host name has no address"));
    for socket in sockets {
        stream = env.connect(*socket).await;
        if stream.is_ok() {
            break;
        }
    }
    stream
}

async fn wait_for(outcome: &mut LookupOutcome) -> io::Result<Vec<SocketAddr>> {
    match outcome.wait_for(Option::is_some).await.as_deref() {
        Ok(Some(Ok((found, _)))) => Ok(found.clone()),
        Ok(Some(Err(error))) => Err(io::Error::new(error.kind(), error.to_string())),
        Ok(None) | Err(_) => Err(io::Error::other("the lookup was stopped")),
    }
}

fn with_port(mut sockets: Vec<SocketAddr>, port: u16) -> Vec<SocketAddr> {
    sockets.iter_mut().for_each(|socket| socket.set_port(port));
    sockets
}

/// Far more than a working name server needs, and far less than an election.
const LATE_AFTER: Duration = Duration::from_millis(100);
const PROMPT_MAX: Duration = Duration::from_secs(1);
/// The least pause between two queries of one lookup, and the pause after a failed lookup while an old address is in use.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause between the queries of one lookup, and their number. Each occupies a thread.
const QUERY_PAUSE: Duration = Duration::from_secs(2);
const QUERIES_MAX: usize = 16;
/// The time for which a Java client keeps an answer (`networkaddress.cache.ttl`).
const CLIENT_AGE_MAX: Duration = Duration::from_secs(30);
/// glibc waits 5 s for a dead name server, and a pod tries each name with up to six search domains first.
const LOOKUP_MAX: Duration = Duration::from_secs(45);
/// Beyond this number, the host that was looked up least recently is forgotten.
const HOSTS_MAX: usize = 4096;

#[cfg(test)]
mod tests;
