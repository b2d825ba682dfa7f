//! Brings a group up to date when a member joins or changes: the group's subscription, its epoch, the target assignment,
//! and the member's next partitions.

use ottla_metadata::authorizer::Requester;
use ottla_metadata::image::MetadataImage;

use super::assign::preferred_assignor;
use super::draft::{GroupDraft, GroupRefusal, limit_revocation};
use super::member::ConsumerMember;
use super::reconcile::Reconciliation;
use crate::assignor::TopicPartitions;
use crate::group::event::MemberEventKind;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;

/// How much of the group a request may update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Advance {
    /// Besides the member's own changes, the group picks up changes of its topics, and gets its next target assignment.
    Group,
    /// Only the changes that the member itself needs. Used for a retry after the records of the group's changes could not be
    /// written.
    Member,
}

/// A member before and after its request.
pub(super) struct MemberUpdate<'a> {
    /// `None` if the member is new.
    pub(super) before: Option<&'a ConsumerMember>,
    pub(super) member: &'a ConsumerMember,
    /// Partitions that the client says it has. `None` if the request does not say so.
    pub(super) reported: Option<&'a TopicPartitions>,
    /// The client's identity for ACL checks. Regular expressions match only the topics that it may describe.
    pub(super) requester: Option<&'a Requester>,
    pub(super) advance: Advance,
}

impl GroupDraft {
    /// Applies the member's request to the group, and returns the member's new state.
    pub(super) fn advance(
        &mut self,
        groups: &mut LiveGroups,
        step: &mut GroupStep,
        image: &MetadataImage,
        interval_ms: i32,
        update: &MemberUpdate,
    ) -> Result<ConsumerMember, GroupRefusal> {
        let has_changed = self.store_subscription(step, image, update)?;
        if update.advance == Advance::Member {
            groups.postpone_topic_check(&self.group_id, step.now);
        }
        let (names_due, patterns_due) = groups.begin_topic_check(&self.group_id, image, step.now);
        // The hash of the group's topics does not change when a regular expression newly matches a topic to which another member
        // already subscribes by name, so new matches are tracked separately.
        let mut has_new_matches = false;
        if patterns_due && update.member.classic.is_none() {
            has_new_matches = self.refresh_patterns(image, step.now, update.requester);
        } else if patterns_due && self.group.patterns().next().is_some() {
            // JoinGroup does not carry the client's ACL identity, so the regular expressions are resolved with the next heartbeat.
            groups.forget_topic_check(&self.group_id);
        }
        if names_due || has_changed || has_new_matches {
            let epoch = self.group.epoch;
            self.advance_epoch(image, has_changed || has_new_matches);
            let kind = match update.before {
                None => MemberEventKind::Joined,
                Some(_) if has_changed => MemberEventKind::SubscriptionChanged,
                Some(_) => MemberEventKind::TopicsChanged,
            };
            if self.group.epoch != epoch {
                step.report(&self.group_id, &update.member.member_id, &update.member.client, kind);
            }
        }
        if update.advance == Advance::Group || update.before.is_none() {
            self.assign_if_due(image, step.settings, step.now, interval_ms);
        }
        Ok(self.reconcile(step, image, update, has_changed))
    }

    /// Stores the member's subscription. Returns whether the group needs a new assignment.
    fn store_subscription(
        &mut self,
        step: &GroupStep,
        image: &MetadataImage,
        update: &MemberUpdate,
    ) -> Result<bool, GroupRefusal> {
        let &MemberUpdate { before, member, .. } = update;
        if before == Some(member) {
            return Ok(false);
        }
        let offered = &step.settings.consumer_assignors;
        let assignor = preferred_assignor(&self.group, offered);
        self.put_subscription(member);
        self.follow_pattern(image, step.now, before, member, update.requester)?;
        let same = |before: &ConsumerMember| {
            before.topics == member.topics && before.pattern == member.pattern
        };
        Ok(!before.is_some_and(same) || assignor != preferred_assignor(&self.group, offered))
    }

    fn reconcile(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        update: &MemberUpdate,
        has_subscription_changed: bool,
    ) -> ConsumerMember {
        let member_id = &update.member.member_id;
        let member = self.group.member(member_id).expect("its subscription is stored").clone();
        if member.has_reached(self.group.assignment_epoch) && !has_subscription_changed {
            return ConsumerMember::clone(&member);
        }
        let subscribed = self.topics_of(image, &member);
        let reconciliation = Reconciliation {
            reported: update.reported,
            subscribed: &subscribed,
            has_subscription_changed,
        };
        let next = reconciliation.next(&self.group, &member);
        if next != *member || update.before.is_none() {
            self.put_current(&next);
            limit_revocation(step, &self.group_id, &next);
        }
        next
    }
}
