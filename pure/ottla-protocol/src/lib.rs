//! The Kafka wire protocol and record formats: every message in every version. This crate reads no clock, disk or
//! socket, and never trusts a length that a peer has sent.
//!
//! Modules are listed lowest first: each uses only those above it.

mod str;
mod uuid;
mod decode_error;
mod decoder;
mod encode_error;
mod encoder;
#[path = "generated/api_key.rs"]
#[rustfmt::skip]
mod api_key;
mod error_code;
pub mod acl;
#[doc(hidden)]
pub mod placement;
mod field_content;
#[path = "generated/private_fields.rs"]
#[rustfmt::skip]
#[allow(clippy::all)]
pub mod private_fields;
mod field_methods;
/// The problems of a node, for `ottla cluster health`.
pub mod findings {
    pub use crate::private_fields::NodeFinding;
}
mod message;
/// Every message and record, generated from `schema/` by `cargo xtask codegen`.
#[path = "generated/mod.rs"]
#[rustfmt::skip]
#[allow(clippy::all, clippy::too_many_lines)]
pub mod messages;
pub mod records;
#[cfg(feature = "json")]
pub mod json;
/// JSON conversion of every message, generated with it.
#[cfg(feature = "json")]
#[path = "generated/json/mod.rs"]
#[rustfmt::skip]
#[allow(clippy::all, clippy::too_many_lines)]
mod messages_json;

pub use api_key::ApiKey;
pub use decode_error::{DecodeError, DecodeErrorKind};
pub use decoder::Decoder;
pub use encode_error::{EncodeError, EncodeErrorKind};
pub use encoder::Encoder;
pub use error_code::ErrorCode;
pub use message::{
    Message, RawTaggedField, Record, Request, decode_exact, decode_request, encode_to_bytes,
    valid_versions,
};
pub use str::Str;
pub use uuid::{ParseUuidError, Uuid};
