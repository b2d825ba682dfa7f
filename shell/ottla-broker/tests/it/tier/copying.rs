//! Tests uploads to tiered storage, their settings, and an object store that fails them.

use ottla_protocol::ErrorCode;
use ottla_protocol::records::BatchOptions;

use super::site::*;
use super::store::{CallOutcome, DENIAL, StoreVerb};
use crate::world::{batch, produce_request};

/// Aiven's issue 820: an upload hung, and the disk filled.
#[test]
fn an_upload_that_hangs_is_given_up_and_retried() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_OLD]).await;
        site.store.set_for(StoreVerb::Put, CallOutcome::Hangs);
        site.write(20).await;
        let is_put = |(verb, _): &(StoreVerb, String)| *verb == StoreVerb::Put;
        site.until("an upload begins", async || site.store.take_requests().iter().any(is_put))
            .await;
        site.store.set(CallOutcome::Works);
        site.until_evicted(16).await;
        site.assert_serves(0, 0).await;
    });
}

/// KAFKA-19425 and KAFKA-19995: the tier did not work, and nothing said so.
#[test]
fn health_and_metrics_name_wrong_keys_and_a_missing_url() {
    on_site(ONE, &[], async |site| {
        site.store.set(CallOutcome::Denied);
        site.create(&[TIERED, EVICT_OLD]).await;
        site.write(20).await;
        site.until_problem(DENIAL).await;
        site.sleep(40).await;
        assert!(site.metric(0, "ottla_tier_waiting_seconds").await >= 25.0);
        assert!(site.metric(0, "ottla_tier_failures_total").await > 0.0);
        site.store.set(CallOutcome::Works);
        site.until_evicted(16).await;
        site.until_healthy().await;
        assert_eq!(site.metric(0, "ottla_tier_waiting_seconds").await, 0.0);

        site.stop(0).await;
        site.start_on(0, None).await;
        site.until_problem("ottla.tier.url").await;
        assert_eq!(site.fetch(0, 0).await.error_code, STORAGE_ERROR);
        site.stop(0).await;
        site.start(0).await;
        site.assert_serves(0, 0).await;
    });
}

/// Redpanda's issue 29674: local records could be deleted before their upload.
#[test]
fn a_topic_that_is_tiered_while_the_store_is_down_keeps_its_local_records() {
    on_site(THREE, &[], async |site| {
        site.create(&[]).await;
        site.write(20).await;
        site.store.set(CallOutcome::Fails);
        site.set(&[TIERED, EVICT_ALL]).await;
        site.sleep(10).await;
        assert_eq!(site.offset(LOCAL).await, 0);
        site.assert_all_serve(0).await;
        site.store.set(CallOutcome::Works);
        let all_evict =
            async || (0..3).all(|at| site.first_segment(at).is_none_or(|base| base == 20));
        site.until("all replicas evict", all_evict).await;
        site.assert_all_serve(0).await;
    });
}

/// Redpanda's issue 8959: a restart between two requests left the bucket's records stale.
#[test]
fn a_power_cut_at_any_request_loses_nothing() {
    for answered in 0.. {
        let mut has_cut = false;
        on_site(ONE, &[("ottla.tier.delete.delay.ms", "0")], async |site| {
            site.create(&[]).await;
            site.write(10).await;
            site.stop(0).await;
            site.start(0).await;
            site.sleep(1).await;
            site.store.take_requests();
            let mut count = 0;
            site.store.set_rule(move |_| {
                count += 1;
                if count > answered { CallOutcome::Unanswered } else { CallOutcome::Works }
            });
            site.set(&[TIERED, EVICT_ALL]).await;
            site.sleep(3).await;
            site.admin().delete_records(&site.partition(), 5).await.unwrap();
            site.sleep(2).await;
            has_cut = site.store.take_requests().len() > answered;
            site.cut_power(0);
            site.store.set(CallOutcome::Works);
            site.start(0).await;
            site.until_evicted(10).await;
            let ranges =
                || Vec::from_iter(site.objects().into_iter().map(|(_, one)| one.offsets.end));
            site.until("the first object goes", async || ranges() == [8, 10]).await;
            site.assert_serves(0, 5).await;
        });
        if !has_cut {
            assert!(answered > 4);
            return;
        }
    }
}

/// Redpanda's issue 26052: uploads were stuck after they had been paused and the start of the log had been deleted.
#[test]
fn copying_goes_on_at_the_log_start_after_a_pause() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(8).await;
        site.until_evicted(8).await;
        let pause = ("remote.log.copy.disable", "true");
        assert_eq!(site.try_set(&[pause]).await, Err(Some(ErrorCode::InvalidConfig)));
        site.set(&[pause, ("local.retention.ms", "-2")]).await;
        site.write(20).await;
        site.sleep(3).await;
        assert_eq!((site.offset(LAST_TIERED).await, site.objects().len()), (7, 2));
        site.assert_serves(0, 0).await;

        site.admin().delete_records(&site.partition(), 18).await.unwrap();
        site.set(&[("remote.log.copy.disable", "false"), EVICT_ALL]).await;
        site.until_evicted(28).await;
        site.assert_serves(0, 18).await;
        site.until_healthy().await;
    });
}

/// Tests the disabling of tiered storage (KIP-950).
#[test]
fn disabling_deletes_the_tiered_records_only_if_asked_to() {
    on_site(THREE, &[], async |site| {
        site.create(&[TIERED, EVICT_OLD]).await;
        site.write(20).await;
        site.until_evicted(16).await;
        let off = ("remote.storage.enable", "false");
        assert_eq!(site.try_set(&[off]).await, Err(Some(ErrorCode::InvalidConfig)));
        site.set(&[off, ("remote.log.delete.on.disable", "true")]).await;
        site.until("the objects go", async || site.objects().is_empty()).await;
        site.assert_all_serve(16).await;
        site.until_healthy().await;

        site.set(&[TIERED]).await;
        site.write(12).await;
        site.until_evicted(28).await;
        site.assert_all_serve(16).await;
    });
}

#[test]
fn an_idle_cluster_makes_no_requests_for_its_partitions() {
    let requests = [2, 40].map(|partitions| {
        let mut requests = 0;
        on_site(THREE, &[], async |site| {
            site.create_on(vec![vec![1, 2, 3]; partitions], &[TIERED, EVICT_ALL]).await;
            let mut client = site.node(0).connect().await;
            // Every other partition stays empty.
            for index in (0..partitions as i32).step_by(2) {
                let mut request = produce_request("t", batch(BatchOptions::default(), &["v"]));
                request.topic_data[0].partition_data[0].index = index;
                let answer = client.call(9, &request).await;
                assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
            }
            site.until("all are uploaded", async || site.objects().len() == partitions / 2).await;
            site.sleep(15).await;
            site.store.take_requests();
            site.sleep(65).await;
            requests = site.store.take_requests().len();
        });
        requests
    });
    assert!(requests[1] <= requests[0], "{requests:?}");
}
