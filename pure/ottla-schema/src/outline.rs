//! A simplified description of a field's type. The loader of CSV files uses it to turn a cell into JSON that fits the schema.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldOutline {
    pub kind: FieldKind,
    pub when_empty: EmptyField,
    /// Whether any text is a value of the field, also the empty one.
    pub is_free_text: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A string. Enum symbols, bytes and times of day also count as text.
    Text,
    Boolean,
    Integer,
    /// A number that may have a fraction.
    Number,
    Date,
    /// A date and a time of day without a time zone.
    LocalInstant,
    Instant,
    /// An object or an array.
    Nested,
    /// The schema allows several kinds.
    Any,
}

impl FieldKind {
    /// The kind of a field that takes values of both kinds.
    pub(crate) fn or(self, other: FieldKind) -> FieldKind {
        match (self, other) {
            _ if self == other => self,
            (Self::Integer, Self::Number) | (Self::Number, Self::Integer) => Self::Number,
            _ => Self::Any,
        }
    }
}

/// What to write into the JSON for a field that has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EmptyField {
    Null,
    /// The field is left out, so it gets its default or is refused.
    Absent,
    /// An empty text, or an object of empty fields.
    Empty,
}
