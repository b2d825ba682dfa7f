//! Plans the recovery of data directories at startup. This crate changes no file: `ottla-log` reads the directories, and carries
//! out the repairs (ADR 53).
//!
//! Recovery runs in rounds, because each step needs the results of the one before it:
//!
//! | step | input | decided in |
//! |--|--|--|
//! | directory check | the identity and the manifest of each directory | [`roll_call`] |
//! | 1. replay | a [`survey::Survey`]: the checkpoint, the write-ahead log, and the logs' folders | [`session`], [`compare`] |
//! | 2. folders | the replayed logs, and the folders that belong to none of them | [`folders`] |
//! | 3. logs | the logs whose files differ from the checkpoint | [`logs`] |
//! | 4. duplicates | the logs of one partition in several directories | [`twins`] |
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
pub mod roster;
pub mod last_run;
pub mod tier_claims;
pub mod manifest;
pub mod upgrade;
pub mod listing;
pub mod surplus;
pub mod outcomes;

pub mod roll_call;
pub mod changes;
pub mod wal_damage;
pub mod survey;
pub mod session;
pub mod findings;
pub mod compare;
mod unlogged;
pub mod invariants;
pub mod plan;
pub mod folders;
pub mod arrival;
pub mod logs;
pub mod forecast;
pub mod twins;
