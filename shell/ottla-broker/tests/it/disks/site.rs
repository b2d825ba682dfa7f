//! The fixture of the disk tests: a simulated cluster whose node 1 is the only controller, so that all other nodes can be down
//! at once.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::{Broker, StartError};
use ottla_env::sim::{Sim, SimDisk, SimEnv};
use ottla_env::{Disk, Env};
use ottla_on_sim::{ProcessRoles, SimCluster};
use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_protocol::messages::{
    CreateTopicsRequest, DescribeLogDirsRequest, FetchRequest, MetadataRequest,
};
use ottla_protocol::records::BatchOptions;

pub(crate) use crate::replication::TOPIC;
use crate::replication::values;
use crate::world::{Client, batch};

/// Time limit for every wait, in simulated time.
const TIME_LIMIT: Duration = Duration::from_secs(120);

type Pairs<'a> = [(&'a str, &'a str)];

pub(crate) struct Site<'a> {
    sim: &'a Sim,
    /// The machine for clients.
    probe: SimEnv,
    machines: SimCluster,
    brokers: BTreeMap<i32, Broker<SimEnv>>,
    /// Further settings of all nodes.
    settings: &'a Pairs<'a>,
}

fn index(id: i32) -> usize {
    usize::try_from(id - 1).unwrap()
}

fn name(id: i32) -> String {
    format!("node-{id}")
}

impl<'a> Site<'a> {
    pub(crate) async fn start(sim: &'a Sim, nodes: i32, settings: &'a Pairs<'a>) -> Site<'a> {
        let roles = |id| if id == 1 { ProcessRoles::Combined } else { ProcessRoles::Broker };
        let machines = SimCluster::new(sim, (1..=nodes).map(|id| (name(id), roles(id))));
        let probe = sim.node("probe");
        let mut site = Site { sim, probe, machines, brokers: BTreeMap::new(), settings };
        for id in 1..=nodes {
            site.restart(id, &[]).await.unwrap();
        }
        site
    }

    pub(crate) fn listeners(&self, id: i32, listener: &str) -> String {
        let ip = self.machines[index(id)].ip();
        let quorum = if id == 1 { format!(",CONTROLLER://{ip}:9093") } else { String::new() };
        format!("{listener}://{ip}:9092{quorum}")
    }

    /// Starts a node that is down, with further settings for this run.
    pub(crate) async fn restart(&mut self, id: i32, more: &Pairs<'_>) -> Result<(), StartError> {
        let starting =
            self.machines.launch(self.sim, index(id), &[self.settings, more].concat()).start();
        let broker =
            self.probe.timeout(TIME_LIMIT, starting).await.expect("a node starts in time")?;
        self.brokers.insert(id, broker);
        Ok(())
    }

    pub(crate) async fn stop(&mut self, id: i32) {
        self.brokers.remove(&id).expect("the node is up").shutdown().await;
        self.sim.kill(&name(id));
    }

    pub(crate) fn cut_power(&mut self, id: i32) {
        self.sim.power_cut(&name(id));
        self.brokers.remove(&id);
    }

    pub(crate) fn disk(&self, id: i32) -> SimDisk {
        self.sim.disk(&name(id))
    }

    pub(crate) async fn client(&self, id: i32) -> Client<SimEnv> {
        Client::open(&self.probe, self.machines[index(id)].client_address()).await
    }

    pub(crate) async fn create(&self, topic: &str, replicas: &[i32], configs: &Pairs<'_>) {
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: Str::copy_from(name),
            value: Some(Str::copy_from(value)),
            ..Default::default()
        };
        let broker_ids = replicas.to_vec();
        let topic = CreatableTopic {
            name: Str::copy_from(topic),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }],
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() };
        let result = &self.client(1).await.call(7, &request).await.topics[0];
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    }

    /// Creates other topics until the controller has taken this many snapshots.
    pub(crate) async fn fill_snapshots(&self, count: usize) {
        let is_apart = self.settings.iter().any(|(key, _)| *key == "metadata.log.dir");
        let folder =
            Path::new(if is_apart { "/meta" } else { "/data" }).join("__cluster_metadata-0");
        let newest = || {
            let names = self.disk(1).read_dir(&folder).unwrap().into_iter().map(|entry| entry.name);
            names.filter(|name| name.ends_with(".checkpoint")).max()
        };
        for round in 0..count {
            let before = newest();
            for number in (0..).take_while(|_| newest() == before) {
                self.create(&format!("filler-{round}-{number:0>200}"), &[1], &[]).await;
            }
        }
    }

    /// Waits until node 1 describes the partition as `wanted`.
    pub(crate) async fn until(
        &self,
        wanted: impl Fn(&MetadataResponsePartition) -> bool,
    ) -> MetadataResponsePartition {
        let deadline = self.sim.now() + TIME_LIMIT;
        loop {
            let topic = MetadataRequestTopic { name: Some(Str::from(TOPIC)), ..Default::default() };
            let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
            let found =
                self.client(1).await.call(9, &request).await.topics[0].partitions[0].clone();
            if wanted(&found) {
                return found;
            }
            self.pause(deadline, &found).await;
        }
    }

    async fn leader(&self) -> Client<SimEnv> {
        let found = self.until(|partition| self.brokers.contains_key(&partition.leader_id)).await;
        self.client(found.leader_id).await
    }

    /// Produces a record with `acks=all`, and retries until it is acknowledged.
    pub(crate) async fn produce(&self, value: &str) {
        self.send(batch(BatchOptions::default(), &[value])).await;
    }

    pub(crate) async fn send(&self, records: Bytes) {
        let deadline = self.sim.now() + TIME_LIMIT;
        loop {
            let answer = self.leader().await.produce(9, TOPIC, records.clone()).await;
            if answer.error_code == 0 {
                return;
            }
            self.pause(deadline, &answer).await;
        }
    }

    /// The values of all committed records.
    pub(crate) async fn values(&self) -> Vec<String> {
        values(self.batches().await)
    }

    pub(crate) async fn batches(&self) -> Bytes {
        let partitions =
            vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: Str::from(TOPIC), partitions, ..Default::default() }];
        let request =
            FetchRequest { max_bytes: 1 << 20, session_epoch: -1, topics, ..Default::default() };
        // Give a new leader time to learn the high watermark from the fetches of its followers.
        self.leader().await;
        self.sim.sleep(Duration::from_secs(2)).await;
        let answer =
            self.leader().await.call(11, &request).await.responses[0].partitions[0].clone();
        assert_eq!(answer.error_code, 0);
        answer.records.unwrap_or_default()
    }

    /// The partitions or paths of the problems that a node reports to `ottla cluster health`.
    pub(crate) async fn findings(&self, id: i32) -> Vec<String> {
        let unknown_tagged_fields = vec![NodeFinding::field(&[])];
        let request = DescribeLogDirsRequest { topics: Some(Vec::new()), unknown_tagged_fields };
        let answer = self.client(id).await.call(4, &request).await;
        let findings = NodeFinding::among(&answer.unknown_tagged_fields).unwrap();
        findings.into_iter().map(|finding| finding.place).collect()
    }

    async fn pause(&self, deadline: ottla_env::MonoTime, state: &impl std::fmt::Debug) {
        assert!(self.sim.now() < deadline, "{state:?}");
        self.sim.sleep(Duration::from_millis(50)).await;
    }
}
