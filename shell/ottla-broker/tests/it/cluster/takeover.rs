//! Tests controller failover, and nodes that die and start again.

use ottla_protocol::messages::UnregisterBrokerRequest;

use super::*;

/// Goal: after the active controller dies, another one takes over. No topic is lost, and changes go on.
#[test]
fn another_controller_takes_over() {
    Cluster::combined(11).run(async |cluster| {
        let nodes = cluster.start().await;
        let active = cluster.active_controller(0).await;
        let survivors: Vec<usize> = (0..3).filter(|at| *at != active).collect();
        let mut client = cluster.connect(&nodes[survivors[0]]).await;
        assert_eq!(create(&mut client, "before", 3, 1).await.topics[0].error_code, 0);
        cluster.kill(active);
        let answer = create(&mut client, "after", 2, 1).await;
        assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
        let mut other = cluster.connect(&nodes[survivors[1]]).await;
        let answer = metadata(&mut other, &["before", "after"]).await;
        assert!(answer.topics.iter().all(|topic| topic.error_code == 0), "{answer:?}");
        assert_ne!(cluster.active_controller(survivors[0]).await, active);
        let live: Vec<i32> = survivors.iter().map(|at| cluster.machines[*at].id).collect();
        cluster.until_live(&nodes[survivors[0]], &live).await;
        cluster.revive(active);
        let back = cluster.start_one(active).await;
        cluster.until_live(&nodes[survivors[1]], &[1, 2, 3]).await;
        let mut client = cluster.connect(&back).await;
        let answer = metadata(&mut client, &["before", "after"]).await;
        assert!(answer.topics.iter().all(|topic| topic.error_code == 0), "{answer:?}");
    });
}

/// Goal: when the machine of the active controller loses power, one election is enough, even if both survivors got its last
/// message at the same time. They time out after two seconds, one election follows, and the response waits one second for the
/// dead broker to apply the change.
#[test]
fn one_election_replaces_a_controller_without_power() {
    for seed in 0..6 {
        Cluster::combined(100 + seed).run(async |cluster| {
            let nodes = cluster.start().await;
            let active = cluster.active_controller(0).await;
            let survivor = (active + 1) % 3;
            let mut client = cluster.connect(&nodes[survivor]).await;
            assert_eq!(create(&mut client, "before", 1, 1).await.topics[0].error_code, 0);
            cluster.sim.power_cut(cluster.machines[active].name());
            let began = cluster.client.now();
            assert_eq!(create(&mut client, "after", 1, 1).await.topics[0].error_code, 0);
            let took = cluster.client.now() - began;
            assert!(took < Duration::from_millis(3300), "seed {seed}: {took:?}");
        });
    }
}

/// Goal: each node can be stopped and started again while the others continue.
#[test]
fn a_rolling_restart_loses_no_topic() {
    Cluster::combined(12).run(async |cluster| {
        let mut nodes: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
        let mut client = cluster.connect(nodes[0].as_ref().unwrap()).await;
        assert_eq!(create(&mut client, "kept", 3, 1).await.topics[0].error_code, 0);
        for at in 0..3 {
            let name = format!("made-without-{at}");
            let began = cluster.client.now();
            nodes[at].take().unwrap().broker.shutdown().await;
            let took = cluster.client.now() - began;
            assert!(
                took < Duration::from_secs(2),
                "the stop must not wait for the next heartbeat: {took:?}"
            );
            let neighbour = nodes[(at + 1) % 3].as_ref().unwrap();
            let mut client = cluster.connect(neighbour).await;
            let answer = create(&mut client, &name, 1, 1).await;
            assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
            let back = cluster.start_one(at).await;
            let mut client = cluster.connect(&back).await;
            let answer = metadata(&mut client, &["kept", &name]).await;
            assert!(answer.topics.iter().all(|topic| topic.error_code == 0), "{answer:?}");
            cluster.until_live(neighbour, &[1, 2, 3]).await;
            nodes[at] = Some(back);
        }
    });
}

/// Goal: a power cut of all nodes at once loses no acknowledged topic.
#[test]
fn a_cluster_recovers_from_a_power_cut() {
    Cluster::combined(13).run(async |cluster| {
        let nodes = cluster.start().await;
        let mut client = cluster.connect(&nodes[1]).await;
        for number in 0..5 {
            let name = format!("kept-{number}");
            assert_eq!(create(&mut client, &name, 3, 1).await.topics[0].error_code, 0);
        }
        for at in 0..3 {
            cluster.sim.power_cut(cluster.machines[at].name());
        }
        drop(nodes);
        (0..3).for_each(|at| cluster.revive(at));
        let nodes = cluster.start().await;
        for node in &nodes {
            let mut client = cluster.connect(node).await;
            let names = ["kept-0", "kept-1", "kept-2", "kept-3", "kept-4"];
            let answer = metadata(&mut client, &names).await;
            assert!(answer.topics.iter().all(|topic| topic.error_code == 0), "{answer:?}");
        }
    });
}

/// Goal: a killed voter follows the same leader after its restart. There is no election, and no wait for the session
/// of the previous process.
#[test]
fn a_killed_voter_follows_the_same_leader_after_its_restart() {
    Cluster::combined(15).run(async |cluster| {
        let _nodes = cluster.start().await;
        let active = cluster.active_controller(0).await;
        let other = (active + 1) % 3;
        cluster.kill(other);
        cluster.revive(other);
        let began = cluster.client.now();
        let back = cluster.start_one(other).await;
        let took = cluster.client.now() - began;
        assert!(took < Duration::from_secs(3), "{took:?}");
        assert_eq!(cluster.active_controller(active).await, active);
        cluster.until_live(&back, &[1, 2, 3]).await;
    });
}

/// Goal: if the metadata log has lost its old records by the time a node returns, the node loads a snapshot instead.
/// So do all nodes after a restart.
#[test]
fn a_node_that_was_down_for_long_loads_a_snapshot() {
    let often = [("metadata.log.max.record.bytes.between.snapshots", "1500")];
    Cluster::combined(14).run(async |cluster| {
        let starting: Vec<_> = (0..3).map(|at| cluster.begin(at, &often)).collect();
        let mut nodes = Vec::new();
        for started in starting {
            nodes.push(started.await.unwrap().unwrap_or_else(|error| panic!("{error}")));
        }
        let mut client = cluster.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, "deleted", 1, 1).await.topics[0].error_code, 0);
        nodes.pop().unwrap().broker.shutdown().await;
        let names: Vec<String> = (0..40).map(|number| format!("kept-{number}")).collect();
        for name in &names {
            assert_eq!(create(&mut client, name, 2, 2).await.topics[0].error_code, 0);
        }
        assert_eq!(forming::delete(&mut client, "deleted").await, 0);
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let back = cluster.try_start(2, &often).await.unwrap_or_else(|error| panic!("{error}"));
        let mut client = cluster.connect(&back).await;
        let answer = metadata(&mut client, &names).await;
        assert!(answer.topics.iter().all(|topic| topic.error_code == 0), "{answer:?}");
        assert_eq!(metadata(&mut client, &["deleted"]).await.topics[0].error_code, 3);
        (0..3).for_each(|at| cluster.kill(at));
        drop((nodes, back));
        (0..3).for_each(|at| cluster.revive(at));
        for node in &cluster.start().await {
            let mut client = cluster.connect(node).await;
            let answer = metadata(&mut client, &names).await;
            assert!(answer.topics.iter().all(|topic| topic.error_code == 0), "{answer:?}");
        }
    });
}

/// Goal: a live broker that was unregistered registers again, and serves again.
#[test]
fn an_unregistered_live_broker_registers_again() {
    Cluster::combined(16).run(async |cluster| {
        let nodes = cluster.start().await;
        let active = cluster.active_controller(0).await;
        let other = (active + 1) % 3;
        let mut client = cluster.connect(&nodes[active]).await;
        assert_eq!(create(&mut client, "spread", 3, 1).await.topics[0].error_code, 0);
        let broker_id = cluster.machines[other].id;
        let request = UnregisterBrokerRequest { broker_id, ..Default::default() };
        let answer = client.call(0, &request).await;
        assert_eq!(answer.error_code, 0, "{answer:?}");
        cluster.until_live(&nodes[active], &[1, 2, 3]).await;
        let mut client = cluster.connect(&nodes[other]).await;
        let answer = metadata(&mut client, &["spread"]).await;
        let partitions = &answer.topics[0].partitions;
        assert!(partitions.iter().all(|partition| partition.error_code == 0), "{answer:?}");
    });
}

/// Goal: a broker whose process dies is fenced long before its session timeout, even if its listener closes later
/// than the connection of its heartbeats. Method: after a kill, a new listener at the same address stays open for a
/// while.
#[test]
fn a_broker_that_dies_slowly_is_fenced_soon() {
    for listens_ms in [50, 400] {
        Cluster::combined(20).run(async |cluster| {
            let nodes = cluster.start().await;
            let active = cluster.active_controller(0).await;
            let dying = (active + 1) % 3;
            let address = nodes[dying].address;
            cluster.kill(dying);
            cluster.revive(dying);
            let listening = cluster.machines[dying].env().listen(address).await.unwrap();
            let began = cluster.client.now();
            cluster.client.sleep(Duration::from_millis(listens_ms)).await;
            drop(listening);
            let left = (0..3).filter(|at| *at != dying).map(|at| cluster.machines[at].id);
            let left: Vec<i32> = left.collect();
            cluster.until_live(&nodes[active], &left).await;
            let took = cluster.client.now() - began;
            assert!(took < Duration::from_secs(3), "{listens_ms} ms: {took:?}");
        });
    }
}

/// Goal: a cluster of one node serves again at once after its process was killed.
#[test]
fn a_quorum_of_one_restarts_at_once() {
    Cluster::new(17, &["broker,controller"]).run(async |cluster| {
        let node = cluster.start_one(0).await;
        let mut client = cluster.connect(&node).await;
        assert_eq!(create(&mut client, "kept", 1, 1).await.topics[0].error_code, 0);
        cluster.kill(0);
        cluster.revive(0);
        let began = cluster.client.now();
        let node = cluster.start_one(0).await;
        let took = cluster.client.now() - began;
        assert!(took < Duration::from_secs(1), "{took:?}");
        let mut client = cluster.connect(&node).await;
        let answer = metadata(&mut client, &["kept"]).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, 0, "{answer:?}");
    });
}

/// Goal: a broker on a slow network is not fenced: opening a connection for a heartbeat may take longer than the
/// heartbeat interval.
#[test]
fn a_broker_on_a_slow_network_is_not_fenced() {
    let slow = [("broker.heartbeat.interval.ms", "100"), ("broker.session.timeout.ms", "3000")];
    Cluster::new(18, &["controller", "broker"]).run(async |cluster| {
        let delay = Some((Duration::from_millis(50), Duration::from_millis(50)));
        cluster.sim.set_link_delay("n1", "n2", delay);
        cluster.sim.set_link_delay("n2", "n1", delay);
        let starting: Vec<_> = (0..2).map(|at| cluster.begin(at, &slow)).collect();
        let mut nodes = Vec::new();
        for started in starting {
            let started = cluster.client.timeout(FORMING_MAX, started).await;
            let node = started.expect("the broker is unfenced in time").unwrap();
            nodes.push(node.unwrap_or_else(|error| panic!("{error}")));
        }
        cluster.sim.reset_connections("n1", "n2");
        cluster.client.sleep(Duration::from_secs(10)).await;
        let mut client = cluster.connect(&nodes[1]).await;
        assert_eq!(
            metadata(&mut client, &[]).await.brokers.len(),
            1,
            "the broker must not be fenced"
        );
    });
}

/// Goal: a node's requests to the controller do not wait for slower ones, such as those that wait until all brokers
/// have applied a change. Otherwise a request would be sent twice and a client would get TOPIC_ALREADY_EXISTS for its
/// own topic, or the broker would be fenced.
#[test]
fn forwarded_requests_do_not_wait_for_each_other() {
    let soon = [("broker.heartbeat.interval.ms", "200"), ("broker.session.timeout.ms", "3000")];
    Cluster::new(19, &["controller", "broker", "broker"]).run(async |cluster| {
        let late = Some((Duration::from_millis(600), Duration::from_millis(600)));
        cluster.sim.set_link_delay("n1", "n3", late);
        let starting: Vec<_> = (0..3).map(|at| cluster.begin(at, &soon)).collect();
        let mut nodes = Vec::new();
        for started in starting {
            nodes.push(started.await.unwrap().unwrap_or_else(|error| panic!("{error}")));
        }
        let mut client = cluster.connect(&nodes[1]).await;
        assert_eq!(create(&mut client, "kept", 2, 1).await.topics[0].error_code, 0);
        let before = metadata(&mut client, &["kept"]).await.topics[0].partitions.clone();
        let mut asked = Vec::new();
        for number in 0..12 {
            let mut client = cluster.connect(&nodes[1]).await;
            let (sender, created) = oneshot::channel();
            drop(cluster.client.spawn("client", async move {
                let answer = create(&mut client, &format!("slow-{number}"), 1, 1).await;
                let _ = sender.send(answer.topics[0].error_code);
            }));
            asked.push(created);
        }
        let began = cluster.client.now();
        for created in asked {
            assert_eq!(created.await, Ok(0));
        }
        let took = cluster.client.now() - began;
        assert!(took < Duration::from_secs(3), "the requests waited for each other: {took:?}");
        let after = metadata(&mut client, &["kept"]).await.topics[0].partitions.clone();
        assert_eq!(after, before, "the broker was fenced, and its partitions lost their leader");
    });
}
