//! Sets the start offsets of a worker's share group, and checks whether the group has processed all records.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{Admin, Isolation, TopicPartition};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::CollectTree;

use super::super::position::{self, Position};
use super::super::{CommandResult, Failure, consume};
use super::setup::WorkerSettings;
use crate::output::{self, escape_control};

/// Gives the group a start offset in each partition where it has none, because Kafka's default would skip the records that are
/// already in the topic. Returns whether partitions that the broker initializes later should begin at their first record.
pub(super) async fn set_missing(
    admin: &Admin<OsEnv>,
    (group, topic): (&Str, &Str),
    from: Option<Position>,
    settings: Option<&WorkerSettings>,
) -> CommandResult<bool> {
    let missing = without_start(admin, group, topic).await?;
    if missing.is_empty() {
        return Ok(true);
    }
    // The requested start position applies only if the group is new to this topic. A partition that was added later has no old
    // records to skip.
    let is_new = missing.len() == partitions(admin, topic).await?.len();
    let from = from.filter(|_| is_new);
    match settings {
        _ if from.is_some() => {}
        None => {
            output::eprint_line(&format!(
                "warning: this worker may not read the settings of group {}, so the broker chooses its start in {topic}: \
                 the group's share.auto.offset.reset, or else the beginning in Ottla and the end in Apache Kafka",
                escape_control(group)
            ));
            return Ok(true);
        }
        Some(settings) if super::setting(&settings.own, "share.auto.offset.reset").is_some() => {
            return Ok(true);
        }
        Some(_) => {}
    }
    let from = from.unwrap_or(Position::Beginning);
    let now_ms = admin.client().env().wall_ms();
    let mut starts =
        position::find(admin, &missing, from, Isolation::ReadUncommitted, now_ms).await?;
    from.refuse_beyond(&starts, "`ottla queue reset --topic TOPIC:PARTITION`")?;
    // Finding the offsets may have waited for leaders. Check again, so that the progress that another worker has made in the
    // meantime is not overwritten.
    let missing = without_start(admin, group, topic).await?.collect_set();
    starts.retain(|one, _| missing.contains(one));
    if starts.is_empty() {
        return Ok(true);
    }
    match admin.set_share_group_offsets(group, &starts).await {
        Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) => {
            // Usually the cause is that another worker started at the same moment and has already set the start offsets.
            if without_start(admin, group, topic).await?.is_empty() {
                return Ok(true);
            }
            let default = if from == Position::Beginning {
                ", and without that setting Ottla begins at the first record"
            } else {
                ""
            };
            output::eprint_line(&format!(
                "warning: group {} has members, so it begins in {topic} where its share.auto.offset.reset says{default}",
                escape_control(group)
            ));
            Ok(from == Position::Beginning)
        }
        set => Ok(set.map(|()| true)?),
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

/// Fails if the topic with this id has been deleted. It asks twice, because a lagging broker may not know a new topic yet.
pub(super) async fn require_topic(
    admin: &Admin<OsEnv>,
    topic: &Str,
    id: Uuid,
) -> CommandResult<()> {
    let client = admin.client();
    let is_gone = async || {
        let cluster = client.metadata(Some(std::slice::from_ref(topic))).await?;
        CommandResult::Ok(cluster.topics.get(topic).is_none_or(|one| match one.error_code {
            0 => one.id != id,
            code => code == ErrorCode::UnknownTopicOrPartition.code(),
        }))
    };
    if is_gone().await? {
        client.env().sleep(Duration::from_secs(1)).await;
        if is_gone().await? {
            let text = format!(
                "topic {} was deleted, with all jobs that were not finished",
                escape_control(topic)
            );
            return Err(Failure::NotFound(text));
        }
    }
    Ok(())
}

pub(super) async fn partitions(
    admin: &Admin<OsEnv>,
    topic: &Str,
) -> CommandResult<Vec<TopicPartition>> {
    let topics = std::slice::from_ref(topic);
    admin.client().topics(topics, false).await?;
    consume::partitions(admin.client(), topics, &[])
}
