//! Tests an operator's mistakes and repairs between two starts of a broker: other disks, backups, and old metadata.

use std::path::Path;
use std::time::Duration;

use ottla_env::sim::{Sim, SimDisk};
use ottla_env::{Disk, Env, FileKind};
use ottla_protocol::Str;
use ottla_protocol::messages::DeleteTopicsRequest;
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches, records};

use crate::metadata::set;

mod site;

use site::{Site, TOPIC};

/// Frequent snapshots of the metadata.
const SNAPSHOTS: (&str, &str) = ("metadata.log.max.record.bytes.between.snapshots", "10000");

fn copy(disk: &SimDisk, from: &Path, to: &Path) {
    disk.create_dir_all(to).unwrap();
    for entry in disk.read_dir(from).unwrap() {
        let from = from.join(&entry.name);
        let to = to.join(&entry.name);
        match entry.kind {
            FileKind::Dir => copy(disk, &from, &to),
            _ => disk.replace_file(&to, &disk.read_file(&from, u64::MAX).unwrap()).unwrap(),
        }
    }
}

async fn delete_topic(site: &Site<'_>) {
    let topic_names = vec![Str::from(TOPIC)];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 5000, ..Default::default() };
    assert_eq!(site.client(1).await.call(5, &request).await.responses[0].error_code, 0);
}

/// Goal: a broker does not act on a metadata snapshot, which may be older than its logs. Method: the last snapshot has an
/// earlier topic of the same name, and the broker must fetch that snapshot.
#[test]
fn an_old_snapshot_removes_no_log() {
    let sim = Sim::new(1);
    sim.block_on(async {
        let mut site = Site::start(&sim, 2, &[SNAPSHOTS, ("metadata.log.dir", "/meta")]).await;
        site.create(TOPIC, &[2], &[]).await;
        site.fill_snapshots(2).await;
        delete_topic(&site).await;
        site.create(TOPIC, &[2], &[]).await;
        site.produce("paid").await;
        site.stop(2).await;
        site.disk(2).remove_dir_all(Path::new("/meta")).unwrap();
        site.restart(2, &[]).await.unwrap();
        assert_eq!(site.values().await, ["paid"]);
        assert_eq!(site.findings(2).await, [""; 0]);
    });
}

/// Goal: a replaced disk catches up, although the last snapshot names its broker as the leader.
#[test]
fn an_empty_log_gets_no_epoch_from_an_old_snapshot() {
    let sim = Sim::new(2);
    sim.block_on(async {
        let mut site = Site::start(&sim, 3, &[SNAPSHOTS]).await;
        site.create(TOPIC, &[3, 2], &[]).await;
        site.produce("old").await;
        site.stop(3).await;
        site.restart(3, &[]).await.unwrap();
        site.until(|partition| partition.isr_nodes.len() == 2).await;
        site.produce("new").await;
        site.fill_snapshots(2).await;
        site.stop(2).await;
        site.disk(2).remove_dir_all(Path::new("/data")).unwrap();
        site.restart(2, &[]).await.unwrap();
        site.until(|partition| partition.isr_nodes.len() == 2).await;
        site.stop(3).await;
        assert_eq!(site.values().await, ["old", "new"]);
    });
}

/// Goal: a broker deletes the log of a topic that was deleted while it was down. It learns of the deletion from the committed
/// record, or from a snapshot that provably continues the broker's own metadata.
#[test]
fn the_log_of_a_deleted_topic_is_removed_also_after_snapshots() {
    for snapshots in [0, 3] {
        let sim = Sim::new(3);
        sim.block_on(async {
            let mut site = Site::start(&sim, 2, &[SNAPSHOTS]).await;
            site.create(TOPIC, &[2], &[]).await;
            site.produce("old").await;
            site.stop(2).await;
            delete_topic(&site).await;
            site.fill_snapshots(snapshots).await;
            site.create(TOPIC, &[2, 1], &[]).await;
            site.restart(2, &[]).await.unwrap();
            site.produce("new").await;
            assert_eq!(site.values().await, ["new"]);
            sim.sleep(Duration::from_secs(1)).await;
            assert_eq!(site.findings(2).await, [""; 0]);
        });
    }
}

/// Goal: a broker does not create an empty log for the only replica of a partition while its disk is not mounted, unless the
/// operator declares the disk lost.
#[test]
fn a_broker_without_its_disk_makes_no_empty_log() {
    let sim = Sim::new(4);
    sim.block_on(async {
        let mut site = Site::start(&sim, 2, &[]).await;
        site.create(TOPIC, &[2], &[]).await;
        site.produce("old").await;
        site.stop(2).await;
        site.restart(2, &[("log.dirs", "/mount-point")]).await.unwrap();
        sim.sleep(Duration::from_secs(60)).await;
        assert_eq!(site.until(|_| true).await.leader_id, -1);
        let findings = site.findings(2).await;
        assert!(matches!(&findings[..], [one] if one.starts_with("t-0 (in ")), "{findings:?}");
        site.stop(2).await;
        site.restart(2, &[]).await.unwrap();
        assert_eq!(site.values().await, ["old"]);

        site.stop(2).await;
        site.restart(2, &[("log.dirs", "/new"), ("ottla.log.dirs.lost", "*")]).await.unwrap();
        site.produce("new").await;
        assert_eq!(site.values().await, ["new"]);
    });
}

/// Goal: a broker that was restored from a backup does not lead while intact replicas are down, even if it was the last to
/// stop. The backup may have been taken while the broker ran or not.
#[test]
fn a_restored_broker_does_not_lead() {
    for is_hot in [false, true] {
        let sim = Sim::new(5);
        sim.block_on(async {
            let mut site = Site::start(&sim, 4, &[]).await;
            site.create(TOPIC, &[4, 3, 2], &[("min.insync.replicas", "2")]).await;
            site.produce("old").await;
            if !is_hot {
                site.stop(4).await;
            }
            copy(&site.disk(4), Path::new("/data"), Path::new("/backup"));
            if !is_hot {
                site.restart(4, &[]).await.unwrap();
            }
            site.until(|partition| partition.isr_nodes.len() == 3).await;
            site.produce("new").await;
            for id in [2, 3, 4] {
                site.stop(id).await;
            }
            site.restart(4, &[("log.dirs", "/backup")]).await.unwrap();
            sim.sleep(Duration::from_secs(5)).await;
            assert_eq!(site.until(|_| true).await.leader_id, -1, "hot: {is_hot}");
            site.restart(3, &[]).await.unwrap();
            site.until(|partition| partition.isr_nodes.len() == 2).await;
            assert_eq!(site.values().await, ["old", "new"], "hot: {is_hot}");
        });
    }
}

/// Goal: a broker with a durable log stays eligible after a crash: it leads again while the other replica is down.
#[test]
fn a_broker_leads_again_after_a_crash() {
    let sim = Sim::new(6);
    sim.block_on(async {
        let mut site = Site::start(&sim, 3, &[]).await;
        site.create(TOPIC, &[3, 2], &[]).await;
        site.stop(2).await;
        site.produce("alone").await;
        site.cut_power(3);
        site.restart(3, &[]).await.unwrap();
        assert_eq!(site.values().await, ["alone"]);
    });
}

/// Goal: if one dynamic setting is invalid on a node, the node still applies the others, such as the cluster's retention.
#[test]
fn one_bad_setting_leaves_the_others_in_force() {
    let sim = Sim::new(7);
    sim.block_on(async {
        let mut site = Site::start(&sim, 1, &[("log.retention.check.interval.ms", "500")]).await;
        let mut client = site.client(1).await;
        let listeners = site.listeners(1, "PLAINTEXT");
        for request in [set(4, "", "log.retention.ms", "-1"), set(4, "1", "listeners", &listeners)]
        {
            assert_eq!(client.call(1, &request).await.responses[0].error_code, 0);
        }
        site.create(TOPIC, &[1], &[]).await;
        site.produce("old").await;
        site.stop(1).await;
        let renamed = [
            ("listeners", &*site.listeners(1, "INTERNAL")),
            ("inter.broker.listener.name", "INTERNAL"),
            ("listener.security.protocol.map", "INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("log.retention.ms", "1"),
        ];
        site.restart(1, &renamed).await.unwrap();
        sim.sleep(Duration::from_secs(30)).await;
        assert_eq!(site.values().await, ["old"]);
        assert_eq!(site.findings(1).await, ["listeners"]);
    });
}

/// Goal: a follower that was down while a key was deleted, and until its tombstone was gone, does not bring the key back.
#[test]
fn a_follower_that_missed_a_tombstone_revives_no_key() {
    let sim = Sim::new(8);
    let clock = sim.node("clock");
    sim.block_on(async {
        let mut site = Site::start(&sim, 3, &[("log.cleaner.backoff.ms", "100")]).await;
        let compacted = [
            ("cleanup.policy", "compact"),
            ("segment.ms", "100"),
            ("delete.retention.ms", "100"),
            ("min.cleanable.dirty.ratio", "0"),
        ];
        site.create(TOPIC, &[2, 3], &compacted).await;
        let put = |key: &str, value: Option<&[u8]>| {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            batch.push(clock.wall_ms(), Some(key.as_bytes()), value, &[]);
            batch.build()
        };
        let has_alice = |bytes| {
            batches(&bytes).map(Result::unwrap).any(|(header, bytes)| {
                let mut all = records(&header, &bytes, 1 << 20).unwrap();
                all.any(|record| record.unwrap().key.as_deref() == Some(b"alice"))
            })
        };
        site.send(put("alice", Some(b"secret"))).await;
        site.stop(3).await;
        site.send(put("alice", None)).await;
        let mut rounds = 0..100;
        while has_alice(site.batches().await) {
            assert!(rounds.next().is_some(), "the leader keeps the tombstone");
            site.send(put("bob", Some(b"x"))).await;
        }
        site.restart(3, &[]).await.unwrap();
        site.until(|partition| partition.isr_nodes.len() == 2).await;
        site.stop(2).await;
        assert!(!has_alice(site.batches().await));
        // The follower reports the truncated records, because the leader could have been lost before the follower had fetched
        // them again.
        assert_eq!(site.findings(3).await, ["t-0 (truncated)"]);
    });
}
