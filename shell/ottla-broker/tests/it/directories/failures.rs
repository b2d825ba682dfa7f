//! Tests that the controller stops relying on a replica whose disk has failed.

use super::*;

/// Goal: the controller learns that a replica is offline, although the replica was about to move off the disk that has failed.
/// Method: the node's report of the new directory arrives only after that failure.
#[test]
fn a_move_whose_old_disk_fails_takes_the_replica_offline() {
    let sim = Sim::new(61);
    sim.block_on(async {
        let cluster = Cluster::start_in(&sim, "/a,/b").await;
        cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
        cluster.produce("one").await;
        cluster.partition(|now| now.isr_nodes.len() == NODES).await;
        let moving = (cluster.leader().await + 1) % NODES;
        let others: Vec<String> = (0..NODES).filter(|at| *at != moving).map(name).collect();
        others.iter().for_each(|other| sim.cut(&name(moving), other));
        assert_eq!(alter(&cluster, moving, "/a", TOPIC).await, ErrorCode::None);
        sim.sleep(Duration::from_secs(1)).await;
        assert_eq!(place(&cluster, moving).await, (BUSY.to_owned(), Some(0)));
        sim.disk(&name(moving)).lose_folder(Path::new(BUSY));
        while directories(&cluster, moving).await.results.iter().all(|dir| dir.error_code == 0) {
            sim.sleep(Duration::from_millis(100)).await;
        }
        others.iter().for_each(|other| sim.heal(&name(moving), other));
        let id = i32::try_from(moving + 1).unwrap();
        sim.sleep(Duration::from_secs(30)).await;
        let found = cluster.partition(|_| true).await;
        assert_eq!((found.offline_replicas, found.isr_nodes.contains(&id)), (vec![id], false));
    });
}

/// Goal: another replica becomes leader, although the metadata version is too old for the controller to handle failed
/// directories.
#[test]
fn a_broker_that_cannot_report_a_failed_disk_ends() {
    let sim = Sim::new(62);
    sim.block_on(async {
        let cluster =
            Cluster::start_with(&sim, "/a,/b", &[("ottla.metadata.version", "3.6-IV2")]).await;
        cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
        cluster.produce("one").await;
        let failed = (cluster.leader().await + 1) % NODES;
        sim.disk(&name(failed)).lose_folder(Path::new(BUSY));
        cluster.produce("two").await;
        assert!(cluster.machines[failed].env().is_node_failed());
    });
}
