//! Goal: a write that fails changes nothing, for its own group, for others, or for any timer.
//! Method: `World` calls [`check`] before each command of each test, also in all random schedules.

use std::collections::BTreeSet;

use ottla_coordinator::group::classic::GroupState;
use ottla_coordinator::group::share::command::ShareGroupCommand;
use ottla_coordinator::timers::{MemberWait, Timer};
use ottla_coordinator::{
    CoordinatorMachine, GroupReply, GroupShard, GroupSoftState, Now, ShardCommand, StreamsCommand,
};
use ottla_protocol::messages::ConsumerGroupHeartbeatRequest;
use ottla_protocol::{ErrorCode, Str};

use crate::consumer_groups::{self, beat, code, join, partitions};
use crate::statics;
use crate::world::{GROUP, SESSION_MS, World, error, join_request, settings, sync_request};

/// Lets all writes of the command fail in a copy of the shard, and compares the copy with the shard.
pub(crate) fn check(shard: &GroupShard, before: &GroupSoftState, now: Now, command: &ShardCommand) {
    let mut soft = before.clone();
    let first = shard.handle(&mut soft, now, command.clone());
    if first.records.is_empty() {
        return;
    }
    let error = ErrorCode::CoordinatorNotAvailable;
    let mut last = shard.revert(&mut soft, now, first.undo, error);
    if !last.records.is_empty() {
        last = shard.revert(&mut soft, now, last.undo, error);
    }
    assert_eq!(last.records, [], "the second revert writes nothing");

    let old = before.timers().deadlines();
    let new = soft.timers().deadlines();
    let timers = old.keys().chain(new.keys());
    let changed: BTreeSet<&Timer> = timers.filter(|t| old.get(t) != new.get(t)).collect();
    if let ShardCommand::SyncGroup { request, .. } = command {
        let id = &request.group_id;
        let others = |soft: &GroupSoftState| {
            let own = soft.group(id).unwrap();
            soft.live_groups().filter(|group| *group != own).cloned().collect::<Vec<_>>()
        };
        assert_eq!(others(&soft), others(before));
        assert_eq!(soft.group(id).unwrap().state(), GroupState::PreparingRebalance);
        assert_eq!(member_ids(&soft, id), member_ids(before, id));
        let is_own = |timer: &&Timer| matches!(timer, Timer::Heartbeat { group, .. } | Timer::Join { group } | Timer::Sync { group } if group == id);
        assert!(changed.iter().all(is_own), "{changed:?}");
        return;
    }
    assert!(soft.live_groups().eq(before.live_groups()), "{command:?} changed a group");
    if let ShardCommand::Timeout { .. } = command {
        let fired = old.iter().min_by_key(|(_, deadline)| **deadline).unwrap().0;
        assert_eq!(changed, BTreeSet::from([fired]));
        assert!(new[fired] > now.mono_ms, "it fires again after a pause");
        assert_eq!(last.completions, []);
        return;
    }
    let session = session_of(command);
    assert!(changed.iter().all(|timer| Some(*timer) == session.as_ref()), "{changed:?}");
    match &last.completions[..] {
        [] => {
            let again = shard.handle(&mut soft, now, command.clone());
            assert_eq!((again.records, again.completions), (first.records, first.completions));
        }
        [own] => assert!(matches!(own.reply, GroupReply::ConsumerGroupHeartbeat(_)), "{own:?}"),
        others => panic!("other requests go on waiting: {others:?}"),
    }
}

/// The session timer that a request restarts even if its records cannot be written.
fn session_of(command: &ShardCommand) -> Option<Timer> {
    let (group, member) = match command {
        ShardCommand::Share { group, command: ShareGroupCommand::Heartbeat(beat), .. } => {
            return Some(Timer::ShareSession {
                group: group.clone(),
                member: beat.request.member_id.clone(),
            });
        }
        ShardCommand::ConsumerGroupHeartbeat { beat, .. } => {
            (&beat.request.group_id, &beat.request.member_id)
        }
        ShardCommand::Streams { command: StreamsCommand::Heartbeat(beat), .. } => {
            (&beat.request.group_id, &beat.request.member_id)
        }
        ShardCommand::JoinGroup { request, .. } => (&request.group_id, &request.member_id),
        _ => return None,
    };
    Some(Timer::Member { group: group.clone(), member: member.clone(), wait: MemberWait::Session })
}

fn member_ids(soft: &GroupSoftState, group: &str) -> Vec<Str> {
    soft.group(group).unwrap().members().map(|member| member.member_id.clone()).collect()
}

/// Goal: a static member that restarted during a rebalance stays the holder of its instance id if the assignment cannot
/// be written, and also for the next coordinator.
#[test]
fn a_lost_assignment_does_not_revive_a_replaced_member() {
    let mut world = World::new(settings());
    let (old_generation, leader, former) = statics::group(&mut world);
    world.batch_bytes_max = 0;
    world.join(5, join_request("", Some("c")));
    let restarted = world.join(5, join_request("", Some("b")));
    world.join(5, join_request(&leader, Some("a")));
    let new = world.joined(restarted).unwrap();
    let waiting = world.sync(sync_request(&new.member_id, new.generation_id, &[]));
    world.sync(sync_request(&leader, new.generation_id, &[]));
    assert_eq!(error(world.synced(waiting).unwrap().error_code), ErrorCode::UnknownServerError);
    let beat = |world: &mut World, id, generation| world.heartbeat_as(id, Some("b"), generation);
    assert_eq!(beat(&mut world, &former, old_generation), ErrorCode::FencedInstanceId);
    assert_eq!(beat(&mut world, &new.member_id, new.generation_id), ErrorCode::RebalanceInProgress);

    world.batch_bytes_max = usize::MAX;
    world.advance(1_000);
    world.restart();
    assert_eq!(beat(&mut world, &former, old_generation), ErrorCode::FencedInstanceId);
    assert_eq!(beat(&mut world, &new.member_id, new.generation_id), ErrorCode::IllegalGeneration);
}

/// Goal: a member whose removal cannot be written is removed soon after writes succeed again.
#[test]
fn a_timer_whose_write_failed_fires_again() {
    let mut world = World::new(settings());
    world.stable_group(1);
    world.batch_bytes_max = 0;
    world.advance(3 * i64::from(SESSION_MS));
    assert_eq!(world.state(), Some(GroupState::Stable));
    world.batch_bytes_max = usize::MAX;
    world.advance(1_000);
    assert_eq!(world.state(), Some(GroupState::Empty));
}

/// Goal: members keep their partitions while the topics that match their regular expression are too many to fit into a batch. New
/// members can join, and the group gets the topics once they fit.
#[test]
fn topics_that_outgrow_a_batch_do_not_stop_a_group() {
    let mut world = consumer_groups::world();
    let by_pattern = |id| ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some(Str::from("t.*")),
        ..join(id)
    };
    let epoch = world.beat(by_pattern("m")).member_epoch;
    world.batch_bytes_max = 1_000;
    for number in 2..12 {
        world.create_topic(number, format!("t{number:0240}").leak(), 1);
    }
    for _ in 0..20 {
        world.advance(5_000);
        let answer = world.beat(beat("m", epoch, None));
        assert_eq!((code(&answer), answer.member_epoch), (ErrorCode::None, epoch));
    }
    world.restart();
    assert_eq!(code(&world.beat(by_pattern("n"))), ErrorCode::None);
    world.beat(beat("n", -1, None));

    world.batch_bytes_max = usize::MAX;
    world.advance(10_000);
    assert_eq!(partitions(world.beat(beat("m", epoch, None)).assignment).len(), 4 + 10);
    assert_eq!(world.shard.hard().consumer_group(GROUP).unwrap().member_count(), 1);
}
