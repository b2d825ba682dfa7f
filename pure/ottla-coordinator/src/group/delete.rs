//! DeleteGroups: deletes groups without members, and all of their offsets.

use std::collections::BTreeMap;

use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::{ErrorCode, Str};

use crate::group::classic::GroupState;
use crate::group::consumer::GroupDraft;
use crate::group::hard::{Hard, StoredGroup};
use crate::group::offsets;
use crate::group::records;
use crate::group::share;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::group::streams;

pub(crate) fn delete(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    group_ids: &[Str],
) -> Vec<DeletableGroupResult> {
    // The records may be split across batches. If only some of them are written, the group just has fewer offsets, and the client
    // can delete it again.
    step.decision.separable = true;
    // A group that is named many times gets its tombstones once.
    let mut outcomes = BTreeMap::new();
    let delete_one = |group_id: &Str| {
        let outcome = outcomes.entry(group_id.clone());
        let (error, message) =
            match *outcome.or_insert_with(|| delete_one(groups, hard, step, group_id)) {
                Ok(()) => (ErrorCode::None, None),
                Err(error @ ErrorCode::GroupIdNotFound) => {
                    (error, Some(Str::from(format!("Group {group_id} not found."))))
                }
                Err(error) => (error, Some(Str::from("The group is not empty."))),
            };
        DeletableGroupResult {
            group_id: group_id.clone(),
            error_code: error.code(),
            error_message: message,
            ..Default::default()
        }
    };
    group_ids.iter().map(delete_one).collect()
}

fn delete_one(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    group_id: &Str,
) -> Result<(), ErrorCode> {
    match hard.groups().get(group_id) {
        Some(StoredGroup::Streams(group)) if !group.is_empty() => Err(ErrorCode::NonEmptyGroup),
        Some(StoredGroup::Streams(group)) => {
            offsets::delete::delete_all(hard, step, group_id);
            streams::delete(groups, step, group_id, group);
            Ok(())
        }
        Some(StoredGroup::Classic(_)) | None => delete_classic(groups, hard, step, group_id),
        Some(StoredGroup::Share(_)) => share::delete(groups, hard, step, group_id),
        Some(StoredGroup::Consumer(group)) if !group.is_empty() => Err(ErrorCode::NonEmptyGroup),
        Some(StoredGroup::Consumer(group)) => {
            offsets::delete::delete_all(hard, step, group_id);
            GroupDraft::delete(groups, step, group_id, group);
            Ok(())
        }
    }
}

fn delete_classic(
    groups: &mut LiveGroups,
    hard: &Hard,
    step: &mut GroupStep,
    group_id: &Str,
) -> Result<(), ErrorCode> {
    let group = groups.get_or_load(hard, group_id).ok_or(ErrorCode::GroupIdNotFound)?;
    if group.state() != GroupState::Empty {
        return Err(ErrorCode::NonEmptyGroup);
    }
    // Pending members are removed with the group.
    groups.forget_idle(group_id);
    groups.save(group_id);
    if let Some(mut group) = groups.live.remove(group_id) {
        group.fail_all(step, ErrorCode::UnknownMemberId);
    }
    offsets::delete::delete_all(hard, step, group_id);
    step.append(records::group_tombstone(group_id));
    Ok(())
}
