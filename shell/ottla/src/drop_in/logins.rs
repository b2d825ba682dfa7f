//! Turns users and stores, as the start scripts of Kafka's container images take them, into settings. A flag or a
//! variable that sets one of these keys directly wins.

use std::io;
use std::path::Path;

use ottla_config::{Layers, SecurityProtocol, Setting, SettingOrigin, secured};
use ottla_env::Disk;
use ottla_tools::jaas_file::{JAAS, read_text};

mod bitnami;
mod jaas_file;
mod secrets_folder;

/// Adds the settings that the variables stand for. Returns a note that names their keys.
pub(crate) fn add_settings(
    disk: &impl Disk,
    variables: &[(String, String)],
    settings: &mut Vec<Setting>,
) -> Result<Option<String>, String> {
    let given = settings.len();
    bitnami::mend_listener_names(settings);
    let mut image =
        ContainerLogins { disk, variables, layers: Layers::new(settings.clone()), settings };
    if !image.listeners(SecurityProtocol::has_tls).is_empty() {
        image.secrets_folder()?;
        image.bitnami_stores()?;
    }
    if !image.listeners(SecurityProtocol::has_login).is_empty() {
        let file = image.jaas_file()?;
        image.bitnami_mechanisms();
        if let Some(path) = file {
            image.server_sections(&path)?;
        }
        image.bitnami_users()?;
    }
    image.bitnami_scram_users()?;
    let keys: Vec<&str> = settings[given..].iter().map(|setting| setting.key.as_str()).collect();
    let names: Vec<&str> = variables.iter().map(|(name, _)| name.as_str()).collect();
    Ok(match (keys.is_empty(), names.is_empty()) {
        (false, _) => {
            Some(format!("the image's security variables and files set {}", keys.join(", ")))
        }
        (true, false) => Some(format!("no listener needs these variables: {}", names.join(", "))),
        (true, true) => None,
    })
}

struct ContainerLogins<'a, D> {
    disk: &'a D,
    variables: &'a [(String, String)],
    settings: &'a mut Vec<Setting>,
    /// Always those of `settings`.
    layers: Layers,
}

impl<'a, D: Disk> ContainerLogins<'a, D> {
    /// Start scripts treat an empty variable as not set. The last value is that of a `*_FILE` variable, and wins.
    fn variable(&self, name: &str) -> Option<&'a str> {
        let (_, value) = self.variables.iter().rfind(|(one, _)| one == name)?;
        Some(value.as_str()).filter(|value| !value.is_empty())
    }

    fn listeners(&self, fits: fn(SecurityProtocol) -> bool) -> Vec<String> {
        let all = secured::protocols(&self.layers).into_iter();
        all.filter_map(|(name, protocol)| fits(protocol).then_some(name)).collect()
    }

    /// Each listener with SASL, with each of its mechanisms that has no login module of its own yet.
    fn without_module(&self) -> Vec<(String, String)> {
        let mut all = Vec::new();
        for listener in self.listeners(SecurityProtocol::has_login) {
            let mechanisms = secured::mechanisms(&self.layers, &listener).into_iter();
            all.extend(mechanisms.map(|mechanism| (listener.clone(), mechanism)));
        }
        all.retain(|(listener, mechanism)| {
            !self.layers.is_set(&secured::mechanism_key(listener, mechanism, JAAS))
        });
        all
    }

    /// Sets a key that has no value yet.
    fn offer(&mut self, variable: &str, key: &str, value: &str) {
        if !self.layers.is_set(key) {
            self.set(variable, key, value);
        }
    }

    fn set(&mut self, variable: &str, key: &str, value: &str) {
        let origin = SettingOrigin::Environment { variable: variable.to_owned() };
        self.settings.push(Setting { key: key.to_owned(), value: value.to_owned(), origin });
        self.layers = Layers::new(self.settings.clone());
    }

    fn exists(&self, path: &str) -> Result<bool, String> {
        match self.disk.metadata(Path::new(path)) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(format!("cannot read {path}: {error}")),
        }
    }
}

#[cfg(test)]
mod tests;
