//! The schema languages, and the two ways to write a payload as JSON.

use std::fmt;

/// The language in which a schema is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaFormat {
    Avro,
    Protobuf,
    Json,
}

impl SchemaFormat {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Protobuf, Self::Json];

    /// The registry's `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }

    /// Takes the name in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for SchemaFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// How a payload looks as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonStyle {
    /// Avro's JSON encoding, which the REST proxy speaks: `{"string":"a"}` in a union, and one character for each byte.
    /// Protobuf's JSON mapping.
    Standard,
    /// A simpler style for people and `jq`: an optional value has no union label, a decimal is `"12.30"`, a date is `"2026-12-13"`,
    /// and bytes are base64. Protobuf's fields keep their names from the schema.
    Plain,
}
