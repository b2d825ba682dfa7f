//! Finds topics that a mirror with another name has copied already.
//!
//! A mirror's default name is the cluster id of its source. A restored cluster has a new id, but the topic ids of its original. So
//! its mirror finds no position, and would append every record to the target a second time. It must not begin such a topic.

use std::collections::BTreeMap;

use ottla_client::cluster::Topic;
use ottla_client::copying::walk::offsets;
use ottla_client::{Isolation, OffsetSpec, Result};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};

use crate::context::MirrorContext;
use crate::positions::PositionBook;
use crate::route::CopyRoute;
use crate::state_topic::{POSITIONS, STATE_PREFIX, StateTable, state_topic};

/// Returns the source topics that this mirror has not begun and that another mirror has already copied to the same target topic,
/// each with the reason for refusing it.
pub(crate) async fn find<E: Env>(
    context: &MirrorContext<E>,
    pairs: &[(&Topic, Topic)],
    book: &PositionBook,
) -> Result<BTreeMap<Str, String>> {
    let target = &context.target;
    let mut routes = Vec::new();
    for (source, copy) in pairs.iter().filter(|(source, _)| !source.id.is_zero()) {
        let all = CopyRoute::all(source, copy, usize::MAX);
        if all.iter().all(|route| book.offset(&route.key()).is_none()) {
            routes.extend(all);
        }
    }
    let mut found = BTreeMap::new();
    if routes.is_empty() {
        return Ok(found);
    }
    let own = state_topic(&context.name());
    let cluster = target.metadata(None).await?;
    let others = Vec::from_iter(
        cluster.topics.keys().filter(|name| name.starts_with(STATE_PREFIX) && **name != own),
    );
    if others.is_empty() {
        return Ok(found);
    }
    let copies = Vec::from_iter(routes.iter().map(|route| route.target.clone()));
    let ends = offsets(target, &copies, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    routes.retain(|route| ends.get(&route.target) != Some(&0));
    for state in others {
        if routes.is_empty() {
            break;
        }
        let mut positions = StateTable::new(state, POSITIONS);
        match positions.catch_up(target).await {
            // Skip a state topic that this user may not read, so that the mirrors of other tenants do not stop this one.
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => continue,
            read => read?,
        }
        let Ok(other) = PositionBook::load(&positions.entries) else { continue };
        for route in routes.extract_if(.., |route| other.map(route).last().is_some()) {
            let name = &state[STATE_PREFIX.len()..];
            let reason = format!(
                "the mirror \"{name}\" has copied topic \"{}\" already, so this one would double its records. A source gets \
                 another name when it is restored from a backup. To go on from that position, set ottla.mirror.name or --name \
                 to {name}. To copy everything again, delete topic \"{}\" in the target",
                route.source.topic, route.target.topic
            );
            found.insert(route.source.topic.clone(), reason);
        }
    }
    Ok(found)
}
