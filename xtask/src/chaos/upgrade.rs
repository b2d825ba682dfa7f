//! Upgrades the nodes of an earlier release one by one while clients read and write.

use std::path::Path;

use crate::cluster::TestCluster;
use crate::cluster::node::Software;
use crate::torture::drivers::{Drivers, PROGRESS_LIMIT};
use crate::torture::report::TortureReport;

/// Makes every Ottla node run this binary from its next start on.
pub(super) fn install(cluster: &mut TestCluster, binary: &Path) {
    for node in cluster.nodes.iter_mut().filter(|node| node.is_ottla()) {
        node.node_spec.software = Software::Ottla { binary: binary.to_path_buf() };
    }
}

/// Restarts each node with the new binary, after all replicas are in sync again.
pub(super) fn node_by_node(
    cluster: &mut TestCluster,
    binary: &Path,
    drivers: &mut Drivers,
    report: &mut TortureReport,
) -> Result<(), String> {
    install(cluster, binary);
    for id in 1..=cluster.len() {
        cluster.await_in_sync(PROGRESS_LIMIT)?;
        cluster.node(id).stop()?;
        cluster.spawn(id)?;
        cluster.await_brokers(PROGRESS_LIMIT)?;
        drivers.await_acks(|| cluster.check())?;
        drivers.check()?;
        report.count_disturbance("upgrade");
        println!("node {id} was upgraded, and writes are acknowledged");
    }
    cluster.await_in_sync(PROGRESS_LIMIT)?;
    Ok(())
}
