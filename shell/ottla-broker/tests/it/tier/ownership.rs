//! Tests nodes that are restored from an old copy of their files, while the bucket has newer objects.
//!
//! A *claim* is an object in the bucket by which a node proves that it may change the tiered objects.

use std::path::Path;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_env::Disk;
use ottla_env::sim::{LossPlan, SimDisk};
use ottla_env::store::Store;

use super::site::{EVICT_ALL, LOCAL, ONE, THREE, TIERED, TierSite, on_site};

const REFUSED: &str = "no right to the tier";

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

    /// Makes the node the owner of the partition's objects, with the setting that `ottla cluster health` suggests.
    async fn claim(&self) {
        self.until_problem(REFUSED).await;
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
            let objects = site.objects();
            site.write(3).await;
            site.until_problem(REFUSED).await;
            site.sleep(5).await;
            assert_eq!((site.offset(LOCAL).await, site.objects()), (6, objects));
            site.assert_serves(0, 0).await;
            site.claim().await;
        }
        for (snapshot, written) in histories {
            site.restore(0, &snapshot).await;
            site.written = written;
            site.claim().await;
            site.write_and_evict(2).await;
            site.assert_serves(0, 0).await;
            site.until_healthy().await;
        }
    });
}

#[test]
fn a_copy_deletes_no_object_and_a_second_claimant_is_refused() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write_and_evict(6).await;
        let copy = site.snapshot(0);
        site.write_and_evict(4).await;
        let original = site.snapshot(0);
        let objects = site.objects();
        site.restore(0, &copy).await;
        site.set(&[("retention.ms", "300")]).await;
        site.sleep(5).await;
        site.admin().delete_topic(&"t".into()).await.unwrap();
        site.sleep(60).await;
        assert_eq!(site.objects(), objects);

        site.restore(0, &original).await;
        site.assert_serves(0, 0).await;
        site.set_generations("1").await;
        site.write_and_evict(1).await;
        site.restore(0, &copy).await;
        site.until_problem("another cluster with this id has claimed it as generation 1").await;
        site.set_generations("1").await;
        site.until_problem("this node was copied").await;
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
        site.until_problem("other records at this node's offsets").await;
        site.claim().await;
        site.until_evicted(8).await;
        site.assert_serves(0, 0).await;
    });
}

#[test]
fn the_peers_of_a_restored_broker_vouch_for_it() {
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
