//! Consumer groups of KIP-848: the coordinator computes the assignment, and each member reconciles with it through heartbeats.
//!
//! ```text
//!   member joins, leaves, changes its topics;        at most once in an             member gives up partitions,
//!   topics change                                    assignment interval            then takes the free ones
//!   ───────────────────────► group epoch + 1 ───────────────────────► target ───────────────────────► current
//!                                                                   assignment                       assignment
//! ```
//!
//! All of this state is in records. In memory there are only the members' timers.

mod advance;
mod assign;
mod draft;
mod embedded;
mod group;
mod identity;
mod member;
mod migrate;
mod offsets;
mod pattern;
mod reconcile;
mod subscription;
mod validate;

pub(crate) mod classic_requests;
pub(crate) mod describe;
pub(crate) mod heartbeat;
pub(crate) mod leave;
pub(crate) mod records;

pub(crate) use advance::Advance;
pub(crate) use draft::{GroupDraft, GroupRefusal, refuse};
pub use group::{ConsumerGroup, ConsumerGroupState};
pub(crate) use identity::{identified, unreleased};
pub use member::{ConsumerMember, MemberState, OwnedPartitions};
pub use records::{ConsumerChange, ConsumerRecord, ResolvedPattern};
