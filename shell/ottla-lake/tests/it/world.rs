//! A simulated cluster with the topic `t`, and a reader of its table that begins at the version hint.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{
    Admin, Client, ClientOptions, NewTopic, Producer, ProducerOptions, ProducerRecord,
};
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv, SimStore};
use ottla_iceberg::metadata::TableMetadata;
use ottla_iceberg::{manifest, names};
use ottla_lake::{Lake, LakeOptions, TableProgress};
use ottla_on_sim::SimCluster;
use ottla_pattern::NameChoice;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::RowAccessor;

pub(crate) struct World<'a> {
    pub(crate) sim: &'a Sim,
    pub(crate) machines: SimCluster,
    pub(crate) env: SimEnv,
    store_env: SimEnv,
    steady_clock: SimEnv,
    /// The producer's client.
    pub(crate) client: Client<SimEnv>,
    producer: Producer<SimEnv>,
    /// The keys of the acknowledged records count up to this.
    written: RefCell<usize>,
}

pub(crate) fn run(seed: u64, nodes: usize, scenario: impl AsyncFnOnce(&World<'_>, SimStore)) {
    let sim = Sim::new(seed);
    sim.set_limits(Duration::from_secs(100_000), u64::MAX / 2);
    sim.block_on(Box::pin(async {
        let machines = SimCluster::combined(&sim, (0..nodes).map(|at| format!("n{at}")))
            .set("default.replication.factor", nodes)
            .set("log.cleaner.backoff.ms", 1000);
        machines.start_all(&sim, &[]).await;
        let env = sim.node("client");
        let client = client(&env, &machines);
        let producer = Producer::new(client.clone(), ProducerOptions::default()).unwrap();
        let world = World {
            sim: &sim,
            machines,
            env,
            store_env: sim.node("store"),
            steady_clock: sim.node("clock"),
            client,
            producer,
            written: RefCell::default(),
        };
        world.admin().create_topic(&NewTopic::new("t").partitions(2), false).await.unwrap();
        scenario(&world, world.new_store()).await;
    }));
}

fn client(env: &SimEnv, machines: &SimCluster) -> Client<SimEnv> {
    Client::new(
        env.clone(),
        ClientOptions { bootstrap: machines.bootstrap_servers(), ..Default::default() },
    )
}

pub(crate) fn options(until_caught_up: bool) -> LakeOptions {
    LakeOptions {
        topics: NameChoice::new(&["t".to_owned()], &[]).unwrap(),
        schemas: None,
        settings: Default::default(),
        commit_interval: Duration::from_millis(500),
        until_caught_up,
        stall_max: Duration::from_secs(300),
        outlasts_tables: false,
    }
}

pub(crate) async fn outcome(lake: &Lake<SimEnv>) -> TableProgress {
    match Box::pin(lake.run()).await {
        Ok(()) => progress(lake),
        Err(error) => panic!("{error}"),
    }
}

pub(crate) fn progress(lake: &Lake<SimEnv>) -> TableProgress {
    lake.progress.tables().into_values().next().unwrap_or_default()
}

impl World<'_> {
    pub(crate) fn new_store(&self) -> SimStore {
        SimStore::new(self.store_env.clone())
    }

    pub(crate) fn admin(&self) -> Admin<SimEnv> {
        Admin::new(client(&self.env, &self.machines))
    }

    pub(crate) fn lake(&self, store: &SimStore, options: LakeOptions) -> Lake<SimEnv> {
        Lake::new(client(&self.env, &self.machines), Arc::new(store.clone()), options)
    }

    pub(crate) async fn copy(&self, store: &SimStore) -> TableProgress {
        outcome(&self.lake(store, options(true))).await
    }

    pub(crate) async fn catch_up(&self, store: &SimStore) {
        let table = self.copy(store).await;
        assert_eq!(
            (table.failure, table.upkeep_failures, table.lost_offsets),
            (None, [None, None], 0)
        );
    }

    /// Writes records whose keys count up, to the two partitions in turn.
    pub(crate) async fn write(&self, count: usize) {
        for _ in 0..count {
            let key = self.written.replace_with(|written| *written + 1);
            self.send(key as i32 % 2, key, Some(b"value")).await;
        }
    }

    pub(crate) async fn send(&self, partition: i32, key: usize, value: Option<&'static [u8]>) {
        self.send_to("t", partition, key, value).await;
    }

    pub(crate) async fn send_to(
        &self,
        topic: &'static str,
        partition: i32,
        key: usize,
        value: Option<&'static [u8]>,
    ) {
        // The brokers' clocks do not jump with the client's.
        let timestamp = Some(self.steady_clock.wall_ms());
        let record = ProducerRecord {
            topic: topic.into(),
            partition: Some(partition),
            key: Some(key.to_string().into()),
            value: value.map(Bytes::from),
            headers: Vec::new(),
            timestamp,
        };
        self.producer.send(record).await.unwrap().await.unwrap();
    }

    pub(crate) fn written(&self) -> Vec<usize> {
        (0..*self.written.borrow()).collect()
    }

    pub(crate) fn pass_minutes(&self, minutes: i64) {
        for machine in ["client", "store"] {
            self.sim.jump_wall_clock(machine, minutes * 60_000);
        }
    }

    pub(crate) async fn until(&self, is_reached: impl Fn() -> bool) {
        let deadline = self.env.now() + Duration::from_secs(900);
        while !is_reached() {
            assert!(self.env.now() < deadline, "the condition is not reached");
            self.env.sleep(Duration::from_millis(50)).await;
        }
    }
}

/// The objects of the table at one moment.
pub(crate) struct TableView(BTreeMap<String, Bytes>);

impl TableView {
    pub(crate) fn of(store: &SimStore) -> TableView {
        TableView(store.objects())
    }

    fn object(&self, name: &str) -> &Bytes {
        self.0.get(&format!("t/{name}")).unwrap_or_else(|| panic!("{name} is missing"))
    }

    pub(crate) fn version(&self) -> i64 {
        str::from_utf8(self.object(names::VERSION_HINT)).unwrap().parse().unwrap()
    }

    pub(crate) fn metadata(&self, version: i64) -> TableMetadata {
        TableMetadata::decode(version, self.object(&names::version(version))).unwrap()
    }

    pub(crate) fn files(&self, version: i64) -> Vec<Bytes> {
        self.files_of(self.metadata(version).manifest_list())
    }

    /// The rows in the files of each snapshot that the current version lists.
    pub(crate) fn rows_of_snapshots(&self) -> Vec<i64> {
        let file: serde_json::Value =
            serde_json::from_slice(self.object(&names::version(self.version()))).unwrap();
        let rows =
            |file| SerializedFileReader::new(file).unwrap().metadata().file_metadata().num_rows();
        let lists = file["snapshots"].as_array().unwrap().iter().map(|snapshot| {
            snapshot["manifest-list"].as_str().unwrap().strip_prefix("sim://store/t/").unwrap()
        });
        lists.map(|list| self.files_of(list).into_iter().map(rows).sum()).collect()
    }

    fn files_of(&self, manifest_list: &str) -> Vec<Bytes> {
        let listed = manifest::decode_list(self.object(manifest_list)).unwrap();
        let files = listed.iter().flat_map(|one| manifest::decode(self.object(&one.name)).unwrap());
        files.map(|file| self.object(&file.name).clone()).collect()
    }

    /// The sorted keys of the current rows.
    pub(crate) fn keys(&self) -> Vec<usize> {
        let mut keys = Vec::new();
        for file in self.files(self.version()) {
            let reader = SerializedFileReader::new(file).unwrap();
            keys.extend(
                reader
                    .get_row_iter(None)
                    .unwrap()
                    .map(|row| row.unwrap().get_string(3).unwrap().parse::<usize>().unwrap()),
            );
        }
        keys.sort_unstable();
        keys
    }
}
