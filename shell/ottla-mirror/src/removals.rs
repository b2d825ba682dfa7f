//! Checks regularly that the target of a running mirror still has the copied records. A standby cluster whose topic was emptied
//! must not look healthy.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_client::copying::description::{TOPICS, compared_keys, describe};
use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use crate::audit::{logs, missing_copies};
use crate::context::{MirrorContext, pause_after};
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::progress::Obstacle;
use crate::report::MirrorVerdict;

/// For each source partition and the ids of its two topics, the offset below which retention explains the removed copies. Without
/// it each check would read those records again.
type ExplainedOffsets = BTreeMap<(TopicPartition, Uuid, Uuid), i64>;

pub(crate) async fn watch<E: Env>(context: &MirrorContext<E>) -> Infallible {
    // A one-off mirror makes this check at its end.
    if context.options.until_caught_up {
        std::future::pending::<!>().await;
    }
    let mut explained = ExplainedOffsets::new();
    let mut took = Duration::ZERO;
    loop {
        context.env.sleep(pause_after(CHECK_EVERY, took)).await;
        let began = context.now();
        // The copy session reports a cluster that does not answer.
        if let Err(error) = check(context, &mut explained).await {
            tracing::debug!(%error, "the mirror cannot check its copies");
        }
        took = context.now().since(began);
    }
}

async fn check<E: Env>(
    context: &MirrorContext<E>,
    explained: &mut ExplainedOffsets,
) -> MirrorResult {
    let mut copied = Vec::from_iter(
        context
            .progress
            .lock()
            .partitions
            .values()
            .map(|one| (Arc::clone(&one.route), one.copy.map.clone())),
    );
    let names = copied.iter().map(|(route, _)| route.target.topic.clone()).collect_set();
    let names = Vec::from_iter(names);
    let target = context.target.metadata(Some(&names)).await.map_err(Target)?;
    let copies = Vec::from_iter(names.iter().filter_map(|name| target.topic(name)));
    let in_target = logs(&context.target, &copies).await.map_err(Target)?;
    copied.retain(|(route, map)| {
        target.topic(&route.target.topic).is_some_and(|copy| copy.id == route.target_id)
            && in_target
                .get(&route.target)
                .is_some_and(|log| !map.copied_below(log.start).is_empty())
    });
    let mut faults = BTreeMap::new();
    let mut next = ExplainedOffsets::new();
    if !copied.is_empty() {
        let names = Vec::from_iter(
            copied.iter().map(|(route, _)| route.source.topic.clone()).collect_set(),
        );
        let source = context.source.metadata(Some(&names)).await.map_err(Source)?;
        let originals = Vec::from_iter(names.iter().filter_map(|name| source.topic(name)));
        let mut in_source = logs(&context.source, &originals).await.map_err(Source)?;
        copied.retain(|(route, _)| {
            source.topic(&route.source.topic).is_some_and(|one| one.id == route.source_id)
        });
        for (route, map) in &copied {
            let key = (route.source.clone(), route.source_id, route.target_id);
            let Some(log) = in_source.get_mut(&route.source) else { continue };
            log.start = log.start.max(explained.get(&key).copied().unwrap_or(0));
            let mut explained_to = log.start;
            let removed_to = map.copied_below(in_target[&route.target].start).end;
            if explained_to < removed_to {
                let name = std::slice::from_ref(&route.target.topic);
                let described =
                    describe(&context.target, TOPICS, name, Some(&compared_keys())).await;
                let settings = described
                    .and_then(|mut all| all.pop().transpose())
                    .map_err(Target)?
                    .unwrap_or_default();
                match missing_copies(context, (route, map), (&in_source, &in_target), &settings)
                    .await?
                {
                    Some((MirrorVerdict::Fault, reason)) => {
                        drop(faults.insert(route.source.clone(), reason))
                    }
                    _ => explained_to = removed_to,
                }
            }
            next.insert(key, explained_to);
        }
    }
    *explained = next;
    let mut progress = context.progress.lock();
    progress.keep_obstacles(
        |one| !matches!(one, Obstacle::Removed(source) if !faults.contains_key(source)),
    );
    for (source, reason) in faults {
        progress.block(Obstacle::Removed(source), reason, context.now());
    }
    Ok(())
}

const CHECK_EVERY: Duration = Duration::from_secs(15);
