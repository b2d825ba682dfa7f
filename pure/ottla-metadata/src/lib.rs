//! Metadata of the cluster: the image that brokers read, and the controller that changes it.
//!
//! - [`MetadataRecord`]: one record of `__cluster_metadata` in Kafka's framing.
//! - [`image::MetadataImage`]: the state after all records so far. Clones share memory. Only records
//!   change it.
//! - [`log_report`]: the log end offsets and epochs that a broker reports to the controller.
//! - [`authorizer::Authorizer`]: decides by the ACLs of an image whether a client may do something.
//! - [`rights::of`]: the operations that each API needs.
//! - [`quota::of_client`]: the limit that applies to a client.
//! - [`snapshot::records`]: converts an image into the records of a snapshot.
//! - [`controller::Controller`]: the replicated state machine. It takes a command and returns records and
//!   a reply. Only `replay` changes replicated state.
//!
//! Files with the same name in both folders belong together: `image/topics.rs` has the topics that brokers
//! read, and `controller/topics.rs` the requests that create and delete them.

// Lowest layer first: a module uses only those listed before it.
pub mod record;

pub mod topic_name;

pub mod image;

pub mod log_report;

pub mod authorizer;

pub mod rights;

pub mod quota;

pub mod snapshot;

pub mod controller;

pub mod recovered;

pub use record::{MetadataRecord, MetadataRecordError};
