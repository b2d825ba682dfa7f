//! `ottla health`: asks a node's HTTP listener. It needs no login, so it suits the health check of any container.

use ottla_config::{HttpAddress, http_addresses, resolve};
use ottla_env::{Env, os};
use ottla_tools::exit::Exit;
use ottla_tools::output;

use crate::cli::{HealthFlags, ServerFlags};
use crate::loading;

const KEY: &str = "ottla.http.listen";

pub(crate) fn run(flags: &HealthFlags) -> Exit {
    match ask(flags) {
        Ok(state) => {
            output::print(&format!("{state}\n"));
            Exit::Done
        }
        Err((exit, reason)) => {
            output::eprint_line(&format!("error: {reason}"));
            exit
        }
    }
}

fn ask(flags: &HealthFlags) -> Result<String, (Exit, String)> {
    let (address, listener_port) = match &flags.address {
        Some(address) => (address.clone(), None),
        None => configured(flags)?,
    };
    let plain = http_addresses(&address).into_iter().flatten().find(|one| !one.has_tls);
    let HttpAddress { host, port, .. } = plain.ok_or_else(|| {
        (
            Exit::Usage,
            format!("{address:?} is not HOST:PORT; the node needs an address without TLS in {KEY}"),
        )
    })?;
    let address = address.trim_start_matches("http://").trim_end_matches('/');
    let (path, healthy) = match flags {
        HealthFlags { live: true, .. } => ("/healthz", "alive"),
        HealthFlags { synced: true, .. } => ("/readyz?synced=true", "ready"),
        _ => ("/readyz", "ready"),
    };
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = &listener_port
        .map_or(path.to_owned(), |port| format!("{path}{separator}listener-port={port}"));
    let limit = flags.timeout;
    let asked = os::run(Some(1), async |env| {
        env.timeout(limit, ottla_http::probe(&env, &host, port, path)).await
    });
    let answer = asked.map_err(|error| (Exit::Failed, format!("cannot start: {error}")))?;
    let advice = format!("check that the node runs, and that this is its {KEY}");
    match answer {
        Ok(Ok((200, state))) if state.split(',').next() == Some(healthy) => Ok(state),
        Ok(Ok((503, reason))) => Err((Exit::Failed, reason)),
        Ok(Ok(_)) => Err((Exit::Failed, format!("{address} has no health check; {advice}"))),
        Ok(Err(error)) => {
            Err((Exit::CannotConnect, format!("cannot ask {address}: {error}; {advice}")))
        }
        Err(_) => Err((
            Exit::TimedOut,
            format!("{address} did not answer within {} s", limit.as_secs_f64()),
        )),
    }
}

/// The node's HTTP address. If that is the default, which another node may have taken, also a port by which the node is known.
fn configured(flags: &HealthFlags) -> Result<(String, Option<u16>), (Exit, String)> {
    let sources = ServerFlags { config: flags.config.clone(), ..ServerFlags::default() };
    let loaded = loading::load(&sources).map_err(|errors| (Exit::Failed, errors.join("\n")))?;
    let is_doubtful = flags.config.is_some() && loaded.layers.fixed(KEY).is_none();
    let port = match loaded.layers.fixed("listeners") {
        Some(listeners) if is_doubtful => {
            listeners.value.rsplit(':').next().and_then(|port| port.trim().parse().ok())
        }
        _ => None,
    };
    Ok((resolve::broker_text(&loaded.layers, KEY).unwrap_or_default(), port))
}
