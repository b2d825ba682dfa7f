//! The regular expressions of JSON Schema, with a count of every byte and every step.
//!
//! `fancy-regex` parses them and `regex-syntax` knows Unicode. Their matchers do not serve here: they count no steps, they
//! take quadratic time for a look-ahead, and they compile `\p{L}{1,255}` to megabytes.

mod backtrack;
mod dialect;
mod program;
mod scan;

pub(crate) use program::{CountedPattern, OutOfSteps};

#[cfg(test)]
mod tests;
