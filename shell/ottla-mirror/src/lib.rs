//! Copies topics from one cluster to another, exactly once (ADR 43). It speaks only Kafka's protocol.
//!
//! ```text
//! source ─► reader (one for each leader) ─► repack ─► session ─► one transaction: copies and positions ─► target
//!        ─► survey ─► plan: loops, schemas, topics, settings ──┘
//!        ─► groups: committed offsets, through offset_map and refine ──────────────────────────────────►
//! ```
//!
//! `inspect` makes the same decisions without a write, for a dry run and for `verify`.
//!
//! A route is a source partition with its copy in the target. A position is the next source offset to copy on a route. A session is
//! one stretch of copying with one transactional producer. The survey is the task that watches the source's topics and end offsets.
//! A one-off mirror ends when it has caught up.
//!
//! Modules are listed lowest first: each uses only those above it.

mod options;
mod error;
mod offset_map;
mod foreign;
mod repack;
mod route;
mod report;
mod progress;
mod problems;
mod metrics;
mod context;
mod state_topic;
mod lease;
mod positions;
mod loops;
mod earlier_copies;
mod retention;
mod settings;
mod topics;
mod schema_plan;
mod schemas;
mod survey;
mod restored;
mod reader;
mod refine;
mod share_starts;
mod group_offsets;
mod finished_jobs;
mod groups;
mod access;
mod plan;
mod session;
mod other_writers;
mod audit;
mod removals;
mod inspect;
mod mirror;

pub use error::MirrorError;
pub use inspect::{dry_run, verify};
pub use mirror::Mirror;
pub use options::{MirrorOptions, NameChoice};
pub use progress::{MirrorProgress, MirrorSummary};
pub use report::{MirrorLine, MirrorReport, MirrorVerdict};
