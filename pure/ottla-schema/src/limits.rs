//! Limits on schemas and payloads. Input that exceeds a limit is rejected quickly, with an error that names the limit.
//!
//! A "step" is a small unit of work. Checks and comparisons count their steps, so that their time is bounded without a clock.

/// The maximum size of one schema's text.
pub const MAX_SCHEMA_BYTES: usize = 4 << 20;

/// The maximum size of a schema together with all schemas that it refers to.
pub const MAX_SCHEMA_BYTES_WITH_REFERENCES: usize = 16 << 20;

/// The maximum number of schemas that one schema refers to, directly or through others.
pub const MAX_REFERENCES: usize = 1000;

/// The maximum length of a name with its namespace or package. Every type repeats that prefix, so a long one would multiply the
/// schema's size.
pub const MAX_FULL_NAME_BYTES: usize = 1024;

/// The maximum total size of all full names in an Avro schema, or of the paths to all values in a JSON Schema. The libraries keep a
/// copy for each use.
pub const MAX_SPELLED_OUT_BYTES: usize = 64 << 20;

/// The maximum number of fields, values or types directly inside one Protobuf file, message or enum.
pub const MAX_PROTOBUF_MEMBERS: usize = 10_000;

/// The maximum nesting depth in the value of a Protobuf option.
pub const MAX_OPTION_DEPTH: usize = 32;

/// The maximum number of subschemas in a JSON Schema.
pub const MAX_SUBSCHEMAS: usize = 100_000;

/// The maximum nesting depth of `$ref`, `allOf` and similar keywords that apply to one value.
pub const MAX_IN_PLACE_DEPTH: usize = 40;

/// The maximum number of different regular expressions in a JSON Schema.
pub const MAX_PATTERNS: usize = 1000;

/// The maximum length of one regular expression.
pub const MAX_PATTERN_BYTES: usize = 64 << 10;

/// The maximum memory of all compiled regular expressions of a JSON Schema.
pub const MAX_COMPILED_PATTERN_BYTES: usize = 8 << 20;

/// The maximum nesting depth of subschemas while a JSON payload is checked.
pub const MAX_CHECK_DEPTH: usize = 640;

/// The maximum estimated memory of the parsed schemas that a registry caches, and of those that the check of one batch holds.
pub const MAX_CACHED_SCHEMA_BYTES: usize = 48 << 20;

/// The maximum nesting depth of a payload. Protobuf's own libraries have the same limit.
pub const MAX_PAYLOAD_DEPTH: usize = 100;

/// The maximum number of values in a JSON payload, or of fields in a Protobuf payload that is turned into JSON. Once parsed, each
/// takes up to 160 bytes.
pub const MAX_JSON_VALUES: usize = 2_000_000;

/// The maximum number of objects in a JSON payload. Once parsed, each takes over 600 bytes.
pub const MAX_JSON_OBJECTS: usize = 250_000;

/// The maximum number of steps for checking one payload, or all keys or values of one batch. A small compressed batch can hold many
/// bytes.
pub const MAX_CHECK_STEPS: usize = 50_000_000;

/// The maximum size of the result when a payload is converted to or from JSON.
pub const MAX_CONVERTED_BYTES: usize = 64 << 20;

/// The maximum depth to which a comparison of two schemas follows nested types.
pub const MAX_COMPARISON_DEPTH: usize = 200;

/// The maximum number of pairs of types that a comparison of two schemas visits.
pub const MAX_COMPARISON_STEPS: usize = 2_000_000;

/// The maximum number of incompatibilities that a comparison of two schemas reports.
pub const MAX_INCOMPATIBILITIES: usize = 100;

/// The step limit for reading a payload of this size. A separate limit is needed because some values, such as Avro's null, take no
/// bytes at all.
pub(crate) fn payload_steps(bytes: usize) -> usize {
    bytes.saturating_mul(128).saturating_add(10_000)
}

/// The size limit for the JSON of a payload of this size. Names and defaults come from the schema, so the JSON can be far longer
/// than the payload.
pub(crate) fn json_bytes(bytes: usize) -> usize {
    bytes.saturating_mul(1024).saturating_add(8 << 20).min(MAX_CONVERTED_BYTES)
}
