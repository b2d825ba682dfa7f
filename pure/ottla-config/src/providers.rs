//! Kafka's config providers (KIP-421, KIP-632, KIP-887, KIP-993): replaces `${provider:path:key}` in values by variables
//! and the contents of files. Unlike in Kafka, a placeholder without a value is an error and never stays as text.

mod dynamic;

use std::collections::BTreeMap;
use std::path::Path;

use ottla_trees::CollectTree;

pub use dynamic::{LookedUp, NO_USERS, look_up_dynamic, needs_lookup};

use crate::concealed::ProvidedValue;
pub use crate::concealed::ProvidedValues;
use crate::definition::KeyEffect;
use crate::layers::Layers;
pub use crate::outside::Outside;
use crate::parse::properties;
use crate::parse::text::{Unmarked, decode};
pub use crate::placeholder::has_placeholder;
use crate::placeholder::{BARE_NAME, Placeholder, has_bare_name, placeholders};
use crate::setting::Setting;
use crate::{keys, list};

/// The providers that some settings declare.
pub struct Providers<'a> {
    outside: &'a Outside,
    /// The values of `config.providers` and of the keys that begin with it.
    declared: BTreeMap<String, String>,
    /// The entries of each properties file that was read.
    files: BTreeMap<String, BTreeMap<String, String>>,
    returned_bytes: usize,
}

impl<'a> Providers<'a> {
    /// Takes the declarations from keys and values. The last value of a key wins.
    pub fn new<'s>(
        outside: &'a Outside,
        settings: impl IntoIterator<Item = (&'s str, &'s str)>,
    ) -> Self {
        let declared = settings.into_iter().filter(|(key, _)| key.starts_with(PROVIDERS));
        let declared = declared.map(|(key, value)| (key.to_owned(), value.trim().to_owned()));
        Providers {
            outside,
            declared: declared.collect_map(),
            files: BTreeMap::new(),
            returned_bytes: 0,
        }
    }

    /// The providers of a node's startup settings.
    pub fn of_node(outside: &'a Outside, layers: &Layers) -> Self {
        Self::new(outside, layers.fixed_settings().map(|set| (&*set.key, &*set.value)))
    }

    /// Replaces the placeholders in a node's settings. Keys without effect stay as they are.
    ///
    /// # Errors
    /// One line for each setting in effect that has a placeholder without a value.
    pub fn resolve_node(
        &mut self,
        settings: &mut [Setting],
    ) -> Result<ProvidedValues, Vec<String>> {
        let given = Layers::new(settings.to_vec());
        let mut provided = ProvidedValues::default();
        let mut errors = Vec::new();
        for setting in settings {
            let def = keys::find_broker(&setting.key);
            let Some(def) = def.filter(|def| def.effect == KeyEffect::InEffect) else { continue };
            match self.resolve(&setting.value, def.sensitive()) {
                Ok(value) if value == setting.value => {}
                Ok(value) => {
                    let written = std::mem::replace(&mut setting.value, value.clone());
                    provided.add(&setting.key, ProvidedValue { value, written, is_dynamic: false });
                }
                Err(fault) => {
                    // Report an error only for the setting in effect. Empty variables are dropped later, so they override nothing.
                    let mut all = given.settings_of(&setting.key).iter();
                    if all.find(|one| !one.value.trim().is_empty()) == Some(setting) {
                        errors.push(format!("{}: {}: {fault}", setting.origin, setting.key));
                    }
                }
            }
        }
        if errors.is_empty() { Ok(provided) } else { Err(errors) }
    }

    /// Replaces the placeholders in the settings of a client.
    ///
    /// # Errors
    /// A placeholder cannot be resolved in a key that a client needs, such as `bootstrap.*`, `group.*` or `ssl.*`. Failures in
    /// other keys are ignored, because those keys may belong to another program.
    pub fn resolve_client(
        &mut self,
        settings: &mut BTreeMap<String, String>,
    ) -> Result<(), String> {
        const NEEDED: [&str; 7] =
            ["bootstrap.", "client.", "group.", "sasl.", "security.", "ssl.", "transactional."];
        for (key, value) in settings {
            let is_secret = keys::find_broker(key).is_some_and(|def| def.sensitive());
            match self.resolve(value, is_secret) {
                Ok(resolved) => *value = resolved,
                Err(fault) if NEEDED.iter().any(|prefix| key.starts_with(prefix)) => {
                    return Err(format!("{key}: {fault}"));
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Replaces each placeholder in the text with its value. As in Kafka, these values are not searched for further placeholders.
    ///
    /// # Errors
    /// A placeholder has no value. The message never contains a value. For a secret, it quotes only the placeholders of declared
    /// providers.
    pub fn resolve(&mut self, text: &str, is_secret: bool) -> Result<String, String> {
        if is_secret && has_bare_name(text) {
            return Err(BARE_NAME.to_owned());
        }
        let mut resolved = String::new();
        let mut from = 0;
        for placeholder in placeholders(text) {
            let Placeholder { place, provider, .. } = &placeholder;
            let shown = &text[place.clone()];
            if !list::elements(self.declared.get(PROVIDERS).map_or("", |names| names))
                .contains(provider)
            {
                if placeholder.is_accidental() {
                    continue;
                }
                let shown = if is_secret { "a placeholder ${…:…}" } else { shown };
                return Err(format!(
                    "{shown} names a provider that is not in {PROVIDERS}; add it, or let a provider return a value that \
                     really has these characters"
                ));
            }
            let value =
                self.value(&placeholder).map_err(|why| format!("cannot resolve {shown}: {why}"))?;
            self.returned_bytes += value.len();
            if self.returned_bytes > RETURNED_BYTES_MAX {
                return Err(format!(
                    "all placeholders together stand for more than {} MiB",
                    RETURNED_BYTES_MAX >> 20
                ));
            }
            resolved.extend([&text[from..place.start], &value]);
            from = place.end;
        }
        Ok(resolved + &text[from..])
    }

    fn value(&mut self, placeholder: &Placeholder<'_>) -> Result<String, String> {
        let &Placeholder { provider, path, key, .. } = placeholder;
        let class = self.setting(provider, "class").ok_or_else(|| {
            format!("set {PROVIDERS}.{provider}.class to {PACKAGE}{ENV}, {FILE} or {DIRECTORY}")
        })?;
        match class.strip_prefix(PACKAGE) {
            Some(ENV) if path.is_empty() => self.variable(provider, key),
            Some(ENV) => Err(format!("write ${{{provider}:NAME}}")),
            Some(FILE | DIRECTORY) if path.is_empty() => {
                Err(format!("write ${{{provider}:PATH:KEY}}"))
            }
            Some(FILE) => self.entry(provider, path, key),
            Some(DIRECTORY) if key.contains('/') || key == ".." => {
                Err("the key must be the name of a file in the directory".to_owned())
            }
            Some(DIRECTORY) => {
                let text = self.text(provider, &format!("{path}/{key}"))?;
                // Editors end a file with a line break, which would become part of a password within a longer value.
                Ok(text.trim_end_matches(['\r', '\n']).to_owned())
            }
            _ => Err(format!(
                "Ottla cannot load the Java class {class}; it has {PACKAGE}{ENV}, {FILE} and {DIRECTORY}"
            )),
        }
    }

    fn variable(&self, provider: &str, name: &str) -> Result<String, String> {
        if let Some(pattern) = self.setting(provider, PATTERN) {
            let key = format!("{PROVIDERS}.{provider}.{PATTERN}");
            if !(self.outside.matches)(pattern, name).map_err(|fault| format!("{key}: {fault}"))? {
                return Err(format!("{key} does not allow this variable"));
            }
        }
        (self.outside.variable)(name).ok_or_else(|| "the variable is not set".to_owned())
    }

    fn entry(&mut self, provider: &str, path: &str, key: &str) -> Result<String, String> {
        // The cache key includes the provider, because providers may have different allowlists.
        let name = format!("{provider}:{path}");
        if !self.files.contains_key(&name) {
            // Drop the parser's message: it may quote a key, which may be a line of a secret.
            let entries =
                properties::parse(path, &self.text(provider, path)?).map_err(|errors| {
                    format!(
                        "line {} of the file is invalid",
                        errors.first().map_or(0, |one| one.line)
                    )
                })?;
            self.files.insert(
                name.clone(),
                entries.into_iter().map(|one| (one.key, one.value)).collect_map(),
            );
        }
        self.files[&name].get(key).cloned().ok_or_else(|| "the file has no such key".to_owned())
    }

    fn text(&self, provider: &str, path: &str) -> Result<String, String> {
        let mut file = Path::new(path).to_owned();
        if let Some(allowed) = self.setting(provider, PATHS).filter(|paths| !paths.is_empty()) {
            // Use the same message for a missing file and a forbidden one, so that it does not reveal which files exist outside of
            // the allowed paths.
            let refusal =
                || format!("the file does not exist within {PROVIDERS}.{provider}.{PATHS}");
            let real = self.outside.real_path;
            file = real(&file).map_err(|_| refusal())?;
            let mut allowed = list::elements(allowed).into_iter().map(Path::new);
            if !allowed
                .any(|one| one.is_absolute() && real(one).is_ok_and(|one| file.starts_with(one)))
            {
                return Err(refusal());
            }
        }
        let bytes = (self.outside.file)(&file).map_err(|error| error.to_string())?;
        decode(path, &bytes, Unmarked::Latin1).map_err(|error| error.to_string())
    }

    fn setting(&self, provider: &str, name: &str) -> Option<&str> {
        self.declared.get(&format!("{PROVIDERS}.{provider}.{name}")).map(String::as_str)
    }
}

/// The error of [`Outside::file`] for a pipe, which a running node must not read.
pub const NOT_A_FILE: &str = "it is not a regular file";

/// Resolves the placeholders of a startup setting again, if they gave `value` at startup. Any other value is returned unchanged,
/// and so is a value from a pipe, which cannot be read twice.
///
/// # Errors
/// A placeholder no longer has a value.
pub fn resolve_again(layers: &Layers, key: &str, value: String) -> Result<String, String> {
    let provided = layers.provided(key, &value).filter(|provided| !provided.is_dynamic);
    let Some((provided, outside)) = provided.zip(layers.outside()) else { return Ok(value) };
    match Providers::of_node(outside, layers).resolve(&provided.written, true) {
        Err(fault) if fault.ends_with(NOT_A_FILE) => Ok(value),
        resolved => resolved.map_err(|fault| format!("{key}: {fault}")),
    }
}

/// Whether the key is the class or a known parameter of a provider.
pub(crate) fn is_provider_key(key: &str) -> bool {
    let rest = key.strip_prefix(PROVIDERS).filter(|rest| rest.starts_with('.'));
    let has = |rest: &str, name| {
        rest.strip_suffix(name).is_some_and(|rest| rest.len() > 2 && rest.ends_with('.'))
    };
    rest.is_some_and(|rest| ["class", PATTERN, PATHS].into_iter().any(|name| has(rest, name)))
}

/// The value of `-Dname=value` among the options of a JVM. The last one counts.
pub fn java_property<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    // Kafka's start scripts split the options at white space, and keep quotation marks.
    options.split_whitespace().rev().find_map(|word| {
        let rest = word.strip_prefix("-D")?.strip_prefix(name)?;
        rest.strip_prefix('=').or(rest.is_empty().then_some(""))
    })
}

const PROVIDERS: &str = "config.providers";
const PATTERN: &str = "param.allowlist.pattern";
const PATHS: &str = "param.allowed.paths";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
const ENV: &str = "EnvVarConfigProvider";
const FILE: &str = "FileConfigProvider";
const DIRECTORY: &str = "DirectoryConfigProvider";
/// The maximum total size of the values that config providers return for one set of settings.
const RETURNED_BYTES_MAX: usize = 16 << 20;
