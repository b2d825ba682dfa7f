//! Tracks how far each node has applied the committed metadata, as it last reported. A client may get a response from one node and
//! send its next request to another, so responses wait until the nodes have applied the change.

use std::collections::BTreeMap;

use tokio::sync::watch;

/// By node id: the node has applied all records below this offset.
#[derive(Debug)]
pub(super) struct AppliedByNode {
    applied: watch::Sender<BTreeMap<i32, i64>>,
}

/// The maximum number of nodes to remember. It is far above the size of any cluster, and keeps clients with invented node ids from
/// filling the memory.
const NODES_MAX: usize = 100_000;

impl AppliedByNode {
    pub(super) fn new() -> Self {
        Self { applied: watch::Sender::new(BTreeMap::new()) }
    }

    /// Stores a node's latest report. It may be lower than the one before, after a restart.
    pub(super) fn note(&self, node: i32, offset: i64) {
        self.applied.send_if_modified(|applied| {
            if applied.len() >= NODES_MAX && !applied.contains_key(&node) {
                return false;
            }
            applied.insert(node, offset) != Some(offset)
        });
    }

    /// Completes once all `nodes` have applied everything below `offset`.
    pub(super) async fn reached(&self, nodes: &[i32], offset: i64) {
        let has = |applied: &BTreeMap<i32, i64>, node: &i32| {
            applied.get(node).is_some_and(|reached| *reached >= offset)
        };
        let mut applied = self.applied.subscribe();
        // It cannot fail: `self` owns the sender.
        let _ = applied.wait_for(|applied| nodes.iter().all(|node| has(applied, node))).await;
    }
}
