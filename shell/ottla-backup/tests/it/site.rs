//! The fixture of the backup tests: a simulated cluster, an object store for its backups, and client helpers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_archive::point::PointHead;
use ottla_backup::{
    BackupError, BackupOptions, BackupProgress, BackupSchedule, BackupVault, BackupWriter,
    PointChoice, RestoreNodes, RestoreTopic, RestoredCluster, RestoredTopic,
};
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{
    Admin, Client, ClientOptions, ConsumedRecord, Consumer, ConsumerOptions, Isolation, Lane,
    NewTopic, OffsetSpec, Producer, ProducerOptions, ProducerRecord, Target, TopicPartition,
};
use ottla_config::Layers;
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv, SimStore};
use ottla_on_sim::SimCluster;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

pub(crate) struct Site<'a> {
    pub(crate) sim: &'a Sim,
    machines: SimCluster,
    /// The machine of the test's own clients.
    pub(crate) env: SimEnv,
    pub(crate) store: SimStore,
    /// Further settings of each node.
    pub(crate) settings: Vec<(&'static str, &'static str)>,
}

pub(crate) fn run(seed: u64, nodes: usize, scenario: impl AsyncFnOnce(&Site<'_>)) {
    let sim = Sim::new(seed);
    sim.set_limits(Duration::from_secs(900), u64::MAX / 2);
    sim.block_on(async {
        let site =
            Site::new(&sim, "s", nodes, sim.node("client"), SimStore::new(sim.node("store")));
        site.start().await;
        scenario(&site).await;
    });
}

/// Backup options with small packs (backup objects), so that even a few records fill several packs.
pub(crate) fn options() -> BackupOptions {
    BackupOptions { memory_bytes: 0, patience: Duration::from_secs(60), ..BackupOptions::default() }
}

pub(crate) fn wanted(topic: &'static str, name: &'static str) -> RestoreTopic {
    RestoreTopic {
        topic: topic.into(),
        topic_id: None,
        name: name.into(),
        choice: PointChoice::Newest,
        with_groups: true,
        checks_schemas: true,
        without_tier: false,
        skips_damage: false,
    }
}

pub(crate) fn record(topic: &'static str, number: i64) -> ProducerRecord {
    ProducerRecord::new(topic, vec![number as u8; 300]).with_key(number.to_string())
}

pub(crate) fn number(record: &ConsumedRecord) -> i64 {
    std::str::from_utf8(record.key.as_ref().unwrap()).unwrap().parse().unwrap()
}

impl<'a> Site<'a> {
    fn new(sim: &'a Sim, name: &str, nodes: usize, env: SimEnv, store: SimStore) -> Site<'a> {
        let machines = SimCluster::combined(sim, (0..nodes).map(|at| format!("{name}{at}")))
            .without("process.roles")
            .set("log.cleaner.backoff.ms", 500)
            .set("log.retention.check.interval.ms", 1000)
            .set("default.replication.factor", nodes)
            .set("offsets.topic.num.partitions", 2)
            .set("offsets.topic.replication.factor", nodes)
            .set("transaction.state.log.num.partitions", 3)
            .set("transaction.state.log.replication.factor", nodes)
            .set("transaction.state.log.min.isr", 1)
            .set("share.coordinator.state.topic.num.partitions", 1);
        Site { sim, machines, env, store, settings: Vec::new() }
    }

    /// The machines of another cluster with the same store.
    pub(crate) fn sibling(&self, name: &str, nodes: usize) -> Site<'a> {
        Site::new(self.sim, name, nodes, self.env.clone(), self.store.clone())
    }

    pub(crate) async fn start(&self) {
        self.machines.start_all(self.sim, &self.settings).await;
    }

    pub(crate) fn machine(&self, at: usize) -> String {
        self.machines[at].name().to_owned()
    }

    pub(crate) async fn restart(&self, at: usize) {
        self.machines.launch(self.sim, at, &self.settings).spawn().await.unwrap();
    }

    pub(crate) fn layers(&self, at: usize) -> Layers {
        self.machines.settings(at).with(&self.settings).layers()
    }

    pub(crate) fn client_on(&self, env: &SimEnv) -> Client<SimEnv> {
        let bootstrap = self.machines.bootstrap_servers();
        let request_timeout = Duration::from_secs(5);
        Client::new(env.clone(), ClientOptions { bootstrap, request_timeout, ..Default::default() })
    }

    pub(crate) fn client(&self) -> Client<SimEnv> {
        self.client_on(&self.env)
    }

    pub(crate) fn admin(&self) -> Admin<SimEnv> {
        Admin::new(self.client())
    }

    pub(crate) fn vault_on(&self, env: &SimEnv) -> BackupVault<SimEnv> {
        BackupVault::new(env.clone(), Arc::new(self.store.clone()))
    }

    pub(crate) fn writer_on(&self, env: &SimEnv, options: BackupOptions) -> BackupWriter<SimEnv> {
        BackupWriter::new(self.client_on(env), self.vault_on(env), options)
    }

    /// Adds a restore point, as a newly started backup process would.
    pub(crate) async fn back_up(&self) -> PointHead {
        let created = self.writer_on(&self.env, options()).create().await.unwrap();
        assert_eq!((created.fault, created.head.has_whole_transactions), (None, true));
        created.head
    }

    pub(crate) async fn restore_node(
        &self,
        at: usize,
        choice: PointChoice,
        progress: &BackupProgress,
    ) -> Result<String, BackupError> {
        Ok(self.restore_node_with(at, (choice, false), progress).await?.cluster_id)
    }

    pub(crate) async fn restore_node_with(
        &self,
        at: usize,
        (choice, skips_damage): (PointChoice, bool),
        progress: &BackupProgress,
    ) -> Result<RestoredCluster, BackupError> {
        let brokers = (1..).take(self.machines.len()).collect();
        let nodes = RestoreNodes {
            brokers,
            directories: vec![(at as i32 + 1, "/data".into())],
            step_bytes: 10_000,
            skips_damage,
            without_tier: false,
        };
        let vault = self.vault_on(&self.sim.node(&self.machine(at)));
        ottla_backup::restore_directories(&vault, choice, &nodes, progress).await
    }

    /// Restores a restore point, and starts a cluster on it. Each machine restores its own node, and loses power before the node
    /// starts.
    pub(crate) async fn restored(&self, name: &str, nodes: usize, choice: PointChoice) -> Site<'a> {
        let site = self.sibling(name, nodes);
        for at in 0..nodes {
            site.restore_node(at, choice, &BackupProgress::default()).await.unwrap();
            self.sim.power_cut(&site.machine(at));
            self.sim.restart(&site.machine(at));
        }
        site.start().await;
        site
    }

    pub(crate) async fn restore_topic(
        &self,
        topic: &'static str,
        name: &'static str,
        choice: PointChoice,
    ) -> Result<RestoredTopic, BackupError> {
        self.restore(&RestoreTopic { choice, ..wanted(topic, name) }).await
    }

    pub(crate) async fn restore(
        &self,
        wanted: &RestoreTopic,
    ) -> Result<RestoredTopic, BackupError> {
        ottla_backup::restore_topic(
            &self.vault_on(&self.env),
            &self.client(),
            wanted,
            &BackupProgress::default(),
        )
        .await
    }

    pub(crate) async fn create(
        &self,
        name: &'static str,
        partitions: i32,
        settings: &[(&'static str, &'static str)],
    ) {
        let configs =
            settings.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        let topic = NewTopic { configs, ..NewTopic::new(name).partitions(partitions) };
        self.admin().create_topic(&topic, false).await.unwrap();
    }

    pub(crate) async fn set(&self, resource: Resource, key: &'static str, value: &'static str) {
        let change = [ConfigChange::Set(key.into(), value.into())];
        self.admin().alter_configs(&resource, &change, false).await.unwrap();
    }

    pub(crate) async fn setting(&self, topic: &'static str, key: &str) -> String {
        let all = self.admin().describe_configs(&Resource::Topic(topic.into())).await.unwrap();
        all.into_iter().find(|one| one.name == key).unwrap().value.unwrap().to_string()
    }

    pub(crate) async fn write(&self, topic: &'static str, numbers: std::ops::Range<i64>) {
        self.send(numbers.map(|number| record(topic, number)).collect()).await;
    }

    pub(crate) async fn send(&self, records: Vec<ProducerRecord>) {
        let options = ProducerOptions { batch_bytes: 2_000, ..ProducerOptions::default() };
        let producer = Producer::new(self.client(), options).unwrap();
        let mut deliveries = Vec::new();
        for record in records {
            deliveries.push(producer.send(record).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    }

    pub(crate) async fn offsets(
        &self,
        topic: &'static str,
        spec: OffsetSpec,
    ) -> BTreeMap<TopicPartition, i64> {
        let count = self.admin().describe_topic(&topic.into()).await.unwrap().partitions.len();
        let wanted =
            Vec::from_iter((0..).take(count).map(|at| (TopicPartition::new(topic, at), spec)));
        let found = self.admin().list_offsets(&wanted, Isolation::ReadUncommitted).await.unwrap();
        found.into_iter().map(|(partition, one)| (partition, one.offset)).collect()
    }

    /// Reads the committed records up to the high watermark, so it waits for open transactions to end.
    pub(crate) async fn read(&self, topic: &'static str) -> Vec<ConsumedRecord> {
        let ends = self.offsets(topic, OffsetSpec::Latest).await;
        let isolation = Isolation::ReadCommitted;
        let reset = Some(OffsetSpec::Earliest);
        let options = ConsumerOptions { isolation, reset, ..Default::default() };
        let mut consumer = Consumer::new(self.client(), options);
        let mut all = Vec::new();
        consumer.assign(Vec::from_iter(ends.keys().cloned()));
        while ends.iter().any(|(at, end)| consumer.position(at).unwrap_or(0) < *end) {
            all.extend(consumer.poll(Duration::from_millis(100)).await.unwrap());
        }
        all.sort_by_key(|record| (record.partition, record.offset));
        all
    }

    pub(crate) async fn numbers(&self, topic: &'static str) -> Vec<i64> {
        self.read(topic).await.iter().map(number).collect()
    }

    /// The bytes of the first partition, as the first node sends them.
    pub(crate) async fn bytes(&self, topic: &'static str) -> Bytes {
        let client = self.client();
        let starts = self.offsets(topic, OffsetSpec::Earliest).await;
        let fetch_offset = starts[&TopicPartition::new(topic, 0)];
        let partitions = vec![FetchPartition {
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let request = FetchRequest { topics, ..Default::default() };
        let mut answer =
            client.call(Target::Any, Lane::default(), &request, Duration::ZERO).await.unwrap();
        answer.responses.remove(0).partitions.remove(0).records.unwrap()
    }

    /// Waits until the cleaner has left so many records.
    pub(crate) async fn until_compacted(&self, topic: &'static str, count: usize) {
        while self.read(topic).await.len() != count {
            self.sim.sleep(Duration::from_secs(1)).await;
        }
    }

    /// Runs a scheduled backup process on a machine of its own.
    pub(crate) fn start_schedule(&self, every: Duration) {
        let env = self.sim.node("regular");
        let mut schedule = BackupSchedule::new(self.writer_on(&env, options()));
        drop(env.spawn("backup", async move { match schedule.run(every, 1, &|_| {}).await {} }));
    }

    pub(crate) async fn until_points(&self, count: usize) {
        while self.store.objects().keys().filter(|name| name.starts_with("points/")).count() < count
        {
            self.sim.sleep(Duration::from_millis(100)).await;
        }
    }

    pub(crate) fn packs(&self) -> Vec<String> {
        self.store.objects().into_keys().filter(|name| name.starts_with("packs/")).collect()
    }
}
