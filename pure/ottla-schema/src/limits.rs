//! Limits on schemas and payloads. Past one of them, the answer is a quick refusal that names it.

/// Bytes of one schema's text.
pub const MAX_SCHEMA_BYTES: usize = 4 << 20;

/// Bytes of a schema together with everything that it refers to.
pub const MAX_SCHEMA_BYTES_WITH_REFERENCES: usize = 16 << 20;

/// Schemas that one schema refers to, directly or through others.
pub const MAX_REFERENCES: usize = 1000;

/// Bytes of a name with its namespace or package. Every type repeats those, so a long one would multiply the schema's size.
pub const MAX_FULL_NAME_BYTES: usize = 1024;

/// Bytes of all full names in an Avro schema, or of the paths to all values in a JSON Schema. The libraries keep a copy for each use.
pub const MAX_SPELLED_OUT_BYTES: usize = 64 << 20;

/// Fields, values or types directly inside one Protobuf file, message or enum.
pub const MAX_PROTOBUF_MEMBERS: usize = 10_000;

/// Levels of nesting in the value of a Protobuf option.
pub const MAX_OPTION_DEPTH: usize = 32;

/// Subschemas of a JSON Schema.
pub const MAX_SUBSCHEMAS: usize = 100_000;

/// Levels of `$ref`, `allOf` and the like that apply to one value.
pub const MAX_IN_PLACE_DEPTH: usize = 40;

/// Different regular expressions in a JSON Schema.
pub const MAX_PATTERNS: usize = 1000;

/// Bytes of one regular expression.
pub const MAX_PATTERN_BYTES: usize = 64 << 10;

/// Memory of all compiled regular expressions of a JSON Schema.
pub const MAX_COMPILED_PATTERN_BYTES: usize = 8 << 20;

/// Subschemas inside each other during the check of a JSON payload.
pub const MAX_CHECK_DEPTH: usize = 640;

/// Estimated memory of the parsed schemas that a registry keeps, and of those that the check of one batch holds.
pub const MAX_CACHED_SCHEMA_BYTES: usize = 48 << 20;

/// Levels of nesting in a payload. Protobuf's own libraries have the same limit.
pub const MAX_PAYLOAD_DEPTH: usize = 100;

/// Values in a JSON payload, or fields in a Protobuf payload that is turned into JSON. Parsed, each takes up to 160 bytes.
pub const MAX_JSON_VALUES: usize = 2_000_000;

/// Objects in a JSON payload. Parsed, each takes over 600 bytes.
pub const MAX_JSON_OBJECTS: usize = 250_000;

/// Steps to check one payload, or all keys or values of one batch. With compression, a small batch has many bytes.
pub const MAX_CHECK_STEPS: usize = 50_000_000;

/// Bytes of the result when a payload is turned into JSON or made from it.
pub const MAX_CONVERTED_BYTES: usize = 64 << 20;

/// Levels of types that a comparison of two schemas descends.
pub const MAX_COMPARISON_DEPTH: usize = 200;

/// Pairs of types that a comparison of two schemas looks at.
pub const MAX_COMPARISON_STEPS: usize = 2_000_000;

/// Incompatibilities that a comparison of two schemas reports.
pub const MAX_INCOMPATIBILITIES: usize = 100;

/// Steps that a walk over a payload of `bytes` may take. Values can take no bytes at all, so bytes alone bound nothing.
pub(crate) fn payload_steps(bytes: usize) -> usize {
    bytes.saturating_mul(128).saturating_add(10_000)
}

/// Bytes of the JSON for a payload of `bytes`. Names and defaults come from the schema, so the JSON can be far longer.
pub(crate) fn json_bytes(bytes: usize) -> usize {
    bytes.saturating_mul(1024).saturating_add(8 << 20).min(MAX_CONVERTED_BYTES)
}
