//! One reason why a schema cannot read the data of another, and the table of rules with their suggested fixes.

use std::fmt;

use crate::error::{MAX_MESSAGE_BYTES, shortened};
use crate::limits::{MAX_COMPARISON_DEPTH, MAX_COMPARISON_STEPS};

/// One reason why a reader's schema cannot read data of a writer's schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    field: String,
    rule: &'static Rule,
    problem: String,
}

impl Incompatibility {
    pub(crate) fn new(field: &str, rule: &'static Rule, problem: impl fmt::Display) -> Self {
        let problem = shortened(&problem.to_string(), MAX_MESSAGE_BYTES);
        Self { field: shortened(field, MAX_MESSAGE_BYTES), rule, problem }
    }

    pub(crate) fn too_complex() -> Self {
        let problem = format_args!(
            "the comparison goes past {MAX_COMPARISON_DEPTH} levels or {MAX_COMPARISON_STEPS} steps"
        );
        Self::new("", &TOO_COMPLEX, problem)
    }

    /// Path of the field. It is empty for the schema as a whole.
    pub fn field(&self) -> &str {
        &self.field
    }

    /// Name of the rule, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub fn rule(&self) -> &'static str {
        self.rule.name
    }

    /// Describes the problem and suggests a fix. Only the new schema can be changed, so the fix depends on whether that is the
    /// reader or the writer.
    pub fn explained(&self, reader_is_new: bool) -> String {
        let place = if self.field.is_empty() { "the top level" } else { &self.field };
        let way_out =
            if reader_is_new { self.rule.for_new_reader } else { self.rule.for_new_writer };
        format!("at {place}, {} ({}). {way_out}.", self.problem, self.rule.name)
    }
}

/// Assumes that the reader is the new schema.
impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.explained(true))
    }
}

/// A compatibility rule, with the suggested fix for each role of the new schema.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) name: &'static str,
    pub(crate) for_new_reader: &'static str,
    pub(crate) for_new_writer: &'static str,
}

impl Rule {
    /// A rule whose suggested fix is the same in both directions.
    pub(crate) const fn symmetric(name: &'static str, way_out: &'static str) -> Self {
        Self { name, for_new_reader: way_out, for_new_writer: way_out }
    }
}

pub(crate) const FORMAT_CHANGED: Rule = Rule::symmetric(
    "SCHEMA_TYPE_CHANGED",
    "Use a new subject, or set the subject's level to NONE for this change",
);
const TOO_COMPLEX: Rule = Rule::symmetric(
    "TOO_COMPLEX",
    "Simplify the schema, or set the subject's level to NONE for this change",
);
