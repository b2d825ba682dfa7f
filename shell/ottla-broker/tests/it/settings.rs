//! Goal: a setting of durability, access or retention has its effect. Method: the same scenario runs with two values of the key, and
//! ends differently. `cargo xtask tidy` asks for such a test; many keys have theirs beside their feature.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{Admin, ClientOptions, TopicPartition};
use ottla_env::sim::{LossPlan, Sim, SimEnv};
use ottla_env::{Disk, Env};
use ottla_protocol::messages::{ApiVersionsRequest, FindCoordinatorRequest, InitProducerIdRequest};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use crate::world::{Node, Place, batch, on_sim};

const NEVER: &str = "9223372036854775807";
const QUICK: [(&str, &str); 3] = [
    ("log.retention.check.interval.ms", "5000"),
    ("log.cleaner.backoff.ms", "5000"),
    ("log.roll.ms", "1000"),
];

/// What `scenario` returns on a new node with each value of the key.
pub(crate) fn outcomes<T>(
    key: &str,
    values: [&str; 2],
    others: &[(&str, &str)],
    scenario: impl AsyncFn(&Place<SimEnv>, &[(&str, &str)]) -> T,
) -> [T; 2] {
    values.map(|value| {
        let outcome = Cell::new(None);
        on_sim(async |place| {
            outcome.set(Some(scenario(&place, &[others, &[(key, value)]].concat()).await));
        });
        outcome.into_inner().unwrap()
    })
}

async fn admin(node: &Node<SimEnv>) -> Admin<SimEnv> {
    let options = ClientOptions::new(&node.address.to_string());
    Admin::new(ottla_client::Client::connect(node.env.clone(), options).await.unwrap())
}

async fn pass(node: &Node<SimEnv>, seconds: u64) {
    node.env.sleep(Duration::from_secs(seconds)).await;
}

/// Writes ten segments, each with the same key and a value of 1,000 bytes or none, and returns the bytes that are left after a while.
/// The records are two hours old.
async fn bytes_left(node: &Node<SimEnv>, topic: &[(&str, &str)], has_values: bool) -> u64 {
    node.create_topic("t", topic).await;
    let mut client = node.connect().await;
    for number in 0..10u8 {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let timestamp = node.env.wall_ms() - 7_200_000 + i64::from(number) * 10_000;
        match has_values {
            true => builder.push(timestamp, Some(b"key"), Some(&[number; 1000]), &[]),
            false => builder.push(timestamp, Some(&[number; 1000]), None, &[]),
        }
        assert_eq!(client.produce(9, "t", builder.build()).await.error_code, 0);
    }
    // Tombstones go in a later pass of the cleaner, which needs new records.
    for _ in 0..4 {
        pass(node, 30).await;
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(node.env.wall_ms() - 7_000_000, Some(b"other"), Some(b"a"), &[]);
        assert_eq!(client.produce(9, "t", builder.build()).await.error_code, 0);
    }
    let folder = Path::new("/data/t-0");
    let files = node.env.disk().read_dir(folder).unwrap().into_iter();
    let logs = files.filter(|file| file.name.ends_with(".log"));
    logs.map(|file| node.env.disk().metadata(&folder.join(file.name)).unwrap().len).sum()
}

#[test]
fn retention_and_compaction_follow_the_key_of_the_topic_and_that_of_the_broker() {
    let compact = [("log.cleanup.policy", "compact"), ("log.cleaner.min.cleanable.ratio", "0")];
    let lazy = [compact[0], ("log.cleaner.min.cleanable.ratio", "1")];
    let short = [("log.retention.ms", "60000")];
    // The first value keeps all ten records.
    for (of_broker, of_topic, values, others) in [
        ("log.retention.ms", "retention.ms", ["-1", "60000"], &[][..]),
        ("log.retention.minutes", "", ["600", "1"], &[]),
        ("log.retention.hours", "", ["10", "1"], &[]),
        ("log.retention.bytes", "retention.bytes", ["-1", "1000"], &[]),
        ("log.retention.check.interval.ms", "", ["3600000", "5000"], &short),
        ("ottla.retention.paused", "", ["true", "false"], &short),
        ("log.cleanup.policy", "cleanup.policy", ["delete", "compact"], &[]),
        ("log.cleaner.enable", "", ["false", "true"], &compact),
        ("log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms", ["86400000", "0"], &compact),
        ("log.cleaner.max.compaction.lag.ms", "max.compaction.lag.ms", [NEVER, "1000"], &lazy),
        ("log.cleaner.delete.retention.ms", "delete.retention.ms", ["86400000", "1000"], &compact),
    ] {
        let others = [&QUICK, others].concat();
        let has_values = of_topic != "delete.retention.ms";
        let keeps_all = outcomes(of_broker, values, &others, async |place, settings| {
            bytes_left(&place.start(settings).await, &[], has_values).await > 10_000
        });
        assert_eq!(keeps_all, [true, false], "{of_broker}");
        if !of_topic.is_empty() {
            let keeps_all = outcomes(of_topic, values, &[], async |place, settings| {
                bytes_left(&place.start(&others).await, settings, has_values).await > 10_000
            });
            assert_eq!(keeps_all, [true, false], "{of_topic}");
        }
    }
}

#[test]
fn a_log_of_an_unknown_topic_stays_aside_as_long_as_the_key_says() {
    let kept =
        outcomes("ottla.aside.retention.ms", ["-1", "10000"], &QUICK, async |place, settings| {
            let node = place.start(settings).await;
            bytes_left(&node, &[], true).await;
            node.broker.shutdown().await;
            let disk = place.env.disk();
            let first = "00000000000000000000.log";
            let records = disk.read_file(&Path::new("/data/t-0").join(first), 1 << 20).unwrap();
            let folder = Path::new("/data/other-0");
            disk.create_dir_all(folder).unwrap();
            disk.replace_file(&folder.join(first), &records).unwrap();
            let id = b"version: 0\ntopic_id: MkU3OEVBNTcwNTJENDM2Qg";
            disk.replace_file(&folder.join("partition.metadata"), id).unwrap();
            pass(&place.start(settings).await, 120).await;
            ottla_log::inspect::aside_logs(disk, Path::new("/data")).unwrap().len()
        });
    assert_eq!(kept, [1, 0]);
}

#[test]
fn the_keys_of_flushing_decide_what_a_power_cut_leaves() {
    for (key, values) in [
        ("ottla.flush", ["none", "wal"]),
        ("log.flush.interval.messages", [NEVER, "1"]),
        ("log.flush.interval.ms", [NEVER, "10"]),
        ("log.flush.scheduler.interval.ms", [NEVER, "10"]),
    ] {
        let left =
            values.map(|value| offset_after_power_cut(&[("ottla.flush", "none"), (key, value)]));
        assert_eq!(left, [0, 1], "{key}");
    }
}

fn offset_after_power_cut(settings: &[(&str, &str)]) -> i64 {
    let sim = Sim::new(7);
    let produce = |env: SimEnv, is_first: bool| {
        let settings = Vec::from_iter(
            settings.iter().map(|(key, value)| (key.to_string(), value.to_string())),
        );
        let place = Place { ip: env.ip(), env, folder: "/data".into() };
        sim.block_on(async move {
            let settings = Vec::from_iter(settings.iter().map(|(key, value)| (&**key, &**value)));
            let node = place.start(&settings).await;
            if is_first {
                node.create_topic("t", &[]).await;
            }
            let answer =
                node.connect().await.produce(9, "t", batch(BatchOptions::default(), &["a"])).await;
            assert_eq!(answer.error_code, 0);
            node.env.sleep(Duration::from_millis(200)).await;
            (node, answer.base_offset)
        })
    };
    let (_node, _) = produce(sim.node("node"), true);
    sim.power_cut_with("node", &LossPlan::lose_all());
    produce(sim.restart("node"), false).1
}

#[test]
fn an_idle_producer_is_forgotten_as_the_keys_say() {
    let quick = [
        ("producer.id.expiration.ms", "10000"),
        ("producer.id.expiration.check.interval.ms", "10000"),
    ];
    for (key, _) in quick {
        let known = outcomes(key, ["86400000", "10000"], &quick, async |place, settings| {
            let node = place.start(settings).await;
            node.create_topic("t", &[]).await;
            let options = BatchOptions {
                producer_id: 7,
                producer_epoch: 0,
                base_sequence: 0,
                ..BatchOptions::default()
            };
            let mut builder = BatchBuilder::new(options);
            builder.push(node.env.wall_ms(), None, Some(b"a"), &[]);
            assert_eq!(node.connect().await.produce(9, "t", builder.build()).await.error_code, 0);
            pass(&node, 60).await;
            let partition = TopicPartition { topic: "t".into(), partition: 0 };
            admin(&node).await.describe_producers(&partition).await.unwrap().len()
        });
        assert_eq!(known, [1, 0], "{key}");
    }
}

#[test]
fn an_idle_transactional_id_is_forgotten_as_the_key_says() {
    let others = [
        ("transaction.remove.expired.transaction.cleanup.interval.ms", "10000"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    let known = outcomes(
        "transactional.id.expiration.ms",
        ["86400000", "10000"],
        &others,
        async |place, settings| {
            let node = place.start(settings).await;
            let mut client = node.connect().await;
            client
                .call(
                    3,
                    &FindCoordinatorRequest { key: "a".into(), key_type: 1, ..Default::default() },
                )
                .await;
            pass(&node, 2).await;
            let request = InitProducerIdRequest {
                transactional_id: Some("a".into()),
                transaction_timeout_ms: 1000,
                ..Default::default()
            };
            assert_eq!(client.call(4, &request).await.error_code, 0);
            pass(&node, 60).await;
            admin(&node).await.list_transactions().await.unwrap().len()
        },
    );
    assert_eq!(known, [1, 0]);
}

/// The number of connections that a node serves at once, up to five.
async fn served(node: &Node<SimEnv>) -> usize {
    let mut held = Vec::new();
    for _ in 0..5 {
        let mut client = node.connect().await;
        if client.try_call(0, &ApiVersionsRequest::default()).await.is_some() {
            held.push(client);
        }
    }
    held.len()
}

#[test]
fn an_override_replaces_the_limit_of_its_address() {
    let counts = outcomes("", ["1", "3"], &[], async |place, settings| {
        let entry = format!("{}:{}", place.ip, settings[0].1);
        let settings =
            [("max.connections.per.ip", "2"), ("max.connections.per.ip.overrides", &entry)];
        served(&place.start(&settings).await).await
    });
    assert_eq!(counts, [1, 3]);
}

#[test]
fn an_override_may_name_its_host() {
    let entries = ["node:1", "unknown:1,node:3"];
    let others = [("max.connections.per.ip", "2")];
    let counts =
        outcomes("max.connections.per.ip.overrides", entries, &others, async |place, settings| {
            served(&place.start(settings).await).await
        });
    assert_eq!(counts, [1, 3]);
}

#[test]
fn a_stored_limit_of_connections_holds_after_a_restart() {
    on_sim(async |place| {
        let node = place.start(&[]).await;
        let limit = ConfigChange::Set("max.connections.per.ip".into(), "2".into());
        admin(&node).await.alter_configs(&Resource::Broker(None), &[limit], false).await.unwrap();
        node.broker.shutdown().await;
        assert_eq!(served(&place.start(&[]).await).await, 2);
    });
}
