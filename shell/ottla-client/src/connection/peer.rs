//! The two steps from `host:port` to a socket. They are separate, because only the second has the connection's time limit.

use std::io;

use ottla_env::Env;
use ottla_env::lookup::{self, HostAddresses};

use crate::error::{Error, Result};
use crate::options::host_and_port;

/// A peer whose host name has been looked up.
pub(crate) struct ResolvedPeer<'a> {
    pub(super) address: &'a str,
    pub(super) host: &'a str,
    found: HostAddresses,
}

impl<'a> ResolvedPeer<'a> {
    pub(crate) async fn look_up<E: Env>(env: &E, address: &'a str) -> Result<ResolvedPeer<'a>> {
        let Some((host, port)) = host_and_port(address) else {
            return Err(Error::Invalid(format!("\"{address}\" is not host:port")));
        };
        match Box::pin(lookup::addresses(env, host, port)).await {
            Ok(found) => Ok(ResolvedPeer { address, host, found }),
            Err(error) => {
                Err(Error::Connect { address: address.to_owned(), reason: error.to_string() })
            }
        }
    }

    pub(super) async fn connect<E: Env>(&self, env: &E) -> Result<E::Stream> {
        let failed = |error: io::Error| {
            let mut reason = error.to_string();
            if !self.found.is_current() {
                reason +=
                    " (at the host's last known address, because its lookup is slow or fails)";
            }
            Error::Connect { address: self.address.to_owned(), reason }
        };
        Box::pin(self.found.connect(env)).await.map_err(failed)
    }
}
