//! The fixture for tests of clusters with several nodes: the real broker, real network frames and simulated time.

use std::net::SocketAddr;
use std::time::Duration;

use ottla_broker::StartError;
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_on_sim::{
    CLIENT_PORT, CONTROLLER_PORT, NodeLaunch, NodeSettings, ProcessRoles, SimCluster,
};
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DescribeClusterRequest, MetadataRequest,
    MetadataResponse,
};
use ottla_protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use crate::world::{Client, Node};

mod addresses;

mod damage;

mod deposed;

mod early_acks;

mod failover;

mod fetchers;

mod formatting;

mod forming;

mod founding;

mod frozen;

mod groups;

mod intruders;

mod most_data;

mod moved_names;

mod passed_over;

mod restore;

mod roles;

mod secured;

mod settings;

mod setups;

mod share_groups;

mod slow_replicas;

mod stopping;

mod storm;

mod takeover;

mod transactions;

mod uncommitted;

mod voters;

/// Time limit for an election, a registration or the fencing of a dead broker, in simulated time.
const FORMING_MAX: Duration = Duration::from_secs(60);
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// A simulated cluster, and one more machine for the test's clients.
pub(crate) struct Cluster {
    pub(crate) sim: Sim,
    machines: SimCluster,
    pub(crate) client: SimEnv,
    /// If set, the first node bootstraps the quorum alone and the others join it (KIP-853). The configuration lists no voters.
    is_founded: bool,
}

const NAMES: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "n6"];

impl Cluster {
    /// Creates one machine for each entry. Node ids start at 1.
    pub(crate) fn new(seed: u64, roles: &[&'static str]) -> Cluster {
        let sim = Sim::new(seed);
        let names = NAMES[..roles.len()].iter().map(|name| (*name).to_owned());
        let nodes = names.zip(roles.iter().map(|roles| ProcessRoles::named(roles)));
        let machines = SimCluster::new(&sim, nodes).set("ottla.cluster.id", CLUSTER_ID);
        let client = sim.node("client");
        Cluster { sim, machines, client, is_founded: false }
    }

    /// Leaves the cluster's id out of the configuration.
    pub(crate) fn without_id(self) -> Cluster {
        Cluster { machines: self.machines.without("ottla.cluster.id"), ..self }
    }

    /// Three nodes, each both broker and controller.
    pub(crate) fn combined(seed: u64) -> Cluster {
        Cluster::new(seed, &["broker,controller"; 3])
    }

    pub(crate) fn run(self, scenario: impl AsyncFnOnce(&Cluster)) {
        self.sim.block_on(scenario(&self));
    }

    fn settings(&self, at: usize) -> NodeSettings {
        let settings = self.machines.settings(at);
        if !self.is_founded {
            return settings;
        }
        settings
            .without("controller.quorum.voters")
            .set("controller.quorum.bootstrap.servers", self.controller_address(0))
            .set("controller.quorum.auto.join.enable", true)
    }

    /// Starts a node, and waits until it serves or its start fails.
    pub(crate) async fn try_start(
        &self,
        at: usize,
        settings: &[(&str, &str)],
    ) -> Result<Node<SimEnv>, StartError> {
        let started = self.client.timeout(FORMING_MAX, self.begin(at, settings)).await;
        started.expect("the start ends in time").expect("the machine is up")
    }

    pub(crate) async fn start_one(&self, at: usize) -> Node<SimEnv> {
        self.try_start(at, &[]).await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Begins to start a node. The receiver gets the result.
    pub(crate) fn begin(
        &self,
        at: usize,
        settings: &[(&str, &str)],
    ) -> oneshot::Receiver<Result<Node<SimEnv>, StartError>> {
        let env = self.machines[at].env();
        let address = self.machines[at].client_address();
        let launch = NodeLaunch::new(env.clone(), self.settings(at).with(settings).layers());
        launch.task_name("start").spawn_and_return(move |broker| Node { env, broker, address })
    }

    /// Starts all nodes at the same time.
    pub(crate) async fn start(&self) -> Vec<Node<SimEnv>> {
        self.start_with(&[]).await
    }

    pub(crate) async fn start_with(&self, settings: &[(&str, &str)]) -> Vec<Node<SimEnv>> {
        let starting: Vec<_> =
            (0..self.machines.len()).map(|at| self.begin(at, settings)).collect();
        let mut nodes = Vec::new();
        for started in starting {
            let started = self.client.timeout(FORMING_MAX, started).await;
            let node = started.expect("the cluster forms in time").expect("the machine is up");
            nodes.push(node.unwrap_or_else(|error| panic!("{error}")));
        }
        nodes
    }

    /// Kills the process. Everything that it wrote to its disk stays.
    pub(crate) fn kill(&self, at: usize) {
        self.sim.kill(self.machines[at].name());
    }

    /// Pauses the process, as SIGSTOP does, or resumes it.
    pub(crate) fn set_paused(&self, at: usize, is_paused: bool) {
        match is_paused {
            true => self.sim.pause(self.machines[at].name()),
            false => self.sim.resume(self.machines[at].name()),
        }
    }

    /// Turns a machine on again after a kill or a power cut, so that it can run a new process.
    pub(crate) fn revive(&self, at: usize) {
        self.machines[at].power_on(&self.sim);
    }

    /// The address of a node's controller listener.
    pub(crate) fn controller_address(&self, at: usize) -> SocketAddr {
        self.machines[at].controller_address()
    }

    /// The index of the active controller, according to the controller `asked`.
    pub(crate) async fn active_controller(&self, asked: usize) -> usize {
        let mut client = Client::open(&self.client, self.controller_address(asked)).await;
        let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
        let answer = client.call(1, &request).await;
        assert_eq!(answer.error_code, 0, "{answer:?}");
        usize::try_from(answer.controller_id).expect("there is an active controller") - 1
    }

    /// Waits until a node's metadata has exactly these live brokers.
    pub(crate) async fn until_live(&self, node: &Node<SimEnv>, ids: &[i32]) {
        let deadline = self.client.now() + FORMING_MAX;
        loop {
            let mut client = self.connect(node).await;
            let answer = metadata(&mut client, &[]).await;
            let live: Vec<i32> = answer.brokers.iter().map(|broker| broker.node_id).collect();
            if live == ids {
                return;
            }
            assert!(self.client.now() < deadline, "{live:?} live, not {ids:?}");
            self.client.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Connects a client, which has its own machine.
    pub(crate) async fn connect(&self, node: &Node<SimEnv>) -> Client<SimEnv> {
        Client::open(&self.client, node.address).await
    }
}

/// A request to create a topic.
pub(crate) fn create_request(name: &str, partitions: i32, replicas: i16) -> CreateTopicsRequest {
    let topic = CreatableTopic {
        name: Str::copy_from(name),
        num_partitions: partitions,
        replication_factor: replicas,
        ..CreatableTopic::default()
    };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() }
}

pub(crate) async fn create(
    client: &mut Client<SimEnv>,
    name: &str,
    partitions: i32,
    replicas: i16,
) -> CreateTopicsResponse {
    client.call(7, &create_request(name, partitions, replicas)).await
}

pub(crate) async fn metadata(client: &mut Client<SimEnv>, topics: &[&str]) -> MetadataResponse {
    let asked = topics.iter().map(|name| MetadataRequestTopic {
        name: Some(Str::copy_from(name)),
        ..MetadataRequestTopic::default()
    });
    let request = MetadataRequest {
        topics: Some(asked.collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    client.call(12, &request).await
}
