//! Commands for one share group, and their replies. The state of a partition is what the share coordinator stores for the group:
//! its start offset and the delivery state of its records. A job (`StateJob`) initializes or deletes such state at the share
//! coordinators.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::controller::Refusal;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ottla_protocol::{Str, Uuid};

use crate::assignor::TopicPartitions;
use crate::machine::RequestToken;
use crate::settings::ConsumerGroupTimes;

/// Start offsets by topic id and partition.
pub type StartOffsets = BTreeMap<Uuid, BTreeMap<i32, i64>>;

#[derive(Debug, Clone)]
pub enum ShareGroupCommand {
    Heartbeat(Box<ShareHeartbeat>),
    Describe,
    /// Asks for the partitions for which the group has state at the share coordinators.
    Partitions,
    /// Sets new start offsets for partitions of an empty group, and creates the group if it is missing. The caller has checked that
    /// the partitions exist.
    AlterOffsets(StartOffsets),
    /// Deletes the state that an empty group has for these topics, or for all.
    DeleteOffsets(Option<BTreeSet<Uuid>>),
    /// Reports the outcome of the job that the command with this token started, if it started one.
    Finish(RequestToken, StateJobOutcome),
}

/// A ShareGroupHeartbeat request, together with the context that the coordinator needs to handle it.
#[derive(Debug, Clone)]
pub struct ShareHeartbeat {
    pub client_id: Str,
    /// In Java's format: `/127.0.0.1`.
    pub client_host: Str,
    pub times: ConsumerGroupTimes,
    /// If true, those of the member's topics that are new to the group start at their first record, whatever
    /// `share.auto.offset.reset` says.
    pub starts_at_beginning: bool,
    pub request: ShareGroupHeartbeatRequest,
}

/// The response, and the job that the caller must run at the share coordinators and then report with `Finish`.
pub type ShareGroupReply = Result<(ShareGroupAnswer, Option<StateJob>), Refusal>;

#[derive(Debug, Clone, PartialEq)]
pub enum ShareGroupAnswer {
    Heartbeat(ShareGroupHeartbeatResponse),
    Described(DescribedGroup),
    Partitions(TopicPartitions),
    Done,
    /// The command needs to start a job while another job of the group is running. The command has changed nothing.
    Busy,
}

/// Work at the share coordinators: first the deletions, then the initializations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StateJob {
    pub state_epoch: i32,
    pub delete: TopicPartitions,
    pub initialize: StartOffsets,
}

/// The parts of a job that have succeeded. A topic succeeds with all of its partitions, or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StateJobOutcome {
    pub deleted: BTreeSet<Uuid>,
    pub initialized: TopicPartitions,
    pub is_complete: bool,
    /// Set if a share coordinator has rejected the job because it has a state with this higher state epoch. That state was left
    /// over from a deleted group of the same name.
    pub fenced_by: Option<i32>,
}
