//! Recovery of a data directory at a start, in three steps. The survey collects facts from the disk. The plan decides
//! what to do, by a pure table of cases. The last step applies the plan; it may be interrupted anywhere and repeated.
//!
//! Recovery never gives up acknowledged records silently. Missing segments are marked for a repair, or become gaps.
//! If the checkpoint, the write-ahead log or the metadata log lacks something, it refuses to open the directory and says what to
//! do.

mod absent;
mod apply;
mod compare;
mod findings;
mod mend;
mod plan;
mod stored;
mod survey;

pub(crate) use apply::{SessionStart, apply};
pub(crate) use compare::{ComparisonTerms, compare};
pub(crate) use findings::Findings;
pub(crate) use mend::{FolderReaders, keep_start};
pub(crate) use plan::{RecoveryCase, RecoveryPlan, plan};
pub(crate) use survey::{Survey, survey};
