//! Simulated clusters, and mirrors on machines of their own.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{
    Admin, Client, ClientOptions, ConsumedRecord, Consumer, ConsumerOptions, Isolation, Lane,
    NewTopic, OffsetSpec, Producer, ProducerOptions, ProducerRecord, Target, TopicPartition,
};
use ottla_config::{Layers, Setting};
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_mirror::{Mirror, MirrorOptions, MirrorSummary, NameChoice};
use ottla_protocol::Str;
use ottla_protocol::messages::UpdateFeaturesRequest;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use tokio::sync::oneshot;

/// One cluster. All have the same id, as clusters from one compose file do.
pub(crate) struct Site<'a> {
    sim: &'a Sim,
    name: &'static str,
    addresses: Vec<IpAddr>,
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
        let (source, target) =
            (Site::start(&sim, "s", nodes).await, Site::start(&sim, "t", nodes).await);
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

/// Why a copy to the present end fails.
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
        let machines = (0..nodes).map(|at| sim.node(&format!("{name}{at}"))).collect();
        Site::start_on(sim, name, machines).await
    }

    pub(crate) async fn start_on(
        sim: &'a Sim,
        name: &'static str,
        machines: Vec<SimEnv>,
    ) -> Site<'a> {
        let addresses = machines.iter().map(SimEnv::ip).collect();
        let site = Site { sim, name, addresses, env: sim.node(&format!("{name}-client")) };
        let starting: Vec<_> = (0..).zip(machines).map(|(at, env)| site.begin(at, env)).collect();
        for started in starting {
            started.await.unwrap();
        }
        site
    }

    fn begin(&self, at: usize, env: SimEnv) -> oneshot::Receiver<()> {
        let voters = (1..).zip(&self.addresses).map(|(id, ip)| format!("{id}@{ip}:9093"));
        let (ip, replicas) = (self.addresses[at], self.addresses.len().to_string());
        let settings = [
            ("node.id", (at + 1).to_string()),
            ("listeners", format!("PLAINTEXT://{ip}:9092,CONTROLLER://{ip}:9093")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("controller.quorum.voters", Vec::from_iter(voters).join(",")),
            ("ottla.cluster.id", "4L6g3nShT-eMCtK--X86sw".to_owned()),
            ("log.dirs", "/data".to_owned()),
            ("default.replication.factor", replicas.clone()),
            ("offsets.topic.num.partitions", "1".to_owned()),
            ("offsets.topic.replication.factor", replicas.clone()),
            ("transaction.state.log.num.partitions", "1".to_owned()),
            ("transaction.state.log.replication.factor", replicas),
            ("transaction.state.log.min.isr", "1".to_owned()),
        ];
        let layers = Layers::new(settings.map(|(key, value)| Setting::flag(key, value)));
        let ((sender, started), node) = (oneshot::channel(), env.clone());
        drop(env.spawn("node", async move {
            let _broker = ottla_on_sim::start(node, layers).await.unwrap_or_else(|e| panic!("{e}"));
            let _ = sender.send(());
            std::future::pending::<()>().await;
        }));
        started
    }

    pub(crate) fn machine(&self, at: usize) -> String {
        format!("{}{at}", self.name)
    }

    pub(crate) async fn restart(&self, at: usize) {
        self.begin(at, self.sim.restart(&self.machine(at))).await.unwrap();
    }

    pub(crate) fn client_on(&self, env: &SimEnv) -> Client<SimEnv> {
        let bootstrap = self.addresses.iter().map(|ip| format!("{ip}:9092")).collect();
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
        let (mut consumer, mut all) = (Consumer::new(self.client(), options), Vec::new());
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
