//! The logic of tiered storage, without I/O: the objects of a partition in the bucket, their format, and what a replica does next
//! (ADR 58). `docs/storage-format.md` describes the names and the bytes.
//!
//! # Invariants
//!
//! Each is asserted where the decision is made. They hold for every listing, whatever names it has and in whatever order.
//!
//! - The offsets of a [`TieredLog`] are in order.
//! - Only a leader that has listed the bucket in its epoch expires, deletes or uploads, and only a node that owns the bucket
//!   changes it or evicts records.
//! - An upload has only records below the last stable offset, and none that is damaged or awaited.
//! - Records are evicted only if they are committed, and consecutive objects of this log have all of them.
//! - Expiry in the tier removes no local record. An object is deleted only if it lies below the log start offset and a start
//!   marker says so, or if the operator has turned tiering off with `remote.log.delete.on.disable`.
//!
//! Modules are listed lowest first: each uses only those above it.

mod object;
mod claim;
mod log;
mod index;
mod builder;
mod catalogue;
mod step;
#[cfg(test)]
mod tests;

pub use builder::TierObjectBuilder;
pub use catalogue::TierCatalogue;
pub use claim::{
    ClaimCheck, IssuedClaims, TierClaim, TierTrust, have_claimed, next_generation,
    other_live_generation,
};
pub use index::{TierChunk, TierIndex};
pub use log::TieredLog;
pub use object::TierObject;
pub use step::{TierPermissions, TierStep, TierUpload, is_small_upload};
