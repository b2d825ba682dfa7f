//! Plans the recovery of data directories at startup. This crate changes no file: `ottla-log` reads the directories, and carries
//! out the repairs (ADR 53).
//!
//! Recovery runs in rounds, because each step needs the results of the one before it:
//!
//! | step | input | decided in |
//! |--|--|--|
//! | directory check | the identity and the manifest of each directory | [`log_dir_check`] |
//! | 1. replay | a [`survey::Survey`]: the checkpoint, the write-ahead log, and the logs' folders | [`wal_replay`], [`compare`] |
//! | 2. folders | the replayed logs, and the folders that belong to none of them | [`folders`] |
//! | 3. logs | the logs whose files differ from the checkpoint | [`logs`] |
//! | 4. duplicates | the logs of one partition in several directories | [`duplicates`] |
//!
//! Three terms occur throughout. A *gap* is a range of offsets whose segment files are missing. To *set aside* is to move records
//! to a `-stray` folder instead of deleting them. A *log number* identifies a log within its data directory.
//!
//! Begin with [`plan`], which has the list of repairs, and [`invariants`].

pub mod failure;
pub mod table;
pub mod loss;
pub mod owner;
pub mod aside;
pub mod note;
pub mod dir_list;
pub mod last_run;
pub mod tier_claims;
pub mod manifest;
pub mod upgrade;
pub mod listing;
pub mod extra_records;
pub mod outcomes;

pub mod log_dir_check;
pub mod changes;
pub mod wal_damage;
pub mod survey;
pub mod wal_replay;
pub mod findings;
pub mod compare;
mod unlogged;
pub mod invariants;
pub mod plan;
pub mod folders;
pub mod import;
pub mod logs;
pub mod forecast;
pub mod duplicates;
