//! Tests of tiered storage decisions (upload, eviction, retention, deletion), and of the format of objects.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_format::config::{LogConfig, TierSettings};
use ottla_format::epochs::{EpochCache, EpochEntry};
use ottla_format::index::AbortedTransaction;
use ottla_format::producers::Producers;
use ottla_format::retention::{Breach, SegmentFacts};

mod invariants;
mod released;

use crate::{
    TierCatalogue, TierChunk, TierIndex, TierObject, TierObjectBuilder, TierPermissions, TierStep,
    TieredLog,
};

const LEADER: TierPermissions = TierPermissions {
    leads_in: Some(7),
    is_listed: true,
    may_list: false,
    may_delete: true,
    keeps_objects: false,
    may_upload_small: true,
};

/// An object in which each offset takes one byte, and has its own number as timestamp.
fn object(offsets: Range<i64>, epoch: i32) -> TierObject {
    let bytes = (offsets.end - offsets.start).unsigned_abs();
    TierObject { newest_ms: offsets.end, offsets, epoch, bytes, generation: 0 }
}

fn listed(objects: &[TierObject], start: Option<i64>) -> TierCatalogue {
    let mut names: Vec<_> = objects.iter().map(TierObject::to_string).collect();
    names.extend(start.map(TierObject::start_name));
    names.sort();
    let mut catalogue = TierCatalogue::default();
    catalogue.trust.owns_bucket = true;
    catalogue.replace_from(0, names.iter().map(|name| (name.as_str(), 1000)));
    catalogue
}

fn epochs() -> EpochCache {
    let entry = |(epoch, start_offset)| EpochEntry { epoch, start_offset };
    EpochCache::from_entries([(1, 0), (5, 25)].map(entry).into()).unwrap()
}

/// A log up to offset 55 with segments of ten offsets. Epoch 5 follows epoch 1 at offset 25.
fn log(
    log_start_offset: i64,
    local_log_start: i64,
    change: impl FnOnce(&mut LogConfig),
) -> TieredLog {
    let tier = TierSettings { is_on: true, ..TierSettings::default() };
    let mut config = LogConfig { retention_ms: -1, tier, ..LogConfig::default() };
    change(&mut config);
    let segment = |base_offset: i64| {
        let end = (base_offset + 10).min(55);
        let size = (end - base_offset).unsigned_abs();
        SegmentFacts { base_offset, size, max_timestamp: end, modified_ms: end }
    };
    TieredLog {
        is_attached: true,
        was_untiered: false,
        log_start_offset,
        whole_start: local_log_start,
        local_log_start,
        last_stable: 55,
        high_watermark: 55,
        flushed_end: 55,
        log_end: 55,
        epochs: epochs(),
        segments: (local_log_start / 10..6).map(|number| segment(number * 10)).collect(),
        flaws: Vec::new(),
        config: Arc::new(config),
        now_ms: 100,
    }
}

fn upload_of(catalogue: &TierCatalogue, log: &TieredLog) -> Option<(Range<i64>, Option<u64>)> {
    match catalogue.next_step(log, LEADER)? {
        TierStep::Upload(upload) => Some((upload.offsets, upload.bytes)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_name_has_one_spelling() {
    let name = "00000000000000000019-0000000005-00000000000000000010-20-10.tier";
    assert_eq!(TierObject::parse(name), Some(object(10..20, 5)));
    for other in ["19-5-10-20-10.tier", &name.replace("19", "09"), &format!("{name}.tmp"), ""] {
        assert_eq!(TierObject::parse(other), None, "{other}");
    }
    assert!(TierObject::before(19).as_str() < name && name < TierObject::before(20).as_str());
}

#[test]
fn a_leader_goes_on_where_the_objects_of_its_own_history_end() {
    let first = object(0..14, 1);
    let foreign = object(14..30, 3);
    assert_eq!(upload_of(&listed(&[], None), &log(0, 0, |_| {})), Some((0..10, Some(10))));
    let catalogue = listed(&[first, foreign], None);
    assert_eq!(upload_of(&catalogue, &log(0, 0, |_| {})), Some((14..20, None)));
    assert_eq!(upload_of(&catalogue, &TieredLog { last_stable: 19, ..log(0, 0, |_| {}) }), None);
    let flaws = Vec::from([15..16, 40..41]);
    assert_eq!(upload_of(&catalogue, &TieredLog { flaws, ..log(0, 0, |_| {}) }), None);
}

#[test]
fn an_accepted_gap_at_the_front_expires_with_the_records_after_it() {
    let log = TieredLog { whole_start: 0, ..log(0, 10, |_| {}) };
    let due = listed(&[], None).due(&log).unwrap();
    assert_eq!((due.offsets, due.bytes, due.newest_ms), (0..10, Some(0), 20));
}

#[test]
fn the_active_segment_and_a_delayed_one_wait_for_local_retention() {
    let catalogue = listed(&[object(0..50, 5)], None);
    assert_eq!(upload_of(&catalogue, &log(0, 50, |_| {})), None);
    let brief = log(0, 50, |config| config.tier.local_retention_ms = 1);
    assert_eq!(upload_of(&catalogue, &brief), Some((50..55, Some(5))));
    for (lag_ms, lag_bytes, is_due) in
        [(-1, -1, false), (91, 46, false), (90, -1, true), (-1, 45, true)]
    {
        let delayed = log(0, 0, |config| {
            (config.tier.copy_lag_ms, config.tier.copy_lag_bytes) = (lag_ms, lag_bytes);
        });
        assert_eq!(upload_of(&listed(&[], None), &delayed).is_some(), is_due);
    }
}

#[test]
fn a_small_local_limit_does_not_make_small_objects() {
    let segment_mib = |local_bytes, total_bytes| {
        let mut config = LogConfig::clone(&log(0, 0, |_| {}).config);
        config.adapts_segment_bytes = true;
        config.tier.local_retention_bytes = local_bytes;
        config.retention_bytes = total_bytes;
        config.roll_bytes() >> 20
    };
    let limits = [(1, -1), (200 << 20, -1), (-1, -1), (1, 6 << 20)];
    assert_eq!(limits.map(|(local, total)| segment_mib(local, total)), [32, 100, 1024, 3]);
}

#[test]
fn local_records_go_up_to_the_end_of_an_object_and_never_across_a_hole() {
    let due = log(0, 0, |config| config.tier.local_retention_bytes = 35);
    let end = |objects: &[TierObject], log: &TieredLog| {
        listed(objects, None).evictable(log).map(|one| one.offsets.end)
    };
    let chain = [object(0..14, 1), object(12..24, 1), object(24..40, 5)];
    assert_eq!(end(&chain, &due), Some(24));
    assert_eq!(end(&chain, &TieredLog { high_watermark: 23, ..due.clone() }), Some(14));
    assert_eq!(end(&[object(0..14, 1), object(15..24, 1)], &due), Some(14));
    assert_eq!(end(&[object(0..30, 1)], &due), None);
    assert_eq!(end(&chain, &log(0, 0, |_| {})), None);
    let flaws = Vec::from([30..31, 41..42]);
    assert_eq!(end(&chain, &TieredLog { flaws, ..log(0, 0, |_| {}) }), Some(40));
}

#[test]
fn retention_counts_no_byte_twice_and_waits_for_a_listing() {
    let objects = [0..10, 5..20].map(|offsets| object(offsets, 1));
    let catalogue = listed(&[&objects[..], &[object(20..30, 5), object(30..50, 5)]].concat(), None);
    let table = [
        ((-1, 36), None),
        ((-1, 35), Some(TierStep::Expire(10, Breach::Size))),
        ((-1, 25), Some(TierStep::Expire(30, Breach::Size))),
        ((80, -1), Some(TierStep::Expire(10, Breach::Time))),
        ((0, -1), Some(TierStep::Expire(30, Breach::Time))),
        ((i64::MAX, i64::MAX), None),
    ];
    for (limits, expected) in table {
        let log = log(0, 30, |config| (config.retention_ms, config.retention_bytes) = limits);
        assert_eq!(catalogue.next_step(&log, LEADER), expected, "{limits:?}");
        let unlisted = TierPermissions { is_listed: false, ..LEADER };
        assert_eq!(catalogue.next_step(&log, unlisted), Some(TierStep::List));
    }
}

#[test]
fn only_a_written_start_explains_a_hole() {
    let rest = [object(20..50, 5)];
    let log = log(0, 30, |_| {});
    assert_eq!(listed(&rest, None).next_step(&log, LEADER), None);
    assert_eq!(listed(&rest, None).only_tiered(&log).next(), Some(Err(0..20)));
    for (written, start) in [(12, 12), (22, 20), (900, 20)] {
        let step = listed(&rest, Some(written)).next_step(&log, LEADER);
        assert_eq!(step, Some(TierStep::Expire(start, Breach::LogStart)));
    }
}

#[test]
fn a_store_without_any_of_the_tiered_records_gets_no_further_ones() {
    let log = log(0, 30, |config| config.tier.local_retention_ms = 1);
    assert_eq!(listed(&[], None).next_step(&log, LEADER), None);
    assert_eq!(listed(&[object(30..40, 5)], None).next_step(&log, LEADER), None);
    let catalogue = listed(&[object(20..30, 5), object(30..40, 5)], None);
    assert_eq!(
        (catalogue.next_step(&log, LEADER), catalogue.stored_bytes()),
        (Some(TierStep::Evict), 20)
    );
}

#[test]
fn a_leader_writes_the_start_before_it_deletes_and_spares_later_epochs() {
    let objects = [object(0..10, 1), object(0..12, 3), object(0..14, 9), object(10..50, 5)];
    let mut catalogue = listed(&objects, Some(3));
    let log = log(22, 30, |_| {});
    let names = vec![objects[0].to_string(), objects[1].to_string(), TierObject::start_name(3)];
    let step = TierStep::Delete { start: Some(22), names: names.clone() };
    assert_eq!(catalogue.next_step(&log, LEADER), Some(step));
    assert_eq!(catalogue.next_step(&log, TierPermissions { keeps_objects: true, ..LEADER }), None);
    catalogue.note_deleted(Some(22), &names);
    assert_eq!(catalogue.next_step(&log, LEADER), None);
}

#[test]
fn a_log_without_a_checkpoint_finds_its_start_in_the_bucket() {
    let mut log = log(0, 30, |_| {});
    log.epochs.truncate_from_start(30);
    let objects = [object(4..20, 1), object(20..30, 5), object(20..30, 6)];
    assert_eq!(listed(&objects, None).front(&log), Some((4, &objects[1])));
    assert_eq!(listed(&objects, Some(9)).front(&log), Some((9, &objects[1])));
    assert_eq!(listed(&objects, Some(30)).front(&log), None);
}

#[test]
fn a_restored_log_trusts_no_object_beyond_its_copy() {
    let log = log(0, 20, |config| config.tier.local_retention_ms = 1);
    let shared = object(0..20, 1);
    let foreign = object(20..30, 5);
    let mut catalogue = listed(&[shared.clone(), foreign.clone()], None);
    catalogue.trust.owns_bucket = false;
    assert_eq!(catalogue.next_step(&log, LEADER), None);
    assert_eq!([0, 20].map(|offset| catalogue.holding(&log, offset)), [Some(&shared), None]);

    let trust = crate::TierTrust { generations: vec![2], owns_bucket: true };
    catalogue.trust = trust.clone();
    assert_eq!(upload_of(&catalogue, &log), Some((20..30, Some(10))));
    let of = |generation, offsets| TierObject { generation, ..object(offsets, 5) };
    assert_eq!(TierObject::parse(&of(2, 20..40).to_string()), Some(of(2, 20..40)));
    let mut catalogue = listed(&[shared.clone(), foreign, of(1, 20..28), of(2, 20..40)], None);
    catalogue.trust = trust;
    let evicted = TieredLog { whole_start: 40, local_log_start: 40, ..log };
    assert_eq!(Vec::from_iter(catalogue.chain(&evicted, 0).cloned()), [shared, of(2, 20..40)]);
}

#[test]
fn a_leader_that_has_evicted_more_than_the_first_leader_of_a_generation_has_no_hole() {
    let new = |offsets, epoch| TierObject { generation: 2, ..object(offsets, epoch) };
    let foreign = object(30..35, 5);
    let objects = [
        object(0..10, 1),
        object(10..20, 1),
        object(20..30, 5),
        foreign,
        new(10..20, 1),
        new(30..40, 5),
    ];
    for (count, ends) in [(5, &[10, 20, 30][..]), (6, &[10, 20, 30, 40])] {
        let mut catalogue = listed(&objects[..count], None);
        catalogue.trust.generations = vec![2];
        let log = log(0, ends[ends.len() - 1], |_| {});
        assert_eq!(Vec::from_iter(catalogue.chain(&log, 0).map(|one| one.offsets.end)), ends);
    }
}

#[test]
fn a_record_from_the_future_keeps_no_segment_on_the_disk() {
    let mut log = log(0, 0, |config| config.tier.local_retention_ms = 1);
    log.segments[0].max_timestamp = 3_000_000;
    assert_eq!(log.wanted_start(), 55);
}

/// The object in `tests/stored` has three batches with the offsets 0 to 8, of which the producer 7 has written the last.
#[test]
fn an_object_of_version_1_is_read_and_written_and_every_damaged_byte_is_found() {
    let stored = Bytes::from_static(include_bytes!("../tests/stored/version-1.tier"));
    let bytes = stored.windows(4).position(|word| word == b"OTIR").unwrap();
    let name =
        TierObject { offsets: 0..9, epoch: 1, newest_ms: 1008, bytes: bytes as u64, generation: 0 };
    let read = |all: &Bytes| {
        let index = TierIndex::decode(&name, &all.slice(bytes..))?;
        let part = |range: &Range<u64>| all.slice(range.start as usize..range.end as usize);
        index.chunks.iter().try_for_each(|chunk| chunk.check(&part(&chunk.bytes)))?;
        index.decode_producers(part(&index.producers)).map(|producers| (index, producers))
    };
    let (index, producers) = read(&stored).unwrap();
    assert_eq!(producers.get(7).map(|state| state.last_sequence()), Some(2));
    assert_eq!([5, 6, 9].map(|offset| index.chunk_of(offset)), [Some(0), Some(1), None]);
    let split = index.chunks[0].bytes.end as usize;
    assert_eq!(TierChunk::select(&stored[..split], 4..9, 1, true), (split / 2..split, 6));
    assert_eq!(TierChunk::select(&stored[..split], 0..5, 999, true), (0..split / 2, 3));
    assert_eq!(TierChunk::select(&stored[..split], 0..9, 1, false), (0..0, 0));

    let mut builder = TierObjectBuilder::new(name.clone(), Producers::new());
    builder.add(&stored.slice(..split)).unwrap();
    assert!(builder.add(&stored.slice(..split)).is_err());
    builder.add(&stored.slice(split..bytes)).unwrap();
    let aborted = [AbortedTransaction {
        producer_id: 7,
        first_offset: 6,
        last_offset: 11,
        last_stable_offset: 12,
    }];
    assert_eq!(builder.finish(&aborted, epochs(), 0).unwrap(), stored[bytes..]);
    for at in 0..stored.len() {
        let mut damaged = stored.to_vec();
        damaged[at] ^= 4;
        assert!(read(&damaged.into()).is_err(), "byte {at}");
    }
}
