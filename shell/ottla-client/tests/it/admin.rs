//! Tests admin operations that take several requests: offset resets, lag, throttles and health.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{ConfigSource, OffsetGoal, Resource, ThrottledMoves};
use ottla_client::{Admin, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};

use crate::world::World;

/// Checks at compile time that a call is `Send`, because servers run such calls in spawned tasks.
fn sendable<F: Send>(call: F) -> F {
    call
}

#[test]
fn a_reset_is_planned_and_lag_follows_it() {
    World::run(1, 1, async |world| {
        world.create_topic("t", 2).await;
        let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
        for timestamp in [100, 200, 300, 400].map(Some) {
            let topic = "t".into();
            let partition = Some(0);
            let record = ProducerRecord { topic, partition, timestamp, ..Default::default() };
            producer.send(record).await.unwrap().await.unwrap();
        }
        let admin = Admin::new(world.client());
        let names = ["a", "b"].map(Str::from);
        let at = TopicPartition::new("t", 0);
        assert!(admin.plan_reset(&names[0], &[(at.clone(), OffsetGoal::Shift(1))]).await.is_err());
        let mut groups = Vec::new();
        for (name, offset) in names.iter().zip([1, 9]) {
            admin.set_group_offsets(name, &BTreeMap::from([(at.clone(), offset)])).await.unwrap();
            groups.push(admin.describe_group(name).await.unwrap());
        }
        for (goal, after, is_clamped) in [
            (OffsetGoal::Beginning, 0, false),
            (OffsetGoal::End, 4, false),
            (OffsetGoal::Offset(5), 4, true),
            (OffsetGoal::BeforeEnd(1), 3, false),
            (OffsetGoal::Time(250), 2, false),
            (OffsetGoal::Time(-1), 0, false),
            (OffsetGoal::Time(500), 4, true),
            (OffsetGoal::Shift(i64::MIN), 0, true),
            (OffsetGoal::Current, 1, false),
        ] {
            let one =
                sendable(admin.plan_reset(&names[0], &[(at.clone(), goal)])).await.unwrap()[&at];
            assert_eq!(
                (one.before, one.after, one.is_clamped),
                (Some(1), after, is_clamped),
                "{goal:?}"
            );
        }
        let lags = admin.group_lags(&groups).await.unwrap();
        assert_eq!(Vec::from_iter(lags.iter().flatten().map(|row| row.lag())), [Some(3), Some(-5)]);
    });
}

#[test]
fn throttles_come_and_go_although_a_topic_and_a_broker_are_missing() {
    World::run(2, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        admin.describe_cluster().await.unwrap();
        let set = async || {
            let mut entries = admin.describe_configs(&Resource::Topic("t".into())).await.unwrap();
            entries.extend(admin.describe_configs(&Resource::Broker(Some(1))).await.unwrap());
            entries.retain(|one| {
                matches!(one.source, ConfigSource::Topic | ConfigSource::DynamicBroker)
            });
            BTreeSet::from_iter(
                entries.into_iter().map(|one| format!("{}={}", one.name, one.value.unwrap())),
            )
        };
        let mut moves = ThrottledMoves::default();
        moves.add(&TopicPartition::new("gone", 0), &[1], &[2]);
        moves.add(&TopicPartition::new("t", 0), &[1], &[2]);
        assert_eq!(admin.throttle_moves(&moves, Some(7)).await, Ok(vec![2]));
        let expected = [
            "follower.replication.throttled.rate=7",
            "follower.replication.throttled.replicas=0:2",
            "leader.replication.throttled.rate=7",
            "leader.replication.throttled.replicas=0:1",
        ];
        assert_eq!(Vec::from_iter(set().await), expected);
        assert_eq!(sendable(admin.throttle_moves(&moves, None)).await, Ok(vec![2]));
        assert_eq!(set().await, BTreeSet::new());
    });
}

#[test]
fn health_misses_a_killed_node_at_once() {
    World::run(3, 3, async |world| {
        world.create_topic("t", 3).await;
        let admin = Admin::new(world.client());
        assert_eq!(admin.cluster_status().await.unwrap().problems(), []);
        world.kill(2);
        let status = sendable(admin.cluster_status()).await.unwrap();
        assert_eq!(
            Vec::from_iter(status.nodes.iter().map(|node| node.state() == "up")),
            [true, false, true]
        );
        assert_eq!(status.partitions.under_replicated.len(), 3);
    });
}

/// Goal: each group gets its own lag although the requests overlap, in a task as a server would run it.
#[test]
fn many_groups_keep_their_order() {
    World::run(4, 1, async |world| {
        world.create_topic("t", 1).await;
        let admin = Admin::new(world.client());
        let mut names = Vec::from_iter((0..70).map(|at| Str::from(format!("g{at}"))));
        for (name, offset) in names.iter().zip(0..) {
            let offsets = BTreeMap::from([(TopicPartition::new("t", 0), offset)]);
            admin.set_group_offsets(name, &offsets).await.unwrap();
        }
        names.extend(["missing", "g0"].map(Str::from));
        let (sender, lags) = tokio::sync::oneshot::channel();
        drop(world.env.spawn("lags", async move {
            let mut described = admin.describe_groups(&names).await;
            assert_eq!(
                described.pop().unwrap().unwrap_err().code(),
                Some(ErrorCode::GroupIdNotFound)
            );
            let groups = Vec::from_iter(described.into_iter().map(|one| one.unwrap().1));
            sender.send(admin.group_lags(&groups).await.unwrap()).unwrap();
        }));
        let lags = lags.await.unwrap().into_iter().map(|rows| -rows[0].lag().unwrap());
        assert_eq!(Vec::from_iter(lags), Vec::from_iter(0..70));
    });
}
