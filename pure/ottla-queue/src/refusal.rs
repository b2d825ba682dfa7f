//! An error code for a client, with its reason.

use ottla_protocol::ErrorCode;

/// The error with which a request, or one partition in it, is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueRefusal {
    pub code: ErrorCode,
    /// `None` where Kafka sends no message.
    pub message: Option<&'static str>,
}

impl QueueRefusal {
    pub const fn new(code: ErrorCode, message: &'static str) -> Self {
        Self { code, message: Some(message) }
    }

    /// The client's error after the share coordinator has refused a read or a write with `code`.
    pub fn of_coordinator(code: ErrorCode) -> Self {
        use ErrorCode::*;
        match code {
            NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress => {
                Self::new(CoordinatorNotAvailable, "The share coordinator cannot be reached.")
            }
            FencedLeaderEpoch | FencedStateEpoch => Self::new(
                NotLeaderOrFollower,
                "The partition has a newer leader, or the group's offsets were changed.",
            ),
            OffsetNotAvailable => Self::new(
                NotLeaderOrFollower,
                "The new leader does not know the end of the committed records yet.",
            ),
            UnknownTopicOrPartition => {
                Self::new(code, "The share coordinator does not know the partition.")
            }
            GroupIdNotFound => Self::new(code, "The share coordinator does not know the group."),
            _ => Self::new(
                UnknownServerError,
                "The share coordinator refused the partition's state.",
            ),
        }
    }
}

impl From<ErrorCode> for QueueRefusal {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}
