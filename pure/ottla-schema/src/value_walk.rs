//! The steps of a walk over a payload. Each value comes with the type that its schema gives it.

use crate::calendar::TimeKind;
use crate::error::PayloadError;

/// Takes the steps of [`crate::ParsedSchema::walk`], in the order of the schema's fields.
pub trait ValueVisitor {
    /// # Errors
    /// An error ends the walk, which adds the path of the field to it.
    fn visit(&mut self, step: ValueStep<'_>) -> Result<(), PayloadError>;
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ValueStep<'a> {
    Scalar(ScalarValue<'a>),
    /// A record or a map begins.
    BeginObject,
    /// The next value has this name. Protobuf's JSON mapping calls it `json_name`.
    Member {
        name: &'a str,
        json_name: &'a str,
        /// False for a Protobuf field without presence that has its default.
        is_set: bool,
    },
    EndObject,
    BeginList,
    EndList,
    /// The next value is a non-null branch of a union. A union is "optional" if it has no other non-null branch.
    BeginBranch {
        label: &'a str,
        is_optional: bool,
    },
    EndBranch {
        is_optional: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ScalarValue<'a> {
    Null,
    Boolean(bool),
    /// An integer of 32 bits, with or without a sign.
    Int(i64),
    /// An integer of 64 bits, with or without a sign.
    Long(i128),
    Float(f32),
    Double(f64),
    /// The bytes are an integer in big-endian two's complement. `scale` of its digits are after the decimal point.
    Decimal {
        unscaled: &'a [u8],
        scale: usize,
    },
    Text(&'a str),
    Bytes(&'a [u8]),
    /// The symbol of an enum.
    Symbol(&'a str),
    /// `count` units since 1970, or since midnight.
    Time {
        kind: TimeKind,
        count: i128,
        unit_nanos: i64,
    },
    Duration {
        nanos: i128,
    },
}

impl ValueStep<'_> {
    #[inline]
    pub(crate) fn member(name: &str) -> ValueStep<'_> {
        ValueStep::Member { name, json_name: name, is_set: true }
    }
}
