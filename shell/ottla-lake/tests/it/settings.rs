//! A table keeps its settings and its count of errors from run to run, and refuses to begin with the wrong registry.

use std::time::Duration;

use ottla_env::Env;
use ottla_iceberg::masks::{HashKey, MaskKind};
use ottla_iceberg::properties::SettingChanges;
use ottla_lake::{LakeOptions, SchemaAnswer, SchemaSource};
use ottla_schema::framing::{RecordPart, SchemaIdentifier};
use ottla_schema::{ParsedSchema, SchemaFormat};

use crate::world::{TableView, options, outcome, progress, run};

fn with_columns(columns: &str, until_caught_up: bool) -> LakeOptions {
    let settings = SettingChanges { columns: columns.parse().ok(), ..SettingChanges::default() };
    LakeOptions { settings, ..options(until_caught_up) }
}

#[test]
fn a_later_run_keeps_the_columns_and_knows_the_rows_with_an_error() {
    run(1, 1, async |world, store| {
        world.catch_up(&store).await;
        // The topic has no new record, and the setting is stored all the same.
        assert_eq!(outcome(&world.lake(&store, with_columns("n:long", true))).await.failure, None);
        world.send(0, 0, Some(br#"{"n": 1}"#)).await;
        world.send(0, 1, Some(br#"{"n": "x"}"#)).await;
        assert_eq!(world.copy(&store).await.error_rows, 1);
        let idle = world.copy(&store).await;
        assert_eq!(idle.error_rows, 0);
        assert!(
            idle.error_summary("t")
                .unwrap()
                .starts_with("1 of the 2 rows of t are not fully decoded")
        );
    });
}

#[test]
fn a_run_is_refused_if_a_hidden_field_would_stay_or_its_hashes_would_not_match() {
    run(1, 1, async |world, store| {
        let failure = async |hashed: &[&str], key: Option<&str>| {
            let settings = SettingChanges {
                masks: hashed.iter().map(|path| (path.parse().unwrap(), MaskKind::Hash)).collect(),
                hash_key: key.map(|key| HashKey::new(key.repeat(16).as_bytes()).unwrap()),
                ..SettingChanges::default()
            };
            let lake = world.lake(&store, LakeOptions { settings, ..options(true) });
            outcome(&lake).await.failure.map(|failure| failure.to_string()).unwrap_or_default()
        };
        world.send(0, 0, Some(br#"{"email": "a", "phone": 1}"#)).await;
        assert!(failure(&["emial"], Some("k")).await.contains("no field emial"));
        assert_eq!(failure(&["email"], Some("k")).await, "");
        assert!(failure(&[], None).await.contains("give --hash-key-file"));
        assert!(failure(&[], Some("x")).await.contains("another key"));
        assert!(failure(&["phone"], Some("k")).await.contains("would keep the field phone"));
        assert_eq!(failure(&["phone?"], Some("k")).await, "");
    });
}

#[test]
fn two_writers_with_other_settings_come_to_rest() {
    run(1, 1, async |world, store| {
        let first = world.lake(&store, with_columns("a:long", false));
        let second = world.lake(&store, with_columns("b:long", false));
        let watching = async {
            world.write(1).await;
            world
                .until(|| progress(&first).rows.is_some() && progress(&second).rows.is_some())
                .await;
            world.env.sleep(Duration::from_secs(60)).await;
            let version = TableView::of(&store).version();
            world.env.sleep(Duration::from_secs(120)).await;
            assert_eq!(TableView::of(&store).version(), version);
            first.stop();
            second.stop();
        };
        let (first, second, ()) = tokio::join!(outcome(&first), outcome(&second), watching);
        assert_eq!((first.failure, second.failure), (None, None));
    });
}

#[test]
fn old_snapshots_keep_their_files_but_not_their_versions() {
    run(1, 1, async |world, store| {
        let settings =
            SettingChanges { snapshot_age_ms: Some(86_400_000), ..SettingChanges::default() };
        outcome(&world.lake(&store, LakeOptions { settings, ..options(true) })).await;
        for _ in 0..40 {
            world.write(1).await;
            world.catch_up(&store).await;
            world.pass_minutes(55);
        }
        let table = TableView::of(&store);
        let rows = table.rows_of_snapshots();
        assert_eq!(
            (rows[0], rows[rows.len() - 1]),
            (13, 40),
            "a day has 26 commits, and the snapshot before them was current then"
        );
        let names = Vec::from_iter(store.objects().into_keys());
        assert!(names.iter().filter(|name| name.ends_with(".metadata.json")).count() <= 6);
        assert_eq!(names.iter().filter(|name| name.ends_with("-list.avro")).count(), rows.len());
    });
}

const FRAMED: Option<&[u8]> = Some(b"\0\0\0\0\x07payload");

struct EmptyRegistry;

impl SchemaSource for EmptyRegistry {
    fn find<'a>(&'a self, _: &'a str, _: RecordPart, _: SchemaIdentifier) -> SchemaAnswer<'a> {
        Box::pin(async { Ok(Err("no such schema".to_owned())) })
    }
}

#[test]
fn unknown_schemas_stop_only_a_table_without_rows() {
    run(1, 1, async |world, store| {
        let copy = async || {
            let options = LakeOptions { schemas: Some(Box::new(EmptyRegistry)), ..options(true) };
            outcome(&world.lake(&store, options)).await
        };
        assert_eq!(copy().await.rows, Some(0));
        world.send(0, 0, FRAMED).await;
        let refusal = copy().await.failure.unwrap().to_string();
        assert!(refusal.contains("--registry") && refusal.contains("--raw"), "{refusal}");
        assert!(TableView::of(&store).keys().is_empty());

        world.catch_up(&store).await;
        world.send(0, 1, FRAMED).await;
        let later = copy().await;
        assert_eq!((later.failure, later.error_rows, later.rows), (None, 1, Some(2)));
    });
}

#[test]
fn a_stray_value_that_seems_to_name_a_schema_does_not_stop_a_new_table() {
    run(1, 1, async |world, store| {
        for (key, value) in [Some(&b"{}"[..]), FRAMED, Some(b"{}")].into_iter().enumerate() {
            world.send(0, key, value).await;
        }
        let options = LakeOptions { schemas: Some(Box::new(EmptyRegistry)), ..options(true) };
        let first = outcome(&world.lake(&store, options)).await;
        assert_eq!((first.failure, first.error_rows, first.rows), (None, 1, Some(3)));
    });
}

/// It has only the schema with the id 8.
struct PrunedRegistry;

impl SchemaSource for PrunedRegistry {
    fn find<'a>(&'a self, _: &'a str, _: RecordPart, named: SchemaIdentifier) -> SchemaAnswer<'a> {
        Box::pin(async move {
            Ok(match named {
                SchemaIdentifier::Id(8) => {
                    Ok(ParsedSchema::parse(SchemaFormat::Avro, "\"long\"", &[]).unwrap())
                }
                _ => Err("no such schema".to_owned()),
            })
        })
    }
}

#[test]
fn a_deleted_schema_of_the_oldest_values_does_not_stop_a_new_table() {
    run(1, 1, async |world, store| {
        // These fill the memory of the first commit.
        let old: &[u8] = [FRAMED.unwrap(), &vec![b'x'; 900_000]].concat().leak();
        for key in 0..90 {
            world.send(0, key, Some(old)).await;
        }
        world.send(0, 90, Some(b"\0\0\0\0\x08\x02")).await;
        let options = LakeOptions { schemas: Some(Box::new(PrunedRegistry)), ..options(true) };
        let first = outcome(&world.lake(&store, options)).await;
        assert_eq!((first.failure, first.error_rows, first.rows), (None, 90, Some(91)));
    });
}
