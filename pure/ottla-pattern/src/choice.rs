//! The topics or groups that a user chooses for a copy.

use std::collections::BTreeSet;

use crate::re2::NamePattern;

/// Names that match one of some patterns, and none of some others.
#[derive(Debug, Clone, Default)]
pub struct NameChoice {
    /// The patterns that select names, each with its original text.
    included: Vec<(NamePattern, String)>,
    excluded: Vec<(NamePattern, String)>,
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

    /// The texts of the included and of the excluded patterns.
    pub fn patterns(&self) -> [BTreeSet<&String>; 2] {
        [&self.included, &self.excluded].map(|all| all.iter().map(|(_, text)| text).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.included.is_empty()
    }

    pub fn has(&self, name: &str) -> bool {
        self.refusal(name).is_none()
    }

    /// Why a name is not chosen.
    pub fn refusal(&self, name: &str) -> Option<NameRefusal> {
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
    pub fn unmatched<'a, Name: From<String>>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Vec<(Name, Option<Name>)> {
        let idle =
            self.included.iter().filter(|(one, _)| !names.clone().any(|name| one.matches(name)));
        let plain = |text: &String| {
            let name = text.replace("\\.", ".");
            name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c)).then(|| name.into())
        };
        idle.map(|(_, text)| (text.clone().into(), plain(text))).collect()
    }

    /// Whether one of the patterns is literally this name.
    pub fn spells(&self, name: &str) -> bool {
        self.included.iter().any(|(_, text)| text.replace("\\.", ".") == name)
    }
}

/// Why a [`NameChoice`] lacks a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameRefusal {
    NoPattern,
    Excluded,
    Internal,
    /// Names that begin with an underscore are internal to one cluster, so only a pattern that begins with an underscore selects
    /// them.
    Underscore,
}

impl NameRefusal {
    pub fn text(self) -> &'static str {
        match self {
            NameRefusal::NoPattern => "no pattern matches it",
            NameRefusal::Excluded => "it is excluded",
            NameRefusal::Internal => "names that begin with __ are internal",
            NameRefusal::Underscore => "only a pattern that begins with _ chooses such a name",
        }
    }
}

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
