//! Tests the eviction of all local records of a log whose records are in tiered storage.

use std::path::Path;

use ottla_env::sim::{Sim, SimEnv};
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::*;
use crate::config::LogConfig;
use crate::data_dir::DataDir;
use crate::options::{AppendOptions, DataDirOptions, ReadOptions, TopicIdPartition};

/// Goal: an eviction keeps an empty last segment, such as the one rolled after damage. Otherwise the next record would be deleted
/// with that segment's file.
#[test]
fn an_eviction_keeps_an_empty_last_segment() {
    let sim = Sim::new(1);
    let env = sim.node("one");
    let open = || {
        let options = DataDirOptions::new(Path::new("/data"));
        let (dir, _) = DataDir::open(SimEnv::clone(&env), options).unwrap();
        let id = TopicIdPartition { topic: "orders".into(), topic_id: Uuid([1; 16]), partition: 0 };
        let mut config = LogConfig { retention_ms: -1, ..LogConfig::default() };
        config.tier.is_on = true;
        let log = dir.create_partition(&id, config).unwrap();
        (dir, log)
    };
    let (dir, log) = open();
    let write = || {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(1000, None, Some(b"kept"), &[]);
        log.append(builder.build(), &AppendOptions::client(0, 1000)).unwrap();
        sim.block_on(dir.wait_durable(dir.staged())).unwrap();
        log.flush(None).unwrap();
    };
    log.attach(0, &TieredPrefix::default()).unwrap();
    write();
    log.roll(1, 1000, &mut log.files.lock()).unwrap();
    log.evict_to(
        0,
        &TierObject { offsets: 0..1, epoch: 0, newest_ms: 1000, bytes: 0, generation: 0 },
    )
    .unwrap();
    write();
    sim.block_on(dir.close());
    drop(log);
    let (_dir, log) = open();
    let read = ReadOptions { max_bytes: 1000, min_one_batch: true, upper: 2 };
    assert_eq!((log.offsets().local_log_start_offset.get(), log.missing()), (1, None));
    assert_eq!(log.read_blocking(1, &read).unwrap().next_offset, 2);
}
