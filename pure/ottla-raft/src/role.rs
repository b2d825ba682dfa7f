//! The roles of a replica in the quorum. Only a follower truncates its log.

pub(crate) mod leader;

use crate::election::VoteTally;
use crate::offset::OffsetAndEpoch;
use crate::replica::{NodeId, ReplicaKey};

pub(crate) use leader::LeaderRole;
pub use leader::{QuorumProgress, ReplicaProgress};

/// The roles of KIP-595 and KIP-996. The election state holds the epoch, the leader and the vote.
#[derive(Debug, Clone)]
pub(crate) enum RaftRole {
    /// The replica knows no leader that it can fetch from.
    Unattached {
        election_due_ms: i64,
    },
    /// The replica asks the voters whether they would vote for it (pre-vote, KIP-996). This changes no replica's epoch.
    Prospective {
        tally: VoteTally,
        election_due_ms: i64,
    },
    /// The replica asks for votes in a new epoch.
    Candidate {
        tally: VoteTally,
        election_due_ms: i64,
    },
    Leader(Box<LeaderRole>),
    Follower(FollowerRole),
    /// The replica was the leader of this epoch and has resigned. It never leads or votes in this epoch again.
    Resigned {
        unacknowledged: Vec<NodeId>,
        successors: Vec<ReplicaKey>,
        election_due_ms: i64,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct FollowerRole {
    pub(crate) fetch_due_ms: i64,
    /// Whether the leader has answered a fetch and is not known to be gone. Otherwise this replica may grant a
    /// pre-vote (KIP-996).
    pub(crate) has_fetched: bool,
    /// The snapshot that is being fetched, because the leader's log does not reach back far enough.
    pub(crate) copying: Option<SnapshotCopy>,
    /// The follower sends no fetch before this time, because the leader would respond at once with nothing new.
    pub(crate) paused_until_ms: Option<i64>,
}

/// A snapshot that this replica fetches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SnapshotCopy {
    pub(crate) snapshot: OffsetAndEpoch,
    /// Bytes received so far.
    pub(crate) position: i64,
    /// All bytes are received. The driver checks and installs the snapshot.
    pub(crate) is_whole: bool,
}

/// Kafka's names of the roles, for metrics and tools.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleName {
    Unattached,
    Prospective,
    Candidate,
    Leader,
    Follower,
    Resigned,
}

impl RaftRole {
    pub(crate) fn name(&self) -> RoleName {
        match self {
            Self::Unattached { .. } => RoleName::Unattached,
            Self::Prospective { .. } => RoleName::Prospective,
            Self::Candidate { .. } => RoleName::Candidate,
            Self::Leader(_) => RoleName::Leader,
            Self::Follower(_) => RoleName::Follower,
            Self::Resigned { .. } => RoleName::Resigned,
        }
    }

    /// End of the role's timeout. For a leader the earliest of its timers.
    pub(crate) fn due_ms(&self) -> i64 {
        match self {
            Self::Unattached { election_due_ms }
            | Self::Prospective { election_due_ms, .. }
            | Self::Candidate { election_due_ms, .. }
            | Self::Resigned { election_due_ms, .. } => *election_due_ms,
            Self::Follower(follower) => follower.fetch_due_ms,
            Self::Leader(leader) => leader.due_ms(),
        }
    }
}
