//! KRaft (KIP-595, 630, 853, 996) as a state machine. It takes an event and the time, and returns actions.
//! It never waits, and never reads a clock, a disk or a socket.
//!
//! ```text
//!              request, response, durable, proposal, the time
//!                               │
//!                               ▼
//!   driver ────────────► Raft::handle(now, event, &mut actions)
//!     ▲                         │
//!     └──── persist, append, truncate, send, reply, committed …  (carried out in this order)
//! ```
//!
//! The state machine never reads the log itself. It decides by [`log_view::LogView`]: the start and end of the log, the first
//! offset of each epoch, and the end of the part on stable storage. The driver holds the bytes.
//!
//! The driver's other decisions are plain functions beside the state machine: [`opening`], [`clone_check`], [`snapshots`],
//! [`history`] and [`lineage`].
//!
//! One rule is stricter than Apache Kafka's: a leader counts its own log towards the high watermark only up
//! to the end of what is on its stable storage. So a committed record is on stable storage of a majority.

// Modules are listed lowest first: each uses only those above it.
pub mod settings;

pub mod offset;

pub mod replica;

pub mod election;

pub mod founding;

pub mod advice;

pub mod voters;

pub mod endpoints;

pub mod voter_sources;

pub mod quorum_state;

pub mod opening;

pub mod clone_check;

pub mod log_view;

pub mod snapshots;

pub mod history;

pub mod lineage;

pub mod message;

pub mod action;

mod peers;

mod role;

pub mod raft;

pub use action::{FetchReply, RaftAction, RaftEvent, RaftToken, ReadFrom};
pub use election::ElectionState;
pub use founding::VoterLogs;
pub use log_view::LogView;
pub use offset::OffsetAndEpoch;
pub use raft::{Raft, RaftStart};
pub use replica::{Endpoint, NodeId, ReplicaKey};
pub use role::{QuorumProgress, ReplicaProgress, RoleName};
pub use settings::QuorumSettings;
pub use voters::{Voter, VoterSet};
