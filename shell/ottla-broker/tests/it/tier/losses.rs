//! Tests tiered storage with local files and objects that are damaged, missing or moved.

use std::path::Path;

use ottla_env::Disk;
use ottla_env::store::Store;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::records::batches;

use super::site::*;
use super::store::CallOutcome;

const TWO_DIRECTORIES: (&str, &str) = ("log.dirs", "/data,/more");
const SCRUB_OFTEN: (&str, &str) = ("ottla.scrub.interval.ms", "3000");

#[test]
fn a_lost_checkpoint_loses_no_tiered_record() {
    for local in [EVICT_OLD, EVICT_ALL] {
        on_site(ONE, &[], async |site| {
            fill(site, local).await;
            site.disk(0).remove_file(Path::new("/data/ottla.checkpoint")).unwrap();
            site.start(0).await;
            assert_goes_on(site).await;
        });
    }
}

#[test]
fn a_folder_that_is_moved_by_hand_loses_no_tiered_record() {
    for local in [EVICT_OLD, EVICT_ALL] {
        on_site(ONE, &[TWO_DIRECTORIES], async |site| {
            fill(site, local).await;
            move_by_hand(site);
            site.store.set(CallOutcome::Fails);
            site.start(0).await;
            if local == EVICT_OLD {
                // The log cannot know its log start offset while the object store is down, so it must not confirm a deletion.
                let refusal = site.admin().delete_records(&site.partition(), 8).await.unwrap_err();
                assert_eq!(refusal.code(), Some(ErrorCode::KafkaStorageError), "{refusal}");
            }
            site.store.set(CallOutcome::Works);
            assert_goes_on(site).await;
        });
    }
}

#[test]
fn a_log_that_must_ask_for_its_start_takes_no_empty_store_for_an_empty_tier() {
    on_site(ONE, &[TWO_DIRECTORIES], async |site| {
        fill(site, EVICT_OLD).await;
        move_by_hand(site);
        let objects = site.store.bucket.objects();
        site.store.bucket.delete(&Vec::from_iter(objects.keys().cloned())).await.unwrap();
        // Leave only the object with the log start offset. A wrong bucket may have such an object from before the first upload.
        let (start, _) = objects.iter().find(|(name, _)| name.contains("/start-")).unwrap();
        site.store.bucket.put(start, Default::default()).await.unwrap();
        // The node must still report the problem after a restart.
        for _ in 0..2 {
            site.start(0).await;
            site.until_problem("the store has no records of t-0").await;
            site.stop(0).await;
        }
        assert_eq!(site.names_without_claims(), [start.as_str()]);

        for (name, bytes) in objects {
            site.store.bucket.put(&name, bytes).await.unwrap();
        }
        site.start(0).await;
        assert_goes_on(site).await;
    });
}

#[test]
fn a_log_whose_records_were_deleted_before_any_upload_finds_its_start_after_a_move() {
    on_site(ONE, &[TWO_DIRECTORIES], async |site| {
        site.create(&[]).await;
        site.write(10).await;
        site.admin().delete_records(&site.partition(), 8).await.unwrap();
        site.set(&[TIERED]).await;
        site.sleep(5).await;
        site.stop(0).await;
        let names = site.names_without_claims();
        assert!(
            matches!(&names[..], [one] if one.ends_with("/start-00000000000000000008")),
            "{names:?}"
        );
        move_by_hand(site);
        site.start(0).await;
        site.sleep(5).await;
        site.assert_serves(0, 8).await;
        site.until_healthy().await;
    });
}

#[test]
fn a_topic_that_is_tiered_while_the_store_fails_knows_its_start_after_a_restart() {
    on_site(ONE, &[], async |site| {
        site.create(&[]).await;
        site.write(10).await;
        site.admin().delete_records(&site.partition(), 8).await.unwrap();
        site.store.set(CallOutcome::Fails);
        site.set(&[TIERED, EVICT_ALL]).await;
        site.until_problem("tiered storage fails").await;
        site.stop(0).await;
        site.store.set(CallOutcome::Works);
        site.start(0).await;
        site.until_evicted(10).await;
        site.assert_serves(0, 8).await;
        site.until_healthy().await;
    });
}

#[test]
fn a_deletion_up_to_the_local_start_confirms_that_the_tier_is_empty() {
    on_site(ONE, &[TWO_DIRECTORIES], async |site| {
        fill(site, EVICT_OLD).await;
        move_by_hand(site);
        let names = site.names_without_claims();
        site.store.bucket.delete(&names).await.unwrap();
        site.start(0).await;
        site.until_problem("kafka-delete-records up to offset 16").await;
        site.admin().delete_records(&site.partition(), 16).await.unwrap();
        site.write(12).await;
        site.until_evicted(28).await;
        site.assert_serves(0, 16).await;
        site.until_healthy().await;
    });
}

fn move_by_hand(site: &TierSite<'_>) {
    let mut folders = [Path::new("/data/t-0"), Path::new("/more/t-0")];
    if site.disk(0).try_exists(folders[1]).unwrap() {
        folders.reverse();
    }
    site.disk(0).rename(folders[0], folders[1]).unwrap();
}

/// Writes records in two leader epochs to the tier, so that the local log start offset is 6, and stops the node.
async fn fill(site: &mut TierSite<'_>, local: (&str, &str)) {
    site.create(&[TIERED, local]).await;
    site.write(10).await;
    site.cut_power(0);
    site.start(0).await;
    site.write(12).await;
    site.admin().delete_records(&site.partition(), 6).await.unwrap();
    site.until_evicted(if local == EVICT_ALL { 22 } else { 16 }).await;
    site.sleep(2).await;
    site.stop(0).await;
}

async fn assert_goes_on(site: &mut TierSite<'_>) {
    site.assert_serves(0, 6).await;
    site.write(12).await;
    site.until_evicted(28).await;
    site.cut_power(0);
    site.start(0).await;
    site.assert_serves(0, 6).await;
}

#[test]
fn a_damaged_or_missing_segment_is_served_from_the_bucket() {
    for is_missing in [false, true] {
        on_site(ONE, &[SCRUB_OFTEN], async |site| {
            site.create(&[TIERED]).await;
            site.write(18).await;
            site.until("four segments are uploaded", async || site.objects().len() == 4).await;
            site.stop(0).await;
            let segment = &site.segments(0)[1];
            match is_missing {
                true => site.disk(0).remove_file(segment).unwrap(),
                false => site.disk(0).flip_bit(segment, 1_000, 3).unwrap(),
            }
            site.start(0).await;
            site.until_evicted(6).await;
            site.assert_serves(0, 0).await;
            site.until_healthy().await;
        });
    }
}

#[test]
fn uploads_wait_at_a_loss_until_it_is_accepted() {
    // Each case has the index of a segment, and whether that segment is removed or only gets one damaged batch.
    for (number, is_missing) in [(0, true), (1, true), (4, true), (1, false)] {
        on_site(ONE, &[], async |site| {
            site.create(&[]).await;
            site.write(18).await;
            site.stop(0).await;
            let segment = &site.segments(0)[number];
            let first = 4 * number as i64;
            match is_missing {
                true => site.disk(0).remove_file(segment).unwrap(),
                false => site.disk(0).flip_bit(segment, 1_000, 3).unwrap(),
            }
            let lost = if is_missing { first..18.min(first + 4) } else { first + 1..first + 2 };
            site.start(0).await;
            site.set(&[TIERED, EVICT_ALL]).await;
            site.write(2).await;
            site.sleep(20).await;
            let objects = site.objects();
            assert!(objects.iter().all(|(_, one)| one.offsets.end <= lost.start), "{objects:?}");

            site.admin().accept_loss(1, &site.partition()).await.unwrap();
            site.until_evicted(20).await;
            site.until_healthy().await;
            for offset in (0..20).filter(|offset| !lost.contains(offset)) {
                let right = (offset, site.written[offset as usize].0.clone());
                assert_eq!(values(&site.fetch(0, offset).await)[0], right);
            }
            // A reader gets past the gap.
            let request = FetchRequest { max_wait_ms: 5_000, ..site.fetch_request(lost.start) };
            let answer = site.fetch_with(0, &request).await;
            let bytes = answer.records.unwrap_or_default();
            let last = batches(&bytes).map(|batch| batch.unwrap().0.next_offset()).last();
            assert!(last >= Some(lost.end), "{lost:?}: error {}", answer.error_code);
        });
    }
}

#[test]
fn a_damaged_segment_is_not_uploaded() {
    on_site(APART, &[], async |site| {
        site.create_on(vec![vec![1, 2]], &[]).await;
        site.write(18).await;
        site.stop(0).await;
        site.disk(0).flip_bit(&site.segments(0)[1], 1_000, 3).unwrap();
        site.start(0).await;
        site.until_healthy().await;
        site.stop(1).await;
        site.start(1).await;
        site.set(&[TIERED, EVICT_ALL]).await;
        site.until_evicted(18).await;
        site.assert_serves(0, 0).await;
    });
}

#[test]
fn a_missing_or_damaged_object_is_an_error_and_a_finding() {
    // `None` deletes the object. The other two positions flip a byte in its records and in its footer.
    for flipped in [None, Some(1_000), Some(4 * BATCH_BYTES + 9)] {
        on_site(ONE, &[SCRUB_OFTEN], async |site| {
            site.create(&[TIERED, EVICT_ALL]).await;
            site.write(12).await;
            site.until_evicted(12).await;
            let name = site.objects().remove(1).0;
            let bucket = &site.store.bucket;
            let intact = bucket.objects()[&name].clone();
            if let Some(at) = flipped {
                let mut damaged = intact.to_vec();
                damaged[at] ^= 4;
                bucket.put(&name, damaged.into()).await.unwrap();
            } else {
                bucket.delete(std::slice::from_ref(&name)).await.unwrap();
                site.until_problem("tier").await;
            }
            assert_eq!(site.fetch(0, 5).await.error_code, STORAGE_ERROR);
            for offset in [8, 0] {
                assert_eq!(values(&site.fetch(0, offset).await)[0].0, offset);
            }
            // Reads of other objects must not hide the fault.
            site.sleep(10).await;
            assert!(site.problems().await.concat().contains("t-0"), "{flipped:?}");
            assert_eq!(site.offset(EARLIEST).await, 0);

            bucket.put(&name, intact).await.unwrap();
            site.assert_serves(0, 0).await;
            site.until_healthy().await;
        });
    }
}

#[test]
fn uploads_go_on_once_the_store_has_its_objects_again() {
    on_site(ONE, &[], async |site| {
        lose_the_store_for_a_while(site, true).await;
    });
}

#[test]
fn a_store_that_is_emptied_under_its_leader_gets_no_records() {
    on_site(ONE, &[], async |site| {
        lose_the_store_for_a_while(site, false).await;
    });
}

/// The bucket is empty during some writes, like a folder that is not mounted. No consumer reads from it, so the leader has to
/// notice the missing objects by itself.
async fn lose_the_store_for_a_while(site: &mut TierSite<'_>, restarts: bool) {
    site.create(&[TIERED, EVICT_ALL]).await;
    site.write(12).await;
    site.until_evicted(12).await;
    let objects = site.store.bucket.objects();
    let names = Vec::from_iter(objects.keys().cloned());
    site.store.bucket.delete(&names).await.unwrap();
    if restarts {
        site.stop(0).await;
        site.start(0).await;
    }
    site.write(2).await;
    site.until_problem("the tier lacks records").await;
    site.sleep(10).await;
    assert!(site.objects().is_empty(), "{:?}", site.objects());

    for (name, bytes) in objects {
        site.store.bucket.put(&name, bytes).await.unwrap();
    }
    site.until_evicted(14).await;
    site.until_healthy().await;
    site.assert_serves(0, 0).await;
}
