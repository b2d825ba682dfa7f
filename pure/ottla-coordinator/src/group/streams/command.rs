//! Requests for streams groups, and their replies.

use ottla_protocol::Str;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::{describe, heartbeat};
use crate::group::command::{GroupClient, GroupReply, GroupToken};
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;

#[derive(Debug, Clone)]
pub enum StreamsCommand {
    Heartbeat(Box<StreamsHeartbeat>),
    /// Describes the group with this id.
    Describe(Str),
}

/// A StreamsGroupHeartbeat request, together with the context that the coordinator needs to handle it.
#[derive(Debug, Clone)]
pub struct StreamsHeartbeat {
    pub version: i16,
    pub client: GroupClient,
    pub options: StreamsOptions,
    pub request: StreamsGroupHeartbeatRequest,
}

/// The `streams.*` settings of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsOptions {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub initial_rebalance_delay_ms: i32,
    pub task_offset_interval_ms: i32,
    pub acceptable_recovery_lag: i64,
    pub standby_replicas: i32,
    pub rack_aware_tags: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum StreamsReply {
    /// The heartbeat response, and the internal topics that the caller must create.
    Heartbeat(Box<StreamsGroupHeartbeatResponse>, Vec<CreatableTopic>),
    Describe(Box<DescribedGroup>),
}

pub(crate) fn carry_out(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    token: GroupToken,
    command: StreamsCommand,
) {
    let reply = match command {
        StreamsCommand::Heartbeat(beat) => {
            let (response, missing) = heartbeat::heartbeat(groups, hard, step, &beat);
            StreamsReply::Heartbeat(Box::new(response), missing)
        }
        StreamsCommand::Describe(id) => {
            StreamsReply::Describe(Box::new(describe::describe(groups, hard, &id)))
        }
    };
    step.complete(token, GroupReply::Streams(reply));
}
