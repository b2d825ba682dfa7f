//! The fixture of the tiered storage tests: a cluster with an object store and a tiered topic, whose records the test knows.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::PageOptions;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{Admin, ClientOptions, NewTopic, TopicPartition};
use ottla_env::sim::{SimDisk, SimEnv};
use ottla_env::{Disk, Env};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest};
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches, records};
use ottla_protocol::{ErrorCode, Str};
use ottla_tier::TierObject;

use super::store::RuledStore;
use crate::cluster::{Cluster, metadata};
use crate::world::Node;

pub(super) const ONE: &[&str] = &["broker,controller"];
pub(super) const THREE: &[&str] = &["broker,controller"; 3];
/// Only the third node is a controller, so nodes 1 and 2 can both be down.
pub(super) const APART: &[&str] = &["broker", "broker", "broker,controller"];

/// The special timestamps of ListOffsets.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const LOCAL: i64 = -4;
pub(super) const LAST_TIERED: i64 = -5;

/// Size of the batch of a record. Four fill a segment.
pub(super) const BATCH_BYTES: usize = 570;
pub(super) const TIERED: (&str, &str) = ("remote.storage.enable", "true");
/// A local retention so short that all uploaded records are deleted from the disk.
pub(super) const EVICT_ALL: (&str, &str) = ("local.retention.ms", "300");
/// Keeps the last one or two segments local.
pub(super) const EVICT_OLD: (&str, &str) = ("local.retention.bytes", "2000");
pub(super) const STORAGE_ERROR: i16 = 56;

/// Limit for anything that a test waits for, in simulated time.
const LIMIT: Duration = Duration::from_secs(200);
const SETTINGS: [(&str, &str); 7] = [
    ("log.retention.check.interval.ms", "1000"),
    ("broker.session.timeout.ms", "4000"),
    ("broker.heartbeat.interval.ms", "1000"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("ottla.tier.url", "sim://store"),
];

pub(super) struct TierSite<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) store: RuledStore,
    pub(super) nodes: Vec<Option<Node<SimEnv>>>,
    /// Further settings for the next starts.
    pub(super) settings: Vec<(&'static str, &'static str)>,
    pub(super) topic: &'static str,
    /// The value and the time at each offset of partition 0.
    pub(super) written: Vec<(Bytes, i64)>,
}

/// Runs a scenario on a new cluster without topics.
pub(super) fn on_site(
    roles: &[&'static str],
    settings: &[(&'static str, &'static str)],
    scenario: impl AsyncFnOnce(&mut TierSite<'_>),
) {
    Cluster::new(405, roles).run(async |cluster| {
        let store = RuledStore::new(&cluster.sim, "store");
        let mut nodes = cluster.start_with(&[&SETTINGS, settings].concat()).await;
        for node in &mut nodes {
            ottla_on_sim::attach_tier(&mut node.broker, Arc::new(store.clone()));
        }
        cluster.until_live(&nodes[0], &[1, 2, 3][..roles.len()]).await;
        let nodes = nodes.into_iter().map(Some).collect();
        let settings = settings.to_vec();
        let mut site =
            TierSite { cluster, store, nodes, settings, topic: "t", written: Vec::new() };
        scenario(&mut site).await;
    });
}

/// Control of the nodes and their disks.
impl TierSite<'_> {
    pub(super) fn node(&self, at: usize) -> &Node<SimEnv> {
        self.nodes[at].as_ref().unwrap()
    }

    pub(super) fn kill(&mut self, at: usize) {
        self.cluster.kill(at);
        self.nodes[at] = None;
        self.cluster.revive(at);
    }

    pub(super) fn cut_power(&mut self, at: usize) {
        self.cluster.sim.power_cut(&format!("n{}", at + 1));
        self.nodes[at] = None;
        self.cluster.revive(at);
    }

    pub(super) async fn stop(&mut self, at: usize) {
        let Node { env, broker, .. } = self.nodes[at].take().unwrap();
        ottla_on_sim::shutdown_on(&env, broker).await;
        self.kill(at);
    }

    pub(super) async fn start(&mut self, at: usize) {
        self.start_on(at, Some(self.store.clone())).await;
    }

    pub(super) async fn start_on(&mut self, at: usize, store: Option<RuledStore>) {
        let usual = &SETTINGS[..SETTINGS.len() - usize::from(store.is_none())];
        let started = self.cluster.try_start(at, &[usual, &self.settings].concat()).await;
        let mut node = started.unwrap_or_else(|error| panic!("{error}"));
        if let Some(store) = store {
            ottla_on_sim::attach_tier(&mut node.broker, Arc::new(store));
        }
        self.nodes[at] = Some(node);
    }

    pub(super) fn disk(&self, at: usize) -> SimDisk {
        self.cluster.sim.disk(&format!("n{}", at + 1))
    }

    /// The files of the local segments of partition 0, the oldest first.
    pub(super) fn segments(&self, at: usize) -> Vec<PathBuf> {
        let folder = Path::new("/data").join(format!("{}-0", self.topic));
        let entries = self.disk(at).read_dir(&folder).unwrap_or_default().into_iter();
        entries.filter(|one| one.name.ends_with(".log")).map(|one| folder.join(one.name)).collect()
    }

    /// The base offset of the oldest local segment.
    pub(super) fn first_segment(&self, at: usize) -> Option<i64> {
        self.segments(at).first()?.file_stem()?.to_str()?.parse().ok()
    }

    pub(super) async fn metric(&self, at: usize, name: &str) -> f64 {
        let monitor = self.node(at).broker.monitor();
        let mut page = Vec::new();
        monitor.node_page(PageOptions::default(), &mut |piece| page.extend(piece)).await;
        let page = String::from_utf8(page).unwrap();
        let line = page.lines().find(|line| line.starts_with(name)).unwrap();
        line.rsplit(' ').next().unwrap().parse().unwrap()
    }
}

/// Functions that wait for a state.
impl TierSite<'_> {
    pub(super) async fn sleep(&self, seconds: u64) {
        self.cluster.client.sleep(Duration::from_secs(seconds)).await;
    }

    pub(super) async fn until(&self, event: &str, mut has_happened: impl AsyncFnMut() -> bool) {
        let deadline = self.cluster.client.now() + LIMIT;
        while !has_happened().await {
            if self.cluster.client.now() > deadline {
                panic!("never: {event}; {:?}, {:?}", self.objects(), self.problems().await);
            }
            self.cluster.client.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits until the leader has no local record below `offset`.
    pub(super) async fn until_evicted(&self, offset: i64) {
        self.until("the leader evicts", async || self.offset(LOCAL).await >= offset).await;
    }

    pub(super) async fn until_healthy(&self) {
        self.until("the cluster is healthy", async || self.problems().await.is_empty()).await;
    }

    /// Waits until `ottla cluster health` reports a problem with this text.
    pub(super) async fn until_problem(&self, text: &str) {
        let is_named = async || self.problems().await.iter().any(|one| one.contains(text));
        self.until(&format!("a problem with {text:?}"), is_named).await;
    }
}

/// Admin operations.
impl TierSite<'_> {
    pub(super) fn admin(&self) -> Admin<SimEnv> {
        let addresses = self.nodes.iter().flatten().map(|node| node.address.to_string());
        let options = ClientOptions::new(&addresses.collect::<Vec<_>>().join(","));
        Admin::new(ottla_client::Client::new(self.cluster.client.clone(), options))
    }

    pub(super) fn partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic, 0)
    }

    /// Creates the topic with one partition on all nodes. The first node leads.
    pub(super) async fn create(&self, configs: &[(&str, &str)]) {
        self.create_on(vec![(1..).take(self.nodes.len()).collect()], configs).await;
    }

    pub(super) async fn create_on(&self, assignments: Vec<Vec<i32>>, configs: &[(&str, &str)]) {
        let usual = [("internal.segment.bytes", "2500"), ("retention.ms", "-1")].into_iter();
        let usual = usual.filter(|(key, _)| configs.iter().all(|(own, _)| own != key));
        let configs = configs.iter().copied().chain(usual);
        let configs = configs.map(|(key, value)| (Str::copy_from(key), Str::copy_from(value)));
        let topic =
            NewTopic { assignments, configs: configs.collect(), ..NewTopic::new(self.topic) };
        self.admin().create_topic(&topic, false).await.unwrap();
    }

    pub(super) async fn try_set(&self, configs: &[(&str, &str)]) -> Result<(), Option<ErrorCode>> {
        let set = |(key, value): &(&str, &str)| {
            ConfigChange::Set(Str::copy_from(key), Str::copy_from(value))
        };
        let topic = Resource::Topic(self.topic.into());
        let changes = configs.iter().map(set);
        let changed = self.admin().alter_configs(&topic, &changes.collect::<Vec<_>>(), false).await;
        changed.map_err(|error| error.code())
    }

    pub(super) async fn set(&self, configs: &[(&str, &str)]) {
        self.try_set(configs).await.unwrap();
    }

    /// The problems that `ottla cluster health` reports, each with the affected replicas.
    pub(super) async fn problems(&self) -> Vec<String> {
        match self.admin().cluster_status().await {
            Ok(status) => status.problems().iter().map(|one| format!("{one:?}")).collect(),
            Err(error) => vec![error.to_string()],
        }
    }

    /// The objects with records, each with its full key.
    pub(super) fn objects(&self) -> Vec<(String, TierObject)> {
        let parse = |name: String| {
            let object = TierObject::parse(name.rsplit('/').next()?)?;
            Some((name, object))
        };
        self.store.bucket.objects().into_keys().filter_map(parse).collect()
    }

    pub(super) fn names_without_claims(&self) -> Vec<String> {
        self.store.bucket.objects().into_keys().filter(|name| !name.ends_with(".claim")).collect()
    }
}

/// Producers and consumers of partition 0.
impl TierSite<'_> {
    pub(super) fn end(&self) -> i64 {
        self.written.len() as i64
    }

    /// Waits for a leader that runs, and returns its index.
    pub(super) async fn leader(&self) -> usize {
        let mut leader = None;
        self.until("the partition has a leader", async || {
            let any = self.nodes.iter().flatten().last().unwrap();
            let answer = metadata(&mut self.cluster.connect(any).await, &[self.topic]).await;
            let id = answer.topics[0].partitions.first().map_or(-1, |one| one.leader_id);
            leader = usize::try_from(id - 1).ok().filter(|at| self.nodes[*at].is_some());
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    /// Writes records, each in a batch of its own, with a value and a time that no other has.
    pub(super) async fn write(&mut self, count: usize) {
        for _ in 0..count {
            self.write_as(BatchOptions::default(), 500).await;
        }
    }

    /// Writes one record of the given size. Returns its batch.
    pub(super) async fn write_as(&mut self, options: BatchOptions, bytes: usize) -> Bytes {
        self.cluster.client.sleep(Duration::from_millis(2)).await;
        let time_ms = self.cluster.client.wall_ms();
        let mut value = time_ms.to_string().into_bytes();
        value.resize(bytes, b'.');
        let mut builder = BatchBuilder::new(options);
        builder.push(time_ms, None, Some(&value), &[]);
        let batch = builder.build();
        assert_eq!(self.produce(&batch).await, self.end());
        self.written.push((value.into(), time_ms));
        batch
    }

    /// Returns the batch's offset.
    pub(super) async fn produce(&self, batch: &Bytes) -> i64 {
        let mut offset = -1;
        self.until("the batch is acknowledged", async || {
            let mut client = self.cluster.connect(self.node(self.leader().await)).await;
            let answer = client.produce(9, self.topic, batch.clone()).await;
            offset = answer.base_offset;
            answer.error_code == 0
        })
        .await;
        offset
    }

    pub(super) fn offset_request(&self, timestamp: i64) -> ListOffsetsRequest {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics =
            vec![ListOffsetsTopic { name: self.topic.into(), partitions, ..Default::default() }];
        ListOffsetsRequest { replica_id: -1, topics, timeout_ms: 20_000, ..Default::default() }
    }

    /// Asks the leader for an offset, until it gives one.
    pub(super) async fn offset(&self, timestamp: i64) -> i64 {
        let mut offset = -1;
        self.until("the leader lists an offset", async || {
            let mut client = self.cluster.connect(self.node(self.leader().await)).await;
            let answer = client.call(11, &self.offset_request(timestamp)).await;
            offset = answer.topics[0].partitions[0].offset;
            answer.topics[0].partitions[0].error_code == 0
        })
        .await;
        offset
    }

    pub(super) fn fetch_request(&self, fetch_offset: i64) -> FetchRequest {
        let wanted =
            FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
        let topic =
            FetchTopic { topic: self.topic.into(), partitions: vec![wanted], ..Default::default() };
        FetchRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..Default::default() }
    }

    pub(super) async fn fetch_with(&self, at: usize, request: &FetchRequest) -> PartitionData {
        let mut client = self.cluster.connect(self.node(at)).await;
        client.call(12, request).await.responses.remove(0).partitions.remove(0)
    }

    /// Fetches until the node gives records or an error.
    pub(super) async fn fetch(&self, at: usize, offset: i64) -> PartitionData {
        let mut answer = PartitionData::default();
        self.until("a fetch gets records or an error", async || {
            answer = self.fetch_with(at, &self.fetch_request(offset)).await;
            answer.error_code != 0 || !values(&answer).is_empty()
        })
        .await;
        answer
    }

    /// The log must begin at `start`, and the node must serve every record from there on.
    pub(super) async fn assert_serves(&self, at: usize, start: i64) {
        assert_eq!(self.offset(EARLIEST).await, start);
        let mut next = start;
        self.until("the node serves the log", async || {
            while next < self.end() {
                let answer = self.fetch(at, next).await;
                assert_ne!(answer.error_code, ErrorCode::OffsetOutOfRange.code(), "offset {next}");
                for found in values(&answer) {
                    assert_eq!(found, (next, self.written[next as usize].0.clone()));
                    next += 1;
                }
                if answer.error_code != 0 {
                    break;
                }
            }
            next == self.end()
        })
        .await;
    }

    pub(super) async fn assert_all_serve(&self, start: i64) {
        for at in (0..self.nodes.len()).filter(|at| self.nodes[*at].is_some()) {
            self.assert_serves(at, start).await;
        }
    }
}

/// The offsets and values in a response, without markers.
pub(super) fn values(answer: &PartitionData) -> Vec<(i64, Bytes)> {
    let bytes = answer.records.clone().unwrap_or_default();
    let mut found = Vec::new();
    for (header, batch) in batches(&bytes).map_while(Result::ok) {
        header.verify_crc(&batch).unwrap();
        let read = records(&header, &batch, 0).unwrap().map(Result::unwrap);
        let read = read.filter(|_| !header.is_control());
        found.extend(read.map(|record| (record.offset, record.value.unwrap())));
    }
    found
}
