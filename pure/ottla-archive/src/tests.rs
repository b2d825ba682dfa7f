//! Checks the formats against stored bytes, and the decisions that would take too long to reach with a cluster in a test.

use bytes::Bytes;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{ConfigRecord, TransactionLogKey, TransactionLogValue};
use ottla_protocol::records::coordinator_record::{encode_key, encode_value};
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches};

use crate::chain::{ChainBreak, InheritedSetting, PartitionChain, TopicChain};
use crate::decisions::DecisionLog;
use crate::pack::{OpenPack, PackIndex};
use crate::pins::{PointPin, RecordLoss};
use crate::point::{BackupPoint, PointHead};
use crate::segments::{RestoreStand, SegmentPlan};
use crate::{expiry, names};

const DAY_MS: i64 = 24 * 3_600_000;
const ID: Uuid = Uuid::from_u128(7);
const POINT: &[u8] = include_bytes!("../tests/stored/point-1");
const POINT_OF_0_5: &[u8] = include_bytes!("../tests/stored/point-1-of-0.5.0");
const POINT_OF_0_6: &[u8] = include_bytes!("../tests/stored/point-1-of-0.6.0");
const LOSS: &[u8] = include_bytes!("../tests/stored/loss-1");
const PACK: &[u8] = include_bytes!("../tests/stored/pack-1");

/// A batch of two records.
fn batch(base_offset: i64, value: &str) -> Bytes {
    let mut builder =
        BatchBuilder::new(BatchOptions { base_offset, leader_epoch: 3, ..Default::default() });
    (0..2).for_each(|_| builder.push(1_000, None, Some(value.as_bytes()), &[]));
    builder.build()
}

fn empty_chain() -> TopicChain {
    TopicChain {
        partitions: vec![PartitionChain::default(); 2],
        ..TopicChain::new("t".into(), ID, 0)
    }
}

/// Copies the next batch of a partition into a pack of its own.
fn grow(chain: &mut TopicChain, partition: usize) -> Bytes {
    let own = &chain.partitions[partition];
    let mut pack = OpenPack::default();
    let fresh = own.sift(partition, &batch(own.end, "a"), i64::MAX).unwrap().unwrap();
    chain.extend(&fresh.span);
    pack.push(fresh.span, fresh.max_timestamp, &fresh.bytes);
    chain.seal(pack, 0).1
}

fn sample() -> (BackupPoint, Bytes) {
    let mut chain = empty_chain();
    let pack = grow(&mut chain, 1);
    chain.partitions[1].replicas = vec![2, 1];
    chain.small_packs.clear();
    let head = PointHead {
        number: 9,
        time_ms: 1_800_000_000_000,
        cluster_id: "cluster".into(),
        topics: 1,
        bytes: 2,
        added_bytes: 3,
        missed: 4,
        has_whole_transactions: true,
        has_all_settings: false,
        ..PointHead::default()
    };
    let setting = ConfigRecord {
        resource_type: 2,
        resource_name: "t".into(),
        name: "k".into(),
        value: Some("v".into()),
        ..Default::default()
    };
    (
        BackupPoint {
            head,
            topics: vec![chain],
            settings: vec![setting.into()],
            ..BackupPoint::default()
        },
        pack,
    )
}

#[test]
fn version_one_of_both_formats_stays_readable() {
    let (point, pack) = sample();
    assert_eq!(BackupPoint::decode(&POINT.into()), Ok(point.clone()));
    assert_eq!(BackupPoint::decode(&point.encode().unwrap()), Ok(point.clone()));
    assert_eq!(pack, PACK);
    let (index, chunks) = PackIndex::open(&PACK.into()).unwrap();
    assert_eq!((Some(index.print), index.spans[0].offsets.clone()), (point.topics[0].tip, 0..2));
    assert_eq!(chunks, [batch(0, "a")]);
}

#[test]
fn the_fields_that_release_0_5_adds_stay_readable() {
    let (earlier, _) = sample();
    let mut point = earlier.clone();
    point.head.number += 1;
    point.head.keep_ms = Some(DAY_MS);
    point.topics[0].id = Uuid::from_u128(8);
    point.topics[0].small_packs = vec![210];
    point.topics[0].inherited = vec![InheritedSetting {
        key: "cleanup.policy".into(),
        value: "compact".into(),
        is_of_node: true,
    }];
    point.directories = vec![Uuid::from_u128(9)];
    point.note_deleted(Some(&earlier));
    assert_eq!(point.deleted, [earlier.stored(&earlier.topics[0])]);
    assert_eq!(BackupPoint::decode(&point.encode().unwrap()), Ok(point.clone()));
    assert_eq!(BackupPoint::decode(&POINT_OF_0_5.into()), Ok(point.clone()));
    point.incarnations = vec![Uuid::from_u128(10)];
    point.metadata_offset = 11;
    point.loss = Some(crate::point::StoreLoss { time_ms: 12, text: "lost".into() });
    assert_eq!(BackupPoint::decode(&point.encode().unwrap()), Ok(point));
}

#[test]
fn merges_keep_a_chain_short_and_write_each_byte_a_few_times() {
    let mut chain = empty_chain();
    let mut store = Vec::new();
    let mut copied = 0;
    for point in 0..3_000 {
        store.push(grow(&mut chain, point % 2));
        copied += store[store.len() - 1].len() as u64;
        let numbers = chain.packs_to_merge(8 << 20);
        let packs =
            Vec::from_iter(numbers.iter().map(|at| PackIndex::open(&store[*at as usize]).unwrap()));
        store.extend(chain.merge(&packs, 0).map(|(_, bytes)| bytes));
        assert!(chain.numbers().count() <= 24, "{:?}", chain.small_packs);
    }
    assert!(chain.written_bytes < 5 * copied, "{} of {copied}", chain.written_bytes);
    let mut ends = [0, 0];
    for number in chain.numbers() {
        let (index, chunks) = PackIndex::open(&store[number as usize]).unwrap();
        for (span, chunk) in index.spans.iter().zip(chunks) {
            let expected = span.offsets.clone().step_by(2).map(|offset| batch(offset, "a"));
            assert_eq!(chunk, Vec::from_iter(expected).concat());
            assert_eq!(
                std::mem::replace(&mut ends[span.partition], span.offsets.end),
                span.offsets.start
            );
        }
    }
    assert_eq!(ends, [3_000, 3_000]);
}

#[test]
fn a_point_of_release_0_4_keeps_at_least_the_history_that_it_has() {
    use expiry::RetentionWish::{AtLeast, Exactly, Unchanged};
    let days = |wish, history| expiry::retention_ms(wish, None, history * DAY_MS) / DAY_MS;
    let kept = [
        days(Unchanged, 1),
        days(Unchanged, 30),
        days(AtLeast(DAY_MS), 30),
        days(Exactly(DAY_MS), 30),
    ];
    assert_eq!(kept, [7, 30, 30, 1]);
}

#[test]
fn every_changed_or_missing_byte_is_noticed() {
    let variants = |whole: &'static [u8]| {
        (0..whole.len()).flat_map(move |at| {
            let mut changed = whole.to_vec();
            changed[at] ^= 0x10;
            [changed.into(), Bytes::from(&whole[..at]), Bytes::from(&whole[at + 1..])]
        })
    };
    assert!(variants(POINT).all(|bytes| BackupPoint::decode(&bytes).is_err()));
    assert!(variants(PACK).all(|bytes| PackIndex::open(&bytes).is_err()));
    let later = Bytes::from([&b"OTBP\0\x02"[..], &POINT[6..]].concat());
    assert!(PointHead::decode(&later).unwrap_err().0.contains("version 2"));
}

#[test]
fn an_answer_continues_the_copy_only_at_the_end_of_a_batch() {
    let mut chain = empty_chain();
    grow(&mut chain, 0);
    let sift = |parts: &[Bytes], goal| {
        let fresh = chain.partitions[0].sift(0, &parts.concat().into(), goal)?;
        Ok(fresh.map(|fresh| (fresh.span.offsets, fresh.bytes, fresh.has_holes)))
    };
    let old = batch(0, "a");
    let next = batch(2, "b");
    assert_eq!(
        sift(&[old.clone(), next.clone(), batch(4, "c")], 4),
        Ok(Some((2..4, next.clone(), false)))
    );
    assert_eq!(sift(&[old.clone(), next.slice(..70)], 4), Ok(None));
    assert_eq!(sift(&[old, batch(8, "c")], 6), Ok(Some((2..6, Bytes::new(), true))));
    assert_eq!(sift(&[batch(1, "a")], 4), Err(ChainBreak::Diverged));
}

#[test]
fn only_packs_that_continue_the_chain_are_adopted() {
    let mut killed = empty_chain();
    let packs =
        [0, 0, 1].map(|partition| PackIndex::decode(&grow(&mut killed, partition)).unwrap());
    let mut whole = empty_chain();
    (0..).zip(&packs).for_each(|(number, pack)| whole.adopt(number, Some(pack)));
    assert_eq!(
        (&whole.partitions, whole.tip, whole.bytes),
        (&killed.partitions, killed.tip, killed.bytes)
    );
    let mut holed = empty_chain();
    [0, 2].into_iter().for_each(|number| holed.adopt(number, Some(&packs[number as usize])));
    grow(&mut holed, 1);
    assert_eq!((holed.packs, holed.partitions[0].end), (vec![0..1, 3..4], 2));
}

#[test]
fn a_chain_is_replaced_once_it_holds_much_that_is_gone() {
    let mut chain = empty_chain();
    let first = PackIndex::decode(&grow(&mut chain, 0)).unwrap();
    (0..9).for_each(|_| drop(grow(&mut chain, 1)));
    chain.has_grown = true;
    assert_eq!(
        [(false, 99), (true, 6), (true, 7)]
            .map(|(compacts, days)| chain.is_outworn(compacts, days * DAY_MS)),
        [false, false, true]
    );
    chain.partitions[1].raise_start(16);
    assert!(!chain.drop_first(&first), "an idle partition keeps all later packs");
    assert_eq!([0, DAY_MS].map(|now_ms| chain.is_outworn(false, now_ms)), [false, true]);
}

#[test]
fn a_sweep_keeps_the_packs_of_new_topics_and_all_other_objects() {
    let (mut oldest, _) = sample();
    oldest.topics[0].packs = vec![5..6, 8..9];
    let now_ms = oldest.head.time_ms;
    let other = Uuid::from_u128(8);
    for (name, age_ms, is_unused) in [
        (names::pack(ID, 4), 0, true),
        (names::pack(ID, 5), 9 * DAY_MS, false),
        (names::pack(ID, 99), 9 * DAY_MS, false),
        (names::pack(other, 0), DAY_MS / 2, false),
        (names::pack(other, 0), 2 * DAY_MS, true),
        (format!("{}.txt", names::pack(ID, 4)), 9 * DAY_MS, false),
    ] {
        assert_eq!(
            expiry::is_unused((&name, now_ms - age_ms), None, (&oldest, &oldest)),
            is_unused,
            "{name}"
        );
    }
    let check = expiry::ExpiryCheck { now_ms, keep_ms: -1, is_shortened: true };
    assert!(!check.is_expired(&oldest.head, &oldest.head));
}

/// The hours of the restore points that a retention of a day leaves, if one is made at each of these hours.
fn hours_left(hours: impl Iterator<Item = i64>) -> Vec<i64> {
    let mut heads = Vec::<PointHead>::new();
    for (number, hour) in (1..).zip(hours) {
        let mut head = PointHead { number, time_ms: hour * 3_600_000, ..PointHead::default() };
        if let Some(previous) = heads.last() {
            expiry::count_time(&mut head, previous, DAY_MS);
        }
        let check =
            expiry::ExpiryCheck { now_ms: head.time_ms, keep_ms: DAY_MS, is_shortened: false };
        heads.retain(|one| !check.is_expired(one, &head));
        heads.push(head);
    }
    heads.iter().map(|head| head.time_ms / 3_600_000).collect()
}

#[test]
fn neither_an_outage_nor_a_wrong_clock_costs_the_recent_points() {
    assert_eq!(hours_left(0..=48), Vec::from_iter(24..=48));
    assert_eq!(hours_left((0..=48).chain([500])), Vec::from_iter((37..=48).chain([500])));
    for (wrong, oldest) in [(9_000, 37), (-9_000, 25)] {
        let hours = |first, last| (first..=48).chain([wrong]).chain(50..=last);
        assert_eq!(hours_left(hours(0, 50)), Vec::from_iter(hours(oldest, 50)));
        assert_eq!(hours_left(hours(0, 90)), Vec::from_iter(66..=90));
        let turns = (0..=48).chain([wrong, 49].repeat(5));
        assert!(hours_left(turns).contains(&37), "two writers whose clocks differ");
    }
    assert_eq!(hours_left((0..=9).flat_map(|day| [day * 24; 2])), [192, 192, 216, 216]);
}

#[test]
fn a_steady_schedule_keeps_at_most_one_point_beyond_the_retention_from_its_first_run_on() {
    for interval in [1, 5, 12, 13, 23, 24, 25, 168] {
        for last in 0..30 {
            let hours = || (0..=last).map(|run| run * interval);
            let within = hours().filter(|hour| last * interval - hour <= 24).count();
            let expected = within.max(2).min(hours().count());
            assert_eq!(hours_left(hours()).len(), expected, "run {last}, each {interval} h");
        }
    }
}

#[test]
fn a_point_whose_time_release_0_6_has_not_counted_expires_before_the_next_is_written() {
    let head = |number, days| {
        let time_ms = days * DAY_MS;
        PointHead { number, time_ms, uncounted_ms: time_ms, ..PointHead::default() }
    };
    let check =
        expiry::ExpiryCheck { now_ms: 14 * DAY_MS, keep_ms: 7 * DAY_MS, is_shortened: false };
    assert!(check.is_expired(&head(1, 0), &head(2, 7)));
    assert!(!check.is_expired(&head(1, 0), &head(2, 1)));
}

#[test]
fn the_fields_and_the_pins_that_release_0_6_adds_stay_readable() {
    let head = PointHead { keep_ms: Some(5), uncounted_ms: 6, interval_ms: 7, ..sample().0.head };
    let point = BackupPoint { head, ..sample().0 };
    assert_eq!(BackupPoint::decode(&POINT_OF_0_6.into()), Ok(point.clone()));
    assert_eq!(BackupPoint::decode(&point.encode().unwrap()), Ok(point));
    let loss = RecordLoss { point: 9, topics: vec![("t".into(), ID)] };
    assert_eq!(loss.encode(), LOSS);
    assert_eq!(RecordLoss::decode(9, LOSS.into()), loss);
    let other = Some(Uuid::from_u128(8));
    assert!(loss.affects(10, Some(ID)) && !loss.affects(9, None) && !loss.affects(10, other));
    assert!(RecordLoss::decode(9, LOSS[1..].into()).affects(10, other));
    let pins = ["pins/000000000009.loss", "pins/000000000009.restore-00000000000000ff"];
    let pins = pins.map(|name| PointPin::parse(name).unwrap());
    assert_eq!(pins.map(|pin| pin.kept_point(0)), [Some(9), Some(9)]);
    assert_eq!(pins.map(|pin| pin.kept_point(DAY_MS)), [Some(9), None]);
}

#[test]
fn a_cut_is_quiet_only_without_a_commit_or_a_hole_since_the_mark() {
    let state = |base_offset, transaction_status| {
        let key = encode_key(&TransactionLogKey { transactional_id: "a".into() }).unwrap();
        let value =
            encode_value(&TransactionLogValue { transaction_status, ..Default::default() }, 0)
                .unwrap();
        let mut builder = BatchBuilder::new(BatchOptions { base_offset, ..Default::default() });
        builder.push(0, Some(&key), Some(&value), &[]);
        builder.build()
    };
    let ongoing = 1;
    let prepare_commit = 2;
    let prepare_abort = 3;
    let complete_commit = 4;
    let mut log = DecisionLog::at(0);
    for (offset, status) in (0..).zip([ongoing, prepare_abort, prepare_commit, complete_commit]) {
        log.read(&state(offset, status)).unwrap();
        assert_eq!(log.is_committing(), status == prepare_commit);
    }
    assert_eq!([2, 3].map(|end| log.is_quiet_below(end)), [true, false]);
    log.mark();
    assert_eq!([4, 5].map(|end| log.is_quiet_below(end)), [true, false]);
    log.read(&state(6, complete_commit)).unwrap();
    assert!(!log.is_quiet_below(7));
}

#[test]
fn segments_keep_relative_offsets_small_and_name_an_end_without_records() {
    let far = 1 << 40;
    let mut plan = SegmentPlan::default();
    let chunk = [batch(0, "a"), batch(2, "b"), batch(6, "c"), batch(far, "d")].concat().into();
    let writes = plan.place(&chunk, 3).unwrap();
    let shape =
        writes.iter().map(|one| (one.base_offset, one.position, batches(&one.bytes).count()));
    assert_eq!(Vec::from_iter(shape), [(2, 0, 2), (far, 0, 1)]);
    let stand = RestoreStand {
        ends: vec![vec![1, 2]],
        packs: 3,
        plans: vec![plan.clone(), SegmentPlan::default()],
    };
    assert_eq!(RestoreStand::decode(stand.encode().into()), Ok(stand));
    let (writes, end) = plan.finish(&PartitionChain { end: far + 9, ..Default::default() }, 0);
    assert_eq!((writes[0].base_offset, writes[0].bytes.len(), end), (far + 9, 0, far + 9));
}
