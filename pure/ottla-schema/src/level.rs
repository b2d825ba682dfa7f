//! The compatibility levels of a subject.

use std::fmt;

use crate::limits::MAX_INCOMPATIBILITIES;
use crate::parsed::ParsedSchema;

/// The earlier versions that a new schema must fit, and the direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CompatibilityLevel {
    None,
    /// The new schema reads data of the latest version.
    #[default]
    Backward,
    BackwardTransitive,
    /// The latest version reads data of the new schema.
    Forward,
    ForwardTransitive,
    /// The new schema and the latest version can each read the other's data.
    Full,
    FullTransitive,
}

impl CompatibilityLevel {
    pub const ALL: [Self; 7] = [
        Self::None,
        Self::Backward,
        Self::BackwardTransitive,
        Self::Forward,
        Self::ForwardTransitive,
        Self::Full,
        Self::FullTransitive,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Backward => "BACKWARD",
            Self::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Self::Forward => "FORWARD",
            Self::ForwardTransitive => "FORWARD_TRANSITIVE",
            Self::Full => "FULL",
            Self::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// Takes the name in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(name))
    }

    /// Whether the level looks at all earlier versions, and not only at the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    /// The reasons to refuse `new`, each with the version, the field, the rule and the suggested fix. Empty means compatible.
    pub fn check(
        self,
        new: &ParsedSchema,
        earlier_newest_first: &[(i32, &ParsedSchema)],
    ) -> Vec<String> {
        let both = matches!(self, Self::Full | Self::FullTransitive);
        let backward = both || matches!(self, Self::Backward | Self::BackwardTransitive);
        let forward = both || matches!(self, Self::Forward | Self::ForwardTransitive);
        let mut reasons = Vec::new();
        for (version, earlier) in
            earlier_newest_first.iter().take(if self.is_transitive() { usize::MAX } else { 1 })
        {
            if backward {
                let roles = format!(
                    "{self}: the new schema (reader) cannot read data of version {version} (writer)"
                );
                reasons.extend(
                    new.cannot_read(earlier)
                        .iter()
                        .map(|found| format!("{roles}: {}", found.explained(true))),
                );
            }
            if forward {
                let roles = format!(
                    "{self}: version {version} (reader) cannot read data of the new schema (writer)"
                );
                reasons.extend(
                    earlier
                        .cannot_read(new)
                        .iter()
                        .map(|found| format!("{roles}: {}", found.explained(false))),
                );
            }
            // Stop at the first incompatible version, because the other versions would mostly repeat its reasons.
            if !reasons.is_empty() {
                break;
            }
        }
        reasons.truncate(MAX_INCOMPATIBILITIES);
        reasons
    }
}

impl fmt::Display for CompatibilityLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
