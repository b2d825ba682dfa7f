//! Tests that a wrong decision fails an assertion, and that no listing of a bucket does.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::*;
use crate::TierUpload;

/// The message of the assertion that `broken` fails.
fn violation(broken: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(broken)).expect_err("no assertion has failed");
    let literal = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    literal.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap()
}

fn listed_as_given(objects: &[TierObject], start: Option<i64>) -> TierCatalogue {
    let mut names: Vec<_> = objects.iter().map(TierObject::to_string).collect();
    names.extend(start.map(TierObject::start_name));
    let mut catalogue = TierCatalogue::default();
    catalogue.trust.owns_bucket = true;
    catalogue.replace_from(0, names.iter().map(|name| (name.as_str(), u64::MAX)));
    catalogue
}

#[test]
fn each_forbidden_step_fails_its_assertion() {
    let log = TieredLog { last_stable: 50, flaws: vec![32..33, 52..53], ..log(10, 30, |_| {}) };
    let catalogue = listed(&[object(0..10, 1), object(10..30, 5)], None);
    let upload = |offsets| {
        TierStep::Upload(TierUpload { offsets, newest_ms: 0, bytes: None, waits_since_ms: 0 })
    };
    let delete =
        |start, object: TierObject| TierStep::Delete { start, names: vec![object.to_string()] };
    let follower = TierPermissions { leads_in: None, ..LEADER };
    let unlisted = TierPermissions { is_listed: false, ..LEADER };
    let table = [
        (LEADER, TierStep::Leave, "only the operator"),
        (unlisted, TierStep::Expire(20, Breach::Time), "with a listing"),
        (LEADER, TierStep::Expire(31, Breach::Time), "no local ones"),
        (follower, delete(Some(10), object(0..10, 1)), "deletes objects"),
        (LEADER, delete(Some(30), object(10..30, 5)), "below the log start offset"),
        (LEADER, delete(None, object(0..10, 1)), "a start marker"),
        (follower, upload(40..50), "owns the bucket uploads"),
        (LEADER, upload(40..51), "below the last stable offset"),
        (LEADER, upload(30..40), "no damaged"),
    ];
    for (turn, step, expected) in table {
        let found = violation(|| catalogue.assert_allowed(&log, turn, &step));
        assert!(found.contains(expected), "{step:?}: {found}");
    }
}

#[test]
fn an_eviction_without_proof_fails_its_assertion() {
    let log = TieredLog { last_stable: 40, high_watermark: 40, ..log(0, 0, |_| {}) };
    let catalogue = listed(&[], None);
    let table = [
        ([object(0..10, 1), object(11..20, 1)], "consecutive objects"),
        ([object(0..10, 1), object(10..20, 3)], "of this log"),
        ([object(0..10, 1), object(10..41, 5)], "committed"),
    ];
    for (objects, expected) in table {
        let found = violation(|| catalogue.assert_evictable(&log, &objects.each_ref()));
        assert!(found.contains(expected), "{objects:?}: {found}");
    }
    let unowned = violation(|| TierCatalogue::default().assert_evictable(&log, &[]));
    assert!(unowned.contains("owns the bucket"), "{unowned}");
    let disordered = violation(|| TieredLog { last_stable: 41, ..log }.assert_ordered());
    assert!(disordered.contains("in order"), "{disordered}");
}

#[test]
fn an_unsorted_listing_deletes_no_live_object() {
    let catalogue =
        listed_as_given(&[object(20..50, 5), object(0..10, 1), object(10..20, 1)], None);
    let names = vec![object(0..10, 1).to_string(), object(10..20, 1).to_string()];
    let step = TierStep::Delete { start: Some(20), names };
    assert_eq!(catalogue.next_step(&log(20, 30, |_| {}), LEADER), Some(step));
}

/// Goal: no content of a bucket reaches an assertion. Method: every listing of three objects, in every order and with repetitions,
/// of which most are absurd.
#[test]
fn no_listing_fails_an_assertion() {
    let huge = |one| TierObject { bytes: i64::MAX.unsigned_abs(), newest_ms: i64::MAX, ..one };
    let pool = [
        huge(object(0..10, 1)),
        huge(object(10..20, 1)),
        huge(object(20..40, 5)),
        object(0..1, 1),
        object(5..30, 5),
        object(35..55, 5),
        object(0..56, 5),
        object(0..12, i32::MAX),
        object(0..i64::MAX, 5),
        TierObject { generation: u32::MAX, ..object(0..25, 1) },
    ];
    let logs = [
        log(0, 0, |config| config.tier.local_retention_ms = 1),
        log(12, 30, |config| config.retention_bytes = 1),
        log(30, 30, |config| config.retention_ms = 0),
        TieredLog { whole_start: 10, ..log(0, 20, |config| config.tier.local_retention_ms = 1) },
    ];
    let mut kinds = Vec::new();
    for number in 0..pool.len().pow(3) {
        let objects = [1, 10, 100].map(|place| pool[number / place % pool.len()].clone());
        for start in [None, Some(15), Some(i64::MAX)] {
            let catalogue = listed_as_given(&objects, start);
            for log in &logs {
                let kind = catalogue.next_step(log, LEADER).as_ref().map(std::mem::discriminant);
                kinds.extend(kind.filter(|kind| !kinds.contains(kind)));
                let _never_overflows = (catalogue.stored_bytes(), catalogue.expired_bytes(log));
                assert_eq!(catalogue.evicted(log).last().copied(), catalogue.evictable(log));
            }
        }
    }
    assert_eq!(kinds.len(), 4, "the listings lead to expiry, eviction, deletion and uploads");
}
