//! Goal: a coordinator that has just loaded its log behaves like the coordinator that wrote it. Method: random requests to groups
//! of both protocols. At many points a second shard loads a compacted copy of the log. Both get the same heartbeats and the same
//! time, and must give the same responses and reach the same state.

use ottla_coordinator::group::classic::GroupState;
use ottla_coordinator::timers::{MemberWait, Timer};
use ottla_coordinator::{CoordinatorRecord, GroupReply, ShardCommand};
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupMetadataKey, ConsumerGroupMetadataValue,
    HeartbeatRequest,
};
use ottla_protocol::{Encoder, ErrorCode, Message, Record, Str};

use crate::compactions::{Schedule, visible};
use crate::consumer_groups::{self, beat, code, join, partitions};
use crate::migrations::{classic_group, classic_join, owning};
use crate::seeds::seeds;
use crate::world::{GROUP, World, sync_request};

const SEEDS: u64 = 20;
const STEPS: usize = 100;
/// The two shards are compared for longer than any session.
const SECONDS: i64 = 50;

/// A group, a member of it, its instance id and its generation or epoch.
type Beating = (Str, Str, Option<Str>, i32);

/// The members that use the classic protocol, and the others.
fn members(world: &World) -> (Vec<Beating>, Vec<Beating>) {
    let mut classic = Vec::new();
    let mut others = Vec::new();
    for id in world.shard.hard().groups().keys() {
        let Some(group) = world.soft.group(id) else { continue };
        let members = group.members();
        classic.extend(
            members.map(|m| {
                (id.clone(), m.member_id.clone(), m.instance_id.clone(), group.generation())
            }),
        );
    }
    for (id, group) in world.shard.hard().groups() {
        let Some(group) = group.as_consumer() else { continue };
        for member in group.members() {
            let list = if member.classic.is_some() { &mut classic } else { &mut others };
            list.push((
                id.clone(),
                member.member_id.clone(),
                member.instance_id.clone(),
                member.epoch,
            ));
        }
    }
    (classic, others)
}

fn classic_beat(world: &mut World, member: &Beating) -> ErrorCode {
    let (group_id, member_id, group_instance_id, generation_id) = member.clone();
    let request = HeartbeatRequest {
        group_id,
        member_id,
        group_instance_id,
        generation_id,
        ..Default::default()
    };
    let token = world.token();
    world.handle(ShardCommand::Heartbeat { token, request });
    let Some(GroupReply::Heartbeat(answer)) = world.answer(token) else { panic!() };
    ErrorCode::from_code(answer.error_code).unwrap()
}

/// Whether all state is in the log, except for sessions that a heartbeat restarts. A rebalance in progress is not.
fn is_settled(world: &World) -> bool {
    let is_restarted = |(timer, deadline): (&Timer, &i64)| match timer {
        Timer::Heartbeat { .. } | Timer::Member { wait: MemberWait::Session, .. } => true,
        Timer::ExpireOffsets => *deadline > world.now.mono_ms + 1_000 * SECONDS,
        _ => false,
    };
    world.soft.timers().deadlines().iter().all(is_restarted)
        && members(world).1.iter().all(|(.., epoch)| *epoch > 0)
}

/// Compares the original shard with the one that was loaded from its log. Only the classic members stay in their groups, so that
/// the groups change back to the classic protocol.
fn compare(mut live: World, mut loaded: World) {
    let (classic, others) = members(&live);
    for (group_id, member_id, _, epoch) in others {
        let request = ConsumerGroupHeartbeatRequest { group_id, ..beat(&member_id, epoch, None) };
        let mut beaten = loaded.clone();
        assert_eq!(beaten.beat(request.clone()), live.beat(request));
        // Skip a heartbeat that writes no record, so that the session timer that the load started is compared too.
        if beaten.log.len() != loaded.log.len() {
            loaded = beaten;
        }
    }
    for second in 0..SECONDS {
        for member in &classic {
            assert_eq!(
                classic_beat(&mut loaded, member),
                classic_beat(&mut live, member),
                "{member:?}"
            );
        }
        live.advance(1_000);
        loaded.advance(1_000);
        let live = live.shard.hard();
        let loaded = loaded.shard.hard();
        assert_eq!(visible(loaded), visible(live), "after {second} s");
    }
}

#[test]
fn a_loaded_shard_acts_as_the_live_one() {
    let mut compared = 0;
    for seed in seeds(SEEDS) {
        eprintln!("seed {seed}");
        let mut schedule = Schedule::new(seed);
        for _ in 0..STEPS {
            schedule.step();
            let live = schedule.world.clone();
            let (classic, others) = members(&schedule.world);
            let mut loaded = live.clone();
            loaded.restart_with(schedule.load_compacted());
            for member in &classic {
                assert_ne!(classic_beat(&mut loaded.clone(), member), ErrorCode::FencedInstanceId);
            }
            if is_settled(&live)
                && classic.len() + others.len() > 0
                && schedule.random.below(3) == 0
            {
                compare(live, loaded);
                compared += 1;
            }
        }
    }
    assert!(compared > 3 * SEEDS, "only {compared} shards were compared");
}

/// A group whose classic member has partitions 0 and 1, and whose member `n` has 2 and 3. Returns the classic member.
fn mixed_group(world: &mut World) -> Beating {
    let (_, ids) = classic_group(world, &[&[0, 1, 2, 3]]);
    let epoch = world.beat(join("n")).member_epoch;
    let token = world.join(3, classic_join(&ids[0]));
    let generation = world.joined(token).unwrap().generation_id;
    world.sync(sync_request(&ids[0], generation, &[]));
    assert_eq!(partitions(world.beat(beat("n", epoch, None)).assignment), [2, 3]);
    (Str::from(GROUP), ids[0].clone(), None, generation)
}

/// Goal: a group that changes back to the classic protocol after a load, by a timer alone, knows its members'
/// partitions. A new member gets none of them.
#[test]
fn a_downgrade_after_a_load_keeps_the_owners() {
    let mut world = consumer_groups::world();
    let classic = mixed_group(&mut world);
    world.restart();
    while classic_beat(&mut world, &classic) == ErrorCode::None {
        world.advance(5_000);
    }
    assert_eq!(world.state(), Some(GroupState::PreparingRebalance));
    assert_eq!(partitions(world.beat(join("a")).assignment), [2, 3]);
}

/// Goal: a classic member keeps its partitions while it gives them up, and while a rebalance starts over.
#[test]
fn an_upgrade_takes_no_partition_that_a_member_may_still_have() {
    let mut world = consumer_groups::world();
    let (_, ids) = classic_group(&mut world, &[&[0, 1, 2, 3]]);
    world.beat(join("n"));
    // A cooperative consumer joins with its partitions.
    let mut request = classic_join(&ids[0]);
    request.protocols[0].metadata = owning(&[0, 1, 2, 3]);
    world.join(3, request);
    world.beat(beat("n", -1, None));
    assert!(partitions(world.beat(join("z")).assignment).is_empty());

    let mut world = consumer_groups::world();
    let (_, ids) = classic_group(&mut world, &[&[0, 1, 2, 3]]);
    world.join(3, classic_join(&ids[0]));
    assert_eq!(world.state(), Some(GroupState::CompletingRebalance));
    world.join(3, classic_join(""));
    assert!(partitions(world.beat(join("z")).assignment).is_empty());
}

#[test]
fn a_loaded_group_has_its_own_session_timeout() {
    let mut world = consumer_groups::world();
    world.settings.own_session_timeouts_ms.insert(Str::from(GROUP), 60_000);
    world.beat(join("m"));
    world.restart();
    world.advance(59_999);
    assert_eq!(world.shard.hard().consumer_group(GROUP).unwrap().member_count(), 1);
    world.advance(1);
    assert_eq!(world.shard.hard().consumer_group(GROUP).unwrap().member_count(), 0);
}

/// Goal: a group with members of both protocols keeps working when its epoch overflows.
#[test]
fn a_group_outlives_its_last_epoch() {
    fn encoded(prefix: i16, message: &impl Message) -> bytes::Bytes {
        let mut encoder = Encoder::new();
        encoder.put_i16(prefix);
        message.encode(&mut encoder, 0).unwrap();
        encoder.into_bytes()
    }
    let mut world = consumer_groups::world();
    let mut classic = mixed_group(&mut world);
    let mut epoch = classic.3;
    let key = encoded(
        ConsumerGroupMetadataKey::KEY,
        &ConsumerGroupMetadataKey { group_id: Str::from(GROUP) },
    );
    let value =
        encoded(0, &ConsumerGroupMetadataValue { epoch: i32::MAX - 2, ..Default::default() });
    world.log.push(CoordinatorRecord { key, value: Some(value) });
    world.producers.push(-1);
    world.restart();
    let mut epochs = Vec::new();
    for size in [4, 6, 8, 10] {
        world.create_topic(1, "t", size);
        world.advance(1_000);
        let answer = world.beat(beat("n", epoch, Some(&[])));
        assert_eq!(code(&answer), ErrorCode::None);
        epoch = answer.member_epoch;
        assert_eq!(classic_beat(&mut world, &classic), ErrorCode::RebalanceInProgress);
        let token = world.join(3, classic_join(&classic.1));
        classic.3 = world.joined(token).unwrap().generation_id;
        epochs.push((epoch, classic.3));
        let group = world.shard.hard().consumer_group(GROUP).unwrap();
        let owned = group.members().flat_map(|member| member.assigned.values());
        assert_eq!(owned.map(|of_topic| of_topic.len() as i32).sum::<i32>(), size);
    }
    assert_eq!(epochs, [i32::MAX - 1, i32::MAX, 2, 3].map(|epoch| (epoch, epoch)));
}
