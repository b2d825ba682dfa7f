//! Access to the environment variables and files of this process, for config providers and other readers of settings.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use ottla_config::client_keys::{self, StrayClientKey};
use ottla_config::providers::{NOT_A_FILE, Outside, Providers};
use ottla_config::review;
use ottla_env::Disk as _;
use ottla_env::os::{self, OsDisk};
use ottla_pattern::JavaPattern;
use parking_lot::Mutex;

use crate::output;

/// Largest file with settings, users or a secret.
pub const SETTINGS_BYTES_MAX: u64 = 4 << 20;

/// Access to variables and files for the settings that a process reads at its start. A file may be a pipe.
pub static AT_START: Outside = Outside { variable, file: read_settings, real_path, matches };

/// Access to variables and files for dynamic settings. It reads only regular files, because a running node must not block on a
/// pipe.
pub static WHILE_RUNNING: Outside = Outside { variable, file: regular_file, real_path, matches };

/// Reads a file or a pipe with settings, users or a secret.
///
/// # Errors
/// It cannot be read, or is larger than [`SETTINGS_BYTES_MAX`].
pub fn read_settings(path: &Path) -> io::Result<Vec<u8>> {
    OsDisk.read_file(path, SETTINGS_BYTES_MAX)
}

/// Replaces the placeholders in the settings of a client, by the providers that they declare. Warns about security-related Java
/// classes that Ottla cannot load.
///
/// # Errors
/// A placeholder has no value.
pub fn resolve_client(settings: &mut BTreeMap<String, String>) -> Result<(), String> {
    let guards =
        settings.iter().filter(|(key, value)| review::missing_protection(key, value).is_some());
    for (key, _) in guards.filter(|(key, _)| key.starts_with("sasl.") || key.starts_with("ssl.")) {
        output::eprint_line(&format!(
            "warning: {key} has no effect: Ottla cannot load Java classes"
        ));
    }
    let pairs = settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    Providers::new(&AT_START, pairs).resolve_client(settings)
}

/// Warns about a key in a client's settings if it looks misspelt, and with `is_strict` about any unknown key.
pub(crate) fn check_client_key(source: &str, key: &str, is_strict: bool) {
    // Remember the warnings, so that each is printed once. A command may read its file for the brokers and again for the registry.
    static NAMED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let advice = match client_keys::stray(key) {
        Some(StrayClientKey::Near(near)) => format!("; did you mean {near}?"),
        Some(StrayClientKey::Unknown) if is_strict => String::new(),
        _ => return,
    };
    let line = format!("warning: {source}: unknown configuration {key}{advice}");
    if NAMED.lock().insert(line.clone()) {
        output::eprint_line(&output::escape_control(&line));
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn regular_file(path: &Path) -> io::Result<Vec<u8>> {
    if os::is_pipe(path)? {
        return Err(io::Error::other(NOT_A_FILE));
    }
    read_settings(path)
}

fn real_path(path: &Path) -> io::Result<std::path::PathBuf> {
    path.canonicalize()
}

fn matches(pattern: &str, name: &str) -> Result<bool, String> {
    Ok(JavaPattern::compile(pattern)?.matches(name)?)
}
