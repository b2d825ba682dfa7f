//! Share groups (KIP-932): several members read the same partition, so nothing is ever revoked. A partition is assigned only when
//! the share coordinator has its state. To initialize or delete that state, the shard returns a job (`StateJob`), which the broker
//! sends to the share coordinators.

pub mod command;

pub mod group;

pub mod records;

mod draft;

mod jobs;

mod heartbeat;

mod admin;

pub(crate) use admin::{carry_out, delete, topics_deleted};
pub use group::ShareGroup;
pub(crate) use heartbeat::{expect_all, timeout};
pub(crate) use jobs::{SavedJobs, ShareJobs};
