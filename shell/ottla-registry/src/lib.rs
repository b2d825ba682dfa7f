//! Runs the schema registry's state machine on the topic `_schemas`, using only Kafka's protocol. Start reading in `driver`.
//!
//! There is no leader and no task. A request reads the topic up to its end, and a change is an append that the log
//! accepts only at the offset up to which its writer has read (ADR 38).
//!
//! A module uses only modules that stand before it in this file.

mod options;

mod aside;

mod budget;

mod fence;

mod topic;

mod driver;

mod validation;

pub use driver::{ParsedVersion, SchemaRegistry};
pub use fence::batch_for as fenced_batch;
pub use options::RegistryOptions;
