//! Backs a running cluster up to an object store, and restores it (ADR 56). `ottla-archive` has the formats.
//!
//! ```text
//! cluster ─► source ─► copier ─► packs ─┐              ┌─► directories: segments and a first snapshot
//!         ─► cut: the ends of a point ──┴─► writer ─► vault ─► reader ─► topic: records and groups, into a live cluster
//!                                                      └─► verify
//! ```
//!
//! A restore point is one state of the cluster in a backup. Its records are in packs, which are objects with the record batches of
//! one topic. The cut is the set of end offsets of a restore point. The vault reads and writes the objects in the store.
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
mod pins;
mod lost_records;
mod retire;
mod review;
mod totals;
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
pub use lost_records::loss_advice;
pub use namesakes::topics_named;
pub use pins::{accept_loss, record_losses};
pub use progress::BackupProgress;
pub use schedule::BackupSchedule;
pub use topic::{RestoreTopic, RestoredTopic, restore_topic};
pub use vault::{BackupVault, PointChoice};
pub use verify::{VerifiedBackup, verify};
pub use writer::{BackupOptions, BackupWriter, CreatedPoint};
