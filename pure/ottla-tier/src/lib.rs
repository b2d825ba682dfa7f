//! The logic of tiered storage, without I/O: the objects of a partition in the bucket, their format, and what a replica does next
//! (ADR 58). `docs/storage-format.md` describes the names and the bytes.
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
pub use claim::{ClaimCheck, ClaimRefusal, IssuedClaims, TierClaim, TierTrust};
pub use index::{TierChunk, TierIndex};
pub use log::TieredLog;
pub use object::TierObject;
pub use step::{TierPermissions, TierStep, TierUpload, is_small_upload};
