//! A table of format 1, as 0.6.0 has written it to a bucket, can be continued and merged.

use ottla_env::store::Store;
use ottla_iceberg::names;

use crate::world::{TableView, run};

macro_rules! stored {
    ($name:literal) => {
        (concat!("t/", $name), include_bytes!(concat!("../stored/", $name)))
    };
}

const OBJECTS: [(&str, &[u8]); 5] = [
    stored!("data/0000000001-99c09338db948151-s0.parquet"),
    stored!("metadata/0000000001-f5a50b3ed0a43cb0-list.avro"),
    stored!("metadata/0000000001-f5a50b3ed0a43cb0-m0.avro"),
    stored!("metadata/v1.metadata.json"),
    stored!("metadata/version-hint.text"),
];

#[test]
fn a_table_of_format_1_keeps_its_rows() {
    run(1, 1, async |world, store| {
        for (name, bytes) in OBJECTS {
            store.put(name, bytes.into()).await.unwrap();
        }
        assert!(
            world.copy(&store).await.failure.unwrap().to_string().contains("the topic has the id")
        );
        let mut metadata = TableView::of(&store).metadata(2);
        assert_eq!(metadata.location, "sim://store/t", "the paths are corrected all the same");
        assert_eq!(metadata.position.offset_sum(), 2);
        // The sample is of another cluster. Without a position, it takes this one's topic.
        metadata.position = Default::default();
        store.put(&format!("t/{}", names::version(2)), metadata.encode().into()).await.unwrap();
        for _ in 0..9 {
            world.write(1).await;
            world.catch_up(&store).await;
        }
        let table = TableView::of(&store);
        assert_eq!(table.keys(), [world.written(), vec![100, 101]].concat());
        assert_eq!(table.files(table.version()).len(), 1);
    });
}
