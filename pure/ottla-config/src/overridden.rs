//! Finds the settings of a node that have no effect because the cluster stores another value. A stored value wins, as in Kafka.

use std::fmt;

use crate::definition::{KeyDef, KeyEffect};
use crate::keys;
use crate::layers::Layers;
use crate::resolve;
use crate::setting::Setting;
use crate::usage::KeyUsage;

/// A startup setting, and the stored value that wins over it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverriddenSetting {
    /// The node's own setting, with its value as it may be shown.
    pub own: Setting,
    /// The stored key, which may have another unit than the node's.
    pub stored_key: String,
    /// The stored value as it may be shown.
    pub stored_value: String,
    /// The command that puts the node's value in force.
    pub command: String,
    /// What the command may cost. The stored value may be the operator's newer wish, so advice must not lead with such a command.
    pub harm: Option<&'static str>,
}

/// The startup settings of the node `node_id` whose effective value differs because of a dynamic setting.
pub fn overridden_settings(layers: &Layers, node_id: i32) -> Vec<OverriddenSetting> {
    let at_start = layers.with_dynamic(Default::default(), Default::default());
    let of_broker = layers.dynamic_broker().iter().map(|stored| (stored, true));
    let of_all = layers.dynamic_default().iter();
    let of_all = of_all.filter(|(key, _)| !layers.dynamic_broker().contains_key(*key));
    let stored = of_broker.chain(of_all.map(|stored| (stored, false)));
    let overridden = stored.filter_map(|((key, value), is_of_broker)| {
        let def = keys::find_broker(key)?;
        if def.effect != KeyEffect::InEffect || def.usage == KeyUsage::Startup {
            return None;
        }
        let mut names = std::iter::once(&**key).chain(def.synonyms.iter().map(|one| one.name));
        let own = names.find_map(|name| layers.fixed(name))?;
        let wanted = match def.synonyms {
            [] => own.value.clone(),
            _ => resolve::broker_text_of_all_units(&at_start, def)?,
        };
        if is_same(def, &wanted, value) {
            return None;
        }
        let shown = |key: &str, text: &str| match def.sensitive() {
            true => "[hidden]".to_owned(),
            false => layers.shown(key, text.trim()),
        };
        let own = Setting { value: shown(&own.key, &own.value), ..own.clone() };
        // Removing the stored value would uncover others: that of the cluster, or the defaults of the other nodes.
        let change = match def.sensitive() {
            true => format!("unset {key}"),
            false => format!("set {}", shell_word(&format!("{key}={}", shown(key, &wanted)))),
        };
        let command = match is_of_broker {
            true => format!("ottla config {change} --broker {node_id}"),
            false => format!("ottla config {change}"),
        };
        let stored_value = shown(key, value);
        let harm = harm(def.name, &wanted, value);
        Some(OverriddenSetting { harm, own, stored_key: key.clone(), stored_value, command })
    });
    overridden.collect()
}

impl OverriddenSetting {
    /// The two ways to end the difference. Removing the node's setting is none: a start needs its keystore before it has the stored values.
    pub fn advice(&self) -> String {
        let OverriddenSetting { stored_key, command, harm, .. } = self;
        let keeping = format!("put the stored {stored_key} into the node's settings to keep it");
        match harm {
            None => format!("run `{command}`, or {keeping}"),
            Some(harm) => format!(
                "{keeping}. Only if the node's value is meant, run `{command}`, which {harm}"
            ),
        }
    }
}

impl fmt::Display for OverriddenSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OverriddenSetting { own, stored_key, stored_value, .. } = self;
        write!(
            f,
            "{}: {}={} has no effect, because the cluster stores {stored_key}={stored_value}; {}",
            own.origin,
            own.key,
            own.value,
            self.advice()
        )
    }
}

/// Only a `min.insync.replicas` above a stored 1 is taken for the operator's wish, because the first controller stores 1 by itself.
fn harm(key: &str, own: &str, stored: &str) -> Option<&'static str> {
    let has = |words: &[&str]| words.iter().any(|word| key.contains(word));
    let number = |text: &str| text.trim().parse::<i64>().ok();
    match key {
        "min.insync.replicas" if number(stored) == Some(1) && number(own) > Some(1) => None,
        "min.insync.replicas" if number(own) > number(stored) => {
            Some("stops writes sooner in a failure")
        }
        _ if has(&["retention", "cleanup.policy", "compaction.lag", "delete"]) => {
            Some("may delete records for good")
        }
        _ if has(&["insync", "unclean", "flush"]) => {
            Some("may cost acknowledged records in a failure")
        }
        _ if has(&["ssl.", "sasl.", "connection"]) => Some("may let in or shut out clients"),
        _ => Some("undoes a change that somebody has made"),
    }
}

fn shell_word(text: &str) -> String {
    match text.chars().all(|one| one.is_ascii_alphanumeric() || "._-=,/:".contains(one)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

fn is_same(def: &KeyDef, one: &str, other: &str) -> bool {
    let one = resolve::shown(def, one);
    let other = resolve::shown(def, other);
    let is_same_number = matches!((one.parse::<f64>(), other.parse::<f64>()), (Ok(one), Ok(other)) if one.total_cmp(&other).is_eq());
    one == other || is_same_number && !def.sensitive()
}
