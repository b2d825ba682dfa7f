//! A table says what it could not copy, and waits for what is only away.

use std::cell::Cell;
use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{
    NewTopic, ProducerRecord, Target, TopicPartition, TransactionOptions, TransactionWriter,
};
use ottla_env::Env;
use ottla_env::store::Store;
use ottla_iceberg::names;
use ottla_iceberg::position::{LostRange, PartitionPosition};
use ottla_lake::{LakeError, LakeOptions, SchemaAnswer, SchemaSource};
use ottla_pattern::NameChoice;
use ottla_protocol::messages::AlterPartitionReassignmentsRequest;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_schema::framing::{RecordPart, SchemaIdentifier};
use ottla_schema::{ParsedSchema, SchemaFormat};

use crate::world::{TableView, options, outcome, progress, run};

#[test]
fn deleted_offsets_are_recorded_and_added_partitions_followed() {
    run(1, 1, async |world, store| {
        world.write(2).await;
        world.catch_up(&store).await;
        world.write(6).await;
        world.admin().delete_records(&TopicPartition::new("t", 0), 3).await.unwrap();
        world.admin().create_partitions(&"t".into(), 3, false).await.unwrap();
        world.client.forget(&"t".into());
        world.send(2, 100, None).await;
        assert_eq!(world.copy(&store).await.lost_offsets, 2);
        let table = TableView::of(&store);
        assert_eq!(table.keys(), [0, 1, 3, 5, 6, 7, 100]);
        assert_eq!(
            table.metadata(table.version()).position.losses,
            [LostRange { partition: 0, offsets: 1..3 }]
        );
    });
}

#[test]
fn compacted_offsets_are_in_doubt_only_after_a_pause_that_clearly_outlasts_tombstones() {
    for (minutes, is_in_doubt) in [(60, false), (25 * 60, false), (27 * 60, true)] {
        run(1, 1, async |world, store| {
            let settings = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1000")];
            let changes = settings.map(|(key, value)| ConfigChange::Set(key.into(), value.into()));
            world
                .admin()
                .alter_configs(&Resource::Topic("t".into()), &changes, false)
                .await
                .unwrap();
            world.catch_up(&store).await;
            for _ in 0..6 {
                world.send(0, 7, Some(b"value")).await;
                world.env.sleep(Duration::from_secs(10)).await;
            }
            world.pass_minutes(minutes);
            let table = world.copy(&store).await;
            assert!(table.added_rows < 6);
            assert_eq!(
                (table.failure, table.lost_offsets, table.possibly_lost_offsets),
                (None, 0, if is_in_doubt { 6 - table.added_rows } else { 0 })
            );
        });
    }
}

#[test]
fn a_topic_with_another_history_stops_its_table_unchanged() {
    run(1, 1, async |world, store| {
        world.write(4).await;
        world.catch_up(&store).await;
        world.write(4).await;
        // Not even this loss may be recorded.
        world.admin().delete_records(&TopicPartition::new("t", 0), 3).await.unwrap();
        let refuses = async |words: &str| {
            let before = store.objects();
            let failure = world.copy(&store).await.failure.unwrap().to_string();
            assert!(failure.contains(words), "{failure}");
            assert!(store.objects() == before, "{failure}");
        };
        let mut metadata = TableView::of(&store).metadata(1);
        let read = metadata.position.partitions[1];
        for (position, words) in [
            (
                PartitionPosition { last_record: Some((1, 0)), ..read },
                "t-1 has another record at offset 1",
            ),
            (PartitionPosition { offset: 5, ..read }, "t-1 lacks records below offset 5"),
            (PartitionPosition { epoch: 3, ..read }, "t-1 lacks records below offset 2"),
        ] {
            metadata.position.partitions[1] = position;
            store.put(&format!("t/{}", names::version(1)), metadata.encode().into()).await.unwrap();
            refuses(words).await;
        }
        world.admin().delete_topic(&"t".into()).await.unwrap();
        world.admin().create_topic(&NewTopic::new("t").partitions(2), false).await.unwrap();
        refuses("the topic has the id").await;
    });
}

#[test]
fn a_place_with_other_files_is_refused_before_any_write() {
    run(1, 1, async |world, _| {
        for (name, words) in [
            ("t/metadata/v3.metadata.json", "has not written"),
            ("t/notes.txt", "needs an empty place"),
        ] {
            let store = world.new_store();
            store.put(name, "{}".into()).await.unwrap();
            assert!(
                world.copy(&store).await.failure.unwrap().to_string().contains(words),
                "{name}"
            );
            assert_eq!(store.objects().len(), 1);
        }
    });
}

/// A registry that has the schema 1, but fails so many times first.
struct AbsentRegistry(Cell<u32>);

impl SchemaSource for AbsentRegistry {
    fn find<'a>(
        &'a self,
        _: &'a str,
        _: RecordPart,
        identifier: SchemaIdentifier,
    ) -> SchemaAnswer<'a> {
        Box::pin(std::future::ready(
            match (self.0.replace(self.0.get().saturating_sub(1)), identifier) {
                (1.., _) => {
                    Err(LakeError::Registry { cause: "it is away".to_owned(), is_denied: false })
                }
                (_, SchemaIdentifier::Id(1)) => {
                    Ok(Ok(ParsedSchema::parse(SchemaFormat::Avro, "\"long\"", &[]).unwrap()))
                }
                _ => Ok(Err("no such schema".to_owned())),
            },
        ))
    }
}

#[test]
fn only_the_registrys_own_answer_leaves_a_value_undecoded() {
    run(1, 1, async |world, store| {
        world.send(0, 1, Some(b"\0\0\0\0\x01\x02")).await;
        world.send(0, 2, Some(b"\0\0\0\0\x02\x02")).await;
        let copy = async |failures| {
            outcome(&world.lake(
                &store,
                LakeOptions {
                    schemas: Some(Box::new(AbsentRegistry(Cell::new(failures)))),
                    ..options(true)
                },
            ))
            .await
        };
        assert!(copy(u32::MAX).await.failure.unwrap().to_string().ends_with("it is away"));
        let table = copy(10).await;
        assert_eq!((table.failure, table.added_rows, table.error_rows), (None, 2, 1));
    });
}

struct HangingRegistry;

impl SchemaSource for HangingRegistry {
    fn find<'a>(&'a self, _: &'a str, _: RecordPart, _: SchemaIdentifier) -> SchemaAnswer<'a> {
        Box::pin(std::future::pending())
    }
}

#[test]
fn tables_that_wait_for_the_registry_say_so_and_hold_up_no_other() {
    run(1, 1, async |world, store| {
        for topic in ["a", "b", "c", "d"] {
            world.admin().create_topic(&NewTopic::new(topic), false).await.unwrap();
            world.send_to(topic, 0, 0, Some(b"\0\0\0\0\x01\x02")).await;
        }
        let topics = NameChoice::new(&[".".to_owned()], &[]).unwrap();
        let lake = world.lake(
            &store,
            LakeOptions { topics, schemas: Some(Box::new(HangingRegistry)), ..options(false) },
        );
        let load = async {
            world
                .until(|| {
                    lake.progress.tables().values().filter(|table| table.pause.is_some()).count()
                        == 4
                })
                .await;
            world.write(2).await;
            world
                .until(|| lake.progress.metrics(0).contains("ottla_lake_rows_total{topic=\"t\"} 2"))
                .await;
            lake.stop();
        };
        assert!(
            tokio::join!(outcome(&lake), load)
                .0
                .failure
                .unwrap()
                .to_string()
                .contains("the registry is slow or away")
        );
    });
}

#[test]
fn a_compacted_topic_continues_at_a_replica_that_has_never_had_the_epoch_of_the_position() {
    run(1, 3, async |world, store| {
        let admin = world.admin();
        let settings = [
            ("cleanup.policy", "compact"),
            ("max.compaction.lag.ms", "1000"),
            ("min.insync.replicas", "1"),
        ];
        let changes = settings.map(|(key, value)| ConfigChange::Set(key.into(), value.into()));
        admin.alter_configs(&Resource::Topic("t".into()), &changes, false).await.unwrap();
        let brokers =
            admin.describe_topic(&"t".into()).await.unwrap().partitions[0].replicas.clone();
        let move_to = async |broker: i32| {
            let partitions =
                vec![ReassignablePartition { replicas: Some(vec![broker]), ..Default::default() }];
            let topics =
                vec![ReassignableTopic { name: "t".into(), partitions, ..Default::default() }];
            let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
            admin.client().retry(Target::Controller, &request, |_| Ok(())).await.unwrap();
            world.env.sleep(Duration::from_secs(10)).await;
            assert_eq!(
                admin.describe_topic(&"t".into()).await.unwrap().partitions[0].replicas,
                [broker]
            );
        };
        world.send(0, 1, Some(b"stays")).await;
        move_to(brokers[1]).await;
        world.send(0, 2, Some(b"is replaced")).await;
        world.catch_up(&store).await;
        move_to(brokers[2]).await;
        for key in 2..6 {
            world.send(0, key, Some(b"stays")).await;
            world.env.sleep(Duration::from_secs(10)).await;
        }
        move_to(brokers[0]).await;
        world.catch_up(&store).await;
        assert_eq!(TableView::of(&store).keys(), [1, 2, 2, 3, 4, 5]);
    });
}

#[test]
fn an_open_transaction_shows_as_lag_and_as_a_pause() {
    run(1, 1, async |world, store| {
        let lake = world.lake(&store, options(false));
        let load = async {
            let mut producer =
                TransactionWriter::open(world.client.clone(), TransactionOptions::new("open"))
                    .await
                    .unwrap();
            let transaction = producer.begin().await.unwrap();
            transaction.send(ProducerRecord::new("t", "aborted")).await.unwrap().await.unwrap();
            world.write(2).await;
            world.until(|| progress(&lake).rows == Some(1)).await;
            world.pass_minutes(5);
            world
                .until(|| {
                    progress(&lake).pause.is_some_and(|cause| cause.contains("open transaction"))
                })
                .await;
            let page = lake.progress.metrics(world.env.wall_ms());
            let lag = page
                .lines()
                .find_map(|line| line.strip_prefix("ottla_lake_lag_seconds{topic=\"t\"} "));
            assert!(lag.unwrap().parse::<u32>().unwrap() >= 300, "{page}");
            // Only the hint is read meanwhile, every two seconds.
            let calls = store.calls();
            world.env.sleep(Duration::from_secs(30)).await;
            assert!(store.calls() - calls <= 16, "{}", store.calls() - calls);
            transaction.abort().await.unwrap();
            world.until(|| progress(&lake).is_up_to_date(world.env.wall_ms())).await;
            lake.stop();
        };
        tokio::join!(outcome(&lake), load);
        assert_eq!(TableView::of(&store).keys(), world.written());
    });
}

#[test]
fn under_a_quota_a_small_topic_does_not_wait_for_the_backlog_of_another() {
    run(1, 1, async |world, store| {
        world.admin().create_topic(&NewTopic::new("a"), false).await.unwrap();
        for key in 0..40 {
            world.send_to("a", 0, key, Some(&[b'x'; 400_000])).await;
        }
        let holder = [("client-id".into(), None)].into();
        world
            .admin()
            .alter_quotas(&holder, &[("consumer_byte_rate".into(), Some(50_000.0))])
            .await
            .unwrap();
        let topics = NameChoice::new(&[".".to_owned()], &[]).unwrap();
        let lake = world.lake(&store, LakeOptions { topics, ..options(false) });
        let load = async {
            world.until(|| progress(&lake).added_rows > 0).await;
            world.write(2).await;
            world.until(|| lake.progress.tables().values().last().unwrap().added_rows == 2).await;
            assert!(progress(&lake).added_rows < 20);
            lake.stop();
        };
        tokio::join!(outcome(&lake), load);
    });
}
