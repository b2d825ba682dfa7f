//! Tests new replicas and new leaders of a tiered partition.

use std::collections::BTreeMap;

use ottla_client::admin::Election;
use ottla_protocol::records::BatchOptions;

use super::site::*;
use super::store::RuledStore;

#[test]
fn a_new_replica_copies_only_the_local_part_and_knows_the_producers() {
    on_site(APART, &[], async |site| {
        site.create_on(vec![vec![1]], &[TIERED, EVICT_OLD]).await;
        let idempotent = |base_sequence| BatchOptions {
            producer_id: 7,
            producer_epoch: 0,
            base_sequence,
            ..Default::default()
        };
        site.write_as(idempotent(0), 500).await;
        let retried = site.write_as(idempotent(1), 500).await;
        site.write(20).await;
        site.until_evicted(16).await;
        // Turn off local retention. If the new replica fetched the tiered records, it would then keep them, and the test would
        // notice.
        site.set(&[("local.retention.bytes", "-2")]).await;
        let moves = BTreeMap::from([(site.partition(), vec![2])]);
        site.admin().move_replicas(&moves).await.unwrap();
        site.until("the new replica leads", async || site.leader().await == 1).await;
        assert!((16..=20).contains(&site.offset(LOCAL).await));
        assert!(
            site.metric(1, "ottla_tier_downloaded_bytes_total").await < 8.0 * BATCH_BYTES as f64
        );

        site.cut_power(1);
        site.start(1).await;
        assert_eq!(site.produce(&retried).await, 1);
        site.write_as(idempotent(2), 500).await;
        site.assert_serves(1, 0).await;
    });
}

/// KAFKA-15241: after an unclean election the tier and the log diverged.
#[test]
fn the_objects_of_a_lost_history_are_never_served() {
    on_site(APART, &[], async |site| {
        site.create_on(vec![vec![1, 2]], &[TIERED, EVICT_ALL]).await;
        site.write(6).await;
        site.stop(1).await;
        site.write(14).await;
        site.until_evicted(20).await;
        site.kill(0);
        site.start(1).await;
        site.cluster.until_live(site.node(2), &[2, 3]).await;
        site.admin().elect_leaders(Election::Unclean, None).await.unwrap();
        site.written.truncate(6);
        site.write(18).await;
        site.until_evicted(24).await;
        site.assert_serves(1, 0).await;

        // The former leader has already deleted its local records beyond the offset at which the two logs diverge.
        site.start(0).await;
        site.write(1).await;
        site.until("both replicas are in sync", async || {
            let topic = site.admin().describe_topic(&site.topic.into()).await.unwrap();
            topic.partitions[0].isr.len() == 2
        })
        .await;
        site.stop(1).await;
        site.assert_serves(0, 0).await;
    });
}

#[test]
fn nodes_with_different_stores_lose_nothing() {
    on_site(APART, &[], async |site| {
        site.stop(1).await;
        site.start_on(1, Some(RuledStore::new(&site.cluster.sim, "other store"))).await;
        site.create_on(vec![vec![1, 2]], &[TIERED, EVICT_ALL]).await;
        site.write(20).await;
        site.until_evicted(20).await;
        site.sleep(10).await;
        assert_eq!(site.first_segment(1), Some(0));
        site.stop(0).await;
        site.write(10).await;
        site.until_evicted(30).await;
        site.assert_serves(1, 0).await;

        // The first node's bucket lacks the last records, so that node must not join the ISR.
        site.start(0).await;
        site.until_problem("tier").await;
        let topic = site.admin().describe_topic(&site.topic.into()).await.unwrap();
        assert_eq!(topic.partitions[0].isr, [2]);
        site.assert_serves(1, 0).await;
    });
}
