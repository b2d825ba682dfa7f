//! Estimates the memory to parse a schema, so that the registry's caller can count it beforehand.

use super::error::RegistryError;
use crate::SchemaFormat;
use crate::limits::MAX_SUBSCHEMAS;

/// Is asked before each parse of a [`super::Registry`], so that the caller can limit the memory.
pub trait ParseGate: Send + Sync {
    /// May wait for the memory.
    ///
    /// # Errors
    /// If the schema must not be parsed.
    fn enter(&self, demand: ParseDemand) -> Result<(), RegistryError>;
}

/// The memory that one parse is about to take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParseDemand {
    pub bytes: usize,
    /// The registry has the schema already, so it must stay usable.
    pub is_stored: bool,
}

/// The libraries hold a text in several forms at once.
const TEXT_COPIES: usize = 12;
const JSON_OBJECT_BYTES: usize = 2000;
const JSON_VALUE_BYTES: usize = 200;
const PROTOBUF_MEMBER_BYTES: usize = 3000;
/// A member of a descriptor in base64 takes this many characters at least.
const DESCRIPTOR_MEMBER_LENGTH: usize = 16;

/// Counts the signs that begin or end the parts of a text. Those in strings and comments only raise the result.
pub(super) fn bytes_to_parse(format: SchemaFormat, text: &str) -> usize {
    let count = |signs: &[u8]| text.bytes().filter(|byte| signs.contains(byte)).count();
    let parts = match format {
        SchemaFormat::Protobuf => match count(b";{") {
            0 => text.len() / DESCRIPTOR_MEMBER_LENGTH * PROTOBUF_MEMBER_BYTES,
            members => members * PROTOBUF_MEMBER_BYTES,
        },
        SchemaFormat::Avro | SchemaFormat::Json => {
            // `true` and `false` may be subschemas.
            let flags = text.matches("true").count() + text.matches("false").count();
            let objects = count(b"{") + flags.min(MAX_SUBSCHEMAS);
            objects * JSON_OBJECT_BYTES + count(b",[") * JSON_VALUE_BYTES
        }
    };
    parts + text.len() * TEXT_COPIES
}
