//! The fixture of the mirror tests: simulated source and target clusters, and helpers that run a mirror between them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{
    Admin, Client, ClientOptions, ConsumedRecord, Consumer, ConsumerOptions, Isolation, Lane,
    NewTopic, OffsetSpec, Producer, ProducerOptions, ProducerRecord, Target, TopicPartition,
};
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_mirror::{Mirror, MirrorOptions, MirrorSummary, NameChoice};
use ottla_on_sim::SimCluster;
use ottla_protocol::Str;
use ottla_protocol::messages::UpdateFeaturesRequest;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;

/// One simulated cluster. All clusters have the same cluster id, as clusters from one compose file do.
pub(crate) struct Site<'a> {
    sim: &'a Sim,
    machines: SimCluster,
    /// The machine of the test's own clients.
    pub(crate) env: SimEnv,
}

/// All that a copy keeps of a record: time, key, value and headers.
pub(crate) type KeptRecord = (i64, Option<Bytes>, Option<Bytes>, Vec<(Str, Option<Bytes>)>);

/// Runs a scenario with the clusters `s` and `t`.
pub(crate) fn run(seed: u64, nodes: usize, scenario: impl AsyncFnOnce(&Sim, &Site<'_>, &Site<'_>)) {
    let sim = Sim::new(seed);
    sim.set_limits(Duration::from_secs(3600), u64::MAX / 2);
    sim.block_on(async {
        let source = Site::start(&sim, "s", nodes).await;
        let target = Site::start(&sim, "t", nodes).await;
        scenario(&sim, &source, &target).await;
    });
}

pub(crate) fn all_topics() -> MirrorOptions {
    MirrorOptions { topics: choice(".*"), ..MirrorOptions::default() }
}

pub(crate) fn choice(pattern: &str) -> NameChoice {
    NameChoice::new(&[pattern.to_owned()], &[]).unwrap()
}

pub(crate) fn mirror(
    env: &SimEnv,
    (from, to): (&Site<'_>, &Site<'_>),
    options: MirrorOptions,
) -> Mirror {
    Mirror::start(from.client_on(env), to.client_on(env), options)
}

/// Copies all topics to their present end, and returns the mirror's totals.
pub(crate) async fn catch_up(
    sites: (&Site<'_>, &Site<'_>),
    options: MirrorOptions,
) -> MirrorSummary {
    let env = &sites.0.env;
    let mut mirror = mirror(env, sites, MirrorOptions { until_caught_up: true, ..options });
    mirror.ended().await.unwrap();
    mirror.progress().summary(env.now())
}

/// Runs a one-off mirror that is expected to fail, and returns its error message.
pub(crate) async fn refusal(sites: (&Site<'_>, &Site<'_>), options: MirrorOptions) -> String {
    let options = MirrorOptions { until_caught_up: true, ..options };
    mirror(&sites.0.env, sites, options).ended().await.unwrap_err().to_string()
}

pub(crate) async fn until(
    env: &SimEnv,
    mirror: &Mirror,
    is_reached: impl Fn(&MirrorSummary) -> bool,
) {
    for _ in 0..1200 {
        if is_reached(&mirror.progress().summary(env.now())) {
            return;
        }
        env.sleep(Duration::from_millis(100)).await;
    }
    panic!("the mirror stays at {:?}", mirror.progress().summary(env.now()));
}

pub(crate) fn record(topic: &'static str, number: i64) -> ProducerRecord {
    ProducerRecord {
        topic: topic.into(),
        partition: None,
        key: Some(number.to_string().into()),
        value: (number % 7 > 0).then(|| vec![number as u8; (number * 997 % 3000) as usize].into()),
        headers: vec![("n".into(), Some(number.to_string().into())), ("n".into(), None)],
        timestamp: None,
    }
}

impl<'a> Site<'a> {
    pub(crate) async fn start(sim: &'a Sim, name: &'static str, nodes: usize) -> Site<'a> {
        let machines = SimCluster::combined(sim, (0..nodes).map(|at| format!("{name}{at}")))
            .without("process.roles")
            .set("ottla.cluster.id", "4L6g3nShT-eMCtK--X86sw")
            .set("default.replication.factor", nodes)
            .set("offsets.topic.num.partitions", 1)
            .set("offsets.topic.replication.factor", nodes)
            .set("transaction.state.log.num.partitions", 1)
            .set("transaction.state.log.replication.factor", nodes)
            .set("transaction.state.log.min.isr", 1);
        let site = Site { sim, machines, env: sim.node(&format!("{name}-client")) };
        site.machines.start_all(sim, &[]).await;
        site
    }

    /// Starts a cluster on machines that exist already. They must be called `{name}0`, `{name}1` and so on.
    pub(crate) async fn start_on(
        sim: &'a Sim,
        name: &'static str,
        machines: Vec<SimEnv>,
    ) -> Site<'a> {
        Site::start(sim, name, machines.len()).await
    }

    pub(crate) fn machine(&self, at: usize) -> String {
        self.machines[at].name().to_owned()
    }

    pub(crate) async fn restart(&self, at: usize) {
        self.machines.launch(self.sim, at, &[]).spawn().await.unwrap();
    }

    pub(crate) fn client_on(&self, env: &SimEnv) -> Client<SimEnv> {
        let bootstrap = self.machines.bootstrap_servers();
        let api_timeout = Duration::from_secs(10);
        Client::new(env.clone(), ClientOptions { bootstrap, api_timeout, ..Default::default() })
    }

    pub(crate) fn client(&self) -> Client<SimEnv> {
        let options = self.client_on(&self.env).options().clone();
        Client::new(
            self.env.clone(),
            ClientOptions { api_timeout: Duration::from_secs(60), ..options },
        )
    }

    pub(crate) fn admin(&self) -> Admin<SimEnv> {
        Admin::new(self.client())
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

    pub(crate) async fn setting(&self, resource: Resource, key: &str) -> String {
        let all = self.admin().describe_configs(&resource).await.unwrap();
        all.into_iter().find(|one| one.name == key).unwrap().value.unwrap().to_string()
    }

    pub(crate) async fn topics(&self) -> Vec<String> {
        let cluster = self.admin().list_topics().await.unwrap();
        cluster.topics.keys().filter(|name| !name.starts_with("__")).map(Str::to_string).collect()
    }

    pub(crate) async fn write(&self, topic: &'static str, numbers: std::ops::Range<i64>) {
        self.send(numbers.map(|number| record(topic, number)).collect()).await;
    }

    pub(crate) async fn send(&self, records: Vec<ProducerRecord>) {
        let options = ProducerOptions { request_bytes_max: 8 << 20, ..Default::default() };
        let producer = Producer::new(self.client(), options).unwrap();
        let mut deliveries = Vec::new();
        for record in records {
            deliveries.push(producer.send(record).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    }

    pub(crate) async fn use_older_transactions(&self) {
        let feature = Str::from("transaction.version");
        let update = FeatureUpdateKey {
            feature,
            max_version_level: 1,
            upgrade_type: 2,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let client = self.client();
        let answer =
            client.call(Target::Controller, Lane::default(), &request, Duration::ZERO).await;
        assert_eq!(answer.unwrap().error_code, 0);
    }

    /// The committed records of each partition.
    pub(crate) async fn kept(&self, topic: &'static str) -> BTreeMap<i32, Vec<KeptRecord>> {
        let mut kept = BTreeMap::<_, Vec<_>>::new();
        for one in self.read(topic).await {
            kept.entry(one.partition).or_default().push((
                one.timestamp,
                one.key,
                one.value,
                one.headers,
            ));
        }
        kept
    }

    /// The numbers of the committed records.
    pub(crate) async fn numbers(&self, topic: &'static str) -> Vec<i64> {
        self.read(topic).await.iter().map(number).collect()
    }

    /// Reads to the high watermark, so it waits for open transactions.
    pub(crate) async fn read(&self, topic: &'static str) -> Vec<ConsumedRecord> {
        let count = self.admin().describe_topic(&topic.into()).await.unwrap().partitions.len();
        let partitions = Vec::from_iter((0..).take(count).map(|at| TopicPartition::new(topic, at)));
        let wanted = Vec::from_iter(partitions.iter().map(|at| (at.clone(), OffsetSpec::Latest)));
        let ends = self.admin().list_offsets(&wanted, Isolation::ReadUncommitted).await.unwrap();
        let options = ConsumerOptions {
            isolation: Isolation::ReadCommitted,
            reset: Some(OffsetSpec::Earliest),
            ..Default::default()
        };
        let mut consumer = Consumer::new(self.client(), options);
        let mut all = Vec::new();
        consumer.assign(partitions.clone());
        while partitions.iter().any(|at| consumer.position(at).unwrap_or(0) < ends[at].offset) {
            all.extend(consumer.poll(Duration::from_millis(100)).await.unwrap());
        }
        all
    }
}

pub(crate) fn number(record: &ConsumedRecord) -> i64 {
    std::str::from_utf8(record.key.as_ref().unwrap()).unwrap().parse().unwrap()
}
