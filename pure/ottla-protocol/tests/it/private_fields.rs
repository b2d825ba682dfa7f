//! Goal: Ottla's own tagged fields keep their tags and their bytes. Released nodes send them, and some are stored, so a literal
//! here may never change. Those of the first two tests are in the layouts that 0.3.0 writes.

use std::fmt::Debug;

use ottla_protocol::private_fields::*;
use ottla_protocol::{Encoder, RawTaggedField, Uuid};

const ID: Uuid = Uuid::from_u128(0x0001_0203_0405_0607_0809_0a0b_0c0d_0e0f);
const ID_HEX: &str = "000102030405060708090a0b0c0d0e0f";

fn raw(tag: u32, hex: &str) -> RawTaggedField {
    let hex = hex.replace("ID", ID_HEX).replace(' ', "");
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("two digits");
    RawTaggedField { tag, data: (0..hex.len()).step_by(2).map(byte).collect() }
}

/// Checks both directions, and that the field is not found under another tag or without its last byte.
#[track_caller]
fn check<T: PartialEq + Debug>(
    value: T,
    write: impl Fn(&T) -> RawTaggedField,
    read: fn(&[RawTaggedField]) -> Option<T>,
    expected: RawTaggedField,
) {
    assert_eq!(write(&value), expected);
    let other = RawTaggedField { tag: expected.tag + 1, ..expected.clone() };
    assert_eq!(read(std::slice::from_ref(&other)), None);
    let cut = expected.data.slice(..expected.data.len() - 1);
    assert_eq!(read(&[RawTaggedField { tag: expected.tag, data: cut }]), None);
    assert_eq!(read(&[other, expected]), Some(value));
}

#[test]
fn fields_of_the_quorum_and_the_controller_keep_their_bytes() {
    let print = BatchPrint { offset: 258, epoch: 3, crc: 0xfffe_fdfc };
    let hex = "0000000000000102 00000003 fffefdfc";
    check(print, |one| HistoryAnswer::field(*one), HistoryAnswer::among, raw(10_003, hex));
    let twice = raw(10_005, &hex.repeat(2));
    check(vec![print; 2], |all| SnapshotLineage::field(all), SnapshotLineage::among, twice);
    let process = NodeProcess { node_id: 7, process: u64::MAX - 1 };
    check(
        process,
        NodeProcess::field,
        NodeProcess::among,
        raw(10_004, "00000007 fffffffffffffffe"),
    );
    let later = vec![LaterLog { topic_id: ID, partition: 1, leader_epoch: 2 }];
    check(later, |all| LaterLog::field(all), LaterLog::among, raw(10_002, "ID 00000001 00000002"));
    let log = ReportedLog {
        topic_id: ID,
        partition: 1,
        leader_epoch: 2,
        last_epoch: 3,
        log_start: 4,
        log_end: 5,
        has_gap: true,
    };
    let hex = "ID 00000001 00000002 00000003 0000000000000004 0000000000000005 01";
    check(vec![log], |all| ReportedLog::field(all), ReportedLog::among, raw(20_308, hex));
    let earlier = [(5, 6), (7, 8), (-1, -1)].map(|(epoch, end)| EarlierEpoch { epoch, end });
    let history = ReportedHistory {
        high_watermark: 1,
        committed_epoch: 3,
        newest_epoch: 4,
        standing: 2,
        earlier,
    };
    let hex = "0000000000000001 00000003 00000004 02 \
               00000005 0000000000000006 00000007 0000000000000008 ffffffff ffffffffffffffff";
    check(
        vec![history],
        |all| ReportedHistory::field(all),
        ReportedHistory::among,
        raw(20_311, hex),
    );
    let gap = vec![LeaderGap { start: 1, end: 2, is_accepted: true }];
    let hex = "0000000000000001 0000000000000002 01";
    check(gap, |all| LeaderGap::field(all), LeaderGap::among, raw(20_310, hex));
}

#[test]
fn fields_of_groups_and_commands_keep_their_bytes() {
    check(-2, |ms| OffsetExpiry::field(*ms), OffsetExpiry::among, raw(10_000, "fffffffffffffffe"));
    let stamp = JobStamp { topic_id: ID, leader_epoch: 1, offset: 2 };
    check(stamp, JobStamp::field, JobStamp::among, raw(10_000, "ID 00000001 0000000000000002"));
    let counts = QueueCounts {
        group: "a:b".into(),
        topic_id: ID,
        partition: 1,
        start_offset: 2,
        held: 3,
        delayed: 4,
        backing_off: 5,
        blocked: 6,
        retried: 7,
        dead: 8,
        dead_unwritten: 9,
    };
    let numbers: String = (2..=9).map(|number| format!("{number:016x}")).collect();
    let expected = raw(10_001, &format!("00000003 613a62 ID 00000001 {numbers}"));
    check(vec![counts], |all| QueueCounts::field(all), QueueCounts::among, expected);
    let writers =
        vec![WriterCounts { user: "".into(), client_id: "\tü".into(), records: 5, bytes: !0 }];
    let topic = TopicCounts {
        topic: "t".repeat(200).into(),
        records_in: 2,
        bytes_in: 3,
        bytes_out: 4,
        writers,
    };
    let hex = format!(
        "0000000000000001 c901 {} 0000000000000002 0000000000000003 0000000000000004 \
         01 01 04 09c3bc 0000000000000005 ffffffffffffffff 00",
        "74".repeat(200)
    );
    let report = TrafficReport { clock_ms: 1, topics: vec![topic] };
    check(report, TrafficReport::field, TrafficReport::among, raw(10_000, &hex));
    let finding =
        |problem: &str, place: &str| NodeFinding { problem: problem.into(), place: place.into() };
    let field = NodeFinding::field(&[finding("a\tb", "c\n"), finding("", "d")]);
    assert_eq!(field, RawTaggedField { tag: 10_000, data: "a b\tc \n\td\n".into() });
    assert_eq!(NodeFinding::among(&[field]), Some(vec![finding("a b", "c "), finding("", "d")]));
    assert_eq!(ActivityJson::field(b"{}".to_vec()), raw(10_001, "7b7d"));
}

#[test]
fn fields_for_repairs_and_queues_keep_their_bytes() {
    let offer = LeadershipOffer { successor: 2, lacks_records: true };
    check(offer, LeadershipOffer::field, LeadershipOffer::among, raw(20_312, "00000002 01"));
    let gaps = GapsOfFollower { deleted_to: 1, end: 2 };
    let hex = "0000000000000001 0000000000000002";
    check(gaps, GapsOfFollower::field, GapsOfFollower::among, raw(20_310, hex));
    let lease = LeaseField { number: 9, confirms: false };
    check(lease, LeaseField::field, LeaseField::among, raw(10_001, "00000009 00"));
    let hex = "0000000000000007";
    check(7, |end| PurgedEnd::field(*end), PurgedEnd::among, raw(20_311, hex));
    check(7, |count| GivenUp::field(*count), GivenUp::among, raw(10_001, hex));
    check(7, |offset| NextOffset::field(*offset), NextOffset::among, raw(10_000, hex));
    check(7, |count| RemovedUnread::field(*count), RemovedUnread::among, raw(10_060, hex));
    check(7, |offset| FirstUnfinished::field(*offset), FirstUnfinished::among, raw(10_061, hex));
    let progress = QueueProgress { first_unfinished: 1, finished: 2, removed_unread: 3 };
    let three = "0000000000000001 0000000000000002 0000000000000003";
    check(progress, QueueProgress::field, QueueProgress::among, raw(10_062, three));
    let mut message = Encoder::new();
    PurgedEnd::write(7, &mut message);
    assert_eq!(message.into_bytes(), raw(0, &format!("d79e01 08 {hex}")).data);
}

#[test]
fn reports_for_commands_keep_their_bytes() {
    let scrub = ScrubCounts { damaged: 1, repairs: 2, age_ms: -1 };
    let hex = "0000000000000001 0000000000000002 ffffffffffffffff";
    check(scrub, ScrubCounts::field, ScrubCounts::among, raw(10_000, hex));
    let losses = vec![LossReport { start: 1, end: 2, outcome: 3 }];
    let hex = "0000000000000001 0000000000000002 03";
    check(losses, |all| LossReport::field(all), LossReport::among, raw(10_000, hex));
    let build = BuildName { version: "1".into(), commit: "ab".into() };
    let hex = "00000001 31 00000002 6162";
    check(build.clone(), BuildName::field, BuildName::among, raw(10_100, hex));
    let builds = vec![ControllerBuild { node_id: 9, build }];
    let expected = raw(10_110, &format!("00000009 {hex}"));
    check(builds, |all| ControllerBuild::field(all), ControllerBuild::among, expected);
    let waits = vec![WaitCount { side: 1, cause: 4, node: 2, micros: 8 }];
    let counts = WaitCounts { clock_micros: 1, requests: [[2, 3, 4], [5, 6, 7]], waits };
    let numbers: String = (1..=7).map(|number| format!("{number:016x}")).collect();
    let expected = raw(10_052, &format!("{numbers} 01 04 00000002 0000000000000008"));
    check(counts, WaitCounts::field, WaitCounts::among, expected);
}

#[test]
fn principals_keep_their_bytes() {
    let caller = vec![CallerPrincipal { principal: "a".into(), is_super_user: true }];
    check(
        caller,
        |all| CallerPrincipal::field(all),
        CallerPrincipal::among,
        raw(10_120, "02 61 01"),
    );
    let node = NodePrincipal { principal: "a".into(), is_super_user: false, uses_scram: true };
    check(
        vec![node],
        |all| NodePrincipal::field(all),
        NodePrincipal::among,
        raw(10_121, "02 61 00 01"),
    );
}

#[test]
fn flags_and_questions_are_empty_fields() {
    for (field, tag) in [
        (BrokerCrashed::field(), 10_000),
        (EligibleReplicasBehind::field(), 20_314),
        (FollowsRead::field(), 10_000),
        (JobStamp::empty(), 10_000),
        (FromBeginning::field(), 10_001),
        (NoFailure::field(), 10_002),
        (SnapshotPart::field(), 10_002),
        (HistoryAnswer::question(), 10_003),
        (HistoryAnswer::empty(), 10_003),
        (NodeProcess::question(), 10_004),
        (TakesUncommitted::field(), 10_006),
        (NodeFinding::question(), 10_000),
        (TrafficReport::question(), 10_000),
        (QueueCounts::question(), 10_001),
        (ActivityJson::question(), 10_001),
        (LoadJson::question(), 10_200),
        (BalanceJson::question(), 10_200),
    ] {
        assert_eq!(field, raw(tag, ""));
    }
    assert!(JobStamp::is_among(&[JobStamp::empty()]) && !JobStamp::is_among(&[]));
    assert_eq!(JobStamp::among(&[JobStamp::empty()]), None);
    assert_eq!(ReportedLog::among(&[raw(20_308, "")]), Some(Vec::new()));
}

#[test]
fn later_members_are_skipped_and_wrong_lengths_are_refused() {
    let lease = LeaseField { number: 9, confirms: true };
    assert_eq!(LeaseField::among(&[raw(10_001, "00000009 01 ffff")]), Some(lease));
    assert_eq!(QueueCounts::among(&[raw(10_001, "ffffffff 61")]), None);
    for length in ["00", "ffffffff0f", "ffff7f", "80"] {
        let field = raw(10_000, &format!("0000000000000001 {length}"));
        assert_eq!(TrafficReport::among(&[field]), None, "{length}");
    }
}
