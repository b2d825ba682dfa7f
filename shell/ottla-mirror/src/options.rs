//! The settings of a mirror.

use std::collections::BTreeSet;

use ottla_pattern::NamePattern;
use ottla_protocol::Str;
use ottla_protocol::records::crc32c;

/// The settings of a [`crate::Mirror`].
#[derive(Debug, Clone, Default)]
pub struct MirrorOptions {
    /// The name under which the target stores the mirror's state. By default it is the id of the source cluster.
    pub name: Option<String>,
    pub topics: NameChoice,
    /// The groups whose offsets are translated.
    pub groups: NameChoice,
    /// Text before the name of each topic in the target.
    pub prefix: String,
    /// The maximum number of bytes per second that are sent to the target. 0 sets no limit.
    pub bytes_per_second: u64,
    /// The replication factor of the topics that the mirror creates.
    pub replication_factor: Option<i16>,
    /// Ends the mirror once it has copied all records that the source had at the start.
    pub until_caught_up: bool,
    /// Retries even a refused login at the start. Without it, such an error ends a mirror that has not worked yet.
    pub never_gives_up: bool,
    /// Does not copy schemas.
    pub without_schemas: bool,
    /// Changes no setting of an existing topic, and copies to it even if it retains less data than the source.
    pub keeps_settings: bool,
    /// Records of other writers in the target's topics do not fail a one-off mirror.
    pub allows_other_writers: bool,
    pub with_acls: bool,
    pub with_quotas: bool,
    /// The node that runs the mirror. Such a mirror stands by while another instance has its name.
    pub node_id: Option<i32>,
}

/// Names that match one of some patterns, and none of some others.
#[derive(Debug, Clone, Default)]
pub struct NameChoice {
    /// The patterns that select names, each with its original text.
    included: Vec<(NamePattern, String)>,
    excluded: Vec<(NamePattern, String)>,
}

/// The most lasting way in which a mirror of one name has ever run. It tells a standby from the target of a migration.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Serialize,
    serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MirrorRole {
    #[default]
    OneOff,
    Continuous,
    InNode,
}

impl MirrorOptions {
    pub(crate) fn role(&self) -> MirrorRole {
        match (self.until_caught_up, self.never_gives_up) {
            (true, _) => MirrorRole::OneOff,
            (false, false) => MirrorRole::Continuous,
            (false, true) => MirrorRole::InNode,
        }
    }

    /// # Errors
    /// If the name or the prefix cannot be a part of a topic's name, or the replication factor is 0.
    pub fn check(&self) -> Result<(), String> {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        for (what, text) in [("name", self.name.as_deref().unwrap_or("")), ("prefix", &self.prefix)]
        {
            if text.len() > NAME_BYTES_MAX || !text.chars().all(is_legal) {
                return Err(format!(
                    "the {what} {text:?} must have at most {NAME_BYTES_MAX} letters, digits, dots, hyphens and underscores"
                ));
            }
        }
        match (self.name.as_deref(), self.replication_factor) {
            (Some(""), _) => Err("the name must not be empty".to_owned()),
            (_, Some(..=0)) => Err("the replication factor must be at least 1".to_owned()),
            _ if self.prefix.starts_with("__") => {
                Err("the prefix must not begin with two underscores, as internal topics do"
                    .to_owned())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn target_name(&self, topic: &str) -> Str {
        format!("{}{topic}", self.prefix).into()
    }

    /// A text that is equal for mirrors that copy the same topics to the same names.
    pub(crate) fn selection(&self) -> String {
        let NameChoice { included, excluded } = &self.topics;
        let texts =
            [included, excluded].map(|all| BTreeSet::from_iter(all.iter().map(|one| &one.1)));
        let text = serde_json::json!([self.prefix, texts]).to_string();
        format!("{:08x}", crc32c(text.as_bytes()))
    }
}

impl NameChoice {
    /// Takes regular expressions for whole names.
    ///
    /// # Errors
    /// If one is invalid.
    pub fn new(included: &[String], excluded: &[String]) -> Result<NameChoice, String> {
        let compile = |text: &String| {
            NamePattern::compile(text).map_err(|fault| {
                format!("{text:?} is not a regular expression such as 'orders.*': {fault}")
            })
        };
        let marked = |text: &String| compile(text).map(|pattern| (pattern, text.clone()));
        Ok(NameChoice {
            included: included.iter().map(marked).collect::<Result<_, _>>()?,
            excluded: excluded.iter().map(marked).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.included.is_empty()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.refusal(name).is_none()
    }

    /// Why a name is not chosen.
    pub(crate) fn refusal(&self, name: &str) -> Option<NameRefusal> {
        let mut matching = self.included.iter().filter(|(one, _)| one.matches(name)).peekable();
        if matching.peek().is_none() {
            Some(NameRefusal::NoPattern)
        } else if self.excluded.iter().any(|(pattern, _)| pattern.matches(name)) {
            Some(NameRefusal::Excluded)
        } else if name.starts_with("__") {
            Some(NameRefusal::Internal)
        } else if name.starts_with('_') && !matching.any(|(_, text)| text.starts_with('_')) {
            Some(NameRefusal::Underscore)
        } else {
            None
        }
    }

    /// The patterns that match none of these names. A pattern that is a plain name is returned with that name.
    pub(crate) fn unmatched<'a>(
        &self,
        names: impl Iterator<Item = &'a Str> + Clone,
    ) -> Vec<(Str, Option<Str>)> {
        let idle =
            self.included.iter().filter(|(one, _)| !names.clone().any(|name| one.matches(name)));
        let plain = |text: &String| {
            let name = text.replace("\\.", ".");
            name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c)).then(|| name.into())
        };
        idle.map(|(_, text)| (text.into(), plain(text))).collect()
    }

    /// Whether one of the patterns is literally this name.
    pub(crate) fn spells(&self, name: &str) -> bool {
        self.included.iter().any(|(_, text)| text.replace("\\.", ".") == name)
    }
}

/// Why a [`NameChoice`] lacks a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameRefusal {
    NoPattern,
    Excluded,
    Internal,
    /// Names that begin with an underscore are internal to one cluster, so only a pattern that begins with an underscore selects
    /// them.
    Underscore,
}

impl NameRefusal {
    pub(crate) fn text(self) -> &'static str {
        match self {
            NameRefusal::NoPattern => "no pattern matches it",
            NameRefusal::Excluded => "it is excluded",
            NameRefusal::Internal => "names that begin with __ are internal",
            NameRefusal::Underscore => "only a pattern that begins with _ chooses such a name",
        }
    }
}

/// The topic of the schema registry. The mirror merges it into the target's, and never copies it as it is.
pub(crate) const SCHEMAS: &str = "_schemas";
const NAME_BYTES_MAX: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_underscores_must_be_asked_for() {
        let names = ["orders", "orders.old", "_schemas", "__consumer_offsets"];
        let chosen = |pattern: &str| {
            let choice = NameChoice::new(&[pattern.to_owned()], &[".*old".to_owned()]).unwrap();
            names.into_iter().filter(|name| choice.has(name)).collect::<Vec<_>>()
        };
        assert_eq!(chosen(".*"), ["orders"]);
        assert_eq!(chosen("_.*"), ["_schemas"]);
        assert_eq!(chosen("order"), [""; 0]);
    }
}
