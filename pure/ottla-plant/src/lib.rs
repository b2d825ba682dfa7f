//! Bugs that are planted on purpose, one at a time, to show that the simulator finds them.
//!
//! Each is an `if planted(Plant::X)` in the real code, where the real bug would be. Without the feature `planted` this
//! is `if false`, and the compiler removes it. The released binary never has the feature.

#[cfg(feature = "planted")]
mod active;

#[cfg(feature = "planted")]
pub use active::{activate, planted};

/// Whether the bug is active: never in this build.
#[cfg(not(feature = "planted"))]
#[must_use]
#[inline(always)]
pub const fn planted(_plant: Plant) -> bool {
    false
}

macro_rules! plants {
    ($($(#[doc = $doc:literal])+ $name:ident: $lesson:literal,)+) => {
        /// A planted bug.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Plant {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Plant {
            /// All planted bugs.
            pub const ALL: &[Plant] = &[$(Plant::$name),+];

            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Plant::$name => stringify!($name)),+ }
            }

            /// Earlier bug of this kind, in Kafka or another system.
            #[must_use]
            pub const fn lesson(self) -> &'static str {
                match self { $(Plant::$name => $lesson),+ }
            }

            /// Description of the bug, in one sentence.
            #[must_use]
            pub fn sentence(self) -> &'static str {
                match self { $(Plant::$name => concat!($($doc),+).trim_ascii()),+ }
            }
        }
    };
}

plants! {
    /// An append is acknowledged before it is written to the write-ahead log.
    AckBeforeDurable: "KIP-966: no fsync before the acknowledgement",
    /// Write-ahead log files are opened without O_DSYNC: a write is acknowledged when it is in the page cache.
    WalNotSynced: "KIP-966: no fsync before the acknowledgement",
    /// The write-ahead log's folder is not synced, so a new file can disappear.
    WalFolderNotSynced: "KAFKA-3968: parent directory not synced",
    /// A checkpoint is written before its segments are synced.
    SegmentNotSynced: "KAFKA-9892, KAFKA-16541: checkpoint ahead of its segments",
    /// The checkpoint file is replaced without a sync.
    CheckpointNotSynced: "KAFKA-16541: checkpoint not synced",
    /// The checkpoint claims to cover records that were appended while it was written.
    CheckpointAhead: "KAFKA-6683: snapshot ahead of the log",
    /// The checkpoint has the segment sizes from before the flush.
    SegmentSizeStale: "stale end of a segment after a restart",
    /// Write-ahead log files are reused after a flush, before a checkpoint covers the segments.
    WalRecycledEarly: "KAFKA-5413 and similar: the source removed before its copy is durable",
    /// Recovery ignores the last write to the write-ahead log.
    RecoveryDropsLastGroup: "crashes during recovery: one record too many truncated",
    /// Recovery accepts a torn write to the write-ahead log, because it does not verify the checksum.
    TornGroupAccepted: "KAFKA-18723: corrupted batch appended",
    /// Recovery does not write a new WAL epoch file, so the next recovery does not find the writes of this run.
    SessionNotBegun: "start is not idempotent under crashes",
    /// Recovery replays entries that the checkpoint already covers.
    ReplayedTwice: "KAFKA-7866: the same offset twice",
    /// A failed write counts as successful.
    WriteErrorSwallowed: "KAFKA-10778: append accepted after an I/O error",
    /// A failed sync before a checkpoint is ignored.
    SyncErrorSwallowed: "KAFKA-10778: append accepted after an I/O error",
    /// The high watermark follows the log end instead of the durable position.
    HighWatermarkAtAppend: "KAFKA-9835, KAFKA-14704: uncommitted records read",
    /// A fetch returns records up to the log end.
    ReadAboveHighWatermark: "KAFKA-9835: read at the log end races with append",
    /// A failed append still uses up offsets.
    OffsetsOfFailedAppend: "KAFKA-7866: failed append moves the log end",
    /// The producer state is updated before the batch is appended.
    ProducerBeforeAppend: "KAFKA-6683 and similar: producer state changed before the append",
    /// Only the last batch of a producer is recognized as a duplicate.
    OneBatchRemembered: "deduplication of the last batch only",
    /// A restart loses the state of producers.
    ProducersForgotten: "KAFKA-9892: producer snapshot lost",
    /// Sequence numbers are not checked.
    SequenceUnchecked: "KIP-98: a gap in a producer's sequence is accepted",
    /// A duplicate batch is acknowledged before the first copy is durable.
    DuplicateAnsweredEarly: "answered at local append",
    /// A fetch whose size limit is smaller than the next batch continues in the next segment.
    FetchSkipsRestOfSegment: "fetch bounded by partition_max_bytes skips the rest of a segment",
    /// The checksum of a batch from disk is not verified.
    BitFlipServed: "KAFKA-19012, KAFKA-18723: checksum not verified",
    /// Recovery ignores changes of the log start offset.
    TrimForgotten: "DeleteRecords lost by a restart",
    /// DeleteRecords may delete records above the high watermark.
    LogStartPastHighWatermark: "KAFKA-5634: log start past the high watermark",
    /// Retention by size deletes one segment too many.
    RetentionTakesTooMuch: "KAFKA-5634 and similar: retention deletes too much",
    /// A lookup by time starts at the last entry of the index.
    TimeLookupOvershoots: "KAFKA-12981 and similar: sparse time index",
    /// Recovery ignores the deletion of a partition.
    DeletedTopicReturns: "KAFKA-12257, KAFKA-19154: ghost of a deleted topic",
    /// The controller's decision is not written to the metadata log.
    MetadataNotLogged: "state kept only in memory",
    /// The controller answers before its decision is durable.
    MetadataAnsweredEarly: "answered at local append",
    /// The group coordinator answers before its records are durable.
    GroupAnsweredEarly: "coordinator answered at local append",
    /// The coordinator does not load the last record of the offsets topic.
    GroupReplayDropsLast: "KAFKA-19862: coordinator load loses a record",
    /// Offsets expire although the group has members.
    OffsetsExpireWhileActive: "KIP-211, KAFKA-4682: expiry while the group is active",
    /// Offsets of a deleted topic are kept.
    OffsetsOfDeletedTopicStay: "KAFKA-19154: old offsets under a new topic",
    /// A new generation has the number of the previous one.
    GenerationNotAdvanced: "KIP-848 models: two owners of a partition",
    /// SyncGroup of an old generation is accepted.
    OldGenerationAccepted: "KIP-848 models: two owners of a partition",
    /// A replaced static member remains in the group.
    FencingForgotten: "KAFKA-14422: static and former member",
    /// A member whose session has ended remains in the group.
    DeadMemberStays: "KAFKA-9752: rebalance waits for dead members",
    /// A fenced broker may join an ISR.
    FencedReplicaAdmitted: "KAFKA-13916, KIP-841: a fenced broker rejoins the ISR",
    /// A broker may join an ISR with an old broker epoch.
    FormerLifeAdmitted: "KIP-903: a broker returns with an empty disk under the same id",
    /// A broker that registers again stays in the ISRs of its previous registration.
    FormerLifeStaysInSync: "KIP-903, KIP-966: a new registration counts as the old one",
    /// After an unclean shutdown a broker stays eligible as leader.
    EligibleAfterUncleanStop: "KIP-966: last replica standing",
    /// A new controller does not complete the unfinished work of the previous one.
    FailoverForgotten: "work that was triggered only once, and lost in a failover",
    /// The last in-sync replica is removed from the ISR.
    LastReplicaDropped: "the ISR loses the only replica with all acknowledged records",
    /// A leader from an unclean election is not marked as recovering.
    UncleanLeaderUnmarked: "KIP-704: recovery after an unclean election",
    /// A reassignment removes the old replicas as soon as one new replica is in sync.
    ReassignedTooEarly: "KIP-455: replicas removed before the others have caught up",
    /// An unclean election takes the first available replica, whatever it has.
    FirstReplicaElected: "KIP-966: an empty replica wins an unclean election",
    /// A replica stays in sync or eligible when its broker reports a new directory in place of a lost one.
    NewDirectoryTrusted: "KIP-858: an empty disk passes for the lost one",
    /// A reassignment of a partition without a leader is cancelled although only added replicas are complete.
    CancelDropsLastReplica: "KIP-455: a cancellation deletes the only replica with all records",
    /// A reassignment keeps the removals of the one that it replaces.
    OldRemovalsKept: "KIP-455: a changed reassignment ends without a replica that was asked for",
    /// A vote is sent before it is stored.
    VoteNotPersisted: "Raft figure 2: votes survive a restart",
    /// A voter votes for every candidate that asks.
    VotesTwice: "Raft figure 2: one vote an epoch",
    /// A voter votes for a candidate whose log lacks records that the voter has.
    IncompleteLogElected: "KIP-595, Raft 5.4.1: lost after an election",
    /// A leader commits records of an earlier epoch before one of its own is committed.
    OldEpochCommitted: "Raft 5.4.2, figure 8: committed and overwritten",
    /// A quorum leader counts its unsynced records as durable.
    LeaderCountsUnsynced: "KIP-966: power loss of those that had it in memory",
    /// A voter fetches from its log end, although the log is not synced.
    FollowerCountsUnsynced: "KIP-966: power loss of those that had it in memory",
    /// A follower raises its high watermark from a response that tells it to truncate its log.
    CommittedBeforeCut: "KAFKA-14704: high watermark from a response that demands truncation",
    /// A follower applies the response to a fetch from an earlier epoch.
    OldAnswerTaken: "KAFKA-18991: fetch response of an older epoch applied",
    /// A new follower truncates its log to its own high watermark.
    CutToHighWatermark: "KIP-101: truncation by high watermark",
    /// A leader serves a fetch although the logs diverge.
    DivergenceOverlooked: "KIP-279, KAFKA-6361: logs diverge after fast failovers",
    /// A leader truncates its own log where a follower's log diverges.
    LeaderCutsItself: "raft leader truncated its own log answering a diverging fetch",
    /// A restarted leader continues to lead in its old epoch.
    LeaderAgainInItsEpoch: "KIP-595: a restarted leader resigns",
    /// A leader continues to lead without followers.
    CheckQuorumForgotten: "KIP-595 check-quorum: a cut-off leader goes on",
    /// The high watermark does not wait for replicas that the leader has proposed for the ISR.
    PendingIsrIgnored: "KIP-497: maximal ISR",
    /// A follower joins the ISR before it has all committed records.
    JoinsBehind: "KAFKA-13916 and similar: an in-sync replica lacks committed records",
    /// No replica ever joins the ISR again.
    IsrNeverGrows: "an ISR that never grew again",
    /// A partition leader counts its unsynced records as durable.
    PartitionCountsUnsynced: "KIP-966: the last replica standing",
    /// A follower of a partition fetches from its log end, although the log is not synced.
    FollowerTellsUnsynced: "KIP-966: the last replica standing",
    /// Records are committed by fewer replicas than min.insync.replicas.
    MinInsyncForgotten: "KIP-966: high watermark below min ISR",
    /// A follower appends records that it requested at another offset or in another epoch.
    OldRecordsTaken: "KAFKA-18991: fetch response of an older epoch applied",
    /// A follower truncates a diverging log to its own high watermark.
    ReplicaCutToHighWatermark: "KIP-101: truncation by high watermark",
    /// After a rejection the leader ignores a replica that an earlier request may still add to the ISR.
    RefusalBelieved: "found by the simulator: a delayed request took effect late",
    /// A follower rejects a batch that starts before the leader's log start offset.
    BatchBeforeStartRefused: "found by the simulator: a follower left behind by DeleteRecords",
    /// A follower does not update its producer state when it appends.
    FollowerForgetsProducers: "a new leader without producer state: duplicates",
    /// A truncation does not roll back the producer state.
    TruncationKeepsProducers: "truncation rolled back the log, but not the state derived from it",
    /// A follower does not verify the checksum of the batches that it fetches.
    CorruptBatchFollowed: "KAFKA-18723: corrupted batch appended by a follower",
    /// ListOffsets returns the log end as the latest offset, committed or not.
    LatestIsLogEnd: "ListOffsets LATEST gave the log end",
    /// A new leader returns its high watermark before it knows all records that the previous leader committed.
    LatestTooEarly: "KIP-207: high watermark of a new leader below the old one's",
    /// ISR changes reach the controller only if it is also a broker.
    DedicatedControllerMissed: "AlterPartition sent to the broker listener: role-split clusters",
    /// An observer of the quorum never gets past a batch of several records.
    ObserverLeftBehind: "observers never got past a metadata batch of several records",
    /// A leader accepts any fetch as a follower's, without checking the node or its broker epoch.
    StrangerFollows: "KIP-903, CVE-2018-1288: a spoofed follower moves the high watermark",
    /// A replica's old log is deleted before the future replica that replaces it is durable.
    MovedLogGoesEarly: "KIP-113, KAFKA-5413 and similar: the source removed before its copy is durable",
    /// A future replica replaces the current one before it has the latest records.
    CopyTakesOverBehind: "KIP-113: swapped before the future replica has caught up",
    /// A future replica checks only offsets, so it keeps records that were truncated in the current replica.
    CopyKeepsWhatWasCut: "KIP-113, KIP-101: the future replica truncates with the current one",
    /// Any error while a node looks for the write-ahead log counts as "there is none".
    AnyErrorIsNotThere: "one failed stat at startup lost all records since the last checkpoint, without an error",
    /// A full disk takes the data directory offline for good.
    PassingTakenForFinal: "a disk was full for a moment, and the broker stayed down",
    /// A failed sync is retried, and its success is trusted.
    FinalErrorRetried: "fsyncgate: PostgreSQL, 2018: the second fsync succeeds and the pages are gone",
    /// A write to the write-ahead log that did not fit on the disk is skipped, and the next one is written after it.
    HalfGroupSkipped: "a full disk left a hole in the log, and the node continued to acknowledge",
    /// The log continues to acknowledge records after a task of the node has panicked.
    AcknowledgedAfterPanic: "a panic ended one connection, and the node continued with a hole in the log",
    /// A flush updates the partition's state before it has written the records.
    FlushedBeforeWritten: "state updated before its write",
    /// The write-ahead log refers to records in a segment that was not synced.
    StoredNotSynced: "KIP-966: no fsync before the acknowledgement",
    /// Records go straight to a segment although an earlier truncation is not in the checkpoint.
    CutForgotten: "found by crash tests: removed records returned",
    /// The files of expired segments are removed although recovery still needs records in them.
    ExpiredTooEarly: "KAFKA-5413 and similar: the source removed before its copy is durable",
    /// Recovery leaves records in a segment that were written and never acknowledged.
    AheadKept: "KAFKA-9835 and similar: records beyond the log end",
    /// Recovery removes expired segments before the new checkpoint is durable.
    ExpiredInRecovery: "a recovery that was itself interrupted ended in another state",
    /// A new empty log replaces one on a disk that is missing at startup.
    EmptyForMissing: "KIP-858, KIP-112: a replica of a missing directory created again elsewhere",
    /// A replica that lacks files moves to another directory, and forgets that it must fetch their records.
    MoveHidesGap: "found by the simulator: a replica without its oldest segment led, and the others deleted theirs",
    /// The last live broker does not tell the controller that it stops, so a restore from a backup looks like a crash.
    LastBrokerLeavesSilently: "found by the simulator: a broker from a backup led, and intact replicas truncated",
    /// Markers are written before the decision to commit or abort is durable.
    MarkersBeforeDecision: "Redpanda 6019: a transaction lost in an election was half committed",
    /// A new coordinator does not repeat the markers of decided transactions.
    MarkersForgotten: "KIP-664: a transaction that nobody ended",
    /// A new coordinator does not watch the timeouts of open transactions.
    TimeoutsForgotten: "Redpanda 6423: open transactions of clients that came back under another id",
    /// The coordinator accepts requests of a producer that was replaced.
    ReplacedProducerHeard: "KIP-98: a zombie commits the transaction of its successor",
    /// A transaction that timed out is aborted, but its producer is not fenced.
    OverdueProducerContinues: "KIP-98: a producer continues a transaction that has timed out",
    /// A client that takes over a transactional id gets the epoch of the former one.
    SuccessorSharesEpoch: "KIP-98: two clients write the same transaction",
    /// A partition that is added to a transaction replaces the earlier ones.
    EarlierPartitionsForgotten: "Redpanda 6019: a transaction was half committed",
    /// A group's coordinator writes a marker, but keeps the offsets of the transaction open.
    MarkerUnappliedHere: "Redpanda 5543: offsets of ended transactions stayed open",
    /// A follower stores markers, but does not end the transactions.
    FollowerMissesMarkers: "KIP-664: a transaction that nobody ended",
    /// A marker is acknowledged before it is committed.
    MarkerAnsweredEarly: "KAFKA-17507: a marker was answered too early",
    /// A partition without a leader gets no marker.
    LeaderlessMarkerDropped: "KIP-664: a transaction that nobody ended",
    /// The coordinator does not repeat a marker that was rejected.
    MarkerErrorIgnored: "KIP-664: a transaction that nobody ended",
    /// A late marker ends the producer's next transaction.
    LateMarkerAccepted: "Redpanda 1384: a late abort hit a newer transaction",
    /// Records of a transaction are accepted although the coordinator says that it is not open.
    ClosedTransactionReopened: "KIP-890: late records opened a transaction that nobody ended",
    /// Consumers of committed records get everything that is replicated.
    StableIsHighWatermark: "Jepsen, Redpanda 21.10: aborted reads",
    /// A transaction counts as ended before its marker is replicated.
    StableBeforeReplicated: "KIP-98: last stable offset ahead of the marker",
    /// A restart loses the list of aborted transactions.
    AbortedForgotten: "Redpanda 15672: aborted records were visible",
    /// A consumer does not learn of aborted transactions that began before its position.
    OlderAbortsOmitted: "Redpanda 16295: aborted records were visible",
    /// Offsets of a transaction count at once.
    OffsetsBeforeCommit: "Jepsen, Redpanda 21.10: an aborted transaction moved the offsets",
    /// Offsets of an aborted transaction are committed.
    AbortedOffsetsCount: "Jepsen, Redpanda 21.10: an aborted transaction moved the offsets",
    /// A consumer gets a committed offset that an open transaction is about to replace.
    UnstableOffsetsServed: "KIP-447: a new owner copies records again",
    /// A coordinator that loads a group does not read the markers in its log.
    MarkersNotLoaded: "Redpanda 5543: offsets of ended transactions stayed open",
    /// A coordinator loads only what is known to be committed, and misses the records above it.
    LoadedToHighWatermark: "KAFKA-19862: coordinator load loses a record",
    /// A partition is given to a member before its former owner has given it up.
    OwnedPartitionGiven: "KAFKA-16147: a partition with two owners",
    /// A member that does not mention its partitions counts as having given them up.
    SilenceIsRevocation: "KIP-848: a partition with two owners",
    /// Members may commit offsets after the group has removed them.
    RemovedMemberCommits: "KAFKA-13419: a partition with two owners",
    /// The partitions of a member that has left are not assigned again.
    DepartureUnnoticed: "KAFKA-20442: an empty group with unequal epochs",
    /// A new coordinator does not expect heartbeats of the members that it has loaded.
    DeadConsumerStays: "KAFKA-9752: a group waits for dead members",
    /// Partitions that a member is giving up count as free.
    RevokingForgotten: "KAFKA-16147: a partition with two owners",
    /// The share coordinator prunes its log up to the newest snapshot of any key.
    SharePrunedTooFar: "KIP-932: every key needs its last snapshot",
    /// A snapshot of share state has only the start offset.
    ShareSnapshotLacksRanges: "KIP-932: a snapshot replaces all earlier records",
    /// An earlier state of a record wins over a later one.
    ShareLowerRangeWins: "Kafka pull request 23074: a late write undid progress",
    /// The number of finished records stays when the start offset moves.
    ShareOldCountKept: "Kafka pull request 23112: a wrong lag",
    /// An unfinished initialization of share state is not repeated.
    ShareStaysInitializing: "KAFKA-19204: partitions stayed initializing",
    /// A member that joins a share group resets its state.
    ShareInitializedAgain: "KIP-932: a partition is initialized once",
    /// The partitions of a member that has left a share group are not assigned again.
    ShareDepartureUnnoticed: "KAFKA-20442: an empty group with unequal epochs",
    /// A new coordinator does not expect heartbeats of the share members that it has loaded.
    ShareDeadMemberStays: "KAFKA-9752: a group waits for dead members",
    /// The cleaner takes an aborted record for the last value of its key.
    AbortedKeyMapped: "Redpanda 6664: an aborted record shadowed a committed one",
    /// The cleaner compacts records of open transactions.
    CleanedAboveStable: "Redpanda 6664: an aborted record shadowed a committed one",
    /// The cleaner keeps aborted records, but forgets that they are aborted.
    AbortedRecordsKept: "Redpanda 16295: aborted records were visible",
    /// A cleaned segment replaces the old ones without a sync.
    CleanedNotSynced: "Redpanda 28730: a half-cleaned file was taken for complete",
    /// A share group's start offset moves over records that a worker holds.
    ShareStartPassesHeld: "KAFKA-19859: the start offset moved wrongly",
    /// A new leader treats offsets without a stored share state as finished.
    ShareGapsFinished: "KAFKA-18494: gaps after a failover",
    /// A share group's first start offset is not stored, so the next leader picks a later one.
    ShareStartNotStored: "KAFKA-20742: a share group began at the latest offset",
    /// A lock on records does not expire.
    ShareLockNeverEnds: "KAFKA-18084: a lock without a timer",
    /// A released record counts as finished.
    ShareReleaseArchives: "KIP-932: a release is not an acknowledgement",
    /// A record is archived although its dead letter was not written.
    ShareDeadLetterDropped: "KIP-1191: Kafka drops a dead letter after five tries",
    /// A new leader does not write the dead letters that the last one left.
    ShareArchivingNotResumed: "KAFKA-20672: archiving did not resume after a restart",
    /// An acknowledgement is answered before it is stored.
    ShareAcceptAnsweredEarly: "answered at local append",
    /// An acknowledgement counts although the share coordinator has not stored it.
    ShareWriteErrorIgnored: "KAFKA-19476: a failed write of share state",
    /// A new leader offers the finished records after the start offset again.
    ShareFinishedNotRestored: "KAFKA-19954: offsets acquired twice",
    /// A lock on records ends before its time.
    ShareLockEndsEarly: "KAFKA-19954: offsets acquired twice",
    /// A worker may acknowledge records that another one holds.
    ShareStrangerAcknowledges: "KAFKA-19953: a release met a foreign record",
    /// A renewed lock ends at its old time.
    ShareRenewIgnored: "KIP-1222: a renewal starts the lock again",
    /// A new leader does not read the times and keys of records between the stored ranges.
    ShareDueTimeIgnored: "state kept only in memory",
    /// A record whose lock has expired is delivered again without its back-off.
    ShareBackoffSkipped: "KIP-1277: a retry before its time",
    /// The next record of a key is delivered when the one before it is released.
    ShareKeyFreedByRelease: "Pulsar PIP-379: a key out of order after a redelivery",
}
