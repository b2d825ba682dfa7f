//! The events that the Raft state machine takes, and the actions that it returns to its driver.

use bytes::Bytes;
use ottla_protocol::ErrorCode;

use crate::election::ElectionState;
use crate::message::{MetadataBatch, QuorumRequest, QuorumResponse, ResponseStatus, VoteAnswer};
use crate::offset::OffsetAndEpoch;
use crate::replica::{Endpoint, NodeId};
use crate::voters::VoterSet;

/// Identifies an incoming request until the state machine has replied to it. The driver chooses the number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RaftToken(pub u64);

/// An input of the Raft state machine: a message from another replica, progress of the disk, or the passing of time.
#[derive(Debug, Clone, PartialEq)]
pub enum RaftEvent {
    /// Time has passed. The state machine checks its timers.
    Tick,
    /// A request of another replica. The driver has checked that it is for this cluster, topic and
    /// partition.
    Request { token: RaftToken, request: QuorumRequest },
    /// A response to the request that was sent with this `correlation`.
    Response { from: NodeId, correlation: u64, response: QuorumResponse },
    /// The log up to `at` is on stable storage. The state machine ignores reports from before a [`RaftAction::Truncate`].
    Durable { at: OffsetAndEpoch },
    /// The fetched snapshot is complete, checked and on stable storage. `voters` is the voter set in it.
    SnapshotInstalled { snapshot: OffsetAndEpoch, voters: Option<(i64, VoterSet)> },
    /// The fetched snapshot was damaged and has been discarded.
    SnapshotRefused { snapshot: OffsetAndEpoch },
    /// This node has written a snapshot of its metadata, or has deleted its log up to `log_start`.
    SnapshotTaken { snapshot: OffsetAndEpoch, log_start: i64 },
    /// This node has applied all records below `offset` to its metadata image. The replica sends this offset in its fetches
    /// (KIP-1166), so that the leader knows the progress of each node.
    Applied { offset: i64 },
    /// The cluster wants to change `kraft.version` to this level. `dry` only checks whether that is
    /// possible.
    Upgrade { token: RaftToken, version: i16, dry: bool },
    /// The host of `leader` refuses connections, so the process that led `epoch` is probably gone. This is only a hint.
    LeaderGone { leader: NodeId, epoch: i32 },
    /// Stop leading, for instance before a shutdown.
    Resign,
}

/// Work for the driver, in this order. [`RaftAction::Persist`], [`RaftAction::Truncate`] and
/// [`RaftAction::RestartAt`] must be on stable storage before the next action begins.
#[derive(Debug, Clone, PartialEq)]
pub enum RaftAction {
    /// Write the election state to the disk.
    Persist(ElectionState),
    /// This replica leads `epoch`. Append a batch with the `LeaderChange` record at `base_offset`. With
    /// `first_voters`, append the `KRaftVersion` and `Voters` records after it.
    AppendLeaderChange {
        base_offset: i64,
        epoch: i32,
        voters: Vec<NodeId>,
        granting: Vec<NodeId>,
        first_voters: Option<VoterSet>,
    },
    /// Append a batch with a `Voters` record at `base_offset`. If `is_first`, put a `KRaftVersion` record
    /// before it.
    AppendVoters { base_offset: i64, epoch: i32, voters: VoterSet, is_first: bool },
    /// Append these batches of the leader unchanged. Report [`RaftEvent::Durable`] once they are on stable
    /// storage.
    Append(Vec<MetadataBatch>),
    /// Remove all records at this offset and above.
    Truncate(i64),
    /// Write this piece of a snapshot at this byte position. Position 0 begins a new copy.
    WriteSnapshot { snapshot: OffsetAndEpoch, position: i64, bytes: Bytes, last: bool },
    /// Delete the log. It restarts at the end of the snapshot.
    RestartAt(OffsetAndEpoch),
    /// Send a request. Report the response as [`RaftEvent::Response`], or [`QuorumResponse::Failed`] if
    /// there is none.
    Send { to: NodeId, endpoint: Endpoint, correlation: u64, request: QuorumRequest },
    /// Answer a Vote request.
    ReplyVote { token: RaftToken, reply: VoteAnswer },
    /// Answer a BeginQuorumEpoch or EndQuorumEpoch request, or a change of the voters.
    Reply { token: RaftToken, reply: ResponseStatus },
    /// Answer a Fetch or FetchSnapshot request.
    ReplyFetch { token: RaftToken, reply: FetchReply },
    /// All records below the high watermark are committed. The node may apply them to its metadata image.
    Committed { high_watermark: i64 },
    /// This voter started with an empty directory and may now take part in elections. Either no voter had any data, so that a new
    /// quorum begins (`is_founder`), or this voter has caught up with the quorum.
    Admitted { is_founder: bool },
    /// The leader changed. Requests for the controller go to the new one.
    LeaderChanged { epoch: i32, leader: Option<NodeId>, is_me: bool },
    /// An error that should not happen; the text describes it. After a `fatal` one the node must stop.
    Fault { fatal: bool, what: String },
}

/// The reply to a Fetch or FetchSnapshot request. The driver reads the records or the snapshot bytes, and adds them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchReply {
    pub answer: ResponseStatus,
    pub high_watermark: i64,
    pub log_start: i64,
    pub diverging: Option<OffsetAndEpoch>,
    pub snapshot: Option<OffsetAndEpoch>,
    pub read: Option<ReadFrom>,
}

/// Tells the driver which bytes to read from the disk for a fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// Whole batches from this offset, up to `max_bytes`. The first batch is included even if it is larger.
    Log { offset: i64, max_bytes: i32 },
    /// A piece of a snapshot.
    Snapshot { snapshot: OffsetAndEpoch, position: i64, max_bytes: i32 },
}

impl FetchReply {
    pub fn error(&self) -> ErrorCode {
        self.answer.error
    }
}

impl QuorumResponse {
    /// The fields that all responses share. `None` if no usable response came.
    pub fn answer(&self) -> Option<&ResponseStatus> {
        match self {
            Self::Vote(vote) => Some(&vote.answer),
            Self::BeginQuorumEpoch(answer)
            | Self::EndQuorumEpoch(answer)
            | Self::VoterChange(answer) => Some(answer),
            Self::Fetch(fetch) => Some(&fetch.answer),
            Self::FetchSnapshot(piece) => Some(&piece.answer),
            Self::Failed | Self::Unsupported => None,
        }
    }
}
