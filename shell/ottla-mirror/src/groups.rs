//! Gives groups in the target the translated offsets that they have in the source.
//!
//! It leaves a group alone while that has members in the target. It moves an offset back only if the mirror had set it,
//! and the group has gone back in the source.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use ottla_client::offsets::Committed;
use ottla_client::{Admin, CoordinatorKind, Error, Lane, Result, Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::{ErrorCode, Str};

use crate::context::MirrorContext;
use crate::progress::Obstacle;

/// The offset in the source and its translation, by partition of the target. There is none before the first copy.
type Translations = BTreeMap<TopicPartition, (i64, Option<i64>)>;

pub(crate) async fn watch<E: Env>(context: &MirrorContext<E>) -> Infallible {
    let mut settled = BTreeMap::new();
    for round in 0_u64.. {
        context.env.sleep(GROUPS_EVERY).await;
        // The target may have lost or expired offsets that have not changed in the source.
        if round % ROUNDS_REMEMBERED == 0 {
            settled.clear();
        }
        let is_target_up = context.progress.lock().totals.is_target_up;
        if is_target_up && let Err(error) = translate_all(context, &mut settled).await {
            tracing::warn!(
                "the mirror cannot translate the offsets of groups, and tries again: {error}"
            );
        }
    }
    std::future::pending().await
}

/// `settled` has the translations that need no further request to the target.
pub(crate) async fn translate_all<E: Env>(
    context: &MirrorContext<E>,
    settled: &mut BTreeMap<Str, Translations>,
) -> Result<()> {
    if context.options.groups.is_empty() {
        return Ok(());
    }
    let listed = Admin::new(context.source.clone()).list_groups().await?;
    let chosen = listed
        .into_iter()
        .filter(|one| one.kind != "share" && context.options.groups.has(&one.group));
    let groups: Vec<Str> = chosen.map(|one| one.group.detach()).collect();
    let exists =
        |obstacle: &Obstacle| !matches!(obstacle, Obstacle::Group(name) if !groups.contains(name));
    context.progress.lock().keep_obstacles(exists);
    for group in groups {
        let obstacle = Obstacle::Group(group.clone());
        match translate(context, &group, settled.entry(group.clone()).or_default()).await {
            Err(error) if error.is_retriable() => return Err(error),
            Err(error) if error.code() != Some(ErrorCode::UnknownMemberId) => {
                context.progress.lock().block(obstacle, error.to_string(), context.now());
            }
            // UNKNOWN_MEMBER_ID means that the group has members in the target.
            _ => context.progress.lock().unblock(&obstacle),
        }
    }
    Ok(())
}

async fn translate<E: Env>(
    context: &MirrorContext<E>,
    group: &Str,
    settled: &mut Translations,
) -> Result<()> {
    let in_source = Admin::new(context.source.clone()).group_offsets(group).await?;
    let mut wanted = Translations::new();
    for (partition, Committed { offset, .. }) in in_source {
        if let Some(copy) = context.progress.lock().partitions.get(&partition) {
            wanted.insert(copy.route.target.clone(), (offset, copy.map.translate(offset)));
        }
    }
    if wanted == *settled {
        return Ok(());
    }
    let in_target = Admin::new(context.target.clone()).group_offsets(group).await?;
    let mut topics = BTreeMap::<Str, Vec<OffsetCommitRequestPartition>>::new();
    for (partition, (source, translated)) in &wanted {
        if is_due(in_target.get(partition), *source, *translated) {
            topics.entry(partition.topic.clone()).or_default().push(OffsetCommitRequestPartition {
                partition_index: partition.partition,
                // Without an offset, a consumer would begin at the end, and miss the first records.
                committed_offset: translated.unwrap_or(0),
                committed_metadata: Some(format!("{MARK}{source}").into()),
                ..Default::default()
            });
        }
    }
    if !topics.is_empty() {
        commit(context, group, topics).await?;
    }
    *settled = wanted;
    Ok(())
}

fn is_due(existing: Option<&Committed>, source: i64, translated: Option<i64>) -> bool {
    let Some(existing) = existing else { return true };
    let Some(translated) = translated else { return false };
    let earlier = existing.metadata.strip_prefix(MARK).and_then(|text| text.parse::<i64>().ok());
    translated > existing.offset || earlier.is_some_and(|earlier| source < earlier)
}

async fn commit<E: Env>(
    context: &MirrorContext<E>,
    group: &Str,
    topics: BTreeMap<Str, Vec<OffsetCommitRequestPartition>>,
) -> Result<()> {
    let topic =
        |(name, partitions)| OffsetCommitRequestTopic { name, partitions, ..Default::default() };
    let topics = topics.into_iter().map(topic).collect();
    let request = OffsetCommitRequest { group_id: group.clone(), topics, ..Default::default() };
    let coordinator =
        Target::Broker(context.target.coordinator(CoordinatorKind::Group, group).await?);
    let response =
        context.target.call(coordinator, Lane::default(), &request, Duration::ZERO).await?;
    let doing = || format!("set the offsets of group \"{group}\" in the target");
    let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
    answers.try_for_each(|answer| Error::check(answer.error_code, doing, None))
}

/// The metadata of a translated offset. The offset in the source follows.
const MARK: &str = "ottla-mirror:";
const GROUPS_EVERY: Duration = Duration::from_secs(5);
const ROUNDS_REMEMBERED: u64 = 120;
