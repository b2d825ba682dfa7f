//! The fixture of the client tests: a simulated cluster of real brokers, and a machine for clients.

use std::time::Duration;

use ottla_client::{
    Admin, Client, ClientOptions, ConsumedRecord, Consumer, ConsumerOptions, Isolation, Lane,
    NewTopic, OffsetSpec, Target, TopicPartition,
};
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_on_sim::SimCluster;
use ottla_protocol::Str;
use ottla_protocol::messages::UpdateFeaturesRequest;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use tokio::sync::oneshot;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const CLIENT: &str = "client";
/// Time limit for a start, in simulated time.
const START_MAX: Duration = Duration::from_secs(60);

pub(crate) struct World {
    pub(crate) sim: Sim,
    pub(crate) env: SimEnv,
    machines: SimCluster,
    /// Further settings of all nodes.
    settings: &'static [(&'static str, &'static str)],
}

impl World {
    /// Starts a cluster with this many nodes, and runs a scenario.
    pub(crate) fn run(seed: u64, nodes: usize, scenario: impl AsyncFnOnce(&World)) {
        World::run_with(seed, nodes, &[], scenario);
    }

    /// Like [`World::run`], with further settings for all nodes.
    pub(crate) fn run_with(
        seed: u64,
        nodes: usize,
        settings: &'static [(&'static str, &'static str)],
        scenario: impl AsyncFnOnce(&World),
    ) {
        let sim = Sim::new(seed);
        let machines =
            SimCluster::combined(&sim, NODES[..nodes].iter().map(|name| (*name).to_owned()))
                .set("ottla.cluster.id", "4L6g3nShT-eMCtK--X86sw")
                .set("default.replication.factor", nodes)
                .set("offsets.topic.num.partitions", 3)
                .set("offsets.topic.replication.factor", nodes)
                .set("share.coordinator.state.topic.num.partitions", 3)
                .set("share.coordinator.state.topic.replication.factor", nodes)
                .set("share.coordinator.state.topic.min.isr", 1)
                .set("transaction.state.log.num.partitions", 3)
                .set("transaction.state.log.replication.factor", nodes)
                .set("transaction.state.log.min.isr", 1);
        let world = World { env: sim.node(CLIENT), machines, settings, sim };
        let starting: Vec<_> = (0..nodes).map(|at| world.begin(at)).collect();
        world.sim.block_on(async {
            for started in starting {
                world.up(started).await;
            }
            scenario(&world).await;
        });
    }

    fn begin(&self, at: usize) -> oneshot::Receiver<()> {
        self.machines.launch(&self.sim, at, self.settings).spawn()
    }

    async fn up(&self, started: oneshot::Receiver<()>) {
        let started = self.env.timeout(START_MAX, started).await;
        started.expect("the node starts in time").expect("the node is up");
    }

    /// Kills the process of a node.
    pub(crate) fn kill(&self, id: i32) {
        self.sim.kill(name(id));
    }

    /// Starts a killed node again.
    pub(crate) async fn restart(&self, id: i32) {
        let at = usize::try_from(id).unwrap() - 1;
        self.up(self.begin(at)).await;
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        NODES.into_iter().take(self.machines.len())
    }

    /// Breaks all connections of the clients.
    pub(crate) fn reset_connections(&self) {
        self.names().for_each(|node| self.sim.reset_connections(CLIENT, node));
    }

    /// Cuts the clients off, or connects them again.
    pub(crate) fn set_reachable(&self, is_reachable: bool) {
        self.names().for_each(|node| match is_reachable {
            true => self.sim.heal(CLIENT, node),
            false => self.sim.cut(CLIENT, node),
        });
    }

    /// Cuts the clients off from one node. The other nodes still reach it, so it keeps its partitions.
    pub(crate) fn silence(&self, id: i32) {
        self.sim.cut(CLIENT, name(id));
    }

    /// Stops the tasks of the clients for this time, as SIGSTOP does.
    pub(crate) async fn freeze_clients(&self, time: Duration) {
        self.sim.pause(CLIENT);
        self.env.sleep(time).await;
        self.sim.resume(CLIENT);
    }

    /// Lets requests of the clients arrive, but no responses, until the nodes are reachable again.
    pub(crate) fn lose_answers(&self) {
        self.names().for_each(|node| self.sim.cut_one_way(node, CLIENT));
    }

    pub(crate) fn client(&self) -> Client<SimEnv> {
        self.client_with(ClientOptions::default())
    }

    /// A client with these time limits. It connects when it is used.
    pub(crate) fn client_with(&self, options: ClientOptions) -> Client<SimEnv> {
        let bootstrap = self.machines.bootstrap_servers();
        let options = ClientOptions { bootstrap, ..options };
        Client::new(self.env.clone(), options)
    }

    pub(crate) async fn create_topic(&self, topic: &'static str, partitions: i32) {
        let admin = Admin::new(self.client());
        admin.create_topic(&NewTopic::new(topic).partitions(partitions), false).await.unwrap();
    }

    /// Makes transactions use the protocol from before KIP-890.
    pub(crate) async fn use_older_transactions(&self) {
        self.set_transaction_version(1).await;
    }

    pub(crate) async fn set_transaction_version(&self, level: i16) {
        let update = FeatureUpdateKey {
            feature: Str::from("transaction.version"),
            max_version_level: level,
            upgrade_type: if level < 2 { 2 } else { 1 },
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let client = self.client();
        let lane = Lane::default();
        let answer = client.call(Target::Controller, lane, &request, Duration::ZERO).await.unwrap();
        assert_eq!(answer.error_code, 0, "{answer:?}");
    }

    /// The values that a consumer with `read_committed` sees in a topic, for each partition in order.
    pub(crate) async fn committed(&self, topic: &'static str) -> Vec<Vec<String>> {
        let client = self.client();
        let count =
            client.topics(&[topic.into()], false).await.unwrap().topics[topic].partitions.len();
        let partitions: Vec<TopicPartition> =
            (0..).take(count).map(|index| TopicPartition::new(topic, index)).collect();
        let wanted: Vec<_> = partitions.iter().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
        let admin = Admin::new(client.clone());
        let ends = admin.list_offsets(&wanted, Isolation::ReadCommitted).await.unwrap();
        let options = ConsumerOptions {
            isolation: Isolation::ReadCommitted,
            reset: Some(OffsetSpec::Earliest),
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(client, options);
        consumer.assign(partitions.clone());
        let mut values = vec![Vec::new(); count];
        // The last offset may be a transaction marker, so compare positions and not the offsets of records.
        while partitions.iter().any(|at| consumer.position(at).unwrap_or(0) < ends[at].offset) {
            for record in consumer.poll(Duration::from_secs(1)).await.unwrap() {
                values[usize::try_from(record.partition).unwrap()].push(value(&record));
            }
        }
        values
    }
}

pub(crate) fn name(id: i32) -> &'static str {
    NODES[usize::try_from(id).unwrap() - 1]
}

pub(crate) fn value(record: &ConsumedRecord) -> String {
    String::from_utf8(record.value.clone().unwrap().to_vec()).unwrap()
}
