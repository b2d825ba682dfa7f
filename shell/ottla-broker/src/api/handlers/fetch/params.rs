//! The parameters of a fetch that apply to all its partitions: who is fetching, and how far it may read.

use ottla_config::{BrokerConfig, ReplicaSelector};
use ottla_plant::{Plant, planted};
use ottla_protocol::Str;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::private_fields::{SlowFollowerDisk, TakesUncommitted};
use ottla_replica_manager::{FetchIsolation, REPAIRING_REPLICA};

use super::{leaders, request};
use crate::api::access::RequestAccess;
use crate::fetch_session::SessionReader;
use crate::log::Offsets;

/// The client, and the parts of its request that apply to all partitions. Kafka's class has the same name.
pub(super) struct FetchParams {
    pub(super) max_bytes: usize,
    pub(super) reads_committed: bool,
    /// Whether the request's version lets the response name a partition's current leader. If so, the leader's address is included
    /// too, as in Kafka.
    pub(super) wants_leaders: bool,
    /// The client is a follower from which consumers may read (KIP-392), so it must learn of a new high watermark at once.
    pub(super) informs_follower: bool,
    pub(super) client: FetchingClient,
    /// A broker reads as a consumer, to repair its own replica.
    pub(super) is_repair: bool,
    /// The repairing broker checks each batch against its own leader epochs, so it may read up to the log end offset.
    pub(super) takes_uncommitted: bool,
    /// `None` if the client may read everything.
    pub(super) access: Option<Box<RequestAccess>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FetchingClient {
    /// A broker that claims to have replicas of the partitions.
    Follower { id: i32, broker_epoch: i64 },
    /// A consumer. It has a rack if it prefers replicas of its rack, and if this node supports that.
    Consumer { may_read_followers: bool, rack: Option<Str> },
}

impl FetchParams {
    pub(super) fn of(
        request: &FetchRequest,
        version: i16,
        config: &BrokerConfig,
        access: Option<Box<RequestAccess>>,
    ) -> FetchParams {
        let max_bytes = request.max_bytes.min(config.listener.fetch_max_bytes);
        let by_rack = config.replication.replica_selector == ReplicaSelector::RackAware;
        let client = match request::replica(request, version) {
            (id @ 0.., broker_epoch) => FetchingClient::Follower { id, broker_epoch },
            _ => {
                let may_read_followers = version >= request::FROM_FOLLOWERS;
                let rack = Some(&request.rack_id).filter(|rack| by_rack && !rack.is_empty());
                FetchingClient::Consumer { may_read_followers, rack: rack.map(Str::detach) }
            }
        };
        let is_repair = request::replica(request, version).0 == REPAIRING_REPLICA;
        let takes_uncommitted = is_repair
            && TakesUncommitted::is_among(&request.unknown_tagged_fields)
            && access.as_ref().is_none_or(|access| access.check_cluster().is_ok());
        FetchParams {
            max_bytes: usize::try_from(max_bytes).unwrap_or(0),
            reads_committed: request.isolation_level == 1,
            wants_leaders: version >= leaders::WITH_NODES,
            informs_follower: by_rack && matches!(client, FetchingClient::Follower { .. }),
            is_repair,
            takes_uncommitted,
            client,
            access,
        }
    }

    /// The follower, if it reports a slow disk and has the rights of a broker.
    pub(super) fn follower_with_slow_disk(&self, request: &FetchRequest) -> Option<i32> {
        let is_reported = SlowFollowerDisk::is_among(&request.unknown_tagged_fields)
            && self.access.as_ref().is_none_or(|access| access.check_cluster().is_ok());
        if is_reported { self.follower() } else { None }
    }

    /// The records that the client may see.
    pub(super) fn isolation(&self) -> FetchIsolation {
        match self.client {
            FetchingClient::Follower { .. } => FetchIsolation::LogEnd,
            FetchingClient::Consumer { .. } => FetchIsolation::HighWatermark,
        }
    }

    /// The id of the broker, if the client is a follower.
    pub(super) fn follower(&self) -> Option<i32> {
        match self.client {
            FetchingClient::Follower { id, .. } => Some(id),
            FetchingClient::Consumer { .. } => None,
        }
    }

    pub(super) fn session_reader(&self) -> SessionReader {
        let follower = match self.client {
            FetchingClient::Follower { id, broker_epoch } => Some((id, broker_epoch)),
            FetchingClient::Consumer { .. } => None,
        };
        SessionReader {
            follower,
            reads_committed: self.reads_committed,
            awaits_commits: self.informs_follower,
        }
    }

    /// Whether the client is an ordinary consumer, and not a broker.
    pub(super) fn is_application(&self) -> bool {
        self.isolation() == FetchIsolation::HighWatermark && !self.is_repair
    }

    /// End of the records that the client may see.
    pub(super) fn visible_end(&self, offsets: &Offsets) -> i64 {
        match self.client {
            _ if self.takes_uncommitted || planted(Plant::ReadAboveHighWatermark) => {
                offsets.log_end
            }
            FetchingClient::Follower { .. } => offsets.log_end,
            FetchingClient::Consumer { .. } if self.reads_committed => offsets.last_stable,
            FetchingClient::Consumer { .. } => offsets.high_watermark,
        }
    }

    /// Asserts that the client may get the records below `end`, which were read from a log with these offsets.
    pub(super) fn assert_may_see(&self, end: i64, offsets: &Offsets) {
        if self.takes_uncommitted || self.isolation() == FetchIsolation::LogEnd {
            return;
        }
        assert!(end <= offsets.high_watermark, "consumers get only committed records");
        assert!(
            !self.reads_committed || end <= offsets.last_stable,
            "read_committed consumers get only records below the last stable offset"
        );
    }
}
