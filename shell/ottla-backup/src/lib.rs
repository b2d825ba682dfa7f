//! Backs a running cluster up to an object store, and restores it (ADR 56). `ottla-archive` has the formats.
//!
//! ```text
//! cluster ─► source ─► copier ─► packs ─┐              ┌─► directories: segments and a first snapshot
//!         ─► cut: the ends of a point ──┴─► writer ─► vault ─► reader ─► topic: records and groups, into a live cluster
//!                                                      └─► verify
//! ```
//!
//! Modules are listed lowest first: each uses only those above it.

mod error;
mod progress;
mod vault;
mod source;
mod describe;
mod cut;
mod copier;
mod merge;
mod retire;
mod missing_packs;
mod succession;
mod writer;
mod full_request;
mod schedule;
mod reader;
mod committed_reader;
mod namesakes;
mod verify;
mod directories;
mod topic;

pub use directories::{RestoreNodes, RestoredCluster, restore_directories};
pub use error::BackupError;
pub use namesakes::topics_named;
pub use progress::BackupProgress;
pub use schedule::BackupSchedule;
pub use topic::{RestoreTopic, RestoredTopic, restore_topic};
pub use vault::{BackupVault, PointChoice};
pub use verify::{VerifiedBackup, verify};
pub use writer::{BackupOptions, BackupWriter, CreatedPoint};
