//! Estimates the memory to parse a schema, so that the registry's caller can count it beforehand.

use super::error::RegistryError;
use crate::SchemaFormat;
use crate::limits::MAX_SUBSCHEMAS;

/// A hook that [`super::Registry`] calls before each parse of a schema, so that its owner can limit the memory.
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
    /// The schema is already stored in the registry, so it must stay usable even if its memory demand is high.
    pub is_stored: bool,
}

/// The parsing libraries hold about this many copies of a schema's text at once, in several forms.
const TEXT_COPIES: usize = 12;
const JSON_OBJECT_BYTES: usize = 2000;
const JSON_VALUE_BYTES: usize = 200;
const PROTOBUF_MEMBER_BYTES: usize = 3000;
/// A member of a descriptor in base64 takes this many characters at least.
const DESCRIPTOR_MEMBER_LENGTH: usize = 16;

/// Estimates the memory for parsing a schema by counting the punctuation that begins or ends its parts. Punctuation in strings and
/// comments only makes the estimate higher.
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
