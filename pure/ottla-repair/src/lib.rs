//! Decides the repairs of a start. It changes no file: `ottla-log` surveys the directories, and carries the repairs out (ADR 53).
//!
//! | round | facts | decided in |
//! |--|--|--|
//! | roll call | the identity and the manifest of each directory | [`roll_call`] |
//! | replay | a [`survey::Survey`]: the checkpoint, the write-ahead log, and the folders of its logs | [`session`], [`compare`] |
//! | folders | the replayed logs, and the folders that none of them has | [`folders`] |
//! | logs | the logs that differ from their checkpoint | [`logs`] |
//! | twins | the logs of one partition in several directories | [`twins`] |
//!
//! Each round needs the results of the one before it. Begin with [`plan`], which has the list of repairs, and [`invariants`].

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
