//! Admin requests for a share group: describe it, alter or delete its offsets, and delete it.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_metadata::controller::Refusal;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions as DescribedTopic,
};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::CollectTree;

use super::command::{ShareGroupAnswer, ShareGroupCommand, ShareGroupReply, StartOffsets};
use super::draft::ShareDraft;
use super::group::{NEW_GROUP_EPOCH, ShareChange};
use super::heartbeat::heartbeat;
use super::jobs::all_partitions;
use crate::assignor::TopicPartitions;
use crate::group::hard::{Hard, StoredGroup};
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::machine::RequestToken;

pub(crate) fn carry_out(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    token: RequestToken,
    id: &Str,
    command: ShareGroupCommand,
) -> ShareGroupReply {
    let image = Arc::clone(&groups.image);
    let creates = matches!(command, ShareGroupCommand::AlterOffsets(_));
    let draft = ShareDraft::open(groups, hard, id, creates);
    let is_busy = groups.share_jobs.is_running(id, step.now);
    let answer = match command {
        ShareGroupCommand::Heartbeat(beat) => return heartbeat(groups, hard, step, token, &beat),
        ShareGroupCommand::Describe => ShareGroupAnswer::Described(draft?.describe(&image)),
        ShareGroupCommand::Partitions => ShareGroupAnswer::Partitions(
            draft.map(|draft| draft.group.topics.initialized.clone()).unwrap_or_default(),
        ),
        ShareGroupCommand::Finish(job, outcome) => {
            if !groups.share_jobs.end(id, step.now, job, outcome.is_complete) {
                let message = "The change took too long, and a later one may overwrite it. Retry.";
                return Err(Refusal::new(ErrorCode::CoordinatorLoadInProgress, message));
            }
            draft?.conclude(step, &image, outcome);
            ShareGroupAnswer::Done
        }
        _ if draft.as_ref().is_ok_and(|draft| !draft.group.members.is_empty()) => {
            return Err(Refusal::new(ErrorCode::NonEmptyGroup, "The group is not empty."));
        }
        _ if is_busy => ShareGroupAnswer::Busy,
        ShareGroupCommand::AlterOffsets(starts) => {
            let mut draft = draft?;
            let (delete, initialize) =
                draft.alter_offsets(step, &image, hard.groups().contains_key(id), starts);
            return Ok((
                ShareGroupAnswer::Done,
                groups.share_jobs.begin(step, &draft, token, delete, initialize),
            ));
        }
        ShareGroupCommand::DeleteOffsets(topics) => {
            let mut draft = draft?;
            let delete = draft.delete_offsets(step, &image, topics);
            let initialize = StartOffsets::new();
            return Ok((
                ShareGroupAnswer::Done,
                groups.share_jobs.begin(step, &draft, token, delete, initialize),
            ));
        }
    };
    Ok((answer, None))
}

/// Deletes an empty group. Its state at the share coordinators must have been deleted before.
pub(crate) fn delete(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    id: &Str,
) -> Result<(), ErrorCode> {
    let mut draft = ShareDraft::open(groups, hard, id, false).map_err(|refusal| refusal.code)?;
    if !draft.group.members.is_empty() {
        return Err(ErrorCode::NonEmptyGroup);
    }
    if !draft.group.topics.names.is_empty() {
        // A member has joined and left since the group's state was deleted at the share coordinators, so the group has state there
        // again. The client retries the deletion.
        return Err(ErrorCode::CoordinatorLoadInProgress);
    }
    groups.share_jobs.set(id, None);
    for member_id in Arc::clone(&draft.group).targets.keys() {
        draft.put(step, ShareChange::Target(member_id.clone(), None));
    }
    for change in
        [ShareChange::AssignmentEpoch(None), ShareChange::Topics(None), ShareChange::Epoch(None)]
    {
        draft.put(step, change);
    }
    Ok(())
}

/// Removes deleted topics from all share groups. The share coordinators remove their states themselves.
pub(crate) fn topics_deleted(
    groups: &LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    topics: &[(Str, Uuid)],
) {
    let gone: BTreeSet<Uuid> = topics.iter().map(|(_, id)| *id).collect_set();
    for (id, group) in hard.groups() {
        let StoredGroup::Share(group) = group else { continue };
        if group.topics.names.keys().any(|topic| gone.contains(topic)) {
            let mut draft = ShareDraft { id: id.clone(), group: Arc::clone(group) };
            draft.change_topics(step, &groups.image, |topics| {
                topics.initializing.retain(|id, _| !gone.contains(id));
                topics.initialized.retain(|id, _| !gone.contains(id));
                topics.deleting.retain(|id| !gone.contains(id));
            });
        }
    }
}

impl ShareDraft {
    /// Sets new start offsets. The new states get a new state epoch, which fences writes that are still in flight (KAFKA-20910).
    fn alter_offsets(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        exists: bool,
        starts: StartOffsets,
    ) -> (TopicPartitions, StartOffsets) {
        if !starts.is_empty() && exists {
            self.begin_epoch_after(step, image, self.group.epoch);
        } else if !starts.is_empty() {
            self.put(step, ShareChange::Epoch(Some((NEW_GROUP_EPOCH, 0))));
        }
        self.prepare(step, image, starts)
    }

    /// Marks the topics as being deleted in the group's record, and returns their partitions, whose state the share coordinators
    /// must delete.
    fn delete_offsets(
        &mut self,
        step: &mut GroupStep,
        image: &MetadataImage,
        asked: Option<BTreeSet<Uuid>>,
    ) -> TopicPartitions {
        let known = Arc::clone(&self.group.topics);
        let asked = asked.unwrap_or_else(|| known.names.keys().copied().collect_set());
        let partitions = all_partitions(image, asked.iter().filter(|id| known.has(id)));
        self.change_topics(step, image, |topics| {
            topics.initializing.retain(|id, _| !asked.contains(id));
            topics.initialized.retain(|id, _| !asked.contains(id));
            topics.deleting.retain(|id| !asked.contains(id));
            topics.deleting.extend(partitions.keys());
        });
        partitions
    }

    fn describe(&self, image: &MetadataImage) -> DescribedGroup {
        let members = self.group.members.iter().map(|(id, member)| {
            let topics = member.current.partitions.iter().filter_map(|(topic_id, partitions)| {
                Some(DescribedTopic {
                    topic_id: *topic_id,
                    topic_name: image.topics.by_id(*topic_id)?.name.clone(),
                    partitions: partitions.iter().copied().collect(),
                    ..Default::default()
                })
            });
            Member {
                member_id: id.clone(),
                rack_id: member.profile.rack_id.clone(),
                member_epoch: member.current.epoch,
                client_id: member.profile.client_id.clone(),
                client_host: member.profile.client_host.clone(),
                subscribed_topic_names: member.profile.topics.iter().cloned().collect(),
                assignment: Assignment { topic_partitions: topics.collect(), ..Default::default() },
                ..Default::default()
            }
        });
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: Str::from(self.group.state_name()),
            group_epoch: self.group.epoch,
            assignment_epoch: self.group.assignment_epoch,
            assignor_name: Str::from("simple"),
            members: members.collect(),
            ..Default::default()
        }
    }
}
