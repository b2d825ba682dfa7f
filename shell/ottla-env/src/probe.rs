//! Finds out whether a process on another machine is gone, by connecting to its listener. Only the machine's own
//! operating system refuses a connection. A machine that is gone itself, or cut off, does not answer at all.
//!
//! Also finds the name by which other machines may reach this one.

use std::io::ErrorKind;
use std::time::Duration;

use crate::{Env, lookup};

/// Time limit for each connection attempt.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// Time limit to resolve this machine's name.
const RESOLVE_MAX: Duration = Duration::from_secs(2);

/// Result of the connection attempts to one listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeResult {
    /// A connection was accepted.
    Open,
    /// The machine answers, but no process listens there.
    Refused,
    Unknown,
}

/// Tries all addresses of the listener's host. One that accepts is enough.
pub async fn probe<E: Env>(env: &E, host: &str, port: u16) -> ProbeResult {
    let Some(addresses) = lookup::prompt(env, host, port).await else {
        return ProbeResult::Unknown;
    };
    let mut seen = ProbeResult::Refused;
    for address in &addresses {
        match env.timeout(CONNECT_MAX, env.connect(*address)).await {
            Ok(Ok(_)) => return ProbeResult::Open,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
            _ => seen = ProbeResult::Unknown,
        }
    }
    if addresses.is_empty() { ProbeResult::Unknown } else { seen }
}

/// The name of this machine, if it resolves to an address other than the loopback address.
pub async fn machine_name<E: Env>(env: &E) -> Option<String> {
    let name = env.host_name()?;
    let found = env.timeout(RESOLVE_MAX, env.resolve(&name, 0)).await.ok()?.ok()?;
    found.iter().any(|address| !address.ip().is_loopback()).then_some(name)
}
