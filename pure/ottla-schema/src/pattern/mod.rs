//! The regular expressions of JSON Schema, with limits on their memory and on their matching steps.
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
