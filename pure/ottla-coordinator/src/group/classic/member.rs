//! One member of a classic group.

use bytes::Bytes;
use ottla_protocol::Str;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;

use crate::group::command::GroupToken;
use crate::group::metadata::StoredMember;

/// An assignor that the member supports, with the metadata that the leader gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    pub name: Str,
    pub metadata: Bytes,
}

/// A member and its waiting requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicMember {
    pub member_id: Str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Str>,
    pub client_id: Str,
    pub client_host: Str,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub protocol_type: Str,
    /// In order of preference. Names are unique.
    pub protocols: Vec<Protocol>,
    pub assignment: Bytes,
    /// JoinGroup request that waits for the end of the join phase.
    pub waiting_join: Option<GroupToken>,
    /// SyncGroup request that waits for the leader's assignment.
    pub waiting_sync: Option<GroupToken>,
    /// The member does not know its id yet, so it cannot send heartbeats.
    pub is_new: bool,
}

impl ClassicMember {
    /// The member's metadata for `protocol`; empty if the member does not support it.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|p| p.name == *protocol);
        found.map(|p| p.metadata.clone()).unwrap_or_default()
    }

    /// A member needs no heartbeats while its request waits. This excludes new members: they do not know their id yet,
    /// and their client may have stopped.
    pub(crate) fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.waiting_join.is_some() || self.waiting_sync.is_some())
    }

    /// The member's first choice among the candidates.
    pub(crate) fn vote<'a>(&self, mut is_candidate: impl FnMut(&str) -> bool + 'a) -> Option<&Str> {
        self.protocols.iter().map(|p| &p.name).find(|name| is_candidate(name))
    }

    pub(crate) fn stored(&self, protocol: Option<&Str>) -> StoredMember {
        StoredMember {
            member_id: self.member_id.clone(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            subscription: protocol.map(|p| self.metadata(p)).unwrap_or_default(),
            assignment: self.assignment.clone(),
        }
    }
}

/// Whether a member that joins again has the same protocols and metadata, in the same order.
pub(crate) fn same_protocols(known: &[Protocol], asked: &[JoinGroupRequestProtocol]) -> bool {
    known.len() == asked.len()
        && known.iter().zip(asked).all(|(k, a)| k.name == a.name && k.metadata == a.metadata)
}

/// Copies the protocols, so that the request can be freed. Drops duplicate names: each member counts once for a
/// protocol.
pub(crate) fn protocols(asked: &[JoinGroupRequestProtocol]) -> Vec<Protocol> {
    let mut protocols: Vec<Protocol> = Vec::new();
    for protocol in asked {
        if protocols.iter().all(|p| p.name != protocol.name) {
            protocols.push(Protocol {
                name: protocol.name.detach(),
                metadata: Bytes::copy_from_slice(&protocol.metadata),
            });
        }
    }
    protocols
}
