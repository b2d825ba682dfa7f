//! The file with the user's named connections. It holds no secrets: a profile only names the file with its login.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ottla_client::issuer::StoredLogin;
use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::Disk as _;
use ottla_env::os::{OsDisk, read_input};
use ottla_sasl::oauth::url_encoded;
use serde::{Deserialize, Serialize};

use super::{CommandResult, Failure};
use crate::output;

/// Largest file that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ProfileFile {
    /// The profile of commands that name no cluster.
    pub(super) current: Option<String>,
    pub(super) profiles: BTreeMap<String, ConnectionProfile>,
}

/// The connection settings for one cluster.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConnectionProfile {
    pub(super) bootstrap: String,
    pub(super) command_config: Option<PathBuf>,
    /// URL of the schema registry.
    pub(super) registry: Option<String>,
}

impl Default for ConnectionProfile {
    fn default() -> Self {
        ConnectionProfile {
            bootstrap: "localhost:9092".to_owned(),
            command_config: None,
            registry: None,
        }
    }
}

impl ProfileFile {
    /// Reads the file. A missing one has no profiles.
    pub(super) fn read() -> CommandResult<ProfileFile> {
        let Some(path) = path() else { return Ok(ProfileFile::default()) };
        let name = path.display().to_string();
        let bad =
            |fault: String| Failure::Input(format!("cannot read the profiles in {name}: {fault}"));
        let bytes = match read_input(&path, FILE_BYTES_MAX) {
            Ok(bytes) => bytes,
            // Service accounts have home directories such as /dev/null.
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Vec::new()
            }
            // After `su`, HOME may still be that of another user.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && is_shut_out(&path) => {
                output::eprint_line(&format!(
                    "warning: no profile is used, because {name} is out of reach"
                ));
                Vec::new()
            }
            Err(error) => return Err(bad(error.to_string())),
        };
        let text =
            decode(&name, &bytes, Unmarked::Latin1).map_err(|error| bad(error.to_string()))?;
        toml::from_str(&text).map_err(|error| bad(error.to_string().trim_end().to_owned()))
    }

    pub(super) fn write(&self) -> CommandResult<()> {
        let homeless =
            || Failure::Input("set HOME or XDG_CONFIG_HOME: profiles are kept there".to_owned());
        let path = path().ok_or_else(homeless)?;
        // If the file is a symbolic link, for example into a dotfiles repository, write to its target so that the link stays.
        let path = path.canonicalize().unwrap_or(path);
        let written = toml::to_string(self).map_err(io::Error::other).and_then(|text| {
            path.parent().map_or(Ok(()), |folder| OsDisk.create_dir_all(folder))?;
            OsDisk.replace_file(&path, text.as_bytes())
        });
        written.map_err(|error| Failure::Other(format!("cannot write {}: {error}", path.display())))
    }

    /// The named profile, or else the current one, or else the default connection. After `ottla login`, its `command_config` is the
    /// file with the tokens, which stands for the profile's own file with another login.
    pub(super) fn chosen(&self, name: Option<&String>) -> CommandResult<ConnectionProfile> {
        let Some(name) = name.or(self.current.as_ref()) else {
            return Ok(ConnectionProfile::default());
        };
        let mut profile = self.named(name)?;
        if OsDisk.try_exists(&login_path(name))? {
            profile.command_config = Some(login_path(name));
        }
        Ok(profile)
    }

    /// The profile whose tokens are in this file, if it is such a file.
    pub(super) fn of_login(file: &Path) -> CommandResult<Option<ConnectionProfile>> {
        if file.parent() != login_path("any").parent() {
            return Ok(None);
        }
        let all = ProfileFile::read()?;
        all.profiles
            .keys()
            .find(|name| login_path(name) == file)
            .map(|name| all.named(name))
            .transpose()
    }

    pub(super) fn named(&self, name: &str) -> CommandResult<ConnectionProfile> {
        let missing = || format!("there is no profile {name:?}; `ottla profile list` shows all");
        let mut profile =
            self.profiles.get(name).cloned().ok_or_else(|| Failure::Input(missing()))?;
        // A path that was written by hand must not depend on the folder in which a command runs.
        profile.command_config = profile.command_config.map(|file| match file.strip_prefix("~") {
            Ok(rest) => folder("HOME").unwrap_or_default().join(rest),
            Err(_) => path().unwrap_or_default().with_file_name("").join(file),
        });
        Ok(profile)
    }
}

/// The file in which `ottla login` keeps the tokens of a profile.
pub(super) fn login_path(profile: &str) -> PathBuf {
    path()
        .unwrap_or_default()
        .with_file_name("logins")
        .join(format!("{}.json", url_encoded(profile)))
}

pub(super) fn has_tokens(login: &Path) -> CommandResult<bool> {
    Ok(StoredLogin::read(login)
        .map_err(Failure::Input)?
        .is_some_and(|login| login.id_token.is_some()))
}

fn path() -> Option<PathBuf> {
    let base = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")))?;
    Some(base.join("ottla/config.toml"))
}

fn folder(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

/// Whether the folders above the file are closed to this user, and not only the file itself.
fn is_shut_out(path: &Path) -> bool {
    OsDisk.metadata(path).is_err()
}
