//! The final check of a one-off mirror (one that ends when it has caught up). It describes each topic's copy in the target cluster,
//! and checks that the target still has the records of earlier runs. It usually reads only a few records, while `verify` reads all.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use ottla_client::cluster::Topic;
use ottla_client::copying::comparison::{setting_differences, shape_differences};
use ottla_client::copying::description::{
    DescribedSettings, TIERED, TopicDescription, compared_keys,
};
use ottla_client::copying::walk::{RecordWalk, digest_of, first_record, leader, offset, offsets};
use ottla_client::{Client, Isolation, Lane, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::messages::DescribeLogDirsRequest;
use ottla_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsTopic;
use ottla_trees::CollectTree;

use crate::context::MirrorContext;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::offset_map::OffsetMap;
use crate::other_writers::{WriterCheck, copy_again};
use crate::progress::Obstacle;
use crate::report::MirrorVerdict::{self, Differs, Fault};
use crate::report::{MirrorLine, counted};
use crate::restored::is_compacted;
use crate::route::CopyRoute;

pub(crate) type PartitionLogs = BTreeMap<TopicPartition, Range<i64>>;

/// Describes the copies of all topics that the mirror has worked on.
pub(crate) async fn audit<E: Env>(context: &MirrorContext<E>) -> MirrorResult<Vec<MirrorLine>> {
    let mut copied = BTreeMap::<_, Vec<_>>::new();
    for (source, one) in &context.progress.lock().partitions {
        let topic = copied.entry(source.topic.clone()).or_default();
        topic.push((CopyRoute::clone(&one.route), one.copy.map.clone(), one.copy.foreign.clone()));
    }
    let names = Vec::from_iter(copied.keys().cloned());
    let source = context.source.metadata(Some(&names)).await.map_err(Source)?;
    let copy_names = Vec::from_iter(names.iter().map(|name| context.options.target_name(name)));
    let target = context.target.metadata(Some(&copy_names)).await.map_err(Target)?;
    let mut lines = Vec::new();
    let mut add = |verdict, name: &str, detail| {
        lines.push(MirrorLine { verdict, kind: "topic", name: name.to_owned(), detail });
    };
    let mut pairs = Vec::new();
    for ((name, routes), copy_name) in copied.iter().zip(&copy_names) {
        let copy = target.topic(copy_name).filter(|copy| copy.id == routes[0].0.target_id);
        match (source.topic(name), copy) {
            (Some(original), Some(copy)) => pairs.push((original, copy)),
            _ => add(Fault, name, format!("topic \"{name}\" or its copy was deleted meanwhile")),
        }
    }
    let (originals, copies): (Vec<_>, Vec<_>) = pairs.iter().copied().unzip();
    let in_source = logs(&context.source, &originals).await.map_err(Source)?;
    let in_target = logs(&context.target, &copies).await.map_err(Target)?;
    for ((original, copy), sides) in pairs.iter().zip(describe_pairs(context, &pairs).await?) {
        let name = original.name.as_str();
        let mut found = Vec::new();
        let settings = sides.as_ref().map(|(_, copy)| copy.settings.clone()).unwrap_or_default();
        let is_compacted = sides.as_ref().is_ok_and(|(one, _)| one.settings.has_policy("compact"));
        for (route, map, foreign) in &copied[name] {
            let logs = (&in_source, &in_target);
            found.extend(missing_copies(context, (route, map), logs, &settings).await?);
            if let Some(log) = in_target.get(&route.target) {
                let check = WriterCheck {
                    context,
                    route,
                    map,
                    foreign,
                    log,
                    in_source: &in_source,
                    is_compacted,
                };
                found.extend(check.verdicts().await);
            }
        }
        // The mirror has written nothing to the partitions that only the copy has.
        for target in partitions(copy).filter(|one| original.partition(one.partition).is_none()) {
            let Some(log) = in_target.get(&target) else { continue };
            let source = TopicPartition::new(&original.name, target.partition);
            let route = &CopyRoute { source, target, ..copied[name][0].0.clone() };
            let (map, foreign) = &Default::default();
            let check = WriterCheck {
                context,
                route,
                map,
                foreign,
                log,
                in_source: &in_source,
                is_compacted,
            };
            found.extend(check.verdicts().await);
        }
        let has_same_records = found.is_empty();
        match &sides {
            Ok(sides) => found.extend(differences(sides)),
            Err(fault) => {
                found.push((Fault, format!("the settings of \"{name}\" are unknown: {fault}")))
            }
        }
        if has_same_records && found.iter().all(|(verdict, _)| *verdict != Fault) {
            let replicas = sides.map_or(0, |(_, copy)| copy.replicas).max(1);
            let partitions = counted(copy.partitions.len() as u64, "partition");
            let replicas = counted(replicas as u64, "replica");
            add(
                MirrorVerdict::Ok,
                name,
                format!("in {} with {partitions} and {replicas}", copy.name),
            );
        }
        found.into_iter().for_each(|(verdict, detail)| add(verdict, name, detail));
    }
    Ok(lines)
}

/// Describes each topic of the source and its copy.
pub(crate) async fn describe_pairs<E: Env>(
    context: &MirrorContext<E>,
    pairs: &[(&Topic, &Topic)],
) -> MirrorResult<Vec<MirrorResult<(TopicDescription, TopicDescription)>>> {
    let (originals, copies): (Vec<_>, Vec<_>) = pairs.iter().copied().unzip();
    let keys = [compared_keys(), vec![TIERED]].concat();
    let originals = TopicDescription::of_topics(&context.source, &originals, Some(&keys)).await;
    let copies = TopicDescription::of_topics(&context.target, &copies, Some(&keys)).await;
    let sides = originals.map_err(Source)?.into_iter().zip(copies.map_err(Target)?);
    Ok(sides
        .map(|(original, copy)| Ok((original.map_err(Source)?, copy.map_err(Target)?)))
        .collect())
}

fn differences(sides: &(TopicDescription, TopicDescription)) -> Vec<(MirrorVerdict, String)> {
    let settings = setting_differences(&sides.0, &sides.1, &compared_keys().collect_set());
    let mut found = shape_verdicts(&sides.0, &sides.1);
    found.extend(settings.into_iter().map(|one| (Differs, one)));
    found
}

/// Judges the partitions and the replicas of a copy. If a compacted topic has another number of partitions in the target, a key's next
/// value would go to another partition, and its old value would never be removed. So that is a fault.
pub(crate) fn shape_verdicts(
    original: &TopicDescription,
    copy: &TopicDescription,
) -> Vec<(MirrorVerdict, String)> {
    let moves_keys =
        original.settings.has_policy("compact") && copy.partitions != original.partitions;
    // A difference in the number of partitions is always the first in the list.
    let verdict = |at| if moves_keys && at == 0 { Fault } else { Differs };
    shape_differences(original, copy)
        .into_iter()
        .enumerate()
        .map(|(at, one)| (verdict(at), one))
        .collect()
}

/// Returns a message if the target has removed the copy of a record that the source still has.
///
/// A trial run leaves its positions in the target, and the operator may then empty the topic there. The next run would copy only
/// the new records, and end as if all had arrived. A record that the target's own retention has removed is no fault.
pub(crate) async fn missing_copies<E: Env>(
    context: &MirrorContext<E>,
    (route, map): (&CopyRoute, &OffsetMap),
    (in_source, in_target): (&PartitionLogs, &PartitionLogs),
    copy: &DescribedSettings,
) -> MirrorResult<Option<(MirrorVerdict, String)>> {
    let (Some(source), Some(target)) = (in_source.get(&route.source), in_target.get(&route.target))
    else {
        return Ok(None);
    };
    let advice = copy_again(route);
    if let Some(end) = map.last().map(|run| run.target_end()).filter(|end| target.end < *end) {
        let fault = format!(
            "{} in the target ends at offset {}, although the mirror had written up to {end}; {advice}",
            route.target, target.end
        );
        return Ok(Some((Fault, fault)));
    }
    // A restore of the source may bring back records that are older than all copies.
    let first_copied = map.first_source().unwrap_or(source.start);
    if context.options.until_caught_up
        && let Some(offset) = first_needed(&context.source, &route.source, source, first_copied)
            .await
            .map_err(Source)?
    {
        return Ok(Some((
            Fault,
            format!("the target lacks the record at offset {offset} of {}; {advice}", route.source),
        )));
    }
    let limit = |key: &str| {
        let value = copy.values.get(key).and_then(|text| text.parse::<i64>().ok());
        value.filter(|value| *value >= 0 && copy.has_policy("delete"))
    };
    let expired_before = limit("retention.ms").map_or(i64::MIN, |ms| context.env.wall_ms() - ms);
    let removed = map.copied_below(target.start);
    let removed = removed.start.max(source.start)..removed.end.min(source.end);
    let mut originals = RecordWalk::new(&context.source, &route.source, removed.clone());
    let mut expired = 0;
    while let Some(record) = originals.next().await.map_err(Source)? {
        if record.timestamp >= expired_before {
            let is_explained = match limit("retention.bytes") {
                Some(bytes) if !target.is_empty() => {
                    is_near_limit(context, &route.target, target, bytes).await.map_err(Target)?
                }
                _ => false,
            };
            // The proof may read the whole log, so a running mirror makes it only before it reports a new fault.
            let obstacle = Obstacle::Removed(route.source.clone());
            let skips_proof = !context.options.until_caught_up
                && (is_explained || context.progress.lock().has_obstacle(&obstacle));
            let mut rest = record.offset..source.end;
            if !skips_proof && !context.options.until_caught_up {
                // The proof would wait for each open transaction, and delay all other checks.
                let stable = offset(
                    &context.source,
                    &route.source,
                    OffsetSpec::Latest,
                    Isolation::ReadCommitted,
                );
                rest.end = rest.end.min(stable.await.map_err(Source)?).max(removed.end);
            }
            let needed = match skips_proof {
                true => Ok(Some(record.offset)),
                false => first_needed(&context.source, &route.source, &rest, removed.end).await,
            };
            let Some(first) = needed.map_err(Source)? else { break };
            let lack = format!(
                "the target has removed its copies of offsets {} to {} of {}, which the source still has",
                first,
                removed.end - 1,
                route.source
            );
            return Ok(Some(match limit("retention.bytes") {
                Some(bytes) if is_explained => {
                    (Differs, format!("{lack}: it has retention.bytes={bytes}"))
                }
                _ => (Fault, format!("{lack}; {advice}")),
            }));
        }
        expired += 1;
    }
    let detail = format!(
        "the target has removed {} of {} that are older than its retention",
        counted(expired, "record"),
        route.source
    );
    Ok((expired > 0).then_some((Differs, detail)))
}

/// The offset of the first record of a `log` below `end` that a complete copy must have.
///
/// Each replica of a compacted topic is cleaned at its own time. So after a change of leader, the source can have records again that
/// the mirror never saw. They do not count if a later record has their key, or if they are tombstones.
async fn first_needed<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    log: &Range<i64>,
    end: i64,
) -> Result<Option<i64>> {
    let first = first_record(client, of, log.start..end).await?;
    if first.is_none() || !is_compacted(client, of).await? {
        return Ok(first);
    }
    let mut current = BTreeMap::new();
    let mut walk = RecordWalk::new(client, of, log.clone());
    while let Some(record) = walk.next().await? {
        let key = digest_of(&record.key);
        if record.offset < end && record.value.is_some() {
            current.insert(key, record.offset);
        } else {
            current.remove(&key);
        }
        if record.offset >= end && current.is_empty() {
            break;
        }
    }
    Ok(current.into_values().min())
}

/// Whether a log is large enough that `retention.bytes` may have removed records from it. Retention never leaves less than the limit.
/// Half of it is enough here, because the log may change meanwhile.
async fn is_near_limit<E: Env>(
    context: &MirrorContext<E>,
    copy: &TopicPartition,
    log: &Range<i64>,
    limit_bytes: i64,
) -> Result<bool> {
    let target = &context.target;
    let enough = limit_bytes / 2;
    let topic = DescribableLogDirTopic {
        topic: copy.topic.clone(),
        partitions: vec![copy.partition],
        ..Default::default()
    };
    let request = DescribeLogDirsRequest { topics: Some(vec![topic]), ..Default::default() };
    let response =
        target.call(leader(target, copy).await?, Lane::default(), &request, Duration::ZERO).await?;
    let has_enough = |topic: &DescribeLogDirsTopic| {
        topic.partitions.iter().any(|one| one.partition_size >= enough)
    };
    if response.results.iter().any(|dir| dir.topics.iter().any(has_enough)) {
        return Ok(true);
    }
    // The answer lacks the bytes in the tier, and is empty for a user who may not describe the cluster.
    // A running mirror repeats this check, so it reads only a little, and needs no right to do so.
    let is_repeated = !context.options.until_caught_up;
    let enough = if is_repeated { enough.min(REPEATED_READ_BYTES) } else { enough };
    let mut walk = RecordWalk::new(target, copy, log.clone());
    while (walk.fetched_bytes as i64) < enough {
        match walk.next().await {
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(error) if is_repeated && !error.is_retriable() => return Ok(true),
            Err(error) => return Err(error),
        }
    }
    Ok(walk.fetched_bytes as i64 >= enough)
}

/// The offsets that each partition has, from its log start offset to its high watermark.
pub(crate) async fn logs<E: Env>(client: &Client<E>, topics: &[&Topic]) -> Result<PartitionLogs> {
    let all = Vec::from_iter(topics.iter().flat_map(|topic| partitions(topic)));
    let find = |spec| offsets(client, &all, spec, Isolation::ReadUncommitted);
    // The lookup returns only when it has found every offset.
    let starts = find(OffsetSpec::Earliest).await?;
    let ends = find(OffsetSpec::Latest).await?;
    Ok(starts.into_iter().zip(ends).map(|((at, start), (_, end))| (at, start..end)).collect_map())
}

pub(crate) fn partitions(topic: &Topic) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|one| TopicPartition::new(&topic.name, one.index))
}

const REPEATED_READ_BYTES: i64 = 4 << 20;
