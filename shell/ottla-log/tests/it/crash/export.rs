//! Goal: every directory that a crash leaves can be exported for Kafka, and adopting the export gives the same state again.
//!
//! An *export* converts a data directory to Apache Kafka's format, and an *adoption* converts it to Ottla's.

use ottla_env::sim::LossPlan;
use ottla_log::{DataDirOptions, FlushMode, TopicIdPartition};
use ottla_protocol::Uuid;

use super::{IN_LOG, IN_SEGMENTS, cleaning, open, script};
use crate::migration::{assert_same, export, state};
use crate::world::config;

#[test]
fn an_export_after_any_crash_keeps_all_state() {
    let metadata =
        TopicIdPartition { topic: "__cluster_metadata".into(), topic_id: Uuid::ONE, partition: 0 };
    for script in
        [script(31, FlushMode::Wal, IN_SEGMENTS), cleaning::script(32, FlushMode::Wal, IN_LOG)]
    {
        let options = DataDirOptions { expects_kafka: true, ..script.options.clone() };
        for prefix in 0..script.recording.len() {
            let case = format!("effect {prefix}");
            let disk = script.recording.state_at(prefix, &LossPlan::seeded(prefix as u64));
            let (sim, dir) = open(disk.clone(), &options).unwrap();
            dir.create_partition(&metadata, config()).unwrap();
            sim.block_on(dir.wait_durable(dir.staged())).unwrap();
            let expected = state(&dir.partitions());
            let disk = disk.after(&LossPlan::kill());
            export(&disk, vec![options.clone()]).expect(&case);
            let (_sim, dir) = open(disk.after(&LossPlan::lose_all()), &options).expect(&case);
            assert_same(&state(&dir.partitions()), &expected, &case);
        }
    }
}
