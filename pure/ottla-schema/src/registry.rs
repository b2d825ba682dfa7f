//! The schema registry as a pure state machine. Its records are those of Confluent's topic `_schemas`.
//!
//! Only [`Registry::replay`] changes the state. A change such as [`Registry::register`] takes `&self` and returns the
//! records that carry it out. A schema is parsed when it is first needed, never during a replay.

mod error;
mod subject;
mod contract;
mod naming;
mod stored;
mod settings;
mod record;
mod memory;
mod state;
mod parsing;
mod queries;
mod matching;
mod vetting;
mod register;
mod delete;
mod configure;
mod admit;

pub use admit::{SchemaCheck, SubjectRule, SubjectStrategy, Unfit};
pub use contract::{ContractMetadata, ContractRules};
pub use error::{RegistryCode, RegistryError};
pub use memory::{ParseDemand, ParseGate};
pub use naming::first_record_name;
pub use queries::{SoftDeleted, SubjectVersion, VersionChoice};
pub use record::{RegistryChange, RegistryRecord};
pub use register::SchemaDraft;
pub use settings::{RegistryMode, SubjectSettings};
pub use state::Registry;
pub use stored::{SchemaGuid, SchemaReference, StoredSchema};
pub use subject::{SUBJECT_BYTES_MAX, Subject};

#[cfg(test)]
mod tests;
