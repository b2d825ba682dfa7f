//! The requests and responses between replicas, with only the fields that the Raft state machine needs. The driver converts them to
//! and from Kafka's messages, and checks cluster id, topic and partition.

use bytes::Bytes;
use ottla_protocol::ErrorCode;

use crate::offset::OffsetAndEpoch;
use crate::replica::{Endpoints, NodeId, ReplicaKey};
use crate::voters::{Voter, VoterSet};

/// A request to another replica.
#[derive(Debug, Clone, PartialEq)]
pub enum QuorumRequest {
    Vote(Vote),
    BeginQuorumEpoch(BeginQuorumEpoch),
    EndQuorumEpoch(EndQuorumEpoch),
    Fetch(QuorumFetch),
    FetchSnapshot(FetchSnapshot),
    AddVoter(AddVoter),
    RemoveVoter(RemoveVoter),
    UpdateVoter(UpdateVoter),
}

/// A response of another replica.
#[derive(Debug, Clone, PartialEq)]
pub enum QuorumResponse {
    Vote(VoteAnswer),
    BeginQuorumEpoch(ResponseStatus),
    EndQuorumEpoch(ResponseStatus),
    Fetch(FetchAnswer),
    FetchSnapshot(SnapshotAnswer),
    /// Response to any change of the voters. Only its error matters.
    VoterChange(ResponseStatus),
    /// No response came: the connection failed or timed out, or the peer is shutting down.
    Failed,
    /// The peer does not support this version of the request (a pre-vote before KIP-996).
    Unsupported,
}

/// Asks for a vote. A pre-vote only asks whether the voter would grant it (KIP-996).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Vote {
    pub candidate: ReplicaKey,
    pub epoch: i32,
    /// End of the candidate's log.
    pub last: OffsetAndEpoch,
    /// The voter that the request is meant for, if it names one.
    pub voter: Option<ReplicaKey>,
    pub pre_vote: bool,
}

/// The leader of `epoch` announces itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginQuorumEpoch {
    pub leader: NodeId,
    pub epoch: i32,
    /// Empty if the sender does not support KIP-853.
    pub endpoints: Endpoints,
    pub voter: Option<ReplicaKey>,
}

/// The leader of `epoch` resigns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndQuorumEpoch {
    pub leader: NodeId,
    pub epoch: i32,
    pub endpoints: Endpoints,
    /// The voters that should succeed the leader, ordered so that the one with the most complete log comes first.
    pub successors: Vec<ReplicaKey>,
}

/// Asks for the log from `at` on. It also tells the leader that the replica has all records below
/// `at.offset`; a voter has them on stable storage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumFetch {
    pub replica: ReplicaKey,
    /// The epoch that the sender knows.
    pub epoch: i32,
    pub at: OffsetAndEpoch,
    pub max_wait_ms: i64,
    pub max_bytes: i32,
    /// The high watermark that the sender knows (KIP-1166). The leader answers as soon as its own is
    /// higher. -1 if the sender knows none, `i64::MAX` if the version of the request has no such field.
    pub high_watermark: i64,
}

/// Asks for a piece of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchSnapshot {
    pub replica: ReplicaKey,
    pub epoch: i32,
    pub snapshot: OffsetAndEpoch,
    /// The position of the piece, in bytes from the start of the snapshot.
    pub position: i64,
    pub max_bytes: i32,
}

/// Asks to add a voter (KIP-853).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddVoter {
    pub voter: Voter,
    /// If false, the leader answers as soon as the change is in its own log.
    pub ack_when_committed: bool,
}

/// Asks to remove a voter (KIP-853).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveVoter {
    pub voter: ReplicaKey,
}

/// A voter reports new endpoints or supported versions (KIP-853).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateVoter {
    pub epoch: i32,
    pub voter: Voter,
}

/// The fields that all responses share: an error, and the current leader as far as the sender knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResponseStatus {
    pub error: ErrorCode,
    pub epoch: i32,
    pub leader: Option<NodeId>,
    /// The leader's endpoints. Empty if they are not known or the version of the response has no such
    /// field.
    pub endpoints: Endpoints,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteAnswer {
    pub answer: ResponseStatus,
    pub granted: bool,
}

/// The leader's response to a fetch.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchAnswer {
    pub answer: ResponseStatus,
    /// -1 if the leader does not know it yet.
    pub high_watermark: i64,
    pub diverging: Option<OffsetAndEpoch>,
    pub snapshot: Option<OffsetAndEpoch>,
    pub batches: Vec<MetadataBatch>,
}

/// One record batch of the metadata log. The driver has verified its CRC.
#[derive(Debug, Clone, PartialEq)]
pub struct MetadataBatch {
    pub base_offset: i64,
    pub last_offset: i64,
    pub epoch: i32,
    /// The voter set in this batch and the offset of its record (KIP-853).
    pub voters: Option<(i64, VoterSet)>,
    pub bytes: Bytes,
}

impl MetadataBatch {
    /// The number of offsets that the batch covers.
    pub fn count(&self) -> i64 {
        self.last_offset - self.base_offset + 1
    }
}

/// A piece of a snapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct SnapshotAnswer {
    pub answer: ResponseStatus,
    pub snapshot: OffsetAndEpoch,
    /// Size of the whole snapshot in bytes.
    pub size: i64,
    pub position: i64,
    pub bytes: Bytes,
}
