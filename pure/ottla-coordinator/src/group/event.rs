//! Member events: the causes of rebalances, and rejected joins. The coordinator returns them with the result of a command, so that
//! the broker can log them and show them to operators.

use std::fmt;

use ottla_protocol::{ErrorCode, Str};

use crate::group::command::GroupClient;

/// Something that a member has done or failed to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberEvent {
    pub group: Str,
    /// Empty if no member has caused the event, or if the client has no id yet.
    pub member_id: Str,
    pub client: GroupClient,
    pub kind: MemberEventKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberEventKind {
    Joined,
    /// The member has rejoined with other topics, or has changed its topics in a heartbeat.
    SubscriptionChanged,
    /// The member has joined again with the same subscription. Some clients give their reason (KIP-800).
    Rejoined {
        reason: Option<Str>,
    },
    /// A static member has started again.
    Restarted,
    Left {
        reason: Option<Str>,
    },
    /// A static member of a consumer group (KIP-848) has left, and keeps its partitions until its session expires. The group does
    /// not rebalance.
    LeftTemporarily,
    /// The member's session has expired. The timeout is `None` for the protocol of KIP-848, where the broker sets it and not the
    /// client.
    SessionTimeout {
        timeout_ms: Option<i32>,
        is_static: bool,
    },
    /// The member has not joined again, or not given up its partitions, within its rebalance timeout.
    RebalanceTimeout {
        timeout_ms: i32,
    },
    /// The member has joined, but has not sent SyncGroup in time.
    SyncTimeout,
    TopicsChanged,
    /// The coordinator could not store the assignment, or has loaded a group that needs a new one.
    AssignmentLost,
    JoinRefused {
        error: ErrorCode,
    },
}

impl MemberEventKind {
    /// A machine-readable name of the event.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::SubscriptionChanged => "subscription_changed",
            Self::Rejoined { .. } => "rejoined",
            Self::Restarted => "restarted",
            Self::Left { .. } => "left",
            Self::LeftTemporarily => "left_temporarily",
            Self::SessionTimeout { .. } => "session_timeout",
            Self::RebalanceTimeout { .. } => "rebalance_timeout",
            Self::SyncTimeout => "sync_timeout",
            Self::TopicsChanged => "topics_changed",
            Self::AssignmentLost => "assignment_lost",
            Self::JoinRefused { .. } => "join_refused",
        }
    }

    /// Advice for the operator on how to fix the cause of the event. `None` for an ordinary event.
    pub fn fix(&self) -> Option<&'static str> {
        match self {
            // A static member never leaves a classic group. When `max.poll.interval.ms` has passed, it only stops its heartbeats.
            Self::SessionTimeout { is_static: true, .. } => Some(
                "If the static member's process runs, it has not polled in time: take fewer records at once, or raise \
                 max.poll.interval.ms. If it was stopped, start it again within the session timeout.",
            ),
            Self::SessionTimeout { .. } => Some(
                "If the process has died or was stopped, let it disconnect on SIGTERM. If it runs, its handler has outlasted the \
                 session: in kafkajs, call heartbeat() during long work or raise sessionTimeout.",
            ),
            Self::RebalanceTimeout { .. } => Some(
                "The member was busy with its records. Take fewer at once, or raise max.poll.interval.ms (rebalanceTimeout in \
                 kafkajs).",
            ),
            Self::SyncTimeout => Some("Check the client's log and its connection to the broker."),
            Self::Left { reason: Some(reason) } if reason.contains("poll timeout") => {
                Some("Take fewer records at once, or raise max.poll.interval.ms.")
            }
            Self::JoinRefused { error } => refusal_fix(*error),
            _ => None,
        }
    }
}

fn refusal_fix(error: ErrorCode) -> Option<&'static str> {
    match error {
        ErrorCode::InvalidSessionTimeout => Some(
            "Set the session timeout between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms.",
        ),
        ErrorCode::InconsistentGroupProtocol => Some(
            "All members need a common assignor and the same type of group. kafkajs shares no assignor with other clients, so give \
             it a group of its own.",
        ),
        ErrorCode::UnsupportedAssignor => Some("Choose one of group.consumer.assignors."),
        ErrorCode::GroupMaxSizeReached => {
            Some("Run fewer members, or raise group.max.size (group.consumer.max.size).")
        }
        ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId => {
            Some("Give each process its own group.instance.id.")
        }
        _ => None,
    }
}

impl fmt::Display for MemberEventKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Joined => out.write_str("the member joined"),
            Self::SubscriptionChanged => {
                out.write_str("the member changed its subscription, or gave up partitions")
            }
            Self::Rejoined { reason: None } => out.write_str("the member joined again"),
            Self::Rejoined { reason: Some(reason) } => {
                write!(out, "the member joined again: {reason}")
            }
            Self::Restarted => out.write_str("the static member restarted"),
            Self::Left { reason: None } => out.write_str("the member left"),
            Self::Left { reason: Some(reason) } => write!(out, "the member left: {reason}"),
            Self::LeftTemporarily => out.write_str(
                "the static member left and keeps its partitions: it was closed, or max.poll.interval.ms has passed",
            ),
            Self::SessionTimeout { timeout_ms, is_static } => {
                let member = if *is_static { "static member" } else { "member" };
                write!(out, "the {member} sent no heartbeat for ")?;
                match timeout_ms {
                    Some(ms) => write!(out, "its session timeout of {ms} ms"),
                    None => out.write_str("group.consumer.session.timeout.ms"),
                }
            }
            Self::RebalanceTimeout { timeout_ms } => {
                write!(out, "the member took no part in a rebalance for {timeout_ms} ms")
            }
            Self::SyncTimeout => out.write_str("the member did not ask for its assignment"),
            Self::TopicsChanged => {
                out.write_str("a subscribed topic was created, deleted or grown")
            }
            Self::AssignmentLost => out.write_str("the coordinator has no valid assignment"),
            Self::JoinRefused { error: ErrorCode::UnknownMemberId } => {
                out.write_str("the join was refused, because the member had been removed")
            }
            Self::JoinRefused { error } => write!(out, "the join was refused: {}", error.name()),
        }
    }
}

/// A client's reason, copied out of its request. `None` if it is empty.
pub(crate) fn client_reason(reason: Option<&Str>) -> Option<Str> {
    reason.filter(|reason| !reason.is_empty()).map(Str::detach)
}
