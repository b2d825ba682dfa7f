//! Tests how many requests and bytes tiered storage sends to the object store, which bills for them.

use std::time::Duration;

use ottla_env::Env;
use ottla_env::store::Store;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::site::{EVICT_ALL, LOCAL, ONE, THREE, TIERED, TierSite, on_site, values};
use super::store::StoreVerb;
use crate::world::produce_request;

const DEFAULT_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "1073741824");
const RECORD_BYTES: usize = 100_000;

impl TierSite<'_> {
    /// Writes `count` records to each partition, and waits until they are in the object store.
    async fn fill(&self, partitions: usize, count: usize) {
        self.create_on(vec![vec![1]; partitions], &[TIERED, DEFAULT_SEGMENTS]).await;
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(self.cluster.client.wall_ms(), None, Some(&vec![7; RECORD_BYTES]), &[]);
        let mut request = produce_request("t", builder.build());
        let mut client = self.node(0).connect().await;
        for index in (0..partitions).cycle().take(partitions * count) {
            request.topic_data[0].partition_data[0].index = index as i32;
            assert_eq!(
                client.call(9, &request).await.responses[0].partition_responses[0].error_code,
                0
            );
        }
        self.set(&[EVICT_ALL]).await;
        self.until("all is uploaded", async || self.objects().len() == partitions).await;
        self.sleep(10).await;
    }

    /// Reads all partitions with one consumer, which pauses after each response. No response may have an error.
    async fn replay(&self, partitions: i32, count: i64, partition_max_bytes: i32) {
        let mut request = FetchRequest { max_bytes: 50 << 20, ..self.fetch_request(0) };
        let wanted =
            |partition| FetchPartition { partition, partition_max_bytes, ..Default::default() };
        request.topics[0].partitions = (0..partitions).map(wanted).collect();
        let mut client = self.node(0).connect().await;
        self.until("the consumer has all records", async || {
            let answer = client.call(12, &request).await;
            assert!(!answer.responses.is_empty() || answer.throttle_time_ms > 0);
            let asked = &mut request.topics[0].partitions;
            for one in answer.responses.iter().flat_map(|topic| &topic.partitions) {
                assert_eq!(one.error_code, 0);
                let own =
                    asked.iter_mut().find(|own| own.partition == one.partition_index).unwrap();
                own.fetch_offset += values(one).len() as i64;
            }
            asked.retain(|one| one.fetch_offset < count);
            let shift = asked.len().min(1);
            asked.rotate_left(shift);
            self.cluster.client.sleep(Duration::from_millis(1_200)).await;
            asked.is_empty()
        })
        .await;
    }
}

/// The cache has 16 MiB, and the consumer needs four fetch responses to read each cached piece (chunk) of an object.
#[test]
fn a_replay_of_more_partitions_than_fit_the_cache_downloads_each_byte_once() {
    on_site(ONE, &[("ottla.memory.budget", "67108864")], async |site| {
        site.fill(30, 10).await;
        let downloaded = async || site.metric(0, "ottla_tier_downloaded_bytes").await;
        let before = downloaded().await;
        site.replay(30, 10, 350_000).await;
        let ratio = (downloaded().await - before) / (30 * 10 * RECORD_BYTES) as f64;
        assert!((1.0..1.01).contains(&ratio), "{ratio}");
    });
}

#[test]
fn the_limit_for_reads_is_a_wait_and_holds_no_removal_up() {
    on_site(ONE, &[("remote.log.manager.fetch.max.bytes.per.second", "50000")], async |site| {
        let began = site.cluster.client.now();
        site.fill(4, 10).await;
        assert_eq!(site.offset(LOCAL).await, 10);
        site.replay(4, 10, 1 << 20).await;
        assert!(site.cluster.client.now().since(began) > Duration::from_secs(50));
    });
}

#[test]
fn a_trickle_of_due_records_makes_few_objects_and_few_requests() {
    on_site(THREE, &[("log.retention.check.interval.ms", "300000")], async |site| {
        site.create(&[TIERED, EVICT_ALL, DEFAULT_SEGMENTS]).await;
        for second in 0..600 {
            if second == 300 {
                site.store.take_requests();
            }
            if second % 3 == 0 {
                site.write(1).await;
            }
            site.sleep(1).await;
        }
        let requests = site.store.take_requests();
        let billed =
            requests.iter().filter(|(verb, _)| matches!(verb, StoreVerb::List | StoreVerb::Put));
        assert!(site.objects().len() <= 5 && billed.count() <= 30, "{requests:#?}");
        site.assert_all_serve(0).await;
    });
}

#[test]
fn a_missing_object_that_is_back_ends_its_finding() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(12).await;
        site.until_evicted(12).await;
        let name = site.objects().swap_remove(1).0;
        let bytes = site.store.bucket.objects()[&name].clone();
        site.store.bucket.delete(std::slice::from_ref(&name)).await.unwrap();
        site.fetch(0, 4).await;
        site.until_problem("the tier lacks records").await;
        site.store.bucket.put(&name, bytes).await.unwrap();
        site.until_healthy().await;
    });
}
