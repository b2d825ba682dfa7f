//! The settings and the mode of a subject, or of all subjects of a context.

use serde::{Deserialize, Serialize};

use super::contract::{ContractMetadata, ContractRules};

/// The body of `/config`. The fields have the order of Confluent's records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SubjectSettings {
    /// Another subject that this name stands for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// Stored for other registries; Ottla keeps no encryption keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias_for_deks: Option<String>,
    /// Whether every request is treated as if it had `normalize=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    /// Whether the names of the property `confluent:reserved` are refused for fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_fields: Option<bool>,
    /// With false, a new schema may have flaws such as a default of the wrong type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_new_schemas: Option<bool>,
    /// Stored for other registries. Ottla always checks the form of rules, and never their expressions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_rules: Option<bool>,
    /// The compatibility level. Requests call this field `compatibility`.
    #[serde(alias = "compatibility", skip_serializing_if = "Option::is_none")]
    pub compatibility_level: Option<String>,
    /// A property of the metadata. Only versions with the same value of it have to be compatible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_metadata: Option<ContractMetadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_metadata: Option<ContractMetadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_rule_set: Option<ContractRules>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_rule_set: Option<ContractRules>,
}

impl SubjectSettings {
    /// These settings without those that have one of the `names` in a request.
    pub(super) fn without(self, names: &[&str]) -> SubjectSettings {
        let mut fields = serde_json::to_value(&self).unwrap_or_default();
        for name in names {
            let name = if *name == "compatibility" { "compatibilityLevel" } else { name };
            fields.as_object_mut().and_then(|fields| fields.remove(name));
        }
        serde_json::from_value(fields).unwrap_or(self)
    }

    /// These settings, and those of `other` where these have none.
    pub(super) fn or(self, other: SubjectSettings) -> SubjectSettings {
        SubjectSettings {
            alias: self.alias.or(other.alias),
            alias_for_deks: self.alias_for_deks.or(other.alias_for_deks),
            validate_new_schemas: self.validate_new_schemas.or(other.validate_new_schemas),
            normalize: self.normalize.or(other.normalize),
            validate_fields: self.validate_fields.or(other.validate_fields),
            validate_rules: self.validate_rules.or(other.validate_rules),
            compatibility_level: self.compatibility_level.or(other.compatibility_level),
            compatibility_group: self.compatibility_group.or(other.compatibility_group),
            default_metadata: self.default_metadata.or(other.default_metadata),
            override_metadata: self.override_metadata.or(other.override_metadata),
            default_rule_set: self.default_rule_set.or(other.default_rule_set),
            override_rule_set: self.override_rule_set.or(other.override_rule_set),
        }
    }
}

/// The changes that a subject allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistryMode {
    ReadWrite,
    ReadOnly,
    /// A mode for a context. It makes the context read-only, including the subjects that have a mode of their own.
    ReadOnlyOverride,
    /// Schemas come with their ids, and their compatibility is not checked.
    Import,
}

impl RegistryMode {
    const ALL: [RegistryMode; 4] =
        [Self::ReadWrite, Self::ReadOnly, Self::ReadOnlyOverride, Self::Import];

    pub fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
        }
    }

    /// Ignores case.
    pub fn from_name(name: &str) -> Option<RegistryMode> {
        Self::ALL.into_iter().find(|mode| mode.name().eq_ignore_ascii_case(name))
    }
}
