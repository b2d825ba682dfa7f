//! Tests several schema registries on one simulated broker. `conformance/schemas` tests the HTTP routes and real clusters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Client, ClientOptions};
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_on_sim::{NodeLaunch, NodeSettings};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_registry::{RegistryOptions, SchemaRegistry};
use ottla_schema::registry::{
    Registry, RegistryChange, RegistryCode, RegistryError, RegistryRecord, SchemaDraft,
    SoftDeleted, Subject,
};
use ottla_validation::{
    BatchVerdict, RegistryWait, SchemaDemand, SchemaJudge as _, TopicValidation,
};
use tokio::sync::mpsc;

const BROKER: &str = "broker";
const CLIENTS: &str = "clients";

struct World {
    sim: Sim,
    env: SimEnv,
    address: String,
}

impl World {
    fn run(seed: u64, scenario: impl AsyncFnOnce(&World)) {
        let sim = Sim::new(seed);
        let broker = sim.node(BROKER);
        let world = World { env: sim.node(CLIENTS), address: format!("{}:9092", broker.ip()), sim };
        world.sim.block_on(async {
            world.start(broker).await;
            scenario(&world).await;
        });
    }

    /// Starts the broker, with settings that compact every log within minutes.
    async fn start(&self, env: SimEnv) {
        let settings = [
            ("listeners", &*format!("PLAINTEXT://{}", self.address)),
            ("log.dirs", "/data"),
            ("log.roll.ms", "10000"),
            ("log.cleaner.min.cleanable.ratio", "0"),
            ("log.cleaner.delete.retention.ms", "1000"),
        ];
        let layers = NodeSettings::default().with(&settings).layers();
        NodeLaunch::new(env, layers).spawn().await.expect("the broker starts");
    }

    fn registry(&self) -> Arc<SchemaRegistry> {
        let client = Client::new(self.env.clone(), ClientOptions::new(&self.address));
        Arc::new(SchemaRegistry::new(client, RegistryOptions::default()))
    }
}

async fn register(registry: &SchemaRegistry, subject: &str) -> Result<i32, RegistryError> {
    let schema = format!(r#"{{"type":"string","of":"{subject}"}}"#);
    let subject = Subject::new(subject);
    let draft = SchemaDraft { schema, ..SchemaDraft::default() };
    Ok(registry.write(|known| known.register(&subject, &draft, false)).await?.0.id)
}

fn ids(registry: &Registry) -> Result<BTreeMap<String, i32>, RegistryError> {
    let subjects = registry.subjects("", SoftDeleted::Included).into_iter();
    subjects
        .map(|one| Ok((one.to_string(), registry.versions(&one, SoftDeleted::Included)?[0].id)))
        .collect()
}

/// Goal: concurrent registries never assign a schema id twice, while responses are lost and the broker is killed. Seed 0 also
/// crosses the offset at which the registries switch to the next producer id.
#[test]
fn concurrent_writers_never_get_the_same_id() {
    for seed in 0..4 {
        World::run(seed, async |world| {
            let noop =
                RegistryRecord { key: br#"{"keytype":"NOOP","magic":0}"#.to_vec(), value: None };
            let filler = |_: &Registry| {
                Ok(RegistryChange { records: vec![noop.clone(); (1 << 14) - 20], reply: () })
            };
            if seed == 0 {
                world.registry().write(filler).await.expect("the topic is filled");
            }
            let (sender, mut answers) = mpsc::unbounded_channel();
            for writer in 0..4 {
                let registry = world.registry();
                let sender = sender.clone();
                drop(world.env.spawn("writer", async move {
                    for subject in (0..12).map(|number| format!("w{writer}-{number}")) {
                        let id = loop {
                            match register(&registry, &subject).await {
                                Ok(id) => break id,
                                Err(error) => assert!(
                                    error.code == RegistryCode::Store
                                        && !error.message.contains("Another program"),
                                    "{error}"
                                ),
                            }
                        };
                        sender.send((subject, id)).expect("the test waits");
                    }
                }));
            }
            drop(sender);
            let mut given = BTreeMap::new();
            while let Some((subject, id)) = answers.recv().await {
                given.insert(subject, id);
                world.env.sleep(Duration::from_micros(world.env.random_u64() % 2000)).await;
                match given.len() % 12 {
                    3 => world.sim.reset_connections(CLIENTS, BROKER),
                    6 => {
                        world.sim.cut_one_way(BROKER, CLIENTS);
                        world.env.sleep(Duration::from_secs(6)).await;
                        world.sim.heal(BROKER, CLIENTS);
                    }
                    9 => {
                        world.sim.kill(BROKER);
                        world.start(world.sim.restart(BROKER)).await;
                    }
                    _ => {}
                }
            }
            assert_eq!(world.registry().read(ids).await, Ok(given.clone()), "seed {seed}");
            let mut sorted: Vec<i32> = given.into_values().collect();
            sorted.sort_unstable();
            assert_eq!(sorted, (1..=48).collect::<Vec<_>>(), "seed {seed}");
        });
    }
}

/// Goal: a registry that was idle while compaction removed a tombstone still drops the deleted schema, and does not reuse its
/// id.
#[test]
fn an_idle_registry_does_not_miss_a_delete() {
    World::run(1, async |world| {
        let busy = world.registry();
        let idle = world.registry();
        assert_eq!((register(&busy, "kept").await, register(&idle, "gone").await), (Ok(1), Ok(2)));
        for is_permanent in [false, true] {
            let deleted =
                busy.write(|known| known.delete_subject(&Subject::new("gone"), is_permanent)).await;
            assert_eq!(deleted, Ok((vec![1], true)));
        }
        // Each write rolls a segment, so that the cleaner has work.
        for level in ["NONE", "FULL", "NONE", "FULL"] {
            world.env.sleep(Duration::from_secs(60)).await;
            let update = ottla_schema::registry::SubjectSettings {
                compatibility_level: Some(level.into()),
                ..Default::default()
            };
            busy.write(|known| known.configure(&Subject::default(), &update))
                .await
                .expect("the level is set");
        }
        assert_eq!(idle.read(ids).await, Ok(BTreeMap::from([("kept".into(), 1)])));
        assert_eq!(register(&world.registry(), "next").await, Ok(3));
    });
}

/// Goal: a registry that cannot read its topic still serves the schemas that it knows. It accepts no new schema, and does not claim
/// that an unknown one is missing.
#[test]
fn a_registry_that_cannot_read_does_not_guess() {
    World::run(1, async |world| {
        let loaded = world.registry();
        let empty = world.registry();
        assert_eq!(register(&loaded, "t-value").await, Ok(1));
        world.sim.kill(BROKER);
        world.env.sleep(Duration::from_secs(2)).await;
        let find = async |registry: &SchemaRegistry, id| {
            let found = registry.schema_by_id(id, &Subject::default(), |_| true).await;
            found.map(|(version, _)| version.id).map_err(|error| error.code)
        };
        assert_eq!(find(&loaded, 1).await, Ok(1));
        assert_eq!(find(&loaded, 2).await, Err(RegistryCode::Store));
        assert_eq!(find(&empty, 1).await, Err(RegistryCode::Store));
        let demand = SchemaDemand {
            is_key: false,
            strategy: "TopicNameStrategy".to_owned(),
            context: String::new(),
            decodes: true,
        };
        let validation = TopicValidation { demands: vec![demand], unpacked_bytes_max: 1 << 20 };
        let check = |registry: &SchemaRegistry, id| {
            registry.check_batch(("t", &validation), &batch(id), RegistryWait::Refreshed)
        };
        assert_eq!(check(&loaded, 1), BatchVerdict::Accepted);
        assert_eq!(check(&loaded, 2), BatchVerdict::NeedsCatchUp);
        assert_eq!(check(&empty, 1), BatchVerdict::NeedsCatchUp);
    });
}

/// Goal: a write completes while another caller's long read runs, and that read keeps seeing the earlier state.
#[test]
fn a_long_read_blocks_no_write() {
    World::run(1, async |world| {
        let registry = world.registry();
        assert_eq!(register(&registry, "a").await, Ok(1));
        let held = registry.work(|known| Ok(known.clone())).expect("it is loaded");
        assert_eq!(register(&registry, "b").await, Ok(2));
        let counts = [ids(&held), registry.read(ids).await].map(|all| all.map(|all| all.len()));
        assert_eq!(counts, [Ok(1), Ok(2)]);
    });
}

/// A batch with one record, whose value is an empty string encoded with the schema of this id.
fn batch(id: u8) -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(0, None, Some(&[0, 0, 0, 0, id, 0]), &[]);
    batch.build()
}
