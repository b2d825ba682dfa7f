//! Moves groups between the protocols while their members keep consuming. A group uses the protocol of KIP-848 as long as any of
//! its members does.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::draft::{self, GroupDraft, GroupRefusal, refuse};
use super::embedded;
use super::group::ConsumerGroup;
use super::member::{ClassicSupport, ConsumerMember, with_epoch, without_epochs};
use super::records::ConsumerChange;
use crate::group::classic::{ClassicGroup, ClassicMember, GroupState};
use crate::group::command::GroupClient;
use crate::group::hard::{Hard, StoredGroup};
use crate::group::metadata::GroupMetadata;
use crate::group::records::{group_metadata, group_tombstone};
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::settings::GroupSettings;
use crate::timers::MemberWait;

/// Opens the consumer group for a change. If a member joins, the group is created if it is missing, or upgraded if it is a classic
/// group.
pub(super) fn open(
    groups: &LiveGroups,
    hard: &Hard,
    step: &GroupStep,
    image: &MetadataImage,
    group_id: &Str,
    joins: bool,
) -> Result<GroupDraft, GroupRefusal> {
    let metadata = match hard.groups().get_key_value(group_id) {
        Some((id, StoredGroup::Consumer(group))) => {
            return Ok(GroupDraft::new(id.clone(), Arc::clone(group)));
        }
        Some((_, StoredGroup::Classic(metadata))) => Some(metadata),
        Some(_) => {
            let message = format!("Group {group_id} is not a consumer group.");
            return refuse(ErrorCode::GroupIdNotFound, message);
        }
        None => None,
    };
    let new = GroupDraft::new(group_id.detach(), Arc::default());
    let stored;
    let classic = match (groups.live.get(group_id), metadata) {
        (Some(live), _) => live,
        (None, Some(metadata)) => {
            stored = ClassicGroup::from_metadata(new.group_id.clone(), metadata);
            &stored
        }
        (None, None) if joins => return Ok(new),
        (None, None) => {
            let message = format!("Consumer group {group_id} not found.");
            return refuse(ErrorCode::GroupIdNotFound, message);
        }
    };
    if !joins {
        let message = format!("Group {group_id} is not a consumer group.");
        return refuse(ErrorCode::GroupIdNotFound, message);
    }
    upgrade(new, classic, metadata, step.settings, image)
}

fn upgrade(
    mut draft: GroupDraft,
    classic: &ClassicGroup,
    stored: Option<&GroupMetadata>,
    settings: &GroupSettings,
    image: &MetadataImage,
) -> Result<GroupDraft, GroupRefusal> {
    draft.replaces_classic = true;
    draft.add(group_tombstone(&draft.group_id));
    if classic.state() == GroupState::Empty {
        return Ok(draft);
    }
    let fault = if !settings.may_upgrade {
        Some("online upgrade is disabled")
    } else if !classic.uses_consumer_protocol() {
        Some("the group does not use the consumer embedded protocol")
    } else if classic.members().count() > settings.consumer_max_size {
        Some("the group size exceeds the consumer group maximum size")
    } else {
        None
    };
    let cannot = |reason: &str| {
        let group_id = &classic.group_id;
        let message =
            format!("Cannot upgrade classic group {group_id} to consumer group because {reason}.");
        refuse(ErrorCode::GroupIdNotFound, message)
    };
    if let Some(fault) = fault {
        return cannot(fault);
    }
    let epoch = classic.generation();
    let mut members = Vec::new();
    for member in classic.members() {
        match upgraded(classic, member, last_assignment(member, stored), image) {
            Some(member) => members.push(member),
            None => return cannot("the embedded consumer protocol is malformed"),
        }
    }
    let mut owned = BTreeSet::new();
    if !members.iter().flat_map(ConsumerMember::owned).all(|partition| owned.insert(partition)) {
        return cannot("its assignor has given a partition to several members");
    }
    for member in &members {
        draft.put(ConsumerChange::Subscription(Box::new(member.clone())));
    }
    let metadata_hash = draft.metadata_hash(image);
    draft.put(ConsumerChange::Epoch { epoch, metadata_hash });
    for member in &members {
        let partitions = without_epochs(&member.assigned);
        draft.put(ConsumerChange::Target { member_id: member.member_id.clone(), partitions });
    }
    draft.put(ConsumerChange::AssignmentEpoch { epoch, time_ms: 0 });
    for member in &members {
        draft.put_current(member);
    }
    Ok(draft)
}

/// The last assignment of a classic member, whose partitions it may still have. When a rebalance starts over, the assignment in
/// memory is dropped, but a cooperative consumer keeps its partitions, so the stored assignment is used then.
fn last_assignment<'a>(member: &'a ClassicMember, stored: Option<&'a GroupMetadata>) -> &'a Bytes {
    let dropped = if member.assignment.is_empty() { stored } else { None };
    let mut known = dropped.into_iter().flat_map(|stored| &stored.members);
    let known = known.find(|known| known.member_id == member.member_id);
    known.map_or(&member.assignment, |known| &known.assignment)
}

/// The member with its current partitions; `None` if its metadata or its assignment cannot be read.
fn upgraded(
    classic: &ClassicGroup,
    member: &ClassicMember,
    assignment: &Bytes,
    image: &MetadataImage,
) -> Option<ConsumerMember> {
    let epoch = classic.generation();
    let protocol = classic.protocol.clone().or_else(|| classic.select_protocol())?;
    let subscription = embedded::subscription(&member.metadata(&protocol))?;
    let assigned = embedded::assignment(assignment, image)?;
    Some(ConsumerMember {
        member_id: member.member_id.clone(),
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id.as_ref().map(Str::detach),
        client: GroupClient {
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
        },
        topics: subscription.topics.iter().map(Str::detach).collect_set(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(ClassicSupport {
            session_timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
        epoch,
        previous_epoch: epoch,
        assigned: with_epoch(&assigned, epoch),
        ..ConsumerMember::default()
    })
}

/// Whether the group can use the classic protocol again: no member uses the protocol of KIP-848.
pub(super) fn may_downgrade(draft: &GroupDraft, settings: &GroupSettings) -> bool {
    let group: &ConsumerGroup = &draft.group;
    settings.may_downgrade
        && (1..=settings.max_size).contains(&group.member_count())
        && group.members().all(|member| member.classic.is_some())
}

/// Turns the group into a classic one, which rebalances at once.
pub(super) fn downgrade(
    mut draft: GroupDraft,
    groups: &mut LiveGroups,
    step: &mut GroupStep,
    image: &MetadataImage,
) {
    let group = Arc::clone(&draft.group);
    let members = group.members().filter_map(|member| {
        let support = member.classic.as_ref()?;
        // The member owns a partition until it has revoked it, so list those partitions as assigned. Otherwise a later upgrade
        // would treat them as free.
        let mut owner = ConsumerMember::clone(member);
        for (topic, partitions) in &member.revoking {
            owner.assigned.entry(*topic).or_default().extend(partitions);
        }
        Some(ClassicMember {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client.client_id.clone(),
            client_host: member.client.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: support.session_timeout_ms,
            protocol_type: Str::from(embedded::PROTOCOL_TYPE),
            protocols: support.protocols.clone(),
            assignment: embedded::encode_assignment(&owner, image),
            waiting_join: None,
            waiting_sync: None,
            is_new: false,
        })
    });
    let mut classic =
        ClassicGroup::stable(draft.group_id.clone(), step.now, group.epoch, members.collect());
    for member in group.members() {
        draft::forget_timers(step, &draft.group_id, &member.member_id);
    }
    draft.remove_group();
    // The partitions of the members that left have no owner. Store the group without a leader, so that a coordinator that loads
    // this record rebalances too.
    let metadata = GroupMetadata { leader: None, ..classic.to_metadata() };
    draft.add(group_metadata(&draft.group_id, &metadata));
    let group_id = draft.group_id.clone();
    draft.finish(groups, step);
    for member in group.members() {
        classic.extend_session(step, &member.member_id);
    }
    classic.prepare_rebalance(step);
    groups.save(&group_id);
    groups.live.insert(group_id, classic);
}

impl GroupDraft {
    /// Completes the draft: its records are added to those that the command writes. If the group was a classic group until now, its
    /// waiting members are told to join again.
    pub(crate) fn finish(self, groups: &mut LiveGroups, step: &mut GroupStep) {
        if self.replaces_classic {
            groups.save(&self.group_id);
            if let Some(mut classic) = groups.live.remove(&self.group_id) {
                classic.fail_all(step, ErrorCode::RebalanceInProgress);
            }
            for member in self.group.members() {
                if let Some(classic) = &member.classic {
                    let session_ms = classic.session_timeout_ms;
                    let member_id = &member.member_id;
                    draft::wait(step, &self.group_id, member_id, MemberWait::Session, session_ms);
                }
            }
        }
        if self.group.is_empty() {
            groups.forget_topic_check(&self.group_id);
        }
        for record in self.records {
            step.append(record);
        }
    }
}
