//! Tests stops and restarts as Docker and Kubernetes perform them.

use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::world::{batch, produce_request};

/// `docker stop` kills after 10 s.
const STOP_MAX: Duration = Duration::from_secs(6);

/// Goal: no node waits long for controllers or replicas that have stopped too, in whichever order the signals arrive.
#[test]
fn all_nodes_stop_at_once_in_a_few_seconds() {
    let layouts: [&[&str]; 3] = [
        &["broker,controller"; 3],
        &["broker,controller", "broker", "broker"],
        &["broker", "broker", "broker", "controller", "controller", "controller"],
    ];
    for seed in 0..12 {
        Cluster::new(700 + seed, layouts[seed as usize % 3]).run(async |cluster| {
            let nodes = cluster.start().await;
            let mut client = cluster.connect(&nodes[0]).await;
            assert_eq!(create(&mut client, "t", 1, 3).await.topics[0].error_code, 0);
            let mut stops = Vec::new();
            for node in nodes {
                let pause = Duration::from_millis(cluster.sim.random_below(1 + seed / 3 * 40));
                let mut client = Client::try_open(&cluster.client, node.address).await.ok();
                let env = node.env.clone();
                let (sender, stopped) = oneshot::channel();
                let clock = cluster.client.clone();
                cluster.client.spawn("producer", async move {
                    let records = batch(BatchOptions::default(), &["v"]);
                    let request = ProduceRequest {
                        acks: -1,
                        timeout_ms: 30_000,
                        ..produce_request("t", records)
                    };
                    while let Some(open) = &mut client
                        && open.try_call(9, &request).await.is_some()
                    {
                        clock.sleep(Duration::from_millis(10)).await;
                    }
                });
                env.clone().spawn("stop", async move {
                    env.sleep(pause).await;
                    let began = env.now();
                    node.broker.shutdown().await;
                    sender.send(env.now() - began).unwrap();
                });
                stops.push(stopped);
            }
            for (at, stopped) in stops.into_iter().enumerate() {
                let took = stopped.await.unwrap();
                assert!(took < STOP_MAX, "seed {seed}: node {at} took {took:?}");
            }
        });
    }
}

/// Goal: a restarted broker reports that it is not in sync yet, so that a rolling update can wait for it. It also reports a
/// later lag, if the partition cannot afford to lose another replica.
#[test]
fn a_broker_that_is_out_of_sync_says_so() {
    Cluster::new(720, &["broker", "broker", "controller"]).run(async |cluster| {
        let mut nodes = cluster.start_with(&[("replica.lag.time.max.ms", "1000")]).await;
        let mut client = cluster.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, "t", 2, 2).await.topics[0].error_code, 0);
        nodes.remove(1).broker.shutdown().await;
        cluster.kill(1);
        cluster.revive(1);
        cluster.sim.cut("n1", "n2");
        let restarted = cluster.start_one(1).await;
        let monitor = restarted.broker.monitor();
        assert_eq!((monitor.check_ready(), monitor.replicas_catching_up()), (Ok(()), 2));

        let until_in_sync = async |count: usize| {
            let deadline = cluster.client.now() + FORMING_MAX;
            let mut asked = cluster.connect(&restarted).await;
            let is_reached = |answer: MetadataResponse| {
                answer.topics[0].partitions.iter().all(|one| one.isr_nodes.len() == count)
            };
            while !is_reached(metadata(&mut asked, &["t"]).await) {
                assert!(cluster.client.now() < deadline, "not {count} in-sync replicas");
                cluster.client.sleep(Duration::from_millis(100)).await;
            }
        };
        cluster.sim.heal("n1", "n2");
        until_in_sync(2).await;
        assert_eq!(monitor.check_synced(), Ok(()));
        cluster.sim.cut("n1", "n2");
        for index in 0..2 {
            let mut request = produce_request("t", batch(BatchOptions::default(), &["v"]));
            (request.acks, request.topic_data[0].partition_data[0].index) = (1, index);
            client.call(9, &request).await;
        }
        until_in_sync(1).await;
        assert_eq!((monitor.check_ready(), monitor.replicas_catching_up()), (Ok(()), 0));
        assert!(monitor.check_synced().unwrap_err().contains("can spare no other"));
        assert_eq!(nodes[0].broker.monitor().check_synced(), Ok(()));
    });
}

/// Goal: a leader's shutdown hands its partition to an in-sync replica that lacks acknowledged records only if all lack them.
/// Method: followers that cannot reach the leader, and a separate controller that all can reach.
#[test]
fn a_follower_without_the_acknowledged_records_does_not_lead_next() {
    for (cut_off, leader) in [(&[1][..], 3), (&[1, 2], 2)] {
        Cluster::new(731, &["broker", "broker", "broker", "controller"]).run(async |cluster| {
            let mut nodes = cluster.start_with(&[("min.insync.replicas", "2")]).await;
            cluster.until_live(&nodes[0], &[1, 2, 3]).await;
            let mut client = cluster.connect(&nodes[0]).await;
            let mut request = create_request("t", -1, -1);
            request.topics[0].assignments = vec![CreatableReplicaAssignment {
                broker_ids: vec![1, 2, 3],
                ..Default::default()
            }];
            assert_eq!(client.call(7, &request).await.topics[0].error_code, 0);
            cluster.client.sleep(Duration::from_secs(1)).await;
            cut_off.iter().for_each(|at| cluster.sim.cut(NAMES[0], NAMES[*at]));
            let records = batch(BatchOptions::default(), &["v"]);
            let request = ProduceRequest { acks: 1, ..produce_request("t", records) };
            let answer = client.call(9, &request).await.responses.remove(0);
            assert_eq!(answer.partition_responses[0].error_code, 0);
            nodes.remove(0).broker.shutdown().await;
            let mut client = cluster.connect(&nodes[1]).await;
            let topic = metadata(&mut client, &["t"]).await.topics.remove(0);
            assert_eq!(topic.partitions[0].leader_id, leader);
        });
    }
}

/// Goal: a leader that shuts down waits for its only follower, even if that one stands still for most of the wait.
#[test]
fn a_shutdown_waits_for_the_only_follower_during_its_pause() {
    Cluster::new(732, &["broker", "broker", "controller"]).run(async |cluster| {
        let mut nodes = cluster.start().await;
        cluster.until_live(&nodes[0], &[1, 2]).await;
        let mut client = cluster.connect(&nodes[0]).await;
        let mut request = create_request("t", -1, -1);
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids: vec![1, 2], ..Default::default() }];
        assert_eq!(client.call(7, &request).await.topics[0].error_code, 0);
        cluster.client.sleep(Duration::from_secs(1)).await;
        let write = || ProduceRequest {
            acks: 1,
            ..produce_request("t", batch(BatchOptions::default(), &["v"]))
        };
        cluster.set_paused(1, true);
        // The follower's open fetch may still get the first record, but not the second.
        for _ in 0..2 {
            let answer = client.call(9, &write()).await.responses.remove(0);
            assert_eq!(answer.partition_responses[0].error_code, 0);
        }
        let resume = async {
            cluster.client.sleep(Duration::from_secs(4)).await;
            cluster.set_paused(1, false);
        };
        tokio::join!(biased; nodes.remove(0).broker.shutdown(), resume);
        cluster.client.sleep(Duration::from_secs(1)).await;
        let mut client = cluster.connect(&nodes[0]).await;
        let answer =
            client.call(9, &write()).await.responses.remove(0).partition_responses.remove(0);
        assert_eq!((answer.error_code, answer.base_offset), (0, 2));
    });
}

/// Goal: the last of three nodes acknowledges only records that are still there after the other two have started first. With
/// `min.insync.replicas=1` it goes on, and the partition waits for it. With 2 it rejects acks=1, and the others elect a leader.
#[test]
fn the_last_node_acknowledges_nothing_that_the_next_start_drops() {
    for (min_isr, error, leader) in
        [("1", ErrorCode::None, -1), ("2", ErrorCode::NotEnoughReplicas, 2)]
    {
        Cluster::combined(730).run(async |cluster| {
            let settings = [("min.insync.replicas", min_isr)];
            let nodes = cluster.start_with(&settings).await;
            let mut client = cluster.connect(&nodes[2]).await;
            cluster.until_live(&nodes[2], &[1, 2, 3]).await;
            assert_eq!(create(&mut client, "t", 1, 3).await.topics[0].error_code, 0);
            for (at, node) in nodes.into_iter().enumerate() {
                cluster.client.sleep(Duration::from_secs(3)).await;
                if at == 2 {
                    let records = batch(BatchOptions::default(), &["last"]);
                    let request = ProduceRequest { acks: 1, ..produce_request("t", records) };
                    let answer = client.call(9, &request).await.responses.remove(0);
                    assert_eq!(answer.partition_responses[0].error_code, error.code());
                }
                node.broker.shutdown().await;
                cluster.kill(at);
            }
            (0..2).for_each(|at| cluster.revive(at));
            let mut restarted = Vec::new();
            for starting in [0, 1].map(|at| cluster.begin(at, &settings)) {
                restarted.push(starting.await.unwrap().unwrap());
            }
            cluster.client.sleep(Duration::from_secs(15)).await;
            let mut client = cluster.connect(&restarted[0]).await;
            let topic = metadata(&mut client, &["t"]).await.topics.remove(0);
            assert_eq!(topic.partitions[0].leader_id, leader);
        });
    }
}
