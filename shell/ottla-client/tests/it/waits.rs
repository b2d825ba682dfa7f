//! Tests the report of where produce and fetch requests wait. Each test causes one kind of wait, which must then be the
//! longest.

use std::io::IoSlice;
use std::net::SocketAddr;
use std::time::Duration;

use ottla_client::admin::{RequestWaits, WaitSplit};
use ottla_client::{
    Admin, Client, Consumer, ConsumerOptions, OffsetSpec, Producer, ProducerOptions,
    ProducerRecord, TopicPartition,
};
use ottla_env::sim::SimEnv;
use ottla_env::{Env, Stream};

use crate::world::{World, name};

const WATCHED: Duration = Duration::from_secs(3);
const SLOW: Duration = Duration::from_millis(80);

/// Runs `load` for a few seconds at most, and returns where requests waited meanwhile.
async fn watch(world: &World, load: impl Future) -> WaitSplit {
    let admin = Admin::new(world.client());
    let earlier = admin.waits().await.unwrap();
    let mut load = std::pin::pin!(load);
    run_for(world, WATCHED, &mut load).await;
    let split = admin.waits().await.unwrap().since(&earlier);
    assert!(split.failed.is_empty(), "{split:?}");
    split
}

async fn run_for(world: &World, time: Duration, load: impl Future) {
    tokio::select! {
        biased;
        _ = load => {}
        () = world.env.sleep(time) => {}
    }
}

#[track_caller]
fn assert_longest(side: &RequestWaits, wait: &str, node: i32) {
    let longest = side.waits.first().map(|one| (one.wait, one.node, one.share > 0.7));
    assert_eq!(longest, Some((wait, Some(node), true)), "{side:?}");
}

async fn write(world: &World, count: usize) {
    // An idempotent producer would ask any broker for its id, and a test may have cut that broker off from the controller.
    let options = ProducerOptions { idempotent: false, ..ProducerOptions::default() };
    let producer = Producer::new(world.client(), options).unwrap();
    for _ in 0..count {
        producer.send_and_wait(ProducerRecord::new("t", vec![7; 20_000])).await.unwrap();
    }
}

/// Reads for ever, in answers of this size, and pauses after each poll.
async fn read(client: Client<SimEnv>, partition_max_bytes: i32, pause: Duration) {
    let env = client.env().clone();
    let reset = Some(OffsetSpec::Earliest);
    let options = ConsumerOptions { reset, partition_max_bytes, ..Default::default() };
    let mut consumer = Consumer::new(client, options);
    consumer.assign([TopicPartition::new("t", 0)]);
    loop {
        consumer.poll(WATCHED).await.unwrap();
        env.sleep(pause).await;
    }
}

/// The leader of a new topic, and one of its followers that is not the active controller.
async fn replicas(world: &World) -> (i32, i32) {
    world.create_topic("t", 1).await;
    write(world, 1).await;
    let cluster = world.client().topics(&["t".into()], false).await.unwrap();
    let (leader, _) = cluster.leader("t", 0).unwrap();
    let controller = Admin::new(world.client()).describe_quorum().await.unwrap().leader_id;
    (leader, (1..=3).find(|id| ![leader, controller].contains(id)).unwrap())
}

#[test]
fn the_slow_disk_of_a_leader_or_of_a_follower_is_named() {
    for is_leader in [true, false] {
        World::run(1, 3, async |world| {
            let (leader, follower) = replicas(world).await;
            let (wait, node) = if is_leader { ("disk", leader) } else { ("replica", follower) };
            world.sim.disk(name(node)).set_latency(SLOW, SLOW);
            assert_longest(&watch(world, write(world, 1000)).await.produce, wait, node);
            // Further requests arrive while the oldest one waits.
            let producer = Producer::new(world.client(), ProducerOptions::default()).unwrap();
            let overlapping = async {
                for _ in 0..1000 {
                    drop(producer.send(ProducerRecord::new("t", "x")).await.unwrap());
                    world.env.sleep(SLOW / 4).await;
                }
            };
            assert_longest(&watch(world, overlapping).await.produce, wait, node);
        });
    }
}

#[test]
fn a_wait_that_ends_with_the_removal_of_a_follower_names_it() {
    World::run(2, 3, async |world| {
        let (leader, follower) = replicas(world).await;
        world.sim.cut(name(leader), name(follower));
        assert_longest(&watch(world, write(world, 1)).await.produce, "replica", follower);
    });
}

#[test]
fn a_request_that_never_gets_its_answer_counts() {
    let settings = &[("ottla.replica.delay.max.ms", "0")];
    World::run_with(2, 3, settings, async |world| {
        let (leader, follower) = replicas(world).await;
        world.sim.cut(name(leader), name(follower));
        let split = watch(world, write(world, 1)).await;
        assert_longest(&split.produce, "replica", follower);
        assert_eq!((split.produce.requests, split.produce.waits[0].seconds.round()), (1, 3.0));
    });
}

#[test]
fn quotas_are_named_for_both_kinds_of_requests() {
    World::run(3, 1, async |world| {
        world.create_topic("t", 1).await;
        write(world, 100).await;
        let limits =
            ["producer_byte_rate", "consumer_byte_rate"].map(|key| (key.into(), Some(2e4)));
        let everybody = [("client-id".into(), None)].into();
        Admin::new(world.client()).alter_quotas(&everybody, &limits).await.unwrap();
        assert_longest(&watch(world, write(world, 1000)).await.produce, "quota", 1);
        let reading = read(world.client(), 1 << 20, Duration::ZERO);
        assert_longest(&watch(world, reading).await.fetch, "quota", 1);
    });
}

#[test]
fn requests_that_wait_for_memory_are_named() {
    let settings = &[("ottla.memory.budget", "16777216")];
    World::run_with(4, 1, settings, async |world| {
        world.create_topic("t", 1).await;
        let address: SocketAddr = world.client().options().bootstrap[0].parse().unwrap();
        // Two incomplete requests together exceed the memory budget for requests.
        let hoard = async || {
            let stream = world.env.connect(address).await.unwrap();
            let bytes = [&(8i32 << 20).to_be_bytes()[..], &vec![0; 7 << 20]].concat();
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                stream.writable().await.unwrap();
                rest = &rest[stream.try_write_vectored(&[IoSlice::new(rest)]).unwrap_or(0)..];
            }
            std::future::pending::<()>().await;
        };
        let hoarding = async { tokio::join!(biased; hoard(), hoard(), hoard()) };
        let split = watch(world, run_for(world, WATCHED / 2, hoarding)).await;
        assert_longest(&split.produce, "memory", 1);
    });
}

#[test]
fn a_slow_consumer_is_told_from_a_slow_link_and_from_an_idle_one() {
    World::run(5, 1, async |world| {
        world.create_topic("t", 1).await;
        let idle = watch(world, read(world.client(), 1 << 20, Duration::ZERO)).await.fetch;
        assert!(idle.requests > 0 && idle.waits.is_empty(), "{idle:?}");
        write(world, 200).await;
        let far = Client::new(world.sim.node("far"), world.client().options().clone());
        world.sim.set_link_delay("n1", "far", Some((SLOW, SLOW)));
        assert_longest(&watch(world, read(far, 4 << 20, Duration::ZERO)).await.fetch, "socket", 1);
        // The last response to the distant client may still be in flight, so close its connections.
        world.sim.reset_connections("n1", "far");
        let pausing = read(world.client(), 1000, Duration::from_millis(500));
        assert_longest(&watch(world, pausing).await.fetch, "consumer", 1);
    });
}

#[test]
fn a_fetch_of_old_records_waits_for_the_disk() {
    World::run(6, 1, async |world| {
        world.create_topic("t", 1).await;
        write(world, 200).await;
        world.env.sleep(Duration::from_secs(120)).await;
        world.sim.power_cut(name(1));
        world.restart(1).await;
        world.sim.disk(name(1)).set_latency(SLOW * 4, SLOW * 4);
        let reading = read(world.client(), 1000, Duration::ZERO);
        assert_longest(&watch(world, reading).await.fetch, "disk", 1);
    });
}

#[test]
fn a_slow_name_server_leaves_no_broker_out() {
    World::run_with(7, 1, &[("advertised.listeners", "PLAINTEXT://n1:9092")], async |world| {
        world.sim.set_lookup_delay("client", Duration::from_secs(5));
        let waits = Admin::new(world.client()).waits().await.unwrap();
        assert!(waits.has_reports() && waits.failed.is_empty(), "{waits:?}");
    });
}
