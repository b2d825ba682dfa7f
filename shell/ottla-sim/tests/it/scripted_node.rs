//! Regression tests for rare orders of events that have broken a node or a client. Each test forces its order, so it does not
//! depend on a seed.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{Admin, Client, ClientOptions, Connection, NewTopic, TopicPartition};
use ottla_config::keys::ottla::metadata_version_level;
use ottla_config::{Layers, Setting};
use ottla_env::sim::{Call, DiskFault, Errno, Sim, SimEnv, SpinLimits};
use ottla_env::{Disk, Env};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::{
    AlterReplicaLogDirsRequest, ApiVersionsRequest, DescribeLogDirsRequest, UpdateFeaturesRequest,
};
use ottla_protocol::records::{batches, records};
use ottla_sim::node::{BROKER, CLIENT, NodeStart, address, start};
use ottla_sim::wire::RawConnection;

const TOPIC: &str = "t";
const DIRECTORIES: [&str; 2] = ["/a", "/b"];

/// Starts the broker, and returns a client that has not connected yet.
async fn begin(sim: &Sim, env: SimEnv) -> Admin<SimEnv> {
    begin_with(sim, env, &[]).await
}

async fn begin_with(sim: &Sim, env: SimEnv, more: &[(&str, &str)]) -> Admin<SimEnv> {
    let settings = [
        ("node.id", "1"),
        ("log.dirs", &DIRECTORIES.join(",")),
        ("listeners", "PLAINTEXT://0.0.0.0:9092"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
    ];
    let layers =
        Layers::new(settings.iter().chain(more).map(|(key, value)| Setting::flag(*key, *value)));
    let started = start(sim, env, layers).await;
    assert!(matches!(started, NodeStart::Up), "{started:?}");
    connect(sim)
}

fn connect(sim: &Sim) -> Admin<SimEnv> {
    let options = ClientOptions::new(&address(&sim.node(BROKER)).to_string());
    Admin::new(Client::new(sim.node(CLIENT), options))
}

#[test]
fn groups_are_loaded_after_a_lack_of_file_descriptors() {
    let sim = Sim::new(1);
    sim.block_on(async {
        let admin = begin(&sim, sim.node(BROKER)).await;
        admin.create_topic(&NewTopic::new(TOPIC), false).await.unwrap();
        let partition = TopicPartition::new(TOPIC, 0);
        let offsets = BTreeMap::from([(partition.clone(), 7)]);
        admin.set_group_offsets(&"g".into(), &offsets).await.unwrap();
        // Restart once, so that recovery moves the committed offset into a segment. The next start then opens that segment only
        // when it loads the group.
        sim.kill(BROKER);
        begin(&sim, sim.restart(BROKER)).await;
        sim.kill(BROKER);
        let segment = "__consumer_offsets-0/00000000000000000000.log";
        let fault = DiskFault::new(Errno::ProcessFiles).on(&[Call::Open]).at(segment).times(3);
        sim.disk(BROKER).plan(fault);
        let admin = begin(&sim, sim.restart(BROKER)).await;
        assert_eq!(admin.group_offsets(&"g".into()).await.unwrap()[&partition].offset, 7);
        assert_eq!(sim.disk(BROKER).struck_calls(), 3);
    });
}

/// Goal: a request for a controller whose task has panicked does not occupy a thread.
#[test]
fn a_request_for_a_dead_controller_does_not_spin() {
    let sim = Sim::new(2);
    sim.block_on(async {
        let admin = begin(&sim, sim.node(BROKER)).await;
        admin.describe_cluster().await.unwrap();
        sim.set_spin_limits(SpinLimits { steps_per_second: 1_000, calls_per_step: 10_000 });
        sim.panic_at(BROKER, "controller", 0);
        let env = sim.node(CLIENT);
        let topic = NewTopic::new(TOPIC);
        // The first request triggers the panic, and the second finds the task dead.
        for admin in [admin, connect(&sim)] {
            let made = env.timeout(Duration::from_secs(1), admin.create_topic(&topic, false)).await;
            assert!(!matches!(made, Ok(Ok(_))), "{made:?}");
            assert!(sim.node(BROKER).is_node_failed());
        }
    });
}

/// Goal: DescribeLogDirs gives a consistent view. Method: ask without a pause on a slow disk, while the replica moves.
#[test]
fn a_moving_replica_is_always_in_one_directory() {
    let sim = Sim::new(3);
    sim.block_on(async {
        let admin = begin(&sim, sim.node(BROKER)).await;
        admin.create_topic(&NewTopic::new(TOPIC), false).await.unwrap();
        sim.disk(BROKER).set_latency(Duration::from_millis(5), Duration::from_millis(20));
        let broker = address(&sim.node(BROKER));
        let mut connection = RawConnection::open(&sim.node(CLIENT), broker).await.unwrap();
        let all = DescribeLogDirsRequest { topics: None, ..Default::default() };
        for path in DIRECTORIES.repeat(20) {
            let topic = AlterReplicaLogDirTopic {
                name: TOPIC.into(),
                partitions: vec![0],
                ..Default::default()
            };
            let dir =
                AlterReplicaLogDir { path: path.into(), topics: vec![topic], ..Default::default() };
            let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
            connection.call(&request, 2).await.unwrap();
            sim.sleep(Duration::from_millis(sim.random_below(20))).await;
            loop {
                let mut found = connection.call(&all, 4).await.unwrap().results;
                found.retain(|result| {
                    let mut partitions = result.topics.iter().flat_map(|topic| &topic.partitions);
                    partitions.any(|partition| !partition.is_future_key)
                });
                assert_eq!(found.len(), 1, "{found:?}");
                if *found[0].log_dir == *path {
                    break;
                }
            }
        }
    });
}

/// Goal: after an upgrade to a level with directories (KIP-858), the metadata names the directory of an older replica.
#[test]
fn an_upgrade_makes_a_node_report_its_directories() {
    let sim = Sim::new(6);
    sim.block_on(async {
        let admin =
            begin_with(&sim, sim.node(BROKER), &[("ottla.metadata.version", "3.6-IV2")]).await;
        admin.create_topic(&NewTopic::new(TOPIC), false).await.unwrap();
        let update = FeatureUpdateKey {
            feature: "metadata.version".into(),
            max_version_level: metadata_version_level("3.7-IV4").unwrap(),
            upgrade_type: 1,
            ..FeatureUpdateKey::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: 10_000,
            feature_updates: vec![update],
            ..Default::default()
        };
        let broker = address(&sim.node(BROKER));
        let mut connection = RawConnection::open(&sim.node(CLIENT), broker).await.unwrap();
        assert_eq!(connection.call(&request, 2).await.unwrap().error_code, 0);
        // Virtual time for the report, and for a flush of the metadata log.
        sim.sleep(Duration::from_secs(40)).await;
        let segment = Path::new("/a/__cluster_metadata-0/00000000000000000000.log");
        let bytes = sim.disk(BROKER).read_file(segment, 1 << 20).unwrap().into();
        let mut image = MetadataImage::default();
        for (header, batch) in
            batches(&bytes).map(Result::unwrap).filter(|(header, _)| !header.is_control())
        {
            for record in records(&header, &batch, 1 << 20).unwrap() {
                image
                    .apply(&MetadataRecord::decode(record.unwrap().value.unwrap()).unwrap())
                    .unwrap();
            }
        }
        let id = admin.describe_topic(&TOPIC.into()).await.unwrap().id;
        let directory = image.topics.partition(id, 0).unwrap().directory(1).unwrap();
        assert!(directory.as_u128() > 100, "{directory} is one of the reserved ids");
    });
}

/// Goal: all calls end. Method: send more than the socket and the connection's queue can take.
#[test]
fn no_call_waits_for_ever_for_a_broker_without_power() {
    let sim = Sim::new(4);
    sim.block_on(async {
        begin(&sim, sim.node(BROKER)).await;
        let env = sim.node(CLIENT);
        let broker = address(&sim.node(BROKER)).to_string();
        let options = ClientOptions::new(&broker);
        let connection = Arc::new(Connection::open(&env, &broker, &options).await.unwrap());
        sim.power_cut(BROKER);
        let call = |_| env.spawn("call", large_call_fails(connection.clone()));
        for task in (0..300).map(call).collect::<Vec<_>>() {
            env.timeout(2 * options.request_timeout, task).await.unwrap().unwrap();
        }
    });
}

#[allow(clippy::manual_async_fn)] // `async fn` cannot state the bound `Send`.
fn large_call_fails<E: Env>(connection: Arc<Connection<E>>) -> impl Future<Output = ()> + Send {
    async move {
        let client_software_name = "x".repeat(30_000).into();
        let request = ApiVersionsRequest { client_software_name, ..Default::default() };
        connection.call(&request, Duration::ZERO).await.unwrap_err();
    }
}

#[test]
fn the_first_call_of_a_client_may_be_for_one_broker() {
    let sim = Sim::new(5);
    sim.block_on(async {
        let admin = begin(&sim, sim.node(BROKER)).await;
        let change = [ConfigChange::Set("max.connections".into(), "100".into())];
        admin.alter_configs(&Resource::Broker(Some(1)), &change, false).await.unwrap();
    });
}
