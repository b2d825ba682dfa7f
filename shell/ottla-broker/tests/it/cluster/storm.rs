//! Tests random failures of nodes and of the network. Afterwards all acknowledged topics exist, and all nodes have the same
//! metadata.

use std::collections::BTreeSet;

use super::*;

/// The state of a node.
enum State {
    Up(Box<Node<SimEnv>>),
    Starting(oneshot::Receiver<Result<Node<SimEnv>, StartError>>),
    Down,
}

struct Storm<'a> {
    cluster: &'a Cluster,
    states: Vec<State>,
    /// Topics whose creation was acknowledged.
    acknowledged: BTreeSet<String>,
    /// Topics whose creation may have failed.
    unsure: BTreeSet<String>,
    topic_count: usize,
}

impl Storm<'_> {
    fn random_below(&self, sides: u64) -> usize {
        usize::try_from(self.cluster.sim.random_below(sides)).unwrap()
    }

    fn running_nodes(&mut self) -> Vec<usize> {
        for state in &mut self.states {
            if let State::Starting(started) = state
                && let Ok(node) = started.try_recv()
            {
                *state = State::Up(Box::new(node.unwrap_or_else(|error| panic!("{error}"))));
            }
        }
        let running_nodes = self.states.iter().enumerate();
        running_nodes.filter(|(_, state)| matches!(state, State::Up(_))).map(|(at, _)| at).collect()
    }

    /// Causes a random failure, or none.
    async fn cause_failure(&mut self) {
        let running_nodes = self.running_nodes();
        let at = self.random_below(3);
        let one = self.cluster.machines[at].name();
        let other = self.cluster.machines[(at + 1) % 3].name();
        match self.random_below(7) {
            0 if running_nodes.contains(&at) => {
                self.cluster.kill(at);
                self.states[at] = State::Down;
            }
            1 if running_nodes.contains(&at) => {
                self.cluster.sim.power_cut(one);
                self.states[at] = State::Down;
            }
            2 if running_nodes.len() == 3 => {
                let State::Up(node) = std::mem::replace(&mut self.states[at], State::Down) else {
                    return;
                };
                node.broker.shutdown().await;
                self.states[at] = State::Starting(self.cluster.begin(at, &[]));
            }
            3 => self.cluster.sim.cut(one, other),
            4 => self.cluster.sim.cut_one_way(one, other),
            _ => {}
        }
    }

    fn repair(&mut self) {
        for at in 0..3 {
            let name = |at: usize| self.cluster.machines[at % 3].name();
            self.cluster.sim.heal(name(at), name(at + 1));
            if matches!(self.states[at], State::Down) {
                self.cluster.revive(at);
                self.states[at] = State::Starting(self.cluster.begin(at, &[]));
            }
        }
    }

    /// Asks a random running node to create a topic.
    async fn create_topic(&mut self) {
        let running_nodes = self.running_nodes();
        if running_nodes.is_empty() {
            return;
        }
        let at = running_nodes[self.random_below(running_nodes.len() as u64)];
        self.topic_count += 1;
        let name = format!("topic-{}", self.topic_count);
        let State::Up(node) = &self.states[at] else { return };
        let mut client = self.cluster.connect(node).await;
        let correlation_id = client.post(7, &create_request(&name, 3, 1)).await;
        let answer = client.try_answer::<CreateTopicsRequest>(7, correlation_id).await;
        match answer.map(|answer| answer.topics[0].error_code) {
            Some(0) => self.acknowledged.insert(name),
            _ => self.unsure.insert(name),
        };
    }

    /// Repairs everything, and checks that all nodes have the same metadata.
    async fn check(mut self) {
        self.repair();
        let deadline = self.cluster.client.now() + FORMING_MAX * 2;
        while self.running_nodes().len() < 3 {
            assert!(self.cluster.client.now() < deadline, "a node does not start again");
            self.cluster.client.sleep(Duration::from_millis(100)).await;
        }
        let mut views = Vec::new();
        for state in &self.states {
            let State::Up(node) = state else { continue };
            self.cluster.until_live(node, &[1, 2, 3]).await;
        }
        let State::Up(first) = &self.states[0] else { return };
        // Create one more topic. Once it is acknowledged, all nodes have applied it and all earlier changes.
        let mut client = self.cluster.connect(first).await;
        assert_eq!(create(&mut client, "last", 1, 1).await.topics[0].error_code, 0);
        for state in &self.states {
            let State::Up(node) = state else { continue };
            let mut client = self.cluster.connect(node).await;
            let request = MetadataRequest { topics: None, ..Default::default() };
            let answer = client.call(12, &request).await;
            let names = answer.topics.iter().map(|topic| topic.name.clone().unwrap_or_default());
            let names: BTreeSet<String> = names.map(String::from).collect();
            assert!(
                names.is_superset(&self.acknowledged),
                "{:?}",
                self.acknowledged.difference(&names)
            );
            let known = |name: &&String| {
                self.acknowledged.contains(*name) || self.unsure.contains(*name) || *name == "last"
            };
            assert_eq!(
                names.iter().find(|name| !known(name)),
                None,
                "no client created this topic"
            );
            views.push(answer.topics);
        }
        assert!(
            views.windows(2).all(|pair| pair[0] == pair[1]),
            "the nodes have different metadata"
        );
    }
}

fn storm(seed: u64) {
    Cluster::combined(seed).run(async |cluster| {
        let nodes = cluster.start().await;
        let states = nodes.into_iter().map(|node| State::Up(Box::new(node))).collect();
        let acknowledged = BTreeSet::new();
        let unsure = BTreeSet::new();
        let mut storm = Storm { cluster, states, acknowledged, unsure, topic_count: 0 };
        for _ in 0..8 {
            storm.cause_failure().await;
            for _ in 0..storm.random_below(3) + 1 {
                storm.create_topic().await;
            }
            if storm.random_below(2) == 0 {
                storm.repair();
            }
            let pause = Duration::from_millis(u64::try_from(storm.random_below(5_000)).unwrap());
            cluster.client.sleep(pause).await;
        }
        storm.check().await;
    });
}

/// Goal: acknowledged topics survive all failures, for a few seeds. `OTTLA_STORMS=FIRST:COUNT` runs others.
#[test]
fn acknowledged_topics_survive_random_failures() {
    let seeds = std::env::var("OTTLA_STORMS").ok();
    let range = seeds.as_deref().and_then(|text| text.split_once(':'));
    let range = range.and_then(|(first, count)| Some((first.parse().ok()?, count.parse().ok()?)));
    let (first, count): (u64, u64) = range.unwrap_or((0, 4));
    for seed in first..first + count {
        // Printed if the test fails.
        println!("OTTLA_STORMS={seed}:1");
        storm(seed);
    }
}
