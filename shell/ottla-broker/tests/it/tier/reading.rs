//! Tests fetches, searches by timestamp and share groups that read from tiered storage.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::site::*;
use super::store::{CallOutcome, StoreVerb};
use crate::queues::{self, ACCEPT, QueueWorker, REJECT};
use crate::transactions::{OLDER, Writer};
use crate::world::produce_request;

/// A node that does not wait for the object store responds within this simulated time.
const AT_ONCE: Duration = Duration::from_millis(200);

#[test]
fn offsets_are_listed_as_in_kafka() {
    on_site(ONE, &[], async |site| {
        let listed = async |site: &TierSite<'_>| {
            let mut found = [-2, -3, -4, -5, -6];
            for one in &mut found {
                *one = site.offset(*one).await;
            }
            found
        };
        site.create(&[]).await;
        site.write(3).await;
        assert_eq!(listed(site).await, [0, 2, 0, -1, -1]);
        site.set(&[TIERED]).await;
        site.sleep(2).await;
        assert_eq!(listed(site).await, [0, 2, 0, -1, 0]);
        site.write(19).await;
        site.until("all closed segments are uploaded", async || site.objects().len() == 5).await;
        site.admin().delete_records(&site.partition(), 1).await.unwrap();
        site.sleep(1).await;
        assert_eq!(listed(site).await, [1, 21, 1, 19, 20]);
        site.set(&[EVICT_OLD]).await;
        site.until_evicted(16).await;
        site.stop(0).await;
        site.start(0).await;
        assert_eq!(listed(site).await, [1, 21, 16, 19, 20]);
        for (offset, (_, time_ms)) in (0..).zip(&site.written) {
            assert_eq!(site.offset(*time_ms).await, offset.max(1));
            assert_eq!(site.offset(time_ms - 1).await, offset.max(1));
        }
        assert_eq!(site.offset(site.written[21].1 + 1).await, -1);
    });
}

/// KAFKA-15388: reads failed in a segment that was compacted before.
#[test]
fn each_offset_of_a_once_compacted_log_gives_the_next_record() {
    on_site(ONE, &[("log.cleaner.backoff.ms", "200")], async |site| {
        site.create(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]).await;
        for offset in 0..30 {
            let key = if [1, 13, 14].contains(&offset) { offset } else { 0 }.to_string();
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.push(site.cluster.client.wall_ms(), Some(key.as_bytes()), Some(&[0; 500]), &[]);
            site.produce(&builder.build()).await;
        }
        let next = async |offset| Some(values(&site.fetch(0, offset).await).first()?.0);
        site.until("the log is compacted", async || next(15).await >= Some(27)).await;
        assert_eq!(site.try_set(&[TIERED]).await, Err(Some(ErrorCode::InvalidConfig)));
        site.set(&[("cleanup.policy", "delete")]).await;
        let mut before = Vec::new();
        for offset in 0..30 {
            before.push(next(offset).await);
        }
        site.set(&[TIERED, EVICT_ALL]).await;
        site.until_evicted(30).await;
        for (offset, before) in (0..).zip(before) {
            assert_eq!(next(offset).await, before, "offset {offset}");
        }
    });
}

/// KAFKA-17801 and KAFKA-16780: the list of aborted transactions was wrong, and needed every later index.
#[test]
fn an_object_knows_the_transactions_that_are_aborted_in_later_ones() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        let mut writer = Writer::begin(site.node(0), OLDER).await;
        let value = "v".repeat(500);
        for (count, commits) in [(1, true), (11, false), (8, true)] {
            for _ in 0..count {
                writer.write(&value).await;
            }
            site.sleep(2).await;
            writer.end(commits).await;
        }
        site.until_evicted(site.offset(LATEST).await).await;
        site.stop(0).await;
        site.start(0).await;
        site.until_healthy().await;
        // The aborted transaction has the offsets 2 to 13.
        for (number, offset) in [2, 7, 12, 14, 20].into_iter().enumerate() {
            // The first read may make only two requests to the object store: one for an index and one for a chunk.
            let mut gets = 0;
            site.store.set_rule(move |verb| {
                gets += usize::from(matches!(verb, StoreVerb::Get(_)));
                if number == 0 && gets > 2 { CallOutcome::Fails } else { CallOutcome::Works }
            });
            site.sleep(1).await;
            let request = site.fetch_request(offset);
            let request = FetchRequest { isolation_level: 1, max_wait_ms: 5_000, ..request };
            let answer = site.fetch_with(0, &request).await;
            assert_eq!(values(&answer)[0].0, offset);
            let aborted = answer.aborted_transactions.iter().flatten().map(|one| one.first_offset);
            assert_eq!(Vec::from_iter(aborted), Vec::from_iter((offset < 14).then_some(2)));
        }
    });
}

/// Aiven's issue 404: each fetch cancelled its slow download.
#[test]
fn a_slow_download_outlives_its_fetches() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(4).await;
        site.until_evicted(4).await;
        site.store.set(CallOutcome::Slow(Duration::from_secs(2)));
        site.store.take_requests();
        let answer = site.fetch(0, 0).await;
        assert_eq!(values(&answer)[0], (0, site.written[0].0.clone()));
        let requests = site.store.take_requests();
        let is_single = |one| requests.iter().filter(|other| *other == one).count() == 1;
        assert!(requests.iter().all(is_single), "{requests:?}");
    });
}

/// Aiven's issue 760: a failed download stayed in the cache.
#[test]
fn a_failed_download_is_an_error_to_retry() {
    on_site(ONE, &[], async |site| {
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(12).await;
        site.until_evicted(12).await;
        for (offset, outcome) in [(8, CallOutcome::Fails), (0, CallOutcome::Hangs)] {
            site.store.set(outcome);
            assert_eq!(site.fetch(0, offset).await.error_code, STORAGE_ERROR);
            site.store.set(CallOutcome::Works);
        }
        site.assert_serves(0, 0).await;
        site.until_healthy().await;
    });
}

/// KAFKA-14915, KAFKA-19462, KAFKA-19795 and KAFKA-19763: a fetch read one tiered partition, and then too many bytes.
#[test]
fn a_hundred_cold_partitions_share_a_fetch_with_a_hot_one() {
    on_site(ONE, &[], async |site| {
        site.create_on(vec![vec![1]; 101], &[TIERED, ("local.retention.ms", "60000")]).await;
        let mut client = site.node(0).connect().await;
        let value = "v".repeat(500);
        for index in 1..=100 {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.push(
                site.cluster.client.wall_ms() - 100_000,
                None,
                Some(value.as_bytes()),
                &[],
            );
            let mut request = produce_request("t", builder.build());
            request.topic_data[0].partition_data[0].index = index;
            client.call(9, &request).await;
        }
        site.until("all are uploaded", async || site.objects().len() == 100).await;
        site.sleep(3).await;
        site.write(1).await;
        let max_bytes = 30 * BATCH_BYTES as i32;
        let mut request = FetchRequest { max_bytes, max_wait_ms: 4_000, ..site.fetch_request(0) };
        let wanted = request.topics[0].partitions.remove(0);
        request.topics[0].partitions = (0..=100)
            .rev()
            .map(|partition| FetchPartition { partition, ..wanted.clone() })
            .collect();
        site.store.set(CallOutcome::Slow(Duration::from_millis(300)));
        let began = site.cluster.client.now();
        let mut rounds = Vec::new();
        while !request.topics[0].partitions.is_empty() {
            let mut served = client.call(12, &request).await.responses.remove(0).partitions;
            served.retain(|one| !values(one).is_empty());
            let served = Vec::from_iter(served.iter().map(|one| one.partition_index));
            if rounds.is_empty() {
                assert_eq!(served, [0]);
                assert!(site.cluster.client.now().since(began) < AT_ONCE);
            }
            request.topics[0].partitions.retain(|one| !served.contains(&one.partition));
            rounds.push(served.len());
            assert!(rounds.len() < 100, "{rounds:?}");
            site.sleep(1).await;
        }
        assert!((2..=30).contains(rounds.iter().max().unwrap()), "{rounds:?}");
    });
}

/// KAFKA-15859: searches by time blocked the threads for requests.
#[test]
fn searches_in_a_store_that_hangs_delay_no_other_request() {
    on_site(ONE, &[("remote.list.offsets.request.timeout.ms", "3000")], async |site| {
        site.create(&[TIERED, EVICT_OLD]).await;
        site.write(20).await;
        site.until_evicted(16).await;
        site.store.set(CallOutcome::Hangs);
        let mut searches = Vec::new();
        for (_, time_ms) in site.written[..16].iter().cycle().take(50) {
            let mut client = site.node(0).connect().await;
            searches.push((client.post(9, &site.offset_request(*time_ms)).await, client));
        }
        let began = site.cluster.client.now();
        site.write(1).await;
        assert_eq!(values(&site.fetch(0, 20).await).len(), 1);
        assert_eq!(site.offset(site.written[20].1).await, 20);
        assert!(site.cluster.client.now().since(began) < AT_ONCE);
        for (posted, mut client) in searches {
            let answer = client.answer::<ListOffsetsRequest>(9, posted).await;
            let code = answer.topics[0].partitions[0].error_code;
            assert!([STORAGE_ERROR, ErrorCode::RequestTimedOut.code()].contains(&code), "{code}");
        }
    });
}

/// KAFKA-15481: an eviction from the cache raced with a download. Redpanda's issue 6549: the cache outgrew its limit.
#[test]
fn a_thousand_cold_readers_get_their_records_through_a_small_cache() {
    // The cache gets a quarter of `ottla.memory.budget`. That is less than the 19 MB of records.
    const CACHE_BYTES: f64 = 16_777_216.0;
    on_site(ONE, &[("ottla.memory.budget", "67108864")], async |site| {
        site.create(&[TIERED, EVICT_ALL, ("internal.segment.bytes", "1000000")]).await;
        for _ in 0..400 {
            site.write_as(BatchOptions::default(), 48_000).await;
        }
        site.until_evicted(400).await;
        let mut readers = Vec::new();
        for offset in (0..400).cycle().take(1_000) {
            let request = FetchRequest { max_bytes: 1, ..site.fetch_request(offset) };
            readers.push((offset, request, site.node(0).connect().await));
        }
        let mut largest = 0.0_f64;
        site.until("all readers have their records", async || {
            let mut posted = Vec::new();
            for (_, request, client) in &mut readers {
                posted.push(client.post(12, request).await);
            }
            for ((offset, request, mut client), id) in
                std::mem::take(&mut readers).into_iter().zip(posted)
            {
                let answer = client.answer::<FetchRequest>(12, id).await;
                assert!(!answer.responses.is_empty() || answer.throttle_time_ms > 0);
                let topic = answer.responses.first();
                match topic.and_then(|one| values(&one.partitions[0]).into_iter().next()) {
                    Some(found) => {
                        assert!(found == (offset, site.written[offset as usize].0.clone()))
                    }
                    None => readers.push((offset, request, client)),
                }
                if offset % 100 == 0 {
                    largest = largest.max(site.metric(0, "ottla_tier_cache_bytes").await);
                }
            }
            readers.is_empty()
        })
        .await;
        assert!(largest > 0.0 && largest <= CACHE_BYTES, "{largest}");
    });
}

#[test]
fn a_queue_and_its_dead_letters_read_the_tier() {
    on_site(ONE, &[], async |site| {
        site.topic = "jobs";
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(10).await;
        site.until_evicted(10).await;
        let letters = ("errors.deadletterqueue.topic.name", "dlq.jobs");
        let copies = ("errors.deadletterqueue.copy.record.enable", "true");
        queues::configure(site.node(0), &[queues::EARLIEST, letters, copies]).await;
        queues::join(std::slice::from_ref(site.node(0))).await;
        let mut worker = QueueWorker::new(site.node(0), "ann").await;
        let mut held = Vec::new();
        site.until("the worker has all records", async || {
            held.extend(
                worker.fetch(&[]).await.into_iter().flat_map(|(first, last, _)| first..=last),
            );
            held == Vec::from_iter(0..10)
        })
        .await;
        worker.fetch(&[(0, 4, ACCEPT), (5, 5, REJECT), (6, 9, ACCEPT)]).await;

        // Restart, so that the dead letter is written by a process that has never had the record in memory.
        site.stop(0).await;
        site.start(0).await;
        site.store.set(CallOutcome::Fails);
        let node = site.node(0);
        node.create_topic("dlq.jobs", &[("errors.deadletterqueue.group.enable", "true")]).await;
        let mut worker = QueueWorker::new(node, "bob").await;
        assert_eq!(worker.fetch(&[]).await, []);
        site.sleep(3).await;
        site.store.set(CallOutcome::Works);
        site.sleep(30).await;
        let [letter] = &queues::dead_letters(node).await[..] else { panic!("there is one letter") };
        assert_eq!(letter.value, Some(site.written[5].0.clone()));
    });
}

#[test]
fn a_queue_with_tiered_records_is_never_called_empty() {
    on_site(ONE, &[], async |site| {
        site.topic = "jobs";
        site.create(&[TIERED, EVICT_ALL]).await;
        site.write(1).await;
        site.until_evicted(1).await;
        site.store.set(CallOutcome::Fails);
        queues::configure(site.node(0), &[queues::EARLIEST]).await;
        queues::join(std::slice::from_ref(site.node(0))).await;
        let mut worker = QueueWorker::new(site.node(0), "ann").await;
        site.until("the worker gets a storage error", async || {
            let posted = worker.post(&[]).await;
            worker.answer(posted).await.error_code == STORAGE_ERROR
        })
        .await;

        // The index and the chunk together take longer than the fetch wants to wait.
        site.store.set(CallOutcome::Slow(Duration::from_millis(600)));
        site.sleep(1).await;
        assert_eq!(worker.fetch(&[]).await, [(0, 0, 1)]);
    });
}
