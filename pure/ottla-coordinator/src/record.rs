//! A record of `__consumer_offsets` as bytes, and the errors of reading one. Unknown records are errors, never skipped.

use std::fmt;

use bytes::Bytes;

/// One key and its value. A record without a value is a tombstone: it deletes the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A record that cannot be read. State built without it would be wrong, so the shard must not be served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupRecordError {
    /// The record has no key, or one that is too short for its type.
    NoKey,
    /// A record type that this version does not support.
    UnknownType(i16),
    /// The value has a newer version than Kafka 4.4 writes.
    UnknownVersion { kind: &'static str, version: i16 },
    /// The bytes do not match the type and version.
    Malformed { kind: &'static str, reason: String },
}

impl fmt::Display for GroupRecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GroupRecordError::NoKey => f.write_str("the record has no key"),
            GroupRecordError::UnknownType(kind) => write!(
                f,
                "record type {kind} is not supported: a newer version wrote the partition"
            ),
            GroupRecordError::UnknownVersion { kind, version } => {
                write!(f, "{kind} has version {version}; upgrade this node to read it")
            }
            GroupRecordError::Malformed { kind, reason } => {
                write!(f, "{kind} cannot be read: {reason}")
            }
        }
    }
}

impl std::error::Error for GroupRecordError {}
