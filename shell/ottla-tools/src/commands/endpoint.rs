//! Connections for commands that work with two clusters. They ignore environment variables and the current profile, so that the
//! credentials of one cluster are never sent to the other.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_client::{Client, ClientOptions, Error};
use ottla_env::os::OsEnv;

use super::profiles::ProfileFile;
use super::{ClusterFlags, Failure, login};
use crate::exit::Exit;

/// Returns the bootstrap addresses and the path of the client's properties file. `place` is either the addresses or, if it has no
/// colon, the name of a profile.
///
/// # Errors
/// If there is no such profile.
pub fn resolve(place: &str, file: Option<&Path>) -> Result<(String, Option<PathBuf>), String> {
    let file = file.map(Path::to_owned);
    if place.contains(':') {
        return Ok((place.to_owned(), file));
    }
    let profile = ProfileFile::read().and_then(|all| all.chosen(Some(&place.to_owned())));
    let profile = profile.map_err(|fault| format!("{}; an address is HOST:PORT", fault.text()))?;
    Ok((profile.bootstrap, file.or(profile.command_config)))
}

/// A client that has not connected yet.
///
/// # Errors
/// If the file cannot be read, or has a wrong setting.
pub fn client(
    env: &OsEnv,
    client_id: &str,
    (bootstrap, file): (&str, Option<&Path>),
) -> Result<Client<OsEnv>, String> {
    let security = file.map(login::read).transpose().map_err(|fault| fault.text())?;
    let options = ClientOptions {
        client_id: client_id.to_owned(),
        api_timeout: RETRIES_MAX,
        ..ClientOptions::new(bootstrap)
    };
    Ok(Client::with_security(env.clone(), options, security.unwrap_or_default()))
}

/// Connects to the cluster that the common connection flags name. It is for commands that are defined in another crate.
///
/// # Errors
/// Returns the exit code and the error message if the connection fails.
pub async fn connect(env: &OsEnv, flags: &ClusterFlags) -> Result<Client<OsEnv>, (Exit, String)> {
    flags.connect(env.clone()).await.map_err(|fault| (fault.exit(), fault.text()))
}

/// The exit code that all commands have for this error.
pub fn exit_of(error: &Error) -> Exit {
    Failure::Client(error.clone()).exit()
}

/// The time for which the client retries a request, which is long enough for a leader change. After that, the caller reports the
/// outage and tries again.
const RETRIES_MAX: Duration = Duration::from_secs(10);
