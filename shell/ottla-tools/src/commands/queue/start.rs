//! Sets the first offsets of a worker's group, and checks whether the group has finished.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{Admin, Isolation, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use super::super::position::{self, Position};
use super::super::{CommandResult, consume};
use crate::output::{self, shown};

/// Gives the group a start offset in each partition where it has none. Kafka's default would skip the records that wait
/// already.
pub(super) async fn set_missing(
    admin: &Admin<OsEnv>,
    (group, topic): (&Str, &Str),
    from: Option<Position>,
) -> CommandResult<()> {
    let missing = without_start(admin, group, topic).await?;
    if missing.is_empty() {
        return Ok(());
    }
    // A partition that was added since the group began has no old records to skip.
    let is_new = missing.len() == partitions(admin, topic).await?.len();
    let from = from.filter(|_| is_new);
    if from.is_none() {
        let settings = match super::own_settings(admin, group).await {
            Err(failure) if failure.is(ErrorCode::GroupAuthorizationFailed) => Vec::new(),
            settings => settings?,
        };
        if super::setting(&settings, "share.auto.offset.reset").is_some() {
            return Ok(());
        }
    }
    let (from, now_ms) = (from.unwrap_or(Position::Beginning), admin.client().env().wall_ms());
    let mut starts =
        position::find(admin, &missing, from, Isolation::ReadUncommitted, now_ms).await?;
    // The search waits for leaders. Another worker may have come and gone meanwhile, and its progress must stay.
    let missing = BTreeSet::from_iter(without_start(admin, group, topic).await?);
    starts.retain(|one, _| missing.contains(one));
    if starts.is_empty() {
        return Ok(());
    }
    match admin.set_share_group_offsets(group, &starts).await {
        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {
            // Usually another worker has started at the same moment, and has set them.
            if !without_start(admin, group, topic).await?.is_empty() {
                output::complain(&format!(
                    "warning: group {} has members, so it begins in {topic} where its share.auto.offset.reset says",
                    shown(group)
                ));
            }
            Ok(())
        }
        set => Ok(set?),
    }
}

async fn without_start(
    admin: &Admin<OsEnv>,
    group: &Str,
    topic: &Str,
) -> CommandResult<Vec<TopicPartition>> {
    let mut partitions = partitions(admin, topic).await?;
    let offsets = admin.share_group_offsets(group).await?;
    partitions.retain(|one| offsets.get(one).is_none_or(|offset| offset.start.is_none()));
    Ok(partitions)
}

/// Whether no record of the topic waits for this group or is held by one of its members.
pub(super) async fn is_finished(
    admin: &Admin<OsEnv>,
    group: &Str,
    topic: &Str,
) -> CommandResult<bool> {
    let offsets = admin.share_group_offsets(group).await?;
    let mut doubtful = BTreeMap::new();
    for one in partitions(admin, topic).await? {
        match offsets.get(&one).map(|offset| (offset.lag, offset.start)) {
            Some((Some(0), _)) => {}
            Some((None, start)) => drop(doubtful.insert(one, start.unwrap_or(0))),
            _ => return Ok(false),
        }
    }
    let asked = Vec::from_iter(doubtful.keys().cloned());
    let ends = position::find(admin, &asked, Position::End, Isolation::ReadUncommitted, 0).await?;
    Ok(doubtful.iter().all(|(one, start)| *start >= ends[one]))
}

async fn partitions(admin: &Admin<OsEnv>, topic: &Str) -> CommandResult<Vec<TopicPartition>> {
    let topics = std::slice::from_ref(topic);
    admin.client().topics(topics, false).await?;
    consume::partitions(admin.client(), topics, &[])
}
