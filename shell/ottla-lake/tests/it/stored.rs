//! A table of each format, as its release has written it to a bucket, can be continued and merged.

use ottla_env::store::Store;
use ottla_iceberg::masks::{FieldMasks, HashKey, MaskKind};
use ottla_iceberg::names;
use ottla_iceberg::properties::{ErrorRows, SettingChanges, TableSettings};
use ottla_lake::LakeOptions;

use crate::world::{TableView, options, outcome, run};

type StoredObjects = [(&'static str, &'static [u8]); 5];

macro_rules! stored {
    ($format:literal: $($name:literal),*) => {
        [$((concat!("t/", $name), include_bytes!(concat!("../stored/", $format, "/", $name)))),*]
    };
}

const FORMAT_1: StoredObjects = stored!(1:
    "data/0000000001-99c09338db948151-s0.parquet",
    "metadata/0000000001-f5a50b3ed0a43cb0-list.avro",
    "metadata/0000000001-f5a50b3ed0a43cb0-m0.avro",
    "metadata/v1.metadata.json",
    "metadata/version-hint.text"
);
const FORMAT_2: StoredObjects = stored!(2:
    "data/0000000001-e66eb6ec95203381-s1.parquet",
    "metadata/0000000001-a87ec2e50e2e6b25-list.avro",
    "metadata/0000000001-a87ec2e50e2e6b25-m0.avro",
    "metadata/v1.metadata.json",
    "metadata/version-hint.text"
);
const FORMAT_3: StoredObjects = stored!(3:
    "data/0000000001-caf002be2ae441ef-s0.parquet",
    "metadata/0000000001-3a0c36eb031922d3-list.avro",
    "metadata/0000000001-3a0c36eb031922d3-m0.avro",
    "metadata/v1.metadata.json",
    "metadata/version-hint.text"
);

#[test]
fn a_table_of_format_1_keeps_its_rows() {
    let errors = ErrorRows { count: 0, uncounted_rows: 2 };
    continue_table(FORMAT_1, TableSettings::default(), errors);
}

#[test]
fn a_table_of_format_2_keeps_its_rows_and_its_settings() {
    let settings = TableSettings {
        columns: "n:long".parse().unwrap(),
        drops_json_text: true,
        snapshot_age_ms: Some(2 * 86_400_000),
        ..TableSettings::default()
    };
    continue_table(FORMAT_2, settings, ErrorRows { count: 1, uncounted_rows: 0 });
}

#[test]
fn a_table_of_format_3_keeps_its_masks_and_knows_its_key() {
    let masks = FieldMasks {
        fields: [("address".into(), MaskKind::Omit), ("email".into(), MaskKind::Hash)].into(),
        key_check: Some("1daa0033735ad8ca".into()),
        ..FieldMasks::default()
    };
    continue_table(
        FORMAT_3,
        TableSettings { masks, ..TableSettings::default() },
        ErrorRows::default(),
    );
}

fn continue_table(objects: StoredObjects, settings: TableSettings, errors: ErrorRows) {
    run(1, 1, async move |world, store| {
        for (name, bytes) in objects {
            store.put(name, bytes.into()).await.unwrap();
        }
        let copy = async || {
            let hash_key = HashKey::new(b"the key of the sample").ok();
            let settings = SettingChanges { hash_key, ..SettingChanges::default() };
            outcome(&world.lake(&store, LakeOptions { settings, ..options(true) })).await
        };
        assert!(copy().await.failure.unwrap().to_string().contains("the topic has the id"));
        let mut metadata = TableView::of(&store).metadata(2);
        assert_eq!(metadata.location, "sim://store/t", "the paths are corrected all the same");
        assert_eq!(metadata.position.offset_sum(), 2);
        assert_eq!(metadata.properties.settings, settings);
        assert_eq!(metadata.properties.error_rows, errors);
        // The sample is of another cluster. Without a position, it takes this one's topic.
        metadata.position = Default::default();
        store.put(&format!("t/{}", names::version(2)), metadata.encode().into()).await.unwrap();
        for _ in 0..9 {
            world.write(1).await;
            let table = copy().await;
            assert_eq!(
                (table.failure, table.upkeep_failures, table.lost_offsets),
                (None, [None, None], 0)
            );
        }
        let table = TableView::of(&store);
        assert_eq!(table.keys(), [world.written(), vec![100, 101]].concat());
        assert_eq!(table.files(table.version()).len(), 1);
    });
}
