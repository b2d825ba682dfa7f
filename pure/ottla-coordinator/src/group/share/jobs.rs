//! Jobs that initialize or delete a share group's state at the share coordinators.
//!
//! Each job is recorded in the group before it begins and after it has ended, so that a new group coordinator repeats an unfinished
//! job. A group runs only one job at a time, because a deletion that overtook an initialization would leave an assigned partition
//! without state.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::{Str, Uuid};
use ottla_trees::CollectTree;

use super::command::{StartOffsets, StateJob, StateJobOutcome};
use super::draft::ShareDraft;
use crate::assignor::TopicPartitions;
use crate::group::step::GroupStep;
use crate::machine::RequestToken;
use crate::now::Now;

/// Pause before a heartbeat repeats a job that has failed.
const FAILED_PAUSE_MS: i64 = 1_000;

/// The jobs of each group that are running or have just failed. They are kept only in memory.
#[derive(Debug, Clone, Default)]
pub(crate) struct ShareJobs {
    begun: BTreeMap<Str, BegunJob>,
    /// The entries as they were before the current command, so that they can be restored if its records cannot be written.
    pub(crate) saved: SavedJobs,
}

pub(crate) type SavedJobs = Vec<(Str, Option<BegunJob>)>;

#[derive(Debug, Clone, Copy)]
pub(crate) struct BegunJob {
    /// The command that began the job. `None` if the job has failed.
    token: Option<RequestToken>,
    since_ms: i64,
    /// From this time on, another job may begin.
    until_ms: i64,
}

impl ShareJobs {
    /// The age of the group's running or just failed job, which prevents a heartbeat from starting another. `None` if there is
    /// none.
    pub(super) fn age_ms(&self, group: &str, now: Now) -> Option<i64> {
        self.begun
            .get(group)
            .filter(|job| now.mono_ms < job.until_ms)
            .map(|job| now.mono_ms - job.since_ms)
    }

    pub(super) fn is_running(&self, group: &str, now: Now) -> bool {
        self.begun.get(group).is_some_and(|job| job.token.is_some() && now.mono_ms < job.until_ms)
    }

    pub(super) fn set(&mut self, group: &Str, job: Option<BegunJob>) {
        let earlier = match job {
            Some(job) => self.begun.insert(group.detach(), job),
            None => self.begun.remove(group),
        };
        self.saved.push((group.detach(), earlier));
    }

    pub(crate) fn restore(&mut self, saved: SavedJobs) {
        for (group, job) in saved.into_iter().rev() {
            self.set(&group, job);
        }
        self.saved.clear();
    }

    /// Begins a job, unless there is nothing to do.
    pub(super) fn begin(
        &mut self,
        step: &GroupStep,
        draft: &ShareDraft,
        token: RequestToken,
        delete: TopicPartitions,
        initialize: StartOffsets,
    ) -> Option<StateJob> {
        if delete.is_empty() && initialize.is_empty() {
            return None;
        }
        let since_ms = step.now.mono_ms;
        let until_ms = since_ms.saturating_add(step.settings.share.job_limit_ms.into());
        self.set(&draft.id, Some(BegunJob { token: Some(token), since_ms, until_ms }));
        Some(StateJob { state_epoch: draft.group.epoch, delete, initialize })
    }

    /// Ends a job. Returns false if a later job has replaced it; its results must then be ignored, because the later job may still
    /// overwrite them.
    pub(super) fn end(
        &mut self,
        group: &Str,
        now: Now,
        token: RequestToken,
        is_complete: bool,
    ) -> bool {
        let Some(job) = self.begun.get(group).filter(|job| job.token == Some(token)) else {
            return false;
        };
        let failed =
            BegunJob { token: None, until_ms: now.mono_ms.saturating_add(FAILED_PAUSE_MS), ..*job };
        self.set(group, (!is_complete).then_some(failed));
        true
    }
}

impl ShareDraft {
    /// The subscribed partitions that have no state. A topic that is new to the group starts where `share.auto.offset.reset` says.
    /// A partition that was added to a known topic starts at 0, because otherwise its first records would be skipped (KAFKA-20742).
    /// The topics in `whole` also start at 0.
    pub(super) fn missing(
        &self,
        image: &MetadataImage,
        whole: Option<&BTreeSet<Str>>,
    ) -> StartOffsets {
        let topics = self.group.subscriptions.keys().filter_map(|name| image.topics.get(name));
        let missing = topics.filter_map(|topic| {
            let ready = self.group.topics.initialized.get(&topic.id);
            if ready.map_or(0, BTreeSet::len) >= topic.partitions.len() {
                return None;
            }
            if planted(Plant::ShareStaysInitializing) && self.group.topics.has(&topic.id) {
                return None;
            }
            let is_whole = whole.is_some_and(|names| names.contains(&topic.name));
            let start_offset = if ready.is_some() || is_whole { 0 } else { -1 };
            let lacking = topic
                .partitions
                .iter()
                .filter(|(index, _)| ready.is_none_or(|ready| !ready.contains(index)));
            Some((topic.id, lacking.map(|(index, _)| (*index, start_offset)).collect_map()))
        });
        missing.collect_map()
    }

    /// Records the partitions as initializing, and returns the job. If a deletion of their topics is unfinished, the job does that
    /// first.
    pub(super) fn prepare(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        starts: StartOffsets,
    ) -> (TopicPartitions, StartOffsets) {
        self.change_topics(step, image, |topics| {
            for (id, partitions) in &starts {
                let ready = topics.initialized.get(id);
                let new = partitions
                    .keys()
                    .filter(|index| ready.is_none_or(|ready| !ready.contains(index)));
                topics.initializing.entry(*id).or_default().extend(new);
            }
        });
        let deleting = self.group.topics.deleting.iter().filter(|id| starts.contains_key(id));
        (all_partitions(image, deleting), starts)
    }

    /// Records the outcome of a job.
    pub(super) fn conclude(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        outcome: StateJobOutcome,
    ) {
        self.change_topics(step, image, |topics| {
            topics.deleting.retain(|id| !outcome.deleted.contains(id));
            for (id, done) in outcome.initialized {
                // The topic may have been deleted meanwhile.
                let Some(waiting) = topics.initializing.get_mut(&id) else { continue };
                waiting.retain(|index| !done.contains(index));
                topics.initialized.entry(id).or_default().extend(done);
            }
        });
        if let Some(epoch) = outcome.fenced_by.filter(|epoch| *epoch >= self.group.epoch) {
            self.begin_epoch_after(step, image, epoch);
        }
    }
}

/// All partitions of the given topics. Topics that do not exist are skipped.
pub(super) fn all_partitions<'a>(
    image: &MetadataImage,
    topics: impl Iterator<Item = &'a Uuid>,
) -> TopicPartitions {
    let topics = topics.filter_map(|id| image.topics.by_id(*id));
    topics
        .map(|topic| (topic.id, topic.partitions.iter().map(|(index, _)| *index).collect_set()))
        .collect_map()
}
