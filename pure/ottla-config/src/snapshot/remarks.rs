//! Remarks about settings that have no effect.

use std::fmt;

use crate::definition::{KeyEffect, Scope};
use crate::keys::{self, removed};
use crate::layers::Layers;
use crate::setting::Setting;
use crate::{edit_distance, list, providers, resolve, review};

/// A similar key is suggested for at most this many unknown keys. If a file has more, typing errors are not the cause.
const SUGGESTIONS_MAX: usize = 100;

/// A remark about a setting. It does not prevent the start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Remark {
    /// The key is unknown.
    Unknown { setting: Setting, nearest: Option<&'static str> },
    /// Kafka has removed the key, or it belongs to another product.
    Removed { setting: Setting, reason: &'static str },
    /// The key has no effect in Ottla, or on a node with these roles.
    NoEffect { setting: Setting, reason: &'static str },
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Remark::Unknown { setting, nearest } => {
                write!(f, "{}: unknown configuration {}", setting.origin, setting.key)?;
                match nearest {
                    Some(nearest) => write!(f, "; did you mean {nearest}?"),
                    None => Ok(()),
                }
            }
            Remark::Removed { setting, reason } | Remark::NoEffect { setting, reason } => {
                write!(f, "{}: {} has no effect: {reason}", setting.origin, setting.key)
            }
        }
    }
}

/// Remarks about the startup settings, except those that [`review::warnings`] names.
pub fn remarks(layers: &Layers) -> Vec<Remark> {
    let roles = resolve::broker_text(layers, "process.roles").unwrap_or_default();
    let roles = list::elements(&roles);
    let mut remarks: Vec<Remark> =
        layers.fixed_settings().filter_map(|setting| remark(setting, &roles)).collect();
    let unknown = remarks.iter_mut().filter_map(|remark| match remark {
        Remark::Unknown { setting, nearest } => Some((setting, nearest)),
        Remark::Removed { .. } | Remark::NoEffect { .. } => None,
    });
    for (setting, nearest) in unknown.take(SUGGESTIONS_MAX) {
        let names = keys::keys(Scope::Broker).iter().map(|def| def.name);
        *nearest = edit_distance::nearest(&setting.key, names);
    }
    remarks
}

fn remark(setting: &Setting, roles: &[&str]) -> Option<Remark> {
    let Setting { key, value, .. } = setting;
    if providers::is_provider_key(key) || review::missing_protection(key, value).is_some() {
        return None;
    }
    let setting = setting.clone();
    let Some(def) = keys::find_broker(key) else {
        return Some(match removed::removed(key) {
            Some(reason) => Remark::Removed { setting, reason },
            None => Remark::Unknown { setting, nearest: None },
        });
    };
    let missing_role = def.usage.role().filter(|role| !roles.contains(role));
    let reason = match (def.effect, missing_role) {
        _ if def.default == Some(value.trim()) => return None,
        (KeyEffect::Accepted(reason), _) => reason,
        (_, Some("broker")) => "only brokers use it, and this node is only a controller",
        (_, Some(_)) => "only controllers use it, and this node is only a broker",
        (_, None) => return None,
    };
    Some(Remark::NoEffect { setting, reason })
}
