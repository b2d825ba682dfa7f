//! The errors for an invalid schema, and for a payload that does not fit its schema.

use std::fmt;

/// A schema is invalid or past a limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaError(String);

impl SchemaError {
    pub(crate) fn new(problem: impl fmt::Display) -> Self {
        Self(shortened(&problem.to_string(), MAX_MESSAGE_BYTES))
    }

    /// Says in which part of the schema the problem lies.
    pub(crate) fn within(self, place: impl fmt::Display) -> Self {
        Self(format!("{}: {}", shortened(&place.to_string(), MAX_NAME_BYTES), self.0))
    }
}

impl fmt::Display for SchemaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for SchemaError {}

/// A payload, or the JSON for one, does not fit its schema.
// Each step of a walk returns a result with this error. With the box, that result fits a register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PayloadError(Box<FieldProblem>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct FieldProblem {
    field: String,
    problem: String,
}

impl PayloadError {
    #[cold]
    #[inline(never)]
    pub fn new(problem: impl fmt::Display) -> Self {
        Self(Box::new(FieldProblem {
            field: String::new(),
            problem: shortened(&problem.to_string(), MAX_MESSAGE_BYTES),
        }))
    }

    /// Puts the name of the enclosing field in front of the path.
    pub(crate) fn in_field(mut self, name: &str) -> Self {
        let dot = if self.0.field.is_empty() || self.0.field.starts_with('[') { "" } else { "." };
        self.0.field = format!("{}{dot}{}", shortened(name, MAX_NAME_BYTES), self.0.field);
        self
    }

    /// Puts the position in the enclosing list in front of the path.
    pub(crate) fn in_item(self, index: impl fmt::Display) -> Self {
        self.in_field(&format!("[{index}]"))
    }

    /// Path of the field, such as `lines[2].price`. It is empty for the payload as a whole.
    pub fn field(&self) -> &str {
        &self.0.field
    }
}

impl fmt::Display for PayloadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.field.is_empty() {
            write!(f, "field {}: ", shortened(&self.0.field, MAX_MESSAGE_BYTES))?;
        }
        f.write_str(&self.0.problem)
    }
}

impl std::error::Error for PayloadError {}

/// Messages quote their input, and must still fit a log line and a string of Kafka's protocol.
pub(crate) const MAX_MESSAGE_BYTES: usize = 600;
pub(crate) const MAX_NAME_BYTES: usize = 120;

/// Cuts the middle out of a long text: both ends of a path or a message matter.
pub(crate) fn shortened(text: &str, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text.to_owned();
    }
    let head = text.floor_char_boundary(max_bytes / 2);
    let tail = text.ceil_char_boundary(text.len() - max_bytes / 2);
    format!("{}...{}", &text[..head], &text[tail..])
}
