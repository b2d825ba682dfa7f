//! Finds the addresses of a host for a new connection, also while its name servers are slow or down (ADR 68).
//!
//! Each connection asks anew, because pods change their addresses. The lookup is a task of its own, which all callers for that host
//! share, and which finishes even if they give up. While it is late or fails, callers get the last good addresses.
//!
//! Such an address may belong to nobody by now, or to another machine. So a refusal there does not prove that a peer is dead, and
//! the check for that takes only [`prompt`] answers. Otherwise a node that has only moved would be fenced.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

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
    let last_good = known.last_good.take_if(|_| survives_failure || !known.has_failed_since);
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
            unconfirmed: Some(known),
        }),
    }
}

/// When a caller takes the last good addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressFallback {
    /// For a client. If a name is gone, its address may pass to a node of another cluster, which would take the client's records.
    WhileLate,
    /// For a node. Its requests name their cluster or their topics' ids, so a stranger rejects them.
    WhileLateOrFailing,
}

/// Returns the addresses of `host` if the name servers give them within a second. A slower answer may be outdated.
pub async fn prompt<E: Env>(env: &E, host: &str, port: u16) -> Option<Vec<SocketAddr>> {
    let Some(mut known) = join_lookup(env, host) else {
        return env.timeout(PROMPT_MAX, env.resolve(host, port)).await.ok()?.ok();
    };
    let left = (known.began + PROMPT_MAX).since(env.now());
    let found = env.timeout(left, wait_for(&mut known.outcome)).await.ok()?;
    Some(with_port(found.ok()?, port))
}

/// Begins a lookup without waiting for it, so that `host` has a last good address when it is first needed.
pub fn prefetch<E: Env>(env: &E, host: &str) {
    join_lookup(env, host);
}

/// The result of [`addresses`].
pub struct HostAddresses {
    sockets: Vec<SocketAddr>,
    /// The lookup that was late or has failed, if these are the last good addresses.
    unconfirmed: Option<KnownHost>,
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
            if let (Err(_), Some(mut known)) = (&stream, self.unconfirmed.clone()) {
                let left = (known.began + PROMPT_MAX).since(env.now());
                let _either = env.timeout(left, wait_for(&mut known.outcome)).await;
            }
            stream
        };
        tokio::select! {
            biased;
            sockets = self.replaced() => connect_to_first(env, &sockets).await,
            stream = attempt => stream,
        }
    }

    /// Completes if a late lookup finds that the host has other addresses, and returns those.
    async fn replaced(&self) -> Vec<SocketAddr> {
        if let (Some(mut known), Some(first)) = (self.unconfirmed.clone(), self.sockets.first())
            && let Ok(found) = wait_for(&mut known.outcome).await
            && !found.iter().any(|new| new.ip() == first.ip())
        {
            return with_port(found, first.port());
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
    /// Whether a lookup has failed after that one.
    has_failed_since: bool,
    /// The start of the newest lookup.
    began: MonoTime,
    outcome: LookupOutcome,
}

/// `None` while the lookup runs.
type LookupOutcome = watch::Receiver<Option<io::Result<Vec<SocketAddr>>>>;

/// Returns the lookup of `host` that is running, or begins one. `None` if `host` needs no name server, or `env` has no cache.
fn join_lookup<E: Env>(env: &E, host: &str) -> Option<KnownHost> {
    if host.parse::<IpAddr>().is_ok() {
        return None;
    }
    let began = env.now();
    let mut hosts = env.address_cache()?.0.lock();
    let mut last_good = None;
    let mut has_failed_since = false;
    if let Some(known) = hosts.get(host) {
        let has_task = known.outcome.has_changed().is_ok();
        last_good = match &*known.outcome.borrow() {
            None if has_task => return Some(known.clone()),
            Some(Ok(found)) => Some(found.clone()),
            None | Some(Err(_)) => {
                has_failed_since = true;
                known.last_good.clone()
            }
        };
    } else if hosts.len() >= HOSTS_MAX {
        let oldest = hosts.values().map(|known| known.began).min();
        hosts.retain(|_, known| Some(known.began) != oldest);
    }
    let (sender, outcome) = watch::channel(None);
    let known = KnownHost { last_good, has_failed_since, began, outcome };
    hosts.insert(host.to_owned(), known.clone());
    drop(hosts);
    let own = env.clone();
    let host = host.to_owned();
    drop(env.spawn("lookup", async move {
        sender.send_replace(Some(resolve_in_time(&own, &host, 0).await));
    }));
    Some(known)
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
        Ok(Some(Ok(found))) => Ok(found.clone()),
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
/// glibc waits 5 s for a dead name server, and a pod tries each name with up to six search domains first.
const LOOKUP_MAX: Duration = Duration::from_secs(45);
/// Beyond this number, the host that was looked up least recently is forgotten.
const HOSTS_MAX: usize = 4096;

#[cfg(test)]
mod tests;
