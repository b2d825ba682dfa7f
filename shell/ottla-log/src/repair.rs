//! What a data directory records about damaged, missing and removed records, so that they can be repaired or reported. It also has
//! the survey that collects these facts for recovery.
//!
//! `ottla-repair` makes the decisions. `partition/patch.rs` and `upkeep/rewrite.rs` repair segments while the node runs.

pub(crate) mod manifest;
pub(crate) mod damage;
pub(crate) mod removal_log;
pub(crate) mod owner;
pub(crate) mod aside;
pub(crate) mod loss;
pub(crate) mod last_run;
pub(crate) mod survey;
