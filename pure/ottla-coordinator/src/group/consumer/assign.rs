//! Computes the target assignment of a group, once for each group epoch and at most once in an assignment interval.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_trees::CollectTree;

use super::draft::GroupDraft;
use super::group::ConsumerGroup;
use super::records::ConsumerChange;
use super::subscription::sizes;
use crate::assignor::{Candidate, ServerAssignor};
use crate::now::Now;
use crate::settings::GroupSettings;

impl GroupDraft {
    pub(super) fn assign_if_due(
        &mut self,
        image: &MetadataImage,
        settings: &GroupSettings,
        now: Now,
        interval_ms: i32,
    ) {
        let group = &self.group;
        // The elapsed time is negative if the wall clock was set back. The assignment interval then counts as over.
        let elapsed_ms = now.wall_ms.saturating_sub(group.assignment_time_ms);
        let is_early = (0..i64::from(interval_ms)).contains(&elapsed_ms);
        // The first members of an empty group get their partitions at once.
        let is_first = group.target_member_ids().next().is_none();
        if group.epoch <= group.assignment_epoch || (is_early && !is_first) {
            return;
        }
        let epoch = group.epoch;
        let candidates: Vec<Candidate> = self.candidates(image);
        let topics = candidates.iter().flat_map(|c| c.topics.iter().copied()).collect_set();
        let assignor = preferred_assignor(group, &settings.consumer_assignors);
        let shares = assignor.assign(&candidates, &sizes(image, &topics));
        for (candidate, partitions) in candidates.into_iter().zip(shares) {
            let member_id = candidate.member_id;
            if self.group.target(&member_id).is_none_or(|target| **target != partitions) {
                self.put(ConsumerChange::Target { member_id, partitions });
            }
        }
        self.put(ConsumerChange::AssignmentEpoch { epoch, time_ms: now.wall_ms });
    }

    fn candidates(&self, image: &MetadataImage) -> Vec<Candidate> {
        // Members with equal subscriptions share one set of topics.
        let mut known = BTreeMap::new();
        let members = self.group.members().map(|member| {
            let subscription = (&member.topics, &member.pattern);
            let topics = known
                .entry(subscription)
                .or_insert_with(|| Arc::new(self.topics_of(image, member)));
            Candidate {
                member_id: member.member_id.clone(),
                instance_id: member.instance_id.clone(),
                topics: Arc::clone(topics),
                current: self.group.target(&member.member_id).cloned().unwrap_or_default(),
            }
        });
        members.collect()
    }
}

/// The assignor that most members ask for. The first of `group.consumer.assignors` is the default, and wins a tie.
pub(super) fn preferred_assignor(
    group: &ConsumerGroup,
    offered: &[ServerAssignor],
) -> ServerAssignor {
    let votes = |assignor: &&ServerAssignor| {
        let wants = |name: &str| name == assignor.name();
        group.members().filter(|member| member.assignor.as_deref().is_some_and(wants)).count()
    };
    // On a tie `max_by_key` returns the last element, so iterate in reverse.
    offered.iter().rev().max_by_key(votes).copied().unwrap_or(ServerAssignor::Uniform)
}
