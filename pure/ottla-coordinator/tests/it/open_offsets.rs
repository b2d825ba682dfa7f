//! Offsets of open transactions in groups that rebalance, expire or are deleted.

use ottla_coordinator::GroupSettings;
use ottla_coordinator::group::classic::GroupState;
use ottla_protocol::ErrorCode;

use crate::deletes::delete_group;
use crate::offsets::{commit, commit_in_transaction, commit_request, fetch};
use crate::world::{GROUP, World, join_request, settings};

const DAY_MS: i64 = 86_400_000;
const PRODUCER: i64 = 77;

fn committed(offset: i64) -> Vec<(String, i64, ErrorCode)> {
    vec![("t".to_owned(), offset, ErrorCode::None)]
}

/// KAFKA-19163: an open transaction keeps its group, and the offset that it may replace.
#[test]
fn a_group_with_open_offsets_does_not_expire() {
    for former in [None, Some(1)] {
        let mut world = World::new(GroupSettings { offsets_retention_ms: DAY_MS, ..settings() });
        if let Some(offset) = former {
            commit(&mut world, 8, commit_request("", -1, offset));
        }
        let asked = commit_in_transaction(&mut world, PRODUCER, commit_request("", -1, 5));
        assert_eq!(asked, ErrorCode::None);
        world.advance(3 * DAY_MS);
        world.end_transaction(PRODUCER, former.is_none());
        assert_eq!(fetch(&mut world, None), committed(former.unwrap_or(5)));
        world.advance(2 * DAY_MS);
        assert_eq!(fetch(&mut world, None), [], "it expires after the transaction");
    }
}

/// KAFKA-19164: a deleted group leaves nothing of its open transactions behind.
#[test]
fn a_deleted_group_has_no_open_offsets() {
    let mut world = World::new(settings());
    commit(&mut world, 8, commit_request("", -1, 1));
    commit_in_transaction(&mut world, PRODUCER, commit_request("", -1, 5));
    assert_eq!(delete_group(&mut world), ErrorCode::None);
    world.end_transaction(PRODUCER, true);
    assert_eq!(fetch(&mut world, None), []);
    assert!(!world.shard.hard().offsets().has_open_transactions(GROUP));
    world.restart();
    assert_eq!(fetch(&mut world, None), []);
}

/// Markers do not depend on the state of the group.
#[test]
fn a_transaction_ends_while_the_group_rebalances() {
    let mut world = World::new(settings());
    let (generation, members) = world.stable_group(2);
    let request = commit_request(&members[0], generation, 5);
    assert_eq!(commit_in_transaction(&mut world, PRODUCER, request.clone()), ErrorCode::None);
    world.join(3, join_request("", None));
    assert_eq!(world.state(), Some(GroupState::PreparingRebalance));
    assert_eq!(commit_in_transaction(&mut world, PRODUCER, request), ErrorCode::None);
    world.end_transaction(PRODUCER, true);
    assert_eq!(fetch(&mut world, None), committed(5));
}
