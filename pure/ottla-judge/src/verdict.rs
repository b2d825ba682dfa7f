//! The result of checking a history: all violations of Kafka's guarantees that were found.

use std::fmt;

/// The maximum number of violations that are described for each promise (one of Kafka's guarantees). All others are only counted.
const DESCRIBED_MAX: usize = 50;

/// One violation of one of Kafka's guarantees, which this crate calls promises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Name of the checker.
    pub promise: &'static str,
    /// Description, with offsets.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.promise, self.text)
    }
}

/// Result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The first violations of each promise.
    pub violations: Vec<Violation>,
    /// Number of all violations.
    pub count: usize,
}

impl Verdict {
    /// Whether no promise was broken.
    pub fn is_good(&self) -> bool {
        self.count == 0
    }

    /// Names of the broken promises, each once.
    pub fn broken(&self) -> Vec<&'static str> {
        let mut promises: Vec<_> = self.violations.iter().map(|v| v.promise).collect();
        promises.dedup();
        promises
    }
}

/// Collects the violations of one promise.
#[derive(Default)]
pub(crate) struct FoundViolations {
    pub(crate) texts: Vec<String>,
    pub(crate) count: usize,
}

impl FoundViolations {
    pub(crate) fn add(&mut self, text: impl FnOnce() -> String) {
        self.count += 1;
        if self.texts.len() < DESCRIBED_MAX {
            self.texts.push(text());
        }
    }
}
