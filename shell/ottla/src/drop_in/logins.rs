//! Translates the variables for SASL users, keystores and truststores that Kafka's container images take into settings. If a flag
//! or a variable sets one of these keys directly, that value wins.

use std::cell::RefCell;
use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::path::Path;

use ottla_config::{Layers, SecurityProtocol, Setting, SettingOrigin, secured};
use ottla_env::Disk;
use ottla_tools::jaas_file::{JAAS, read_text};

mod bitnami;
mod jaas_file;
mod secrets_folder;

/// Adds the settings that the variables stand for. Returns notes that name their keys, and the variables without effect.
pub(crate) fn add_settings(
    disk: &impl Disk,
    variables: &[(String, String)],
    settings: &mut Vec<Setting>,
) -> Result<Vec<String>, String> {
    bitnami::fix_listener_names(settings);
    let given = settings.clone();
    let texts = RefCell::default();
    let added_by = |variables: &[(String, String)]| {
        let mut all = given.clone();
        let layers = Layers::new(given.clone());
        translate(ContainerLogins { disk, variables, texts: &texts, layers, settings: &mut all })?;
        Ok::<_, String>(all.split_off(given.len()))
    };
    let added = added_by(variables)?;
    // A variable has no effect if the settings are the same without it.
    let is_idle = |name: &&str| {
        let others: Vec<_> = variables.iter().filter(|(one, _)| one != name).cloned().collect();
        added_by(&others).is_ok_and(|without| without == added)
    };
    let idle: Vec<&str> = variables.iter().map(|(name, _)| name.as_str()).filter(is_idle).collect();
    let keys: Vec<&str> = added.iter().map(|setting| setting.key.as_str()).collect();
    let notes = [
        ("the image's security variables and files set", keys),
        ("these variables change no setting of a listener:", idle),
    ];
    let notes = notes.iter().filter(|(_, names)| !names.is_empty());
    let notes = notes.map(|(text, names)| format!("{text} {}", names.join(", "))).collect();
    settings.extend(added);
    Ok(notes)
}

fn translate(mut image: ContainerLogins<'_, impl Disk>) -> Result<(), String> {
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
    image.bitnami_scram_users()
}

struct ContainerLogins<'a, D> {
    disk: &'a D,
    variables: &'a [(String, String)],
    /// The files that were read. One may be a pipe, which can be read only once.
    texts: &'a RefCell<BTreeMap<String, String>>,
    settings: &'a mut Vec<Setting>,
    /// The parsed form of `settings`, kept in step with it.
    layers: Layers,
}

impl<'a, D: Disk> ContainerLogins<'a, D> {
    /// Returns the value of a variable. An empty one counts as not set, as in the images' start scripts. If a name occurs twice,
    /// the last value wins, which is the one from its `*_FILE` variable.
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

    /// Sets a key, unless it already has a value.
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

    fn text(&self, variable: &str, path: &str) -> Result<String, String> {
        Ok(match self.texts.borrow_mut().entry(path.to_owned()) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => new.insert(read_text(self.disk, variable, path)?).clone(),
        })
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
