//! Copies topics from one cluster to another, exactly once (ADR 43). It speaks only Kafka's protocol.
//!
//! ```text
//! source ─► reader (one for each leader) ─► repack ─► session ─► one transaction: copies and positions ─► target
//!        ─► survey ─► plan: loops, topics ──────────────┘
//!        ─► groups: committed offsets, through offset_map ─────────────────────────────────────────────►
//! ```
//!
//! Modules are listed lowest first: each uses only those above it.

mod options;
mod error;
mod offset_map;
mod repack;
mod route;
mod progress;
mod metrics;
mod context;
mod state_topic;
mod positions;
mod loops;
mod topics;
mod survey;
mod reader;
mod groups;
mod plan;
mod session;
mod mirror;

pub use error::MirrorError;
pub use mirror::Mirror;
pub use options::{MirrorOptions, NameChoice};
pub use progress::{MirrorProgress, MirrorSummary};
