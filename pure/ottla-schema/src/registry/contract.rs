//! The metadata and the rules of a schema, which Confluent calls a data contract. The registry only stores them, and clients run
//! the rules.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};
use ottla_trees::CollectTree;
use serde::{Deserialize, Deserializer, Serialize};

use super::error::{RegistryCode, RegistryError};

/// The `metadata` of a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContractMetadata {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub sensitive: BTreeSet<String>,
}

/// The `ruleSet` of a schema.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContractRules {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<ContractRule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<ContractRule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<ContractRule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ContractRule {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    executor: Option<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    tags: BTreeSet<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_failure: Option<String>,
    #[serde(deserialize_with = "or_default")]
    disabled: bool,
}

impl ContractMetadata {
    /// Merges in the entries of `later`, which win over equal keys.
    pub(super) fn merged(mut self, later: Self) -> Self {
        self.tags.extend(later.tags);
        self.properties.extend(later.properties);
        self.sensitive.extend(later.sensitive);
        self
    }

    pub(super) fn hash_into(&self, digest: &mut Md5) {
        let tags = self.tags.iter().flat_map(|(path, tags)| std::iter::once(path).chain(tags));
        let properties = self.properties.iter().flat_map(|(key, value)| [key, value]);
        tags.chain(properties).chain(&self.sensitive).for_each(|text| digest.update(text));
    }
}

impl ContractRules {
    /// These rules, and after them those of `later`, which replace rules of the same name.
    pub(super) fn merged(mut self, later: Self) -> Self {
        for (rules, later) in [
            (&mut self.migration_rules, later.migration_rules),
            (&mut self.domain_rules, later.domain_rules),
            (&mut self.encoding_rules, later.encoding_rules),
        ] {
            let replaced: BTreeSet<&String> = later.iter().map(|rule| &rule.name).collect_set();
            rules.retain(|rule| !replaced.contains(&rule.name));
            rules.extend(later);
        }
        self.enable_at = later.enable_at.or(self.enable_at);
        self
    }

    /// Whether a rule has this `type`.
    pub fn has_type(&self, name: &str) -> bool {
        self.all().any(|rule| rule.executor.as_deref() == Some(name))
    }

    /// Checks that each rule is valid for the list that it is in, because clients skip a rule in the wrong list, or fail on it.
    pub(super) fn check(&self) -> Result<(), RegistryError> {
        let migrating = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
        let others = ["WRITE", "READ", "WRITEREAD"];
        let mut names = BTreeSet::new();
        for (index, rule) in self.all().enumerate() {
            let modes = if index < self.migration_rules.len() { migrating } else { others };
            let twice = || (!names.insert(&rule.name)).then(|| "another rule has its name".into());
            if let Some(fault) = rule.fault(modes).or_else(twice) {
                let message = format!("The rule '{}' is invalid: {fault}.", rule.name);
                return Err(RegistryCode::InvalidRules.because(message));
            }
        }
        Ok(())
    }

    fn all(&self) -> impl Iterator<Item = &ContractRule> {
        self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules)
    }

    /// Confluent's registry digests the flag `disabled` only if it is set. `with_unset_flags` reproduces the digest of Ottla 0.3,
    /// which always included it.
    pub(super) fn hash_into(&self, digest: &mut Md5, with_unset_flags: bool) {
        for rule in self.all() {
            let head = [&rule.doc, &rule.kind, &rule.mode, &rule.executor].into_iter().flatten();
            let params = rule.params.iter().flat_map(|(key, value)| [key, value]);
            let tail = [&rule.expr, &rule.on_success, &rule.on_failure].into_iter().flatten();
            let texts = std::iter::once(&rule.name).chain(head).chain(&rule.tags).chain(params);
            texts.chain(tail).for_each(|text| digest.update(text));
            if rule.disabled || with_unset_flags {
                digest.update([u8::from(rule.disabled)]);
            }
        }
        self.enable_at.iter().for_each(|text| digest.update(text));
    }
}

impl ContractRule {
    /// Returns what is wrong with this rule, if anything. `modes` are the modes that its list allows. Only the last of them covers
    /// two directions, and so may have two actions.
    fn fault(&self, modes: [&str; 3]) -> Option<String> {
        let mode = self.mode.as_deref().unwrap_or("WRITEREAD");
        let is_name = self.name.chars().count() <= RULE_NAME_MAX
            && self.name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && self.name.chars().all(|one| one.is_alphanumeric() || matches!(one, '_' | '-'));
        let mut actions = [&self.on_success, &self.on_failure].into_iter().flatten();
        Some(match self.kind.as_deref() {
            _ if !is_name => format!(
                "its name needs a letter first, and then up to {RULE_NAME_MAX} letters, digits, _ and -"
            ),
            _ if self.executor.is_none() => "it has no type".to_owned(),
            _ if !modes.contains(&mode) => format!("its list takes the modes {}", modes.join(", ")),
            _ if mode != modes[2] && actions.any(|action| action.contains(',')) => {
                format!("only the mode {} takes two actions", modes[2])
            }
            None | Some("TRANSFORM" | "CONDITION") => return None,
            Some(_) => "its kind is not TRANSFORM or CONDITION".to_owned(),
        })
    }
}

const RULE_NAME_MAX: usize = 256;

/// Reads `null` like a missing field, as Confluent's registry does.
pub(super) fn or_default<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(from).map(Option::unwrap_or_default)
}
