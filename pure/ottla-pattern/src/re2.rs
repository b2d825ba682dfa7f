//! Regular expressions in the dialect of RE2/J, which clients send. Matching takes linear time, and the size of a compiled
//! expression is limited.

use regex::{Regex, RegexBuilder};

use crate::syntax::{self, Dialect};

/// The memory limit of one compiled expression. RE2's largest repetition of a Unicode class must fit.
const COMPILED_BYTES_MAX: usize = 2 << 20;

/// An expression in the dialect of RE2/J. It must match a whole name.
#[derive(Debug, Clone)]
pub struct NamePattern(Regex);

impl NamePattern {
    /// # Errors
    /// The reason why the expression is invalid.
    pub fn compile(pattern: &str) -> Result<NamePattern, String> {
        let whole = format!(r"\A(?:{})\z", syntax::translate(pattern, Dialect::Re2)?);
        let compiled = RegexBuilder::new(&whole).size_limit(COMPILED_BYTES_MAX).build();
        compiled.map(NamePattern).map_err(|error| {
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default();
            reason.strip_prefix("error: ").unwrap_or(reason).to_owned()
        })
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}
