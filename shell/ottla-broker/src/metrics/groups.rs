//! Metrics of the groups that this node coordinates.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::Env;

use super::catalogue as m;
use super::page::MetricsPage;
use crate::node::Node;

/// Time limit for reading the groups. A shard stays locked while it waits for space in the log, and that must not block the other
/// metrics just when they matter most.
const WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) async fn write<E: Env>(node: &Node<E>, page: &mut MetricsPage<'_>) {
    let mut states = Vec::new();
    let mut offsets = 0;
    let counting = async {
        for live in node.coordinators.groups.live_shards() {
            let counted = live.inspect(|shard, soft| {
                states.extend(shard.groups(soft).into_iter().map(|group| group.group_state));
                let groups = shard.hard().offsets().committed().iter();
                groups.flat_map(|(_, topics)| topics.values()).map(BTreeMap::len).sum::<usize>()
            });
            offsets += counted.await;
        }
    };
    if node.env.timeout(WAIT_MAX, counting).await.is_err() {
        return;
    }
    let count =
        |names: &[&str]| states.iter().filter(|state| names.contains(&state.as_str())).count();
    page.single(m::GROUPS, states.len());
    page.single(m::STABLE_GROUPS, count(&["Stable"]));
    page.single(m::PREPARING_GROUPS, count(&["PreparingRebalance", "Assigning"]));
    page.single(m::COMPLETING_GROUPS, count(&["CompletingRebalance", "Reconciling"]));
    page.single(m::EMPTY_GROUPS, count(&["Empty"]));
    page.single(m::DEAD_GROUPS, count(&["Dead"]));
    page.single(m::OFFSETS, offsets);
}
