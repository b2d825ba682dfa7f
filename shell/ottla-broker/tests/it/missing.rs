//! Replicas whose files an operator has removed.

use std::path::Path;
use std::time::Duration;

use ottla_env::Disk;
use ottla_env::sim::Sim;

use crate::replication::{Cluster, NODES, name, values};

const RECORDS: i64 = 4;

/// Three replicas with one record in each segment.
async fn filled(sim: &Sim) -> Cluster<'_> {
    let cluster = Cluster::start(sim).await;
    cluster.create_topic(3, &[("segment.bytes", "1048576")]).await;
    for offset in 0..RECORDS {
        cluster.produce(&offset.to_string().repeat(600_000)).await;
    }
    cluster
}

/// Stops a node in order, removes segments, and starts it.
async fn remove(sim: &Sim, cluster: &mut Cluster<'_>, at: usize, base_offsets: &[i64]) {
    cluster.set_aside(at).shutdown().await;
    cluster.cut_power(at);
    for base_offset in base_offsets {
        let path = format!("/data/t-0/{base_offset:020}.log");
        sim.disk(&name(at)).remove_file(Path::new(&path)).unwrap();
    }
    cluster.restart(at).await;
}

/// Waits until a node has no loss on record.
async fn until_whole(sim: &Sim, cluster: &Cluster<'_>, at: usize) {
    let deadline = sim.now() + Duration::from_secs(60);
    while sim.disk(&name(at)).try_exists(Path::new("/data/ottla.losses")).unwrap() {
        assert!(sim.now() < deadline, "the loss does not end");
        sim.sleep(Duration::from_millis(200)).await;
    }
    cluster.partition(|now| now.isr_nodes.len() == NODES).await;
}

/// Goal: a follower fetches all that it lacks, also before and between the segments that it still has.
#[test]
fn a_follower_fetches_missing_segments_anew() {
    for removed in [&[0][..], &[1], &[3], &[0, 1, 2, 3]] {
        let sim = Sim::new(41);
        sim.block_on(async {
            let mut cluster = filled(&sim).await;
            let at = (cluster.leader().await + 1) % NODES;
            remove(&sim, &mut cluster, at, removed).await;
            until_whole(&sim, &cluster, at).await;
            cluster.reassign(&[at]).await;
            cluster.partition(|now| now.replica_nodes.len() == 1).await;
            for offset in 0..RECORDS {
                let found = values(cluster.fetch(at, offset).await.records.unwrap_or_default());
                let first = found.first().map(|value| value[..1].to_owned());
                assert_eq!(first, Some(offset.to_string()), "without {removed:?}");
            }
        });
    }
}
