//! Tests nodes that are restored from an old copy of their files, while the bucket has newer objects.
//!
//! A *claim* is an object in the bucket by which a node proves that it may change the tiered objects.

use std::path::Path;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_env::Disk;
use ottla_env::sim::{LossPlan, SimDisk};
use ottla_env::store::Store;
use ottla_protocol::Uuid;
use ottla_tier::TierClaim;

use super::site::{EVICT_ALL, ONE, THREE, TIERED, TierSite, on_site};

const SHORT_DELAY: (&str, &str) = ("ottla.tier.delete.delay.ms", "60000");

impl TierSite<'_> {
    fn snapshot(&self, at: usize) -> SimDisk {
        self.disk(at).after(&LossPlan::kill())
    }

    async fn restore(&mut self, at: usize, snapshot: &SimDisk) {
        self.kill(at);
        self.disk(at).remove_dir_all(Path::new("/data")).unwrap();
        self.disk(at).copy_folder_from(snapshot, Path::new("/data")).unwrap();
        self.start(at).await;
    }

    async fn write_and_evict(&mut self, count: usize) {
        self.write(count).await;
        self.until_evicted(self.end()).await;
    }

    async fn set_generations(&self, value: &str) {
        let change = ConfigChange::Set("ottla.tier.generations".into(), value.to_owned().into());
        self.admin().alter_configs(&Resource::Broker(None), &[change], false).await.unwrap();
    }

    /// Begins a new generation with the setting that `ottla cluster health` suggests.
    async fn claim(&self) {
        let problems = self.problems().await.concat();
        let (_, rest) = problems.split_once("ottla.tier.generations=").unwrap();
        self.set_generations(rest.split_once('`').unwrap().0).await;
    }
}

#[test]
fn each_restore_reads_its_own_records_and_the_last_copy_of_each_history_still_does() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(6).await;
        site.stop(0).await;
        let first = site.snapshot(0);
        site.start(0).await;
        let mut histories = Vec::new();
        for count in [5, 9, 5] {
            site.write_and_evict(count).await;
            site.assert_serves(0, 0).await;
            histories.push((site.snapshot(0), site.written.clone()));
            site.restore(0, &first).await;
            site.written.truncate(6);
            site.write_and_evict(3).await;
            site.assert_serves(0, 0).await;
        }
        for (snapshot, written) in histories {
            site.restore(0, &snapshot).await;
            site.written = written;
            site.write_and_evict(2).await;
            site.assert_serves(0, 0).await;
            site.until_healthy().await;
        }
    });
}

/// The copy starts first and has the newest claim, so nothing tells it from its original.
#[test]
fn a_copy_deletes_no_object_and_its_original_goes_on() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(6).await;
        let original = site.snapshot(0);
        site.restore(0, &original).await;
        site.write_and_evict(3).await;
        site.set_generations("1").await;
        let objects = site.objects();
        site.set(&[("retention.ms", "300")]).await;
        site.sleep(5).await;
        site.admin().delete_topic(&"t".into()).await.unwrap();
        site.sleep(5).await;
        site.stop(0).await;
        site.start(0).await;
        site.sleep(60).await;
        assert_eq!(site.objects(), objects);

        site.settings.push(SHORT_DELAY);
        site.restore(0, &original).await;
        site.written.truncate(6);
        site.write_and_evict(4).await;
        site.sleep(100).await;
        site.assert_serves(0, 0).await;
        site.until_healthy().await;
        site.admin().delete_topic(&"t".into()).await.unwrap();
        site.until("the objects go", async || site.objects().is_empty()).await;
    });
}

#[test]
fn a_running_cluster_makes_way_for_a_snapshot_and_deletes_nothing_while_that_runs() {
    on_site(THREE, &[SHORT_DELAY], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(8).await;
        let (shared, _) = site.objects().swap_remove(0);
        let claim = TierClaim { generation: 0, node_id: 2, sequence: 900, process: Uuid::ONE };
        let name = format!("{}/claims/{claim}", site.node(0).broker.cluster_id());
        for round in 0..5 {
            site.store.bucket.put(&name, Default::default()).await.unwrap();
            site.sleep(20).await;
            if round == 0 {
                site.admin().delete_records(&site.partition(), 6).await.unwrap();
            }
        }
        site.write_and_evict(4).await;
        assert_eq!(site.objects()[0].0, shared);
        assert_ne!(site.objects().last().unwrap().1.generation, 0);
        site.until("the deleted records go", async || site.objects()[0].0 != shared).await;
        site.assert_all_serve(6).await;
        site.until_healthy().await;
    });
}

/// The objects may be the other cluster's records, which a delay of 0 would delete.
#[test]
fn health_does_not_advise_ending_the_wait_while_another_cluster_uses_the_bucket() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(8).await;
        site.stop(0).await;
        site.start(0).await;
        let claim = TierClaim { generation: 0, node_id: 1, sequence: 900, process: Uuid::ONE };
        let name = format!("{}/claims/{claim}", site.node(0).broker.cluster_id());
        site.store.bucket.put(&name, Default::default()).await.unwrap();
        site.admin().delete_topic(&"t".into()).await.unwrap();
        site.sleep(30).await;
        let notes = site.admin().cluster_status().await.unwrap().notes().concat();
        assert!(notes.contains("another cluster") && !notes.contains("delay.ms=0"), "{notes}");
    });
}

#[test]
fn a_topic_whose_tiering_was_rehearsed_in_a_copy_keeps_its_start() {
    on_site(ONE, &[], async |site| {
        site.create(&[]).await;
        site.write(4).await;
        let original = site.snapshot(0);
        site.set(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(4).await;
        site.restore(0, &original).await;
        site.written.truncate(4);
        site.write(4).await;
        site.admin().delete_records(&site.partition(), 8).await.unwrap();
        site.set(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(4).await;
        site.assert_serves(0, 8).await;
    });
}

#[test]
fn an_overwritten_list_of_generations_is_repaired() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        for value in ["1", "2", "one"] {
            site.set_generations(value).await;
            site.write_and_evict(4).await;
            site.assert_serves(0, 0).await;
        }
    });
}

/// Release 0.4.0 wrote no `.claim` objects, which mark the owner of a partition's objects.
#[test]
fn an_object_with_other_records_is_found_without_a_claim() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(4).await;
        site.stop(0).await;
        let copy = site.snapshot(0);
        for _ in 0..2 {
            let mut claims = Vec::from_iter(site.store.bucket.objects().into_keys());
            claims.retain(|name| name.ends_with(".claim"));
            site.store.bucket.delete(&claims).await.unwrap();
            site.disk(0).remove_dir_all(Path::new("/data")).unwrap();
            site.disk(0).copy_folder_from(&copy, Path::new("/data")).unwrap();
            site.start(0).await;
            site.written.truncate(4);
            site.write(4).await;
            site.sleep(10).await;
            site.assert_serves(0, 0).await;
            site.stop(0).await;
        }
        site.start(0).await;
        site.until_problem("has other records than t-0").await;
        let written = std::mem::take(&mut site.written);
        site.topic = "other";
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(4).await;
        site.topic = "t";
        site.written = written;
        site.claim().await;
        site.until_evicted(8).await;
        site.assert_serves(0, 0).await;
    });
}

#[test]
fn a_cluster_goes_on_with_a_restored_broker() {
    on_site(THREE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(6).await;
        let copy = site.snapshot(0);
        site.write_and_evict(6).await;
        site.restore(0, &copy).await;
        site.write_and_evict(6).await;
        site.until("the restored broker evicts", async || site.segments(0).is_empty()).await;
        site.until_healthy().await;
        site.assert_all_serve(0).await;
    });
}
