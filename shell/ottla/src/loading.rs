//! Collects settings from flags, environment variables and files. Checks no values: that happens when the configuration
//! is built.

use std::path::Path;

use ottla_broker::find_metadata;
use ottla_config::parse::text::{self, Unmarked};
use ottla_config::parse::{self, environment, environment::Environment};
use ottla_config::providers::{ProvidedValues, Providers};
use ottla_config::{Layers, Setting, SettingOrigin, implied, review, without_url_secrets};
use ottla_env::Disk as _;
use ottla_env::os::OsDisk;
use ottla_tools::jaas_file::OPTIONS;
use ottla_tools::outside;

use crate::cli::ServerFlags;
use crate::drop_in::container;
use crate::drop_in::logins;
use crate::join::{self, JoinState};

/// Settings, and remarks about them.
pub(crate) struct Loaded {
    pub(crate) layers: Layers,
    /// Remarks for the log, at INFO.
    pub(crate) notes: Vec<String>,
    /// Settings that probably do not mean what the user intended, mostly addresses. Logged at WARN after the node's
    /// addresses.
    pub(crate) warnings: Vec<String>,
    /// Settings that are almost certainly wrong. A node warns about them, and `config check` fails.
    pub(crate) mistakes: Vec<String>,
    pub(crate) joining: JoinState,
    /// The node replaces a process of Apache Kafka: in the image, or as `kafka-server-start`.
    pub(crate) as_kafka: bool,
    /// `zookeeper.connect`, if such a node has no other way to find its cluster.
    pub(crate) zookeeper: Option<Setting>,
}

/// Loads all settings, or returns all errors.
pub(crate) fn load(flags: &ServerFlags) -> Result<Loaded, Vec<String>> {
    let conceal = |lines: Vec<String>| lines.iter().map(|line| without_url_secrets(line)).collect();
    let loaded = collect(flags).map_err(conceal)?;
    Ok(Loaded { notes: conceal(loaded.notes), warnings: conceal(loaded.warnings), ..loaded })
}

fn collect(flags: &ServerFlags) -> Result<Loaded, Vec<String>> {
    let mut errors = Vec::new();
    let mut settings = Vec::new();
    let mut notes = Vec::new();
    if let Some(path) = &flags.config {
        match file_settings(path, &mut notes) {
            Ok(found) => settings.extend(found),
            Err(found) => errors.extend(found),
        }
    }
    let mut environment = environment_settings(&mut errors);
    settings.extend(environment.settings.iter().cloned());
    flag_settings(flags, &mut settings, &mut errors);
    if !errors.is_empty() {
        return Err(errors);
    }
    let provided = resolve(&mut settings, &mut environment.security)?;
    let written = Layers::new(settings.clone()).with_provided(provided);
    let mistakes = check_paths(&written)?;
    let of_image = container::complete(&mut settings).map_err(|error| vec![error])?;
    let secured = logins::add_settings(&OsDisk, &environment.security, &mut settings);
    notes.extend(secured.map_err(|error| vec![error])?);
    // Settings from the cluster have the lowest priority.
    let given = find_metadata(&OsDisk, Layers::new(settings.clone()));
    let (joined, joining) = join::settings(flags.join.as_deref(), &given)?;
    let all = joined.into_iter().chain(settings).collect();
    let image = container::is_image().then_some(container::VARIABLE);
    let implied = implied::listeners(all, environment.image.as_deref().or(image));
    notes.extend(environment.ignored_note());
    notes.extend(implied.notes);
    let quoted = implied.settings.iter().filter_map(Setting::quoted);
    let mut warnings: Vec<String> = environment
        .warnings
        .into_iter()
        .chain(implied.warnings)
        .chain(quoted)
        .chain(of_image)
        .chain(review::warnings(&written))
        .chain(review::jvm_warnings(&std::env::var(OPTIONS).unwrap_or_default()))
        .collect();
    let layers = written.with_fixed(implied.settings).with_outside(&outside::WHILE_RUNNING);
    warnings.extend(keys_without_listener(&written, &layers));
    let layers = find_metadata(&OsDisk, layers);
    let as_kafka = flags.as_kafka || image.is_some();
    let zookeeper = zookeeper_connect(&layers, environment.zookeeper).filter(|_| as_kafka);
    // With ZooKeeper discovery, drop the notes about the environment: they all say that ZooKeeper is not needed.
    if zookeeper.is_none() {
        notes.extend(environment.notes);
    }
    Ok(Loaded { layers, notes, warnings, mistakes, joining, as_kafka, zookeeper })
}

/// Resolves the config provider placeholders in the settings, and in the container images' variables that later become settings.
fn resolve(
    settings: &mut [Setting],
    variables: &mut [(String, String)],
) -> Result<ProvidedValues, Vec<String>> {
    let mut providers = Providers::of_node(&outside::AT_START, &Layers::new(settings.to_vec()));
    let provided = providers.resolve_node(settings)?;
    for (variable, value) in variables.iter_mut().filter(|(variable, _)| variable != OPTIONS) {
        let resolved = providers.resolve(value, variable.contains("PASSWORD"));
        *value =
            resolved.map_err(|fault| vec![format!("environment variable {variable}: {fault}")])?;
    }
    Ok(provided)
}

/// Finds the user's `listener.name.` keys that name no existing listener. It takes the keys from `complete`, because the listener
/// names from environment variables have been corrected there.
fn keys_without_listener(written: &Layers, complete: &Layers) -> Vec<String> {
    let is_written = |setting: &&Setting| {
        setting.key.starts_with("listener.name.")
            && written.fixed_settings().any(|own| own.origin == setting.origin)
    };
    let keys = Layers::new(complete.fixed_settings().filter(is_written).cloned());
    review::keys_without_listener(&keys, complete)
}

/// Returns the settings that look like mistakes. Fails if one would make the node create a file or directory under a wrong name. An
/// existing one is accepted, because it may have data.
fn check_paths(layers: &Layers) -> Result<Vec<String>, Vec<String>> {
    let found = review::mistakes(layers);
    let mut paths = found.iter().filter_map(|mistake| mistake.path.as_deref());
    let creates = paths.any(|path| matches!(OsDisk.try_exists(Path::new(path)), Ok(false)));
    let messages = found.into_iter().map(|mistake| mistake.message).collect();
    if creates { Err(messages) } else { Ok(messages) }
}

/// `zookeeper.connect`, unless the settings are those of a KRaft node.
fn zookeeper_connect(layers: &Layers, variable: Option<Setting>) -> Option<Setting> {
    let kraft =
        ["process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    let given = variable.into_iter().chain(layers.fixed("zookeeper.connect").cloned());
    let given = given.max_by_key(|setting| setting.origin.rank())?;
    (!given.value.trim().is_empty() && !kraft.iter().any(|key| layers.is_set(key))).then_some(given)
}

pub(crate) fn file_settings(
    path: &Path,
    notes: &mut Vec<String>,
) -> Result<Vec<Setting>, Vec<String>> {
    let name = path.display().to_string();
    let bytes = read(path).map_err(|error| vec![format!("cannot read {name}: {error}")])?;
    if text::is_latin1(&bytes) {
        notes.push(format!("{name} is not UTF-8: it is read as ISO-8859-1, as Java does"));
    }
    parse::file_bytes(&name, &bytes)
        .map_err(|errors| errors.iter().map(ToString::to_string).collect())
}

fn environment_settings(errors: &mut Vec<String>) -> Environment {
    // Skip variables that are not UTF-8: none of Ottla's are.
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let mut environment = environment::parse(variables);
    // Keep the JVM options even if they name no JAAS file. Bitnami's JAAS file is found without an option, but may refer to `-D`
    // properties.
    if let Ok(options) = std::env::var(OPTIONS)
        && environment.security.iter().all(|(name, _)| name != OPTIONS)
        && options.contains("-D")
    {
        environment.security.push((OPTIONS.to_owned(), options));
        environment.ignored.retain(|name| name != OPTIONS);
    }
    for file in std::mem::take(&mut environment.files) {
        let text = read(Path::new(&file.path)).and_then(|bytes| {
            text::decode(&file.path, &bytes, Unmarked::Latin1).map_err(|error| error.to_string())
        });
        match text {
            Ok(text) => environment.add_file(&file, &text),
            Err(error) => errors.push(format!(
                "environment variable {}_FILE: cannot read {}: {error}",
                file.variable, file.path
            )),
        }
    }
    environment
}

fn flag_settings(flags: &ServerFlags, settings: &mut Vec<Setting>, errors: &mut Vec<String>) {
    for word in &flags.settings {
        match parse::assignment(word) {
            Ok(setting) => settings.push(setting),
            Err(error) => errors.push(format!("flag --set: {error}")),
        }
    }
    let mut push = |flag: &str, key: &str, value: String| {
        let other = settings
            .iter()
            .rfind(|set| set.key == key && matches!(set.origin, SettingOrigin::Flag { .. }));
        if let Some(other) = other.filter(|other| other.value != value) {
            errors.push(format!(
                "flag {flag} sets {key}={value}, but {} sets {}; leave one of them out",
                other.origin, other.value
            ));
        }
        let origin = SettingOrigin::Flag { flag: flag.into() };
        settings.push(Setting { key: key.into(), value, origin });
    };
    if let Some(data) = &flags.data {
        push("--data", "log.dirs", data.clone());
    }
    if !flags.begin_without.is_empty() {
        push("--begin-without", "ottla.begin.without", flags.begin_without.join(","));
    }
    if let Some(listen) = &flags.listen {
        push("--listen", "listeners", format!("PLAINTEXT://{listen}"));
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    outside::read_settings(path).map_err(|error| error.to_string())
}
