//! The objects of a backup, and the decisions about them (ADR 56). `docs/storage-format.md` has the bytes.
//!
//! A *restore point* is one object with the state of a cluster at one moment. It names the *packs* of each topic, which hold the
//! batches as the leaders have sent them. The packs of a topic form a *chain*: each continues the one before it.
//!
//! Modules are listed lowest first: each uses only those above it.

mod codec;
pub mod names;
pub mod footer;
pub mod pack;
pub mod chain;
pub mod point;
pub mod pins;
pub mod expiry;
pub mod decisions;
pub mod committed;
pub mod groups;
pub mod segments;
pub mod layout;

pub use codec::ArchiveDamage;

#[cfg(test)]
mod tests;
