//! A node's replica of the metadata log, and its part in the quorum (KRaft). `ottla-raft` decides; this crate reads and
//! writes the files, talks to the other replicas, and waits. It knows nothing of brokers.
//!
//! - A running node opens a [`RaftDriver`], and gives it a [`QuorumHost`].
//! - [`first_snapshot`] and [`recovery`] work on the files of a node that does not run.
//!
//! Modules are listed lowest first: each uses only those above it.

mod host;

mod metadata_log;

mod start_error;

mod driver;

pub mod first_snapshot;

pub mod recovery;

pub use driver::snapshot::SnapshotError;
pub use driver::{QuorumView, RaftDriver, Unplaced};
pub use host::{OpeningLink, QuorumHost, QuorumMeasure};
pub use metadata_log::METADATA_FOLDER;
pub use start_error::RaftStartError;
