//! Tests nodes that start while their disks are not mounted. A voter with an empty disk must not bootstrap a new cluster while
//! other voters may have data.

use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::replication::values;
use crate::world::batch;

/// The empty data directory of a node whose disk is not mounted.
const UNMOUNTED: &[(&str, &str)] = &[("log.dirs", "/unmounted")];
const TOPIC: &str = "kept";
const RECORDS: usize = 20;
/// Longer than any election.
const A_WHILE: Duration = Duration::from_secs(20);

type Starting = oneshot::Receiver<Result<Node<SimEnv>, StartError>>;

impl Cluster {
    /// Creates a topic with three replicas and writes records to it. Then ends all processes, and leaves the machines up.
    async fn fill(&self) -> Vec<String> {
        // With a minimum of 1, the replica that stays down could be the last in-sync replica, and the partition would wait for
        // it.
        let nodes = self.start_with(&[("min.insync.replicas", "2")]).await;
        let mut client = self.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, TOPIC, 1, 3).await.topics[0].error_code, 0);
        let leader = self.leader_of_topic(&nodes[0]).await;
        let mut client = self.connect(&nodes[leader]).await;
        let sent: Vec<String> = (0..RECORDS).map(|at| format!("value-{at}")).collect();
        for value in &sent {
            let answer = client.produce(9, TOPIC, batch(BatchOptions::default(), &[value])).await;
            assert_eq!(answer.error_code, 0, "{answer:?}");
        }
        for at in 0..3 {
            self.reboot(at);
        }
        sent
    }

    fn reboot(&self, at: usize) {
        self.kill(at);
        self.revive(at);
    }

    async fn leader_of_topic(&self, asked: &Node<SimEnv>) -> usize {
        let mut client = self.connect(asked).await;
        let deadline = self.client.now() + FORMING_MAX;
        loop {
            let answer = metadata(&mut client, &[TOPIC]).await;
            let leader = answer.topics[0].partitions.first().map_or(-1, |first| first.leader_id);
            if let Ok(leader) = usize::try_from(leader - 1) {
                return leader;
            }
            assert!(self.client.now() < deadline, "{answer:?}");
            self.client.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Reads all records from the topic's leader.
    async fn read(&self, asked: &Node<SimEnv>) -> Vec<String> {
        let leader = self.leader_of_topic(asked).await;
        let address = SocketAddr::new(self.machines[leader].env().ip(), CLIENT_PORT);
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let topic = FetchTopic {
            topic: Str::from(TOPIC),
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        let request = FetchRequest {
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        let deadline = self.client.now() + FORMING_MAX;
        loop {
            let answer = Client::open(&self.client, address).await.call(11, &request).await;
            let found = &answer.responses[0].partitions[0];
            let read = values(found.records.clone().unwrap_or_default());
            if read.len() >= RECORDS {
                return read;
            }
            assert!(self.client.now() < deadline, "{} records, {found:?}", read.len());
            self.client.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Checks that none of these nodes completes its start.
    async fn assert_none_starts(&self, starting: &mut [Starting]) {
        self.client.sleep(A_WHILE).await;
        for started in starting {
            assert!(started.try_recv().is_err(), "the node must not serve");
        }
    }

    async fn until_started(&self, starting: Starting) -> Node<SimEnv> {
        let started = self.client.timeout(FORMING_MAX, starting).await.expect("in time");
        started.expect("the machine is up").unwrap_or_else(|error| panic!("{error}"))
    }
}

/// Goal: two nodes that start before their disks are mounted do not bootstrap a new cluster: not alone, not with the third
/// node, and not after restarts. When the disks are back, no record is lost.
#[test]
fn two_nodes_without_their_disks_bootstrap_no_new_cluster() {
    for restarts in [0, 3] {
        Cluster::combined(60 + restarts).run(async |cluster| {
            let sent = cluster.fill().await;
            for _ in 0..restarts {
                let mut starting = [0, 1].map(|at| cluster.begin(at, UNMOUNTED));
                cluster.assert_none_starts(&mut starting).await;
                (0..2).for_each(|at| cluster.reboot(at));
            }
            let mut starting = vec![cluster.begin(0, UNMOUNTED), cluster.begin(1, UNMOUNTED)];
            starting.push(cluster.begin(2, &[]));
            cluster.assert_none_starts(&mut starting).await;
            let third = starting.pop().unwrap();
            (0..2).for_each(|at| cluster.reboot(at));
            let starting = [0, 1].map(|at| cluster.begin(at, &[]));
            let mut nodes = vec![cluster.until_started(third).await];
            for started in starting {
                nodes.push(cluster.until_started(started).await);
            }
            assert_eq!(cluster.read(&nodes[0]).await, sent);
        });
    }
}

/// Goal: if two of three nodes have their data, the cluster serves all records. The third node joins it with an empty
/// directory, and gets its own data back when it starts with its disk.
#[test]
fn a_node_without_its_disk_joins_those_with_data() {
    Cluster::combined(70).run(async |cluster| {
        let sent = cluster.fill().await;
        let mut starting = vec![cluster.begin(0, UNMOUNTED), cluster.begin(1, UNMOUNTED)];
        cluster.assert_none_starts(&mut starting).await;
        (0..2).for_each(|at| cluster.reboot(at));
        let second = cluster.begin(1, &[]);
        let third = cluster.begin(2, &[]);
        let nodes = [cluster.until_started(second).await, cluster.until_started(third).await];
        assert_eq!(cluster.read(&nodes[0]).await, sent);
        let first = cluster.until_started(cluster.begin(0, UNMOUNTED)).await;
        cluster.until_live(&nodes[0], &[1, 2, 3]).await;
        assert_eq!(cluster.read(&first).await, sent);
        drop(first);
        cluster.reboot(0);
        let first = cluster.start_one(0).await;
        assert_eq!(cluster.read(&first).await, sent);
    });
}

/// Goal: a new cluster is bootstrapped only when all voters are up, except a voter that `--begin-without` names. That voter can
/// join later.
#[test]
fn a_new_cluster_waits_for_all_voters_that_are_not_excluded() {
    Cluster::combined(71).run(async |cluster| {
        let mut starting = vec![cluster.begin(0, &[]), cluster.begin(1, &[])];
        cluster.assert_none_starts(&mut starting).await;
        let began = cluster.client.now();
        starting.push(cluster.begin(2, &[]));
        let mut nodes = Vec::new();
        for started in starting {
            nodes.push(cluster.until_started(started).await);
        }
        let took = cluster.client.now() - began;
        assert!(took < Duration::from_secs(2), "the other voters were waiting: {took:?}");
    });
    Cluster::combined(72).run(async |cluster| {
        let without = [("ottla.begin.without", "3")];
        let starting = [0, 1].map(|at| cluster.begin(at, &without));
        let mut nodes = Vec::new();
        for started in starting {
            nodes.push(cluster.until_started(started).await);
        }
        let mut client = cluster.connect(&nodes[0]).await;
        assert_eq!(create(&mut client, TOPIC, 1, 2).await.topics[0].error_code, 0);
        let late = cluster.start_one(2).await;
        let answer = metadata(&mut cluster.connect(&late).await, &[TOPIC]).await;
        assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
    });
}

/// Goal: a new cluster also waits for all nodes if only bootstrap servers are configured (KIP-853). The first server bootstraps
/// the cluster, but waits until the others are up. It joins them if they have data and its own disk is missing. The cluster id
/// may be configured or not.
#[test]
fn the_first_bootstrap_server_waits_for_the_others() {
    for names_cluster in [true, false] {
        let cluster = Cluster { is_founded: true, ..Cluster::combined(73) };
        let cluster = if names_cluster { cluster } else { cluster.without_id() };
        cluster.run(async |cluster| {
            let servers = [0, 1, 2].map(|at| cluster.controller_address(at).to_string()).join(",");
            let mounted = [("controller.quorum.bootstrap.servers", servers.as_str())];
            let unmounted = [mounted[0], UNMOUNTED[0]];
            let mut starting = vec![cluster.begin(0, &mounted), cluster.begin(1, &mounted)];
            cluster.assert_none_starts(&mut starting).await;
            starting.push(cluster.begin(2, &mounted));
            let mut nodes = Vec::new();
            for started in starting {
                nodes.push(cluster.until_started(started).await);
            }
            cluster.until_voters(&nodes[0], &[1, 2, 3]).await;
            let mut client = cluster.connect(&nodes[0]).await;
            assert_eq!(create(&mut client, TOPIC, 1, 3).await.topics[0].error_code, 0);
            drop(nodes);
            (0..3).for_each(|at| cluster.reboot(at));

            let mut starting = vec![cluster.begin(0, &unmounted), cluster.begin(1, &unmounted)];
            cluster.assert_none_starts(&mut starting).await;
            starting.push(cluster.begin(2, &mounted));
            cluster.assert_none_starts(&mut starting).await;
            cluster.reboot(1);
            starting[1] = cluster.begin(1, &mounted);
            let mut nodes = Vec::new();
            for started in starting {
                nodes.push(cluster.until_started(started).await);
            }
            for node in &nodes {
                let answer = metadata(&mut cluster.connect(node).await, &[TOPIC]).await;
                assert_ne!(answer.topics[0].error_code, 3, "the topic exists: {answer:?}");
            }
        });
    }
}

/// Goal: a node with an empty disk whose configuration lists only itself, from before the quorum grew, does not elect itself as
/// the leader of a second quorum.
#[test]
fn an_empty_voter_with_a_list_of_one_does_not_begin_beside_its_bootstrap_servers() {
    Cluster::new(77, &["broker,controller"; 2]).run(async |cluster| {
        let [first, second] = [0, 1].map(|at| cluster.controller_address(at).to_string());
        let list = format!("1@{first}");
        let _running = cluster.try_start(0, &[("controller.quorum.voters", &list)]).await.unwrap();
        let list = format!("2@{second}");
        let servers = format!("{first},{second}");
        let both = [
            ("controller.quorum.voters", &*list),
            ("controller.quorum.bootstrap.servers", &servers),
        ];
        let refusal = cluster.try_start(1, &both).await.map(drop).unwrap_err().to_string();
        assert!(refusal.contains("would begin a second quorum"), "{refusal}");
    });
}
