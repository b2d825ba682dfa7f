//! Tests the log start offset of a tiered log: retention, DeleteRecords and deleted topics.

use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_protocol::ErrorCode;

use super::site::*;
use super::store::{CallOutcome, StoreVerb};

/// Room for 30 records.
const THIRTY: (&str, &str) = ("retention.bytes", "17100");

/// KAFKA-20732: a new leader counted the records in both places twice, and deleted live ones.
#[test]
fn a_new_leader_with_a_slow_listing_counts_each_byte_once() {
    on_site(THREE, &[], async |site| {
        site.create(&[TIERED, THIRTY, ("local.retention.bytes", "9000")]).await;
        site.write(28).await;
        site.until_evicted(12).await;
        site.store.set_for(StoreVerb::List, CallOutcome::Slow(Duration::from_secs(8)));
        site.kill(0);
        site.sleep(25).await;
        site.store.set(CallOutcome::Works);
        site.assert_all_serve(0).await;
        // Retention deletes whole segments, as long as 30 records remain.
        site.write(16).await;
        site.until("retention deletes", async || site.offset(EARLIEST).await >= 12).await;
        site.sleep(5).await;
        site.assert_all_serve(12).await;
    });
}

#[test]
fn the_brokers_limit_of_local_bytes_is_the_default() {
    for (limit, evicts) in [("-2", false), ("3000", true)] {
        on_site(ONE, &[("log.local.retention.bytes", limit)], async |site| {
            site.create(&[TIERED]).await;
            site.write(20).await;
            site.sleep(60).await;
            assert_eq!(site.offset(LOCAL).await > 0, evicts);
        });
    }
}

/// KAFKA-17062: failed uploads counted towards the size of the log for retention.
#[test]
fn failed_uploads_do_not_count_as_size() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, THIRTY, EVICT_OLD]).await;
        site.write(12).await;
        site.until_evicted(8).await;
        site.store.set_for(StoreVerb::Put, CallOutcome::LosesAnswer);
        site.write(16).await;
        site.sleep(40).await;
        site.store.set(CallOutcome::Works);
        site.until_evicted(24).await;
        site.assert_serves(0, 0).await;
        let bytes: u64 = site.objects().iter().map(|(_, object)| object.bytes).sum();
        assert_eq!(bytes, 24 * BATCH_BYTES as u64);
    });
}

/// KAFKA-16890 and KAFKA-16511: overlapping objects gave a wrong log start offset, and were never deleted.
#[test]
fn the_start_only_rises_through_overlapping_objects() {
    on_site(APART, &[("ottla.tier.delete.delay.ms", "20000")], async |site| {
        site.create_on(vec![vec![1, 2]], &[TIERED]).await;
        site.stop(1).await;
        site.write(18).await;
        site.until("four segments are uploaded", async || site.objects().len() == 4).await;
        // Change the segment size, so that the second replica rolls its segments at other offsets than the first.
        site.set(&[("internal.segment.bytes", "4100")]).await;
        site.start(1).await;
        site.until_healthy().await;
        site.stop(0).await;
        site.write(18).await;
        site.set(&[EVICT_ALL]).await;
        site.start(0).await;
        site.until_evicted(36).await;
        site.assert_serves(1, 0).await;

        site.set(&[("retention.ms", "20000")]).await;
        let mut start = 0;
        site.until("all records expire", async || {
            let before = std::mem::replace(&mut start, site.offset(EARLIEST).await);
            assert!(start >= before, "from {before} back to {start}");
            start == 36 && site.objects().is_empty()
        })
        .await;
    });
}

/// KAFKA-16146: the log start offset was not in the checkpoint.
#[test]
fn a_start_within_the_tier_outlasts_a_power_cut() {
    on_site(ONE, &[("ottla.tier.delete.delay.ms", "20000")], async |site| {
        site.create(&[TIERED, EVICT_OLD]).await;
        site.write(20).await;
        site.until_evicted(16).await;
        site.store.set(CallOutcome::Fails);
        assert_eq!(site.admin().delete_records(&site.partition(), 6).await.unwrap(), 6);
        site.cut_power(0);
        site.start(0).await;
        assert_eq!((site.offset(EARLIEST).await, site.offset(LOCAL).await), (6, 16));
        site.stop(0).await;
        site.start(0).await;
        assert_eq!(site.fetch(0, 5).await.error_code, ErrorCode::OffsetOutOfRange.code());
        site.store.set(CallOutcome::Works);
        site.assert_serves(0, 6).await;
        site.until("the first object goes", async || site.objects()[0].1.offsets == (4..8)).await;
    });
}

#[test]
fn followers_take_a_start_within_the_tier() {
    on_site(THREE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(12).await;
        site.until_evicted(12).await;
        site.until("all replicas evict", async || (0..3).all(|at| site.segments(at).is_empty()))
            .await;
        site.store.set(CallOutcome::Fails);
        assert_eq!(site.admin().delete_records(&site.partition(), 6).await.unwrap(), 6);
        site.kill(0);
        assert_eq!(site.offset(EARLIEST).await, 6);
        site.store.set(CallOutcome::Works);
        site.assert_all_serve(6).await;
    });
}

/// KAFKA-17995: the largest `retention.ms` overflowed.
#[test]
fn the_largest_retention_deletes_nothing() {
    const MOST: &str = "9223372036854775807";
    on_site(ONE, &[], async |site| {
        let total = [("retention.ms", MOST), ("retention.bytes", MOST)];
        site.create(&[TIERED, EVICT_OLD, ("local.retention.ms", MOST), total[0], total[1]]).await;
        site.write(20).await;
        site.until_evicted(16).await;
        site.sleep(5).await;
        assert_eq!(site.offset(LOCAL).await, 16);
        site.assert_serves(0, 0).await;
    });
}

#[test]
fn the_objects_of_a_deleted_topic_go_also_after_a_restart() {
    on_site(THREE, &[("ottla.tier.delete.delay.ms", "20000")], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(12).await;
        site.until_evicted(12).await;
        let former = site.objects();
        site.store.set(CallOutcome::Fails);
        site.admin().delete_topic(&site.topic.into()).await.unwrap();
        site.create(&[TIERED, EVICT_ALL]).await;
        site.written.clear();
        site.write(6).await;
        site.store.set_for(StoreVerb::Delete, CallOutcome::Fails);
        site.until_evicted(6).await;
        for at in 0..3 {
            site.stop(at).await;
            site.start(at).await;
        }
        site.store.set(CallOutcome::Works);
        let are_gone =
            async || site.objects().iter().all(|(name, _)| former.iter().all(|one| one.0 != *name));
        site.until("the former objects go", are_gone).await;
        site.assert_all_serve(0).await;
    });
}

#[test]
fn deletions_that_wait_after_a_start_are_reported_and_follow_a_new_delay() {
    for is_deleted in [false, true] {
        on_site(ONE, &[], async |site| {
            site.create(&[TIERED, EVICT_ALL]).await;
            site.write(12).await;
            site.until_evicted(12).await;
            site.stop(0).await;
            site.start(0).await;
            let notes = async || site.admin().cluster_status().await.unwrap().notes().concat();
            assert_eq!(notes().await, "");
            match is_deleted {
                true => site.admin().delete_topic(&site.topic.into()).await.unwrap(),
                false => drop(site.admin().delete_records(&site.partition(), 12).await.unwrap()),
            }
            let is_noted = async || notes().await.contains("has 1 MiB for another 11 h");
            site.until("health notes the wait", is_noted).await;
            // Only a listing has the sizes of the objects' indexes.
            let stored = site.store.bucket.objects();
            let listed = site.objects().iter().map(|(name, _)| stored[name].len()).sum();
            let bytes = if is_deleted { listed } else { 12 * BATCH_BYTES };
            assert_eq!(site.metric(0, "ottla_tier_size_bytes").await, bytes as f64);
            let change = ConfigChange::Set("ottla.tier.delete.delay.ms".into(), "0".into());
            site.admin().alter_configs(&Resource::Broker(None), &[change], false).await.unwrap();
            site.until("the objects go", async || site.objects().is_empty()).await;
            assert_eq!(notes().await, "");
        });
    }
}
