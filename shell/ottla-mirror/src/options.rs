//! The settings of a mirror.

use ottla_pattern::NamePattern;
use ottla_protocol::Str;

/// The settings of a [`crate::Mirror`].
#[derive(Debug, Clone, Default)]
pub struct MirrorOptions {
    /// The target keeps the position under this name. By default it is the id of the source cluster.
    pub name: Option<String>,
    pub topics: NameChoice,
    /// The groups whose offsets are translated.
    pub groups: NameChoice,
    /// Text before the name of each topic in the target.
    pub prefix: String,
    /// Most bytes a second, as they are sent to the target. 0 sets no limit.
    pub bytes_per_second: u64,
    /// Replicas of new topics.
    pub replication_factor: Option<i16>,
    /// Ends the mirror once it has copied all records that the source had at the start.
    pub until_caught_up: bool,
    /// Retries even a refused login at the start. Without it, such an error ends a mirror that has not worked yet.
    pub never_gives_up: bool,
}

/// Names that match one of some patterns, and none of some others.
#[derive(Debug, Clone, Default)]
pub struct NameChoice {
    /// Each with whether it begins with an underscore.
    included: Vec<(NamePattern, bool)>,
    excluded: Vec<NamePattern>,
}

impl MirrorOptions {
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
        let marked = |text: &String| compile(text).map(|pattern| (pattern, text.starts_with('_')));
        Ok(NameChoice {
            included: included.iter().map(marked).collect::<Result<_, _>>()?,
            excluded: excluded.iter().map(compile).collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.included.is_empty()
    }

    /// Names such as `_schemas` belong to one cluster, so only a pattern that begins with an underscore chooses them.
    /// Internal names, with two underscores, are never chosen.
    pub(crate) fn has(&self, name: &str) -> bool {
        let chooses = |(pattern, has_underscore): &(NamePattern, bool)| {
            (*has_underscore || !name.starts_with('_')) && pattern.matches(name)
        };
        !name.starts_with("__")
            && self.included.iter().any(chooses)
            && !self.excluded.iter().any(|pattern| pattern.matches(name))
    }
}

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
