//! Checks changes of configuration, and applies them to stored settings. The errors have Kafka's texts. The caller
//! stores the result.

use std::collections::{BTreeMap, BTreeSet};

use ottla_trees::CollectTree;

use crate::connection_overrides::ConnectionOverrides;
use crate::definition::{ConfigType, KeyDef, Scope, UpdateMode};
use crate::group_limits;
use crate::invalid::Invalid;
use crate::keys;
use crate::list;
use crate::providers::needs_lookup;
use crate::resolve::Overrides;
use crate::review;
use crate::share_settings;
use crate::snapshot::{BrokerConfig, LISTENERS_ARE_FIXED};
use crate::streams_limits;
use crate::tier_settings;
use crate::value;

/// Operations of IncrementalAlterConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AlterOp {
    Set,
    Delete,
    Append,
    Subtract,
}

impl AlterOp {
    pub fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(AlterOp::Set),
            1 => Some(AlterOp::Delete),
            2 => Some(AlterOp::Append),
            3 => Some(AlterOp::Subtract),
            _ => None,
        }
    }
}

/// One change in an IncrementalAlterConfigs request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Alteration<'a> {
    pub name: &'a str,
    pub op: AlterOp,
    pub value: Option<&'a str>,
}

/// A rejected change: Kafka's error code and message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AlterRefusal {
    /// INVALID_CONFIG.
    InvalidConfig(String),
    /// INVALID_REQUEST.
    InvalidRequest(String),
}

impl AlterRefusal {
    pub fn message(&self) -> &str {
        match self {
            AlterRefusal::InvalidConfig(message) | AlterRefusal::InvalidRequest(message) => message,
        }
    }
}

/// Applies the changes to the stored settings. Values are not checked yet.
pub fn altered(
    scope: Scope,
    stored: &Overrides,
    alterations: &[Alteration<'_>],
) -> Result<Overrides, AlterRefusal> {
    let mut names = BTreeSet::new();
    if !alterations.iter().all(|alteration| names.insert(alteration.name)) {
        return Err(AlterRefusal::InvalidRequest("Error due to duplicate config keys".into()));
    }
    reject_nulls(alterations)?;
    let mut after = stored.clone();
    for alteration in alterations {
        match new_value(scope, &after, alteration)? {
            Some(value) => after.insert(alteration.name.to_owned(), value),
            None => after.remove(alteration.name),
        };
    }
    Ok(after)
}

fn reject_nulls(alterations: &[Alteration<'_>]) -> Result<(), AlterRefusal> {
    let is_null = |step: &&Alteration<'_>| step.op != AlterOp::Delete && step.value.is_none();
    let nulls: Vec<&str> = alterations.iter().filter(is_null).map(|step| step.name).collect();
    if nulls.is_empty() {
        return Ok(());
    }
    Err(AlterRefusal::InvalidRequest(format!(
        "Null value not supported for : {}",
        nulls.join(", ")
    )))
}

fn new_value(
    scope: Scope,
    stored: &Overrides,
    alteration: &Alteration<'_>,
) -> Result<Option<String>, AlterRefusal> {
    let value = alteration.value.unwrap_or_default();
    let word = match alteration.op {
        AlterOp::Set => return Ok(Some(value.to_owned())),
        AlterOp::Delete => return Ok(None),
        AlterOp::Append => "APPEND",
        AlterOp::Subtract => "SUBTRACT",
    };
    let def = find(scope, alteration.name).filter(|def| def.value_type == ConfigType::List);
    let Some(def) = def else {
        let name = alteration.name;
        let message = format!("Can't {word} to key {name} because its type is not LIST.");
        return Err(AlterRefusal::InvalidConfig(message));
    };
    let current = stored.get(alteration.name).map(String::as_str).or(def.default).unwrap_or("");
    Ok(Some(match alteration.op {
        AlterOp::Append => list::append(current, value),
        _ => list::subtract(current, value),
    }))
}

fn find(scope: Scope, name: &str) -> Option<&'static KeyDef> {
    if scope == Scope::Broker { keys::find_broker(name) } else { keys::find(scope, name) }
}

/// Converts topic settings that Kafka 4.0 has removed. They are dropped, or renamed if another key has the same
/// meaning. The second part of the result names the dropped settings, for the log.
pub fn without_removed(mut settings: Overrides) -> (Overrides, Vec<&'static str>) {
    let mut dropped = Vec::new();
    for name in ["message.format.version", "message.downconversion.enable"] {
        if settings.remove(name).is_some() {
            dropped.push(name);
        }
    }
    if let Some(value) = settings.remove("message.timestamp.difference.max.ms") {
        for name in ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"] {
            settings.entry(name.to_owned()).or_insert_with(|| value.clone());
        }
    }
    (settings, dropped)
}

/// Checks a topic's own settings (after [`without_removed`]).
pub fn check_topic(config: &BrokerConfig, settings: &Overrides) -> Result<(), AlterRefusal> {
    check_each(Scope::Topic, "topic config name", settings)?;
    let effective = config.topic_config(settings);
    let least = effective.min_compaction_lag_ms;
    let most = effective.max_compaction_lag_ms;
    if least > most {
        return Err(AlterRefusal::InvalidConfig(format!(
            "conflict topic config setting min.compaction.lag.ms ({least}) > \
             max.compaction.lag.ms ({most})"
        )));
    }
    tier_settings::fault(config, &effective)
        .map_or(Ok(()), |message| Err(AlterRefusal::InvalidConfig(message)))
}

/// Checks that a change of a topic's settings does not abandon records in tiered storage (KIP-950).
pub fn check_topic_change(
    config: &BrokerConfig,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), AlterRefusal> {
    tier_settings::fault_of_change(&config.topic_config(current), &config.topic_config(next))
        .map_or(Ok(()), |message| Err(AlterRefusal::InvalidConfig(message.into())))
}

/// Checks a group's own settings.
pub fn check_group(config: &BrokerConfig, settings: &Overrides) -> Result<(), AlterRefusal> {
    check_each(Scope::Group, "group config name", settings)?;
    for (name, text) in settings {
        if let Some(message) = streams_limits::fault(&config.streams, name, text) {
            return Err(AlterRefusal::InvalidConfig(message));
        }
        let number = text.trim().parse::<i64>().ok();
        let outside = number.and_then(|number| group_limits::outside(&config.group, name, number));
        let outside = outside.or_else(|| share_settings::fault(&config.share, name, text));
        if let Some(message) = outside {
            return Err(AlterRefusal::InvalidConfig(message));
        }
    }
    Ok(())
}

fn check_each(scope: Scope, kind: &str, settings: &Overrides) -> Result<(), AlterRefusal> {
    for name in settings.keys() {
        if keys::find(scope, name).is_none() {
            return Err(AlterRefusal::InvalidConfig(format!("Unknown {kind}: {name}")));
        }
    }
    for (name, text) in settings {
        verify(scope, name, text)
            .map_err(|invalid| AlterRefusal::InvalidConfig(invalid.message))?;
    }
    Ok(())
}

/// Longest value that fits into a record of the metadata log, in bytes.
const VALUE_BYTES_MAX: usize = 32_767;

fn verify(scope: Scope, name: &str, text: &str) -> Result<(), Invalid> {
    if text.len() > VALUE_BYTES_MAX {
        let length = text.len();
        return Err(Invalid::whole(
            name,
            format!("The value of {name} has {length} bytes, but the limit is {VALUE_BYTES_MAX}"),
        ));
    }
    find(scope, name).map_or(Ok(()), |def| value::verify(def, name, Some(text)))
}

/// Checks the settings of a client metrics subscription.
pub fn check_client_metrics(settings: &Overrides) -> Result<(), AlterRefusal> {
    for (name, text) in settings {
        if keys::find(Scope::ClientMetrics, name).is_none() {
            let message = format!("Unknown client metrics configuration: {name}");
            return Err(AlterRefusal::InvalidRequest(message));
        }
        if let Err(invalid) = verify(Scope::ClientMetrics, name, text) {
            let message = match name.as_str() {
                "interval.ms" if text.trim().parse::<i32>().is_ok() => format!(
                    "Invalid value {} for interval.ms, interval must be between 100 and 3600000 \
                     (1 hour)",
                    text.trim()
                ),
                _ => invalid.message,
            };
            return Err(AlterRefusal::InvalidRequest(message));
        }
        if name == "match" {
            check_match(text)?;
        }
    }
    Ok(())
}

/// Properties by which a client metrics subscription selects clients.
const MATCH_SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

fn check_match(text: &str) -> Result<(), AlterRefusal> {
    let known = |pattern: &&str| {
        let selector = pattern.split_once('=').map(|(selector, _)| selector.trim());
        selector.is_some_and(|selector| MATCH_SELECTORS.contains(&selector))
    };
    match list::elements(text).into_iter().find(|pattern| !known(pattern)) {
        Some(pattern) => {
            let message = format!("Illegal client matching pattern: {pattern}");
            Err(AlterRefusal::InvalidConfig(message))
        }
        None => Ok(()),
    }
}

/// Checks dynamic changes of broker keys. `changed` has the new values, and `settings` has all values that are stored after the
/// change. If `of_all` is set, the change applies to all brokers.
pub fn check_broker(
    config: &BrokerConfig,
    of_all: bool,
    changed: &BTreeMap<String, String>,
    settings: &Overrides,
) -> Result<(), AlterRefusal> {
    reject_names(changed, is_read_only, "Cannot update these configs dynamically")?;
    reject_names(
        changed,
        needs_listener,
        "These security configs can be dynamically updated only per-listener using the listener \
         prefix",
    )?;
    if of_all {
        reject_names(
            changed,
            is_per_broker,
            "Cannot update these configs at default cluster level, broker id must be specified",
        )?;
    }
    // Skip values with a config provider's placeholder. Only the node that resolves the placeholder can check its value.
    let mut settings = settings.clone();
    settings.retain(|name, text| !needs_lookup(name, text));
    for (name, text) in changed {
        if let Some(fault) = review::name_in_secret(name, text) {
            return Err(AlterRefusal::InvalidRequest(fault));
        }
        if let Some(fault) = review::foreign_guard(name, text) {
            return Err(AlterRefusal::InvalidRequest(format!("{name}: {fault}")));
        }
        if needs_lookup(name, text) && text.len() <= VALUE_BYTES_MAX {
            continue;
        }
        verify(Scope::Broker, name, text)
            .map_err(|invalid| AlterRefusal::InvalidRequest(invalid.message))?;
        check_age(name, text)?;
        if name == ConnectionOverrides::KEY
            && let Some(entry) = ConnectionOverrides::parse(text).malformed.first()
        {
            let message = format!("Invalid entry {entry} in {name}: write ADDRESS:COUNT");
            return Err(AlterRefusal::InvalidRequest(message));
        }
    }
    let (mut own, all) = if of_all {
        (config.layers.dynamic_broker().clone(), settings)
    } else {
        (settings, config.layers.dynamic_default().clone())
    };
    // `config` may belong to another node. Listeners that Kafka has stored for a broker must not block changes of its other keys.
    let of_listeners =
        |name: &String| name == "listeners" || name == "listener.security.protocol.map";
    own.retain(|name, _| !of_listeners(name) || changed.contains_key(name));
    if changed.contains_key("listeners") {
        let listeners =
            own.clone().into_iter().filter(|(name, _)| of_listeners(name)).collect_map();
        if config.with_dynamic(listeners, Overrides::new()).is_err() {
            return Err(AlterRefusal::InvalidRequest(LISTENERS_ARE_FIXED.to_owned()));
        }
    }
    match config.with_dynamic(own, all) {
        Ok(_) => Ok(()),
        Err(errors) => {
            let messages: Vec<&str> = errors.iter().map(|error| error.message.as_str()).collect();
            Err(AlterRefusal::InvalidRequest(messages.join("; ")))
        }
    }
}

/// Checks the limits of log ages. Only the retention may be unlimited (-1).
fn check_age(name: &str, text: &str) -> Result<(), AlterRefusal> {
    let number = text.trim().parse::<i64>().unwrap_or(1);
    let message = match name {
        "log.retention.ms" if number == 0 || number < -1 => {
            "must be unlimited (-1) or, greater than or equal to 1"
        }
        "log.roll.ms" if number < 1 => "must be greater than or equal to 1",
        "log.roll.jitter.ms" if number < 0 => "must be greater than or equal to 0",
        _ => return Ok(()),
    };
    Err(AlterRefusal::InvalidRequest(format!("requirement failed: {name} {message}")))
}

fn reject_names(
    changed: &BTreeMap<String, String>,
    rejected: impl Fn(&str) -> bool,
    message: &str,
) -> Result<(), AlterRefusal> {
    let names: Vec<&str> =
        changed.keys().map(String::as_str).filter(|name| rejected(name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(AlterRefusal::InvalidRequest(format!("{message}: [{}]", names.join(", "))))
}

fn is_read_only(name: &str) -> bool {
    keys::find_broker(name).is_some_and(|def| def.update == UpdateMode::ReadOnly)
}

fn is_per_broker(name: &str) -> bool {
    keys::find_broker(name).is_some_and(|def| def.update == UpdateMode::PerBroker)
}

/// Keystores and truststores belong to one listener. Other keys with the prefix `ssl.` or `sasl.` may apply to the
/// whole broker.
fn needs_listener(name: &str) -> bool {
    let stores = ["ssl.keystore.", "ssl.truststore.", "ssl.key.password"];
    stores.iter().any(|prefix| name.starts_with(prefix)) && is_per_broker(name)
}
