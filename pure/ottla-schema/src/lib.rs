//! Avro, Protobuf and JSON Schema: parsing, compatibility and payloads.
//!
//! Schemas and payloads come from any client. Every walk over them has a limit on its depth and on its steps, and no
//! length or count in a payload decides an allocation.

pub mod limits;

mod error;
mod format;

pub mod framing;

pub mod calendar;

mod incompatibility;
mod json_text;
mod outline;
mod pattern;
mod type_tree;
mod value_walk;

mod avro;
mod json;
mod protobuf;

mod typed_json;

mod parsed;

mod level;

pub mod registry;

pub use error::{PayloadError, SchemaError};
pub use format::{JsonStyle, SchemaFormat};
pub use incompatibility::Incompatibility;
pub use json_text::syntax_fault;
pub use level::CompatibilityLevel;
pub use outline::{EmptyField, FieldKind, FieldOutline};
pub use parsed::{ParsedSchema, SchemaFields};
pub use type_tree::{FieldIdentity, RecordType, TypeTree, ValueType};
pub use typed_json::{JsonVisitor, QuotedType, TypedJson};
pub use value_walk::{ScalarValue, ValueStep, ValueVisitor};
