//! Effective value, source and synonyms of a key, as DescribeConfigs returns them. `Layers` holds the broker's startup and dynamic
//! settings, and `Overrides` holds the settings of one topic or group. Stored values are trusted, because they were checked when
//! they were set.

use std::collections::BTreeMap;

use crate::definition::{ConfigSourceCode, ConfigType, KeyDef, Scope, Synonym};
use crate::keys::{self, streams};
use crate::layers::Layers;
use crate::list;

/// Settings of one topic or group.
pub type Overrides = BTreeMap<String, String>;

/// A value that a key has in one source, such as a dynamic setting or the default. A key's synonyms are listed in order of
/// precedence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    /// `None` if the value is sensitive.
    pub value: Option<String>,
    pub source: ConfigSourceCode,
}

/// One key as a DescribeConfigs response lists it.
#[derive(Debug, Clone, PartialEq)]
pub struct Resolved {
    pub name: String,
    /// `None` if null or sensitive.
    pub value: Option<String>,
    pub source: ConfigSourceCode,
    pub synonyms: Vec<ConfigSynonym>,
    /// `None` if the key is unknown. Like Kafka, Ottla returns unknown keys as sensitive.
    pub def: Option<&'static KeyDef>,
    pub read_only: bool,
    pub sensitive: bool,
}

/// A broker key with its value on this broker.
pub fn broker_key(layers: &Layers, name: &str) -> Resolved {
    let synonyms = broker_synonyms(layers, name);
    broker_entry(layers, name, synonyms)
}

/// A broker key with its value for all brokers, which a request with an empty broker name asks for. `None` if it is not
/// set for all brokers.
pub fn cluster_default_key(layers: &Layers, name: &str) -> Option<Resolved> {
    let stored = layers.dynamic_default().get(name)?;
    let mut synonyms = broker_synonyms(layers, name);
    synonyms.retain(|synonym| synonym.source == ConfigSourceCode::DynamicDefaultBroker);
    let mut resolved = broker_entry(layers, name, synonyms);
    resolved.value = (!resolved.sensitive).then(|| layers.shown(name, stored));
    Some(resolved)
}

/// All broker keys that clients may see: the public ones, and others that are set.
pub fn broker_keys(layers: &Layers) -> Vec<Resolved> {
    let known = keys::keys(Scope::Broker).iter().filter(|def| !def.internal).map(|def| def.name);
    let mut names: Vec<&str> = known.collect();
    let fixed = layers.fixed_settings().map(|setting| setting.key.as_str());
    names.extend(fixed.filter(|name| keys::find(Scope::Broker, name).is_none()));
    // Throttles are internal keys, and visible only while they are set.
    let dynamic = layers.dynamic_broker().keys().chain(layers.dynamic_default().keys());
    names.extend(dynamic.map(String::as_str));
    names.sort_unstable();
    names.dedup();
    names.into_iter().map(|name| broker_key(layers, name)).collect()
}

/// All keys that are set for all brokers.
pub fn cluster_default_keys(layers: &Layers) -> Vec<Resolved> {
    layers.dynamic_default().keys().filter_map(|name| cluster_default_key(layers, name)).collect()
}

/// A topic key: the topic's own value, or that of the broker keys that provide its default.
pub fn topic_key(layers: &Layers, overrides: &Overrides, name: &str) -> Option<Resolved> {
    scoped_key(Scope::Topic, ConfigSourceCode::Topic, layers, overrides, name)
}

/// All topic keys that clients may see.
pub fn topic_keys(layers: &Layers, overrides: &Overrides) -> Vec<Resolved> {
    // Internal keys are visible only while they are set. Those of schema validation are internal, because Apache Kafka lacks them.
    let shown = keys::keys(Scope::Topic)
        .iter()
        .filter(|def| !def.internal || overrides.contains_key(def.name));
    shown.filter_map(|def| topic_key(layers, overrides, def.name)).collect()
}

/// A group key: the group's own value, or that of the broker key that provides its default.
pub fn group_key(layers: &Layers, overrides: &Overrides, name: &str) -> Option<Resolved> {
    let mut key = scoped_key(Scope::Group, ConfigSourceCode::Group, layers, overrides, name)?;
    // The key has no default, and Kafka shows the assignor that is in use.
    if name == "streams.assignor.name" {
        key.value.get_or_insert_with(|| streams::ASSIGNOR.to_owned());
    }
    Some(key)
}

/// All group keys that clients may see: the public ones, and internal ones that the group has set.
pub fn group_keys(layers: &Layers, overrides: &Overrides) -> Vec<Resolved> {
    let all = keys::keys(Scope::Group).iter();
    let shown = all.filter(|def| !def.internal || overrides.contains_key(def.name));
    shown.filter_map(|def| group_key(layers, overrides, def.name)).collect()
}

/// A key of a client metrics subscription.
pub fn client_metrics_key(overrides: &Overrides, name: &str) -> Option<Resolved> {
    let none = Layers::default();
    scoped_key(Scope::ClientMetrics, ConfigSourceCode::ClientMetrics, &none, overrides, name)
}

/// Effective text of a broker key on this broker; `None` if it is null.
pub fn broker_text(layers: &Layers, name: &str) -> Option<String> {
    let base = keys::listener_base(name);
    let set = layers.set_value(name).or_else(|| layers.set_value(base?));
    let default = || keys::find_broker(name)?.default;
    set.or_else(default).map(str::to_owned)
}

/// The effective value of a broker key that may also be set in other units, as `log.retention.ms` may be with
/// `log.retention.hours`. The most precise key that is set wins. If its value is not a whole number in the unit of `def`, the
/// result is `key=value` with the name of the winning key.
pub fn broker_text_of_all_units(layers: &Layers, def: &KeyDef) -> Option<String> {
    let Some(own) = def.synonyms.iter().find(|synonym| synonym.name == def.name) else {
        return broker_text(layers, def.name);
    };
    let set = |synonym: &&Synonym| layers.set_value(synonym.name).is_some();
    let has_default = |synonym: &&Synonym| broker_default(synonym).is_some();
    let all = || def.synonyms.iter();
    let winner = all().find(set).or_else(|| all().find(has_default))?;
    let text = broker_text(layers, winner.name)?;
    let base = in_unit(&text, winner.factor);
    Some(match base.parse::<i64>() {
        _ if winner.factor == own.factor => text,
        Ok(number) if number < 0 => base,
        Ok(number) if number % own.factor == 0 => (number / own.factor).to_string(),
        _ => format!("{}={text}", winner.name),
    })
}

/// Effective text of a topic or group key.
pub fn scoped_text(
    scope: Scope,
    layers: &Layers,
    overrides: &Overrides,
    name: &str,
) -> Option<String> {
    text_of(keys::find(scope, name)?, layers, overrides)
}

fn text_of(def: &KeyDef, layers: &Layers, overrides: &Overrides) -> Option<String> {
    let own = overrides.get(def.name).cloned();
    let from_broker = || def.synonyms.iter().find_map(|synonym| broker_value(layers, synonym));
    let default = || def.synonyms.iter().find_map(broker_default);
    own.or_else(from_broker).or_else(default).or_else(|| def.default.map(str::to_owned))
}

/// The value that a broker key provides for a topic key, in the topic key's unit.
fn broker_value(layers: &Layers, synonym: &Synonym) -> Option<String> {
    layers.set_value(synonym.name).map(|text| in_unit(text, synonym.factor))
}

fn broker_default(synonym: &Synonym) -> Option<String> {
    let default = keys::find(Scope::Broker, synonym.name)?.default?;
    Some(in_unit(default, synonym.factor))
}

/// Negative hours mean unlimited, like negative milliseconds.
fn in_unit(text: &str, factor: i64) -> String {
    match text.trim().parse::<i64>() {
        Ok(number) if factor != 1 && number < 0 => "-1".into(),
        Ok(number) if factor != 1 => number.saturating_mul(factor).to_string(),
        _ => text.to_owned(),
    }
}

fn scoped_key(
    scope: Scope,
    own_source: ConfigSourceCode,
    layers: &Layers,
    overrides: &Overrides,
    name: &str,
) -> Option<Resolved> {
    let def = keys::find(scope, name)?;
    let sensitive = def.sensitive();
    let value = text_of(def, layers, overrides).map(|text| shown(def, &text));
    let mut synonyms = Vec::new();
    if let Some(own) = overrides.get(name) {
        let value = (!sensitive).then(|| own.clone());
        synonyms.push(ConfigSynonym { name: name.to_owned(), value, source: own_source });
    }
    if let Some(first) = def.synonyms.first() {
        synonyms.extend(broker_synonyms(layers, first.name));
    } else if scope == Scope::Group
        && let Some(default) = def.default
    {
        let value = if sensitive { None } else { Some(default.to_owned()) };
        let source = ConfigSourceCode::Default;
        synonyms.push(ConfigSynonym { name: name.to_owned(), value, source });
    }
    let source = synonyms.first().map_or(ConfigSourceCode::Default, |synonym| synonym.source);
    Some(Resolved {
        name: name.to_owned(),
        value: if sensitive { None } else { value },
        source,
        synonyms,
        def: Some(def),
        read_only: false,
        sensitive,
    })
}

fn broker_entry(layers: &Layers, name: &str, synonyms: Vec<ConfigSynonym>) -> Resolved {
    let def = keys::find_broker(name);
    let sensitive = def.is_none_or(KeyDef::sensitive);
    let text = broker_text(layers, name).map(|text| layers.shown(name, &text));
    let value = text.map(|text| def.map_or_else(|| text.clone(), |def| shown(def, &text)));
    Resolved {
        name: name.to_owned(),
        value: if sensitive { None } else { value },
        source: synonyms.first().map_or(ConfigSourceCode::Default, |synonym| synonym.source),
        synonyms,
        def,
        read_only: def.is_none_or(|def| def.update == crate::definition::UpdateMode::ReadOnly),
        sensitive,
    }
}

/// All values of a broker key and its other names, in order of precedence.
fn broker_synonyms(layers: &Layers, name: &str) -> Vec<ConfigSynonym> {
    let names = other_names(name);
    let mut found = Vec::new();
    let mut push = |name: &str, value: Option<&str>, source| {
        let sensitive = keys::find_broker(name).is_none_or(KeyDef::sensitive);
        let value = if sensitive { None } else { value.map(|value| layers.shown(name, value)) };
        found.push(ConfigSynonym { name: name.to_owned(), value, source });
    };
    for name in &names {
        if let Some(value) = layers.dynamic_broker().get(*name) {
            push(name, Some(value), ConfigSourceCode::DynamicBroker);
        }
    }
    for name in &names {
        if let Some(value) = layers.dynamic_default().get(*name) {
            push(name, Some(value), ConfigSourceCode::DynamicDefaultBroker);
        }
    }
    for name in &names {
        if let Some(setting) = layers.fixed(name) {
            push(name, Some(&setting.value), ConfigSourceCode::StaticBroker);
        }
    }
    for name in &names {
        if let Some(default) = keys::find(Scope::Broker, name).and_then(|def| def.default) {
            push(name, Some(default), ConfigSourceCode::Default);
        }
    }
    found
}

/// Names under which DescribeConfigs looks up a broker key. As in Kafka, `log.retention.ms` does not include
/// `log.retention.hours`, although the hours apply if the milliseconds are not set.
fn other_names(name: &str) -> Vec<&str> {
    std::iter::once(name).chain(keys::listener_base(name)).collect()
}

/// A value in Kafka's format: without blanks around it and around list elements.
pub(crate) fn shown(def: &KeyDef, text: &str) -> String {
    match def.value_type {
        ConfigType::List => list::elements(text).join(","),
        ConfigType::Boolean => text.trim().to_ascii_lowercase(),
        _ => text.trim().to_owned(),
    }
}
