//! Tests of share sessions: their epochs, partitions and locks.

use super::*;

fn key(member: &'static str) -> ShareSessionKey {
    ShareSessionKey { group: "a:b".into(), member: member.into() }
}

fn partitions(indexes: &[i32]) -> Vec<SessionPartition> {
    indexes.iter().map(|index| (Uuid([1; 16]), *index)).collect()
}

#[test]
fn epochs_count_up_and_rotate_the_partitions() {
    let mut table = ShareSessionTable::default();
    let ann = key("ann");
    assert_eq!(table.resume(&ann, 1, &[], &[]), Err(ErrorCode::ShareSessionNotFound));
    table.open(&ann, 1, &partitions(&[0, 1, 1, 2]), 1).unwrap();
    for wrong in [0, 2, -2] {
        assert_eq!(table.resume(&ann, wrong, &[], &[]), Err(ErrorCode::InvalidShareSessionEpoch));
    }
    let turn = table.resume(&ann, 1, &partitions(&[3, 0]), &partitions(&[2])).unwrap();
    assert_eq!(turn.partitions, partitions(&[1, 3, 0]));
    assert!(table.resume(&ann, -1, &[], &[]).unwrap().is_final);
}

/// Regression test for KAFKA-19950.
#[test]
fn a_new_session_keeps_the_locks_and_outlasts_the_old_connection() {
    let mut table = ShareSessionTable::default();
    let ann = key("ann");
    let first = table.open(&ann, 1, &[], 1).unwrap();
    assert_eq!(table.open(&key("bob"), 2, &[], 1), Err(ErrorCode::ShareSessionLimitReached));
    assert_eq!(table.open(&ann, 2, &[], 1).unwrap().holder, first.holder);
    assert_eq!((table.of_connection(1), table.of_connection(2)), (vec![], vec![ann.clone()]));
    assert!(table.has_group(&ann.group));
    assert_eq!(table.close(&ann), Some(first.holder));
    assert!(!table.has_group(&ann.group) && table.of_connection(2).is_empty());
}

#[test]
fn an_answer_lists_new_partitions_and_the_end_of_an_error() {
    let mut table = ShareSessionTable::default();
    let ann = key("ann");
    let all = partitions(&[0]);
    table.open(&ann, 1, &all, 1).unwrap();
    let listed =
        [false, false, true, false, false].map(|has_error| table.lists(&ann, all[0], has_error));
    assert_eq!(listed, [true, false, true, true, false]);
}

#[test]
fn a_session_has_a_limit_of_partitions() {
    let mut table = ShareSessionTable::default();
    let ann = key("ann");
    let all = partitions(&(0..=PARTITIONS_MAX as i32).collect::<Vec<_>>());
    assert_eq!(table.open(&ann, 1, &all, 1), Err(ErrorCode::InvalidRequest));
    table.open(&ann, 1, &all[1..], 1).unwrap();
    assert_eq!(table.resume(&ann, 1, &all[..1], &[]), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_worker_arrives_at_new_partitions_and_after_a_long_pause_at_all() {
    let mut table = ShareSessionTable::default();
    let ann = key("ann");
    table.open(&ann, 1, &partitions(&[0]), 1).unwrap();
    assert_eq!(table.arrivals(&ann, 0, 45_000), partitions(&[0]));
    table.resume(&ann, 1, &partitions(&[0, 1]), &[]).unwrap();
    assert_eq!(table.arrivals(&ann, 1, 45_000), partitions(&[1]));
    assert_eq!(table.arrivals(&ann, 22_500, 45_000), []);
    assert_eq!(table.arrivals(&ann, 45_000, 45_000), partitions(&[0, 1]));
    assert_eq!(table.arrivals(&ann, 48_000, 6_000), partitions(&[0, 1]));
    table.add_again(&ann, &partitions(&[1, 1, 2]));
    assert_eq!(table.arrivals(&ann, 48_001, 6_000), partitions(&[1]));
}
