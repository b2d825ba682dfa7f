//! State of a classic group that has members. The transitions are in the files beside this one.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;
use ottla_protocol::Uuid;

use super::member::{ClassicMember, Protocol};
use super::state::GroupState;
use super::subscription;
use crate::group::command::GroupToken;
use crate::group::metadata::GroupMetadata;
use crate::now::Now;

/// Invariants: if there are members, one of them is the `leader`; `static_members` has exactly the members with an
/// instance id; no member id is both pending and a member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClassicGroup {
    pub(crate) group_id: Str,
    pub(crate) state: GroupState,
    pub(crate) previous_state: GroupState,
    pub(crate) state_timestamp_ms: Option<i64>,
    pub(crate) protocol_type: Option<Str>,
    pub(crate) protocol: Option<Str>,
    pub(crate) generation: i32,
    pub(crate) leader: Option<Str>,
    pub(crate) members: BTreeMap<Str, ClassicMember>,
    /// Instance id to member id.
    pub(crate) static_members: BTreeMap<Str, Str>,
    /// The pending members: member ids that were sent to clients with MEMBER_ID_REQUIRED, and have not been used to join yet.
    pub(crate) pending_members: BTreeSet<Str>,
    /// Members of this generation that have not sent SyncGroup.
    pub(crate) pending_sync: BTreeSet<Str>,
    /// Number of members that support each protocol. Counts are positive.
    supported: BTreeMap<Str, usize>,
    /// Number of JoinGroup requests that wait for the end of the join phase.
    waiting_joins: usize,
    /// A member joined during the initial rebalance delay, so the delay may be extended.
    pub(crate) new_member_added: bool,
    /// Current delay of the first rebalance, and the rest of the rebalance timeout after it, in ms.
    pub(crate) initial_delay: (i32, i32),
    /// `None` if unknown: the protocol type is not `consumer`, or a subscription cannot be read.
    pub(crate) subscribed_topics: Option<BTreeSet<Str>>,
    /// The ids that the subscribed topics had at the last assignment. They are not stored, so a new coordinator knows none at first.
    pub(crate) assigned_topic_ids: BTreeMap<Str, Uuid>,
}

impl ClassicGroup {
    pub(crate) fn new(group_id: Str, now: Now) -> Self {
        Self { group_id, state_timestamp_ms: Some(now.wall_ms), ..Self::default() }
    }

    /// Restores the group from its last record. It is empty, or stable with all recorded members.
    pub(crate) fn from_metadata(group_id: Str, metadata: &GroupMetadata) -> Self {
        let mut group = Self {
            group_id,
            state: if metadata.members.is_empty() { GroupState::Empty } else { GroupState::Stable },
            state_timestamp_ms: metadata.state_timestamp_ms,
            protocol_type: metadata.protocol_type.clone(),
            protocol: metadata.protocol.clone(),
            generation: metadata.generation,
            leader: metadata.leader.clone(),
            ..Self::default()
        };
        for stored in &metadata.members {
            group.insert(ClassicMember {
                member_id: stored.member_id.clone(),
                instance_id: stored.instance_id.clone(),
                client_id: stored.client_id.clone(),
                client_host: stored.client_host.clone(),
                rebalance_timeout_ms: stored.rebalance_timeout_ms,
                session_timeout_ms: stored.session_timeout_ms,
                protocol_type: metadata.protocol_type.clone().unwrap_or_default(),
                protocols: vec![Protocol {
                    name: metadata.protocol.clone().unwrap_or_default(),
                    metadata: stored.subscription.clone(),
                }],
                assignment: stored.assignment.clone(),
                waiting_join: None,
                waiting_sync: None,
                is_new: false,
            });
        }
        if !group.leader.as_ref().is_none_or(|leader| group.members.contains_key(leader)) {
            group.leader = group.members.keys().next().cloned();
        }
        group.subscribed_topics = subscription::subscribed_topics(&group);
        group
    }

    /// A stable group whose members already have their assignments, as after a downgrade from the protocol of KIP-848.
    pub(crate) fn stable(
        group_id: Str,
        now: Now,
        generation: i32,
        members: Vec<ClassicMember>,
    ) -> Self {
        let state = GroupState::Stable;
        let mut group = Self { state, generation, ..Self::new(group_id, now) };
        for member in members {
            group.insert(member);
        }
        group.protocol = group.select_protocol();
        group.subscribed_topics = subscription::subscribed_topics(&group);
        group
    }

    /// Contents of this group's record.
    pub(crate) fn to_metadata(&self) -> GroupMetadata {
        let members = self.members.values();
        GroupMetadata {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            generation: self.generation,
            leader: self.leader.clone(),
            state_timestamp_ms: self.state_timestamp_ms,
            members: members.map(|m| m.stored(self.protocol.as_ref())).collect(),
        }
    }

    pub fn state(&self) -> GroupState {
        self.state
    }

    pub fn generation(&self) -> i32 {
        self.generation
    }

    pub fn leader(&self) -> Option<&Str> {
        self.leader.as_ref()
    }

    pub fn members(&self) -> impl Iterator<Item = &ClassicMember> {
        self.members.values()
    }

    /// Whether the group has neither members nor pending members.
    pub(crate) fn is_idle(&self) -> bool {
        self.state == GroupState::Empty && self.pending_members.is_empty()
    }

    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader == member_id)
    }

    pub(crate) fn has_all_members_joined(&self) -> bool {
        self.members.len() == self.waiting_joins && self.pending_members.is_empty()
    }

    pub(crate) fn members_joined(&self) -> usize {
        self.waiting_joins
    }

    /// Longest rebalance timeout of the members.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0)
    }

    pub(crate) fn transition(&mut self, now: Now, state: GroupState) {
        assert!(
            state.may_follow(self.state),
            "group {} cannot change from {} to {state}",
            self.group_id,
            self.state
        );
        self.previous_state = std::mem::replace(&mut self.state, state);
        self.state_timestamp_ms = Some(now.wall_ms);
    }

    /// Adds a member. The first member sets the protocol type. A member of a group without a leader becomes the leader.
    pub(crate) fn insert(&mut self, member: ClassicMember) {
        if self.members.is_empty() {
            self.protocol_type = Some(member.protocol_type.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.member_id.clone());
        }
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.member_id.clone());
        }
        self.pending_members.remove(&member.member_id);
        self.waiting_joins += usize::from(member.waiting_join.is_some());
        self.count_protocols(&member.protocols);
        self.members.insert(member.member_id.clone(), member);
    }

    /// Removes a member or pending member. If it was the leader, another member becomes the leader.
    pub(crate) fn remove(&mut self, member_id: &str) -> Option<ClassicMember> {
        let removed = self.members.remove(member_id);
        if let Some(member) = &removed {
            self.discount_protocols(&member.protocols);
            self.waiting_joins -= usize::from(member.waiting_join.is_some());
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_members.remove(member_id);
        self.pending_sync.remove(member_id);
        removed
    }

    /// Updates a member from its latest JoinGroup request, which then waits for the end of the join phase. Returns an
    /// earlier request of the member that still waited.
    pub(crate) fn update_member(&mut self, member_id: &str, update: Update) -> Option<GroupToken> {
        let member = self.members.get_mut(member_id)?;
        let earlier = member.waiting_join.replace(update.token);
        self.waiting_joins += usize::from(earlier.is_none());
        member.rebalance_timeout_ms = update.rebalance_timeout_ms;
        member.session_timeout_ms = update.session_timeout_ms;
        let before = std::mem::replace(&mut member.protocols, update.protocols.clone());
        self.discount_protocols(&before);
        self.count_protocols(&update.protocols);
        earlier
    }

    /// Takes the member's waiting JoinGroup request, so that the caller can answer it.
    pub(crate) fn take_join(&mut self, member_id: &str) -> Option<GroupToken> {
        let token = self.members.get_mut(member_id)?.waiting_join.take()?;
        self.waiting_joins -= 1;
        Some(token)
    }

    /// Whether a member with this protocol type and these protocols can join.
    pub(crate) fn supports<'a>(
        &self,
        protocol_type: &str,
        mut names: impl Iterator<Item = &'a Str>,
    ) -> bool {
        if self.state == GroupState::Empty {
            return !protocol_type.is_empty() && names.next().is_some();
        }
        self.protocol_type.as_ref().is_some_and(|known| known == protocol_type)
            && names.any(|name| self.supported_by_all(name))
    }

    /// Selects the protocol. Each member votes for its first choice among the protocols that all members support. The
    /// leader's order breaks a tie.
    pub(crate) fn select_protocol(&self) -> Option<Str> {
        let mut votes: BTreeMap<&Str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(name) = member.vote(|name| self.supported_by_all(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().copied().max()?;
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader))?;
        leader.vote(|name| votes.get(&Str::copy_from(name)) == Some(&most)).cloned()
    }

    fn supported_by_all(&self, name: &str) -> bool {
        self.supported.get(name).copied().unwrap_or(0) == self.members.len()
    }

    fn count_protocols(&mut self, protocols: &[Protocol]) {
        for protocol in protocols {
            *self.supported.entry(protocol.name.clone()).or_default() += 1;
        }
    }

    fn discount_protocols(&mut self, protocols: &[Protocol]) {
        for protocol in protocols {
            if let Some(count) = self.supported.get_mut(&protocol.name) {
                *count -= 1;
                if *count == 0 {
                    self.supported.remove(&protocol.name);
                }
            }
        }
    }
}

/// New values from a member's latest JoinGroup request.
#[derive(Debug, Clone)]
pub(crate) struct Update {
    pub(crate) token: GroupToken,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    pub(crate) protocols: Vec<Protocol>,
}
