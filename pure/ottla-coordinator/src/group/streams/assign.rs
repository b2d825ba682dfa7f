//! Bumps the epoch of a streams group, and computes its target assignment. Each epoch has at most one target assignment, and at
//! most one is computed per assignment interval.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::Str;
use ottla_protocol::messages::StreamsGroupMetadataValue;
use ottla_protocol::messages::streams_group_metadata_value::LastAssignmentConfig;
use ottla_trees::CollectTree;

use super::command::StreamsOptions;
use super::draft::StreamsDraft;
use super::layout::TaskLayout;
use super::records::StreamsRecord;
use super::sticky::{self, AssignorMember};
use super::topology::AppTopology;
use crate::group::hard::Hard;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::now::Now;

/// Names of the settings in the group's record.
const STANDBYS: &str = "num.standby.replicas";
const TAGS: &str = "rack.aware.assignment.tags";

impl StreamsDraft {
    /// Starts a new group epoch if the topics or the settings have changed, or if `must` is set.
    pub(super) fn follow_changes(
        &mut self,
        topology: &AppTopology,
        layout: &TaskLayout,
        options: &StreamsOptions,
        must: bool,
    ) {
        let mut settings = BTreeMap::from([(STANDBYS, options.standby_replicas.to_string())]);
        if !options.rack_aware_tags.is_empty() {
            settings.insert(TAGS, options.rack_aware_tags.join(","));
        }
        let validated = if layout.is_ready() { topology.epoch } else { -1 };
        let known = &self.group.metadata;
        let stored = known.last_assignment_configs.iter().flatten();
        let stored = stored.map(|one| (one.key.as_str(), one.value.as_str().to_owned()));
        let is_same = known.metadata_hash == layout.hash
            && known.validated_topology_epoch == validated
            && stored.collect_map() == settings;
        if is_same && !must {
            return;
        }
        let settings = settings.into_iter().map(|(key, value)| LastAssignmentConfig {
            key: Str::from(key),
            value: Str::copy_from(&value[..value.floor_char_boundary(Str::BYTES_MAX)]),
            ..Default::default()
        });
        self.advance_epoch(StreamsGroupMetadataValue {
            metadata_hash: layout.hash,
            validated_topology_epoch: validated,
            last_assignment_configs: Some(settings.collect()),
            ..known.clone()
        });
    }

    /// Computes the next target assignment if it is due. Returns the reason if it has to wait.
    pub(super) fn assign_if_due(
        &mut self,
        step: &GroupStep,
        topology: &AppTopology,
        layout: &TaskLayout,
        interval_ms: i32,
    ) -> Option<&'static str> {
        if step.timers.deadline_of(&self.first_delay()).is_some() {
            return Some("Assignment delayed due to the configured initial rebalance delay.");
        }
        if self.group.metadata.epoch <= self.group.assignment_epoch {
            return None;
        }
        // The elapsed time is negative if the wall clock was set back. The assignment interval then counts as over.
        let elapsed_ms = step.now.wall_ms.saturating_sub(self.group.assignment_time_ms);
        // If the group has no target assignment, `assignment_time_ms` is when it became empty, and the interval does not apply.
        if (0..i64::from(interval_ms)).contains(&elapsed_ms) && !self.group.targets.is_empty() {
            return Some("Assignment delayed due to the configured assignment interval.");
        }
        self.assign(topology, layout, step.now);
        None
    }

    fn assign(&mut self, topology: &AppTopology, layout: &TaskLayout, now: Now) {
        let group = Arc::clone(&self.group);
        let members = group.members.iter().map(|(id, member)| AssignorMember {
            process_id: &member.profile.process_id,
            former: group.targets.get(id).map(Arc::as_ref),
            offsets: self.memory.offsets.get(id).map(|offsets| &*offsets.local),
        });
        let tasks = layout.tasks.iter().flat_map(|(id, count)| {
            let has_state = topology.parts.get(id).is_some_and(|part| !part.changelogs.is_empty());
            (0..*count).map(move |partition| ((id.clone(), partition), has_state))
        });
        let mut settings = group.metadata.last_assignment_configs.iter().flatten();
        let standbys = settings.find(|one| one.key == STANDBYS).and_then(|s| s.value.parse().ok());
        let (members, tasks): (Vec<_>, Vec<_>) = (members.collect(), tasks.collect());
        let shares = sticky::assign(&members, &tasks, standbys.unwrap_or(0));
        for (member_id, share) in group.members.keys().zip(shares) {
            if group.targets.get(member_id).is_none_or(|target| **target != share) {
                self.put(StreamsRecord::target(member_id, &share));
            }
        }
        self.put(StreamsRecord::assignment_epoch(group.metadata.epoch, now.wall_ms));
    }
}

/// Ends the initial rebalance delay, in which the first members of a group could join, and computes the first assignment.
pub(crate) fn end_first_delay(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    id: &Str,
) {
    let Ok(mut draft) = StreamsDraft::open(groups, hard, id) else { return };
    let Some(topology) = draft.group.topology.clone() else { return };
    let Ok(layout) = draft.memory.layout(&topology, &groups.image) else { return };
    // If the topics have changed, the next heartbeat starts a new epoch and assigns for that one.
    if !draft.group.is_empty() && layout.hash == draft.group.metadata.metadata_hash {
        draft.assign_if_due(step, &topology, &layout, 0);
    }
    draft.finish(groups, step);
}
