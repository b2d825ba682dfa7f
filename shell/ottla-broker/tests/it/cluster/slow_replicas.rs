//! Tests that a producer does not notice a short problem of one replica of three.
//!
//! A producer writes one record after another, while a replica is paused, cut off or has a slow disk. All times are simulated.

use ottla_protocol::messages::create_topics_request::CreatableTopicConfig;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::world::{batch, produce_request};

const SLOW: Duration = Duration::from_millis(200);
const QUICK: Duration = Duration::from_millis(1);
const FAULT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy)]
enum Hiccup {
    Frozen,
    CutOff,
    SlowDisk,
}

impl Hiccup {
    fn set(self, cluster: &Cluster, at: usize, is_on: bool) {
        let name = cluster.machines[at].name();
        let others =
            cluster.machines.iter().map(|machine| machine.name()).filter(|other| *other != name);
        match (self, is_on) {
            (Hiccup::Frozen, _) => cluster.set_paused(at, is_on),
            (Hiccup::CutOff, true) => others.for_each(|other| cluster.sim.cut(name, other)),
            (Hiccup::CutOff, false) => others.for_each(|other| cluster.sim.heal(name, other)),
            (Hiccup::SlowDisk, true) => cluster.sim.disk(name).set_latency(SLOW, SLOW),
            (Hiccup::SlowDisk, false) => cluster.sim.disk(name).set_latency(QUICK, QUICK),
        }
    }
}

/// The topic `t` with one partition on all three nodes.
struct Written<'a> {
    cluster: &'a Cluster,
    nodes: Vec<Node<SimEnv>>,
    /// The active controller, the partition's leader, and the third node.
    controller: usize,
    leader: usize,
    other: usize,
}

impl Written<'_> {
    async fn start<'a>(cluster: &'a Cluster, settings: &[(&str, &str)]) -> Written<'a> {
        let nodes = cluster.start_with(settings).await;
        for node in &nodes {
            cluster.until_live(node, &[1, 2, 3]).await;
        }
        let controller = cluster.active_controller(0).await;
        let [leader, other] = [1, 2].map(|step| (controller + step) % 3);
        let broker_ids = [leader, other, controller].map(|at| cluster.machines[at].id).to_vec();
        let mut request = create_request("t", -1, -1);
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
        request.topics[0].configs = vec![CreatableTopicConfig {
            name: Str::from("min.insync.replicas"),
            value: Some(Str::from("2")),
            ..Default::default()
        }];
        let created = cluster.connect(&nodes[leader]).await.call(7, &request).await;
        assert_eq!(created.topics[0].error_code, 0);
        let written = Written { cluster, nodes, controller, leader, other };
        assert_eq!(written.write_for(Duration::from_secs(1)).await.1, 0);
        written
    }

    /// Writes records for this time, or until the first error. Returns the longest wait and that error.
    async fn write_for(&self, time: Duration) -> (Duration, i16) {
        let clock = &self.cluster.client;
        let mut client = self.cluster.connect(&self.nodes[self.leader]).await;
        let end = clock.now() + time;
        let mut longest = Duration::ZERO;
        while clock.now() < end {
            let sent = clock.now();
            let answer = client.produce(9, "t", batch(BatchOptions::default(), &["a"])).await;
            longest = longest.max(clock.now() - sent);
            if answer.error_code != 0 {
                return (longest, answer.error_code);
            }
            clock.sleep(Duration::from_millis(50)).await;
        }
        (longest, 0)
    }

    fn admin(&self) -> ottla_client::Admin<SimEnv> {
        let options =
            ottla_client::ClientOptions::new(&self.nodes[self.leader].address.to_string());
        ottla_client::Admin::new(ottla_client::Client::new(self.cluster.client.clone(), options))
    }

    /// The problems and the notes of `ottla cluster health`.
    async fn problems(&self) -> Vec<String> {
        let status = self.admin().cluster_status().await.unwrap();
        status.problems().into_iter().map(|one| one.problem).chain(status.notes()).collect()
    }

    async fn state(&self) -> MetadataResponsePartition {
        let mut client = self.cluster.connect(&self.nodes[self.leader]).await;
        metadata(&mut client, &["t"]).await.topics.remove(0).partitions.remove(0)
    }
}

#[test]
fn a_follower_with_a_hiccup_leaves_soon_and_returns() {
    let hiccups = [Hiccup::Frozen, Hiccup::CutOff, Hiccup::SlowDisk];
    let cases = hiccups.into_iter().flat_map(|hiccup| [(hiccup, false), (hiccup, true)]);
    for (seed, (hiccup, leads_quorum)) in (550..).zip(cases) {
        Cluster::combined(seed).run(async |cluster| {
            let written = Written::start(cluster, &[]).await;
            let hit = if leads_quorum { written.controller } else { written.other };
            hiccup.set(cluster, hit, true);
            let (longest, error) = written.write_for(FAULT).await;
            let limit = Duration::from_millis(if leads_quorum { 3000 } else { 500 });
            assert!(
                error == 0 && longest < limit,
                "{hiccup:?} {leads_quorum}: {longest:?}, {error}"
            );
            assert!(
                !written.state().await.isr_nodes.contains(&cluster.machines[hit].id),
                "{hiccup:?}"
            );

            hiccup.set(cluster, hit, false);
            let (longest, error) = written.write_for(FAULT).await;
            assert!(
                error == 0 && longest < limit,
                "{hiccup:?} {leads_quorum}: {longest:?}, {error}"
            );
            let state = written.state().await;
            assert_eq!(
                (state.isr_nodes.len(), state.leader_epoch),
                (3, 0),
                "{hiccup:?} {leads_quorum}"
            );
        });
    }
}

#[test]
fn a_follower_returns_to_a_partition_that_has_become_idle() {
    Cluster::combined(560).run(async |cluster| {
        let written = Written::start(cluster, &[]).await;
        cluster.set_paused(written.other, true);
        written.write_for(Duration::from_secs(1)).await;
        assert_eq!(written.state().await.isr_nodes.len(), 2);
        cluster.set_paused(written.other, false);
        cluster.client.sleep(Duration::from_secs(3)).await;
        assert_eq!(written.state().await.isr_nodes.len(), 3);
    });
}

/// Goal: while producers are slowed for a follower, the report of waits names it and a metric counts the time. Method: the follower
/// gets one batch a fetch over a long link, and is paused under a producer that writes as fast as it may.
#[test]
fn a_slowdown_of_producers_is_reported() {
    Cluster::combined(564).run(async |cluster| {
        let written = Written::start(cluster, &[("replica.fetch.max.bytes", "1")]).await;
        let monitor = written.nodes[written.leader].broker.monitor();
        let [leader, quick, slow] =
            [written.leader, written.controller, written.other].map(|at| &cluster.machines[at]);
        for (follower, delay) in [(quick, QUICK * 10), (slow, QUICK * 40)] {
            cluster.sim.set_link_delay(leader.name(), follower.name(), Some((delay, delay)));
        }
        let load = async {
            let mut client = cluster.connect(&written.nodes[written.leader]).await;
            loop {
                client.produce(9, "t", batch(BatchOptions::default(), &["a"])).await;
            }
        };
        let watched = async {
            cluster.set_paused(written.other, true);
            cluster.client.sleep(Duration::from_secs(1)).await;
            cluster.set_paused(written.other, false);
            cluster.client.sleep(Duration::from_secs(2)).await;
            let earlier = written.admin().waits().await.unwrap();
            cluster.client.sleep(Duration::from_secs(2)).await;
            written.admin().waits().await.unwrap().since(&earlier)
        };
        let split = tokio::select! {
            biased;
            split = watched => split,
            () = load => unreachable!("the load never ends"),
        };
        let longest = &split.produce.waits[0];
        assert_eq!((longest.wait, longest.node), ("catch-up", Some(slow.id)), "{split:?}");
        let mut page = Vec::new();
        monitor.node_page(Default::default(), &mut |piece| page.extend(piece)).await;
        let page = String::from_utf8(page).unwrap();
        let seconds =
            page.lines().find_map(|line| line.strip_prefix("ottla_catch_up_delay_seconds_total "));
        assert!(seconds.unwrap().parse::<f64>().unwrap() > 2.0, "{seconds:?}");
    });
}

#[test]
fn with_the_key_off_the_producer_waits_for_a_frozen_follower() {
    Cluster::combined(561).run(async |cluster| {
        let written = Written::start(cluster, &[("ottla.replica.delay.max.ms", "0")]).await;
        cluster.set_paused(written.other, true);
        assert_eq!(written.write_for(FAULT).await.1, ErrorCode::RequestTimedOut.code());
    });
}

#[test]
fn a_leader_with_a_slow_disk_hands_over() {
    Cluster::combined(562).run(async |cluster| {
        let settings = [("leader.imbalance.check.interval.seconds", "1")];
        let written = Written::start(cluster, &settings).await;
        let slow = written.leader;
        Hiccup::SlowDisk.set(cluster, slow, true);
        assert_eq!(written.write_for(FAULT * 4).await.1, ErrorCode::NotLeaderOrFollower.code());
        cluster.client.sleep(Duration::from_secs(1)).await;
        let leader = usize::try_from(written.state().await.leader_id).unwrap() - 1;
        assert_ne!(leader, slow);
        let written = Written { leader, ..written };
        assert!(written.write_for(FAULT).await.0 < Duration::from_millis(500));
        let (longest, error) = written.write_for(FAULT * 4).await;
        assert!(error == 0 && longest < SLOW / 4, "{longest:?}, {error}");
        assert!(
            written.problems().await.iter().any(|one| one.contains("too slow to stay in sync"))
        );
    });
}

#[test]
fn a_follower_behind_a_slow_link_gets_back_in_sync_and_stays() {
    Cluster::combined(563).run(async |cluster| {
        let written = Written::start(cluster, &[]).await;
        let [leader, slow] = [written.leader, written.other].map(|at| &cluster.machines[at]);
        cluster.sim.set_link_delay(leader.name(), slow.name(), Some((2 * SLOW, 2 * SLOW)));
        written.write_for(FAULT * 2).await;
        for _ in 0..10 {
            assert_eq!(written.write_for(FAULT).await.1, 0);
            assert_eq!(written.state().await.isr_nodes.len(), 3);
        }
        let problems = written.problems().await;
        assert!(matches!(&problems[..], [note] if note.starts_with(&format!("node {} is slow", slow.id))), "{problems:?}");
    });
}

#[test]
fn a_leader_whose_disk_hangs_disconnects_its_producers_when_another_leads() {
    Cluster::combined(564).run(async |cluster| {
        let written = Written::start(cluster, &[]).await;
        let old = &written.nodes[written.leader];
        let disk = cluster.sim.disk(cluster.machines[written.leader].name());
        let mut client = cluster.connect(old).await;
        let mut request = produce_request("t", batch(BatchOptions::default(), &["a"]));
        request.timeout_ms = 60_000;
        disk.hang();
        let began = cluster.client.now();
        assert!(client.try_call(9, &request).await.is_none());
        assert!(cluster.client.now() - began < Duration::from_secs(13));
        let leaders = MetadataRequest::default();
        assert!(cluster.connect(old).await.try_call(12, &leaders).await.is_none());
        disk.go_on();
        cluster.client.sleep(FAULT * 2).await;
        assert_eq!(written.state().await.isr_nodes.len(), 3);
    });
}
