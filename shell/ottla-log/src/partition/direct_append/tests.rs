//! Tests that appends go on while a checkpoint waits for the disk.

use std::time::Duration;

use ottla_env::os::{OsEnv, block_on};
use ottla_env::{Disk, Env};
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches};

use crate::config::LogConfig;
use crate::data_dir::DataDir;
use crate::fault::AppendError;
use crate::options::{AppendOptions, DataDirOptions, FlushMode, ReadOptions, TopicIdPartition};

/// A timeout that only a failing test reaches.
const TIME_LIMIT: Duration = Duration::from_secs(60);
const BUDGET_BYTES: usize = 512 << 10;
const VALUE_BYTES: usize = 8 << 10;
/// So many records fill the staging buffers once.
const BUDGET_RECORDS: usize = BUDGET_BYTES / VALUE_BYTES;

/// Goal: a sync that stalls delays only the checkpoint, and no append. Method: the test holds the segment's turn to sync, and writes
/// several times the budget of the staging buffers past the point at which a checkpoint is due.
#[test]
fn appends_go_on_while_the_sync_of_a_checkpoint_stalls() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        ottla_env::os::run(Some(1), async |env| write_beside_stalled_sync(&env, flush)).unwrap();
    }
}

#[allow(clippy::disallowed_methods)]
fn write_beside_stalled_sync(env: &OsEnv, flush: FlushMode) {
    let root = std::env::temp_dir().join(format!("ottla-stall-{flush:?}-{}", std::process::id()));
    let options = DataDirOptions {
        flush,
        checkpoint_bytes: 4 * BUDGET_BYTES as u64,
        checkpoint_idle_ms: 600_000,
        checkpoint_age_ms: 600_000,
        ..DataDirOptions::new(&root).with_buffers(BUDGET_BYTES)
    };
    let (dir, _) = DataDir::open(env.clone(), options).unwrap();
    let id = TopicIdPartition { topic: "orders".into(), topic_id: Uuid([1; 16]), partition: 0 };
    let log = dir.create_partition(&id, LogConfig::default()).unwrap();
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(1000, None, Some(&[7; VALUE_BYTES]), &[]);
    let batch = builder.build();
    let write = async |records: usize| {
        let mut left = records;
        while left > 0 {
            match log.append(batch.clone(), &AppendOptions::client(0, 1000)) {
                Ok(appended) => {
                    dir.wait_durable(appended.lsn).await.unwrap();
                    left -= 1;
                }
                Err(AppendError::Busy) => dir.wait_for_space().await,
                Err(error) => panic!("{error}"),
            }
        }
    };
    block_on(write(2 * BUDGET_RECORDS));
    let segment = log.volume.handles.existing(&log.log_path(0)).unwrap();
    let checkpointed = log.volume.wal.checkpointed_lsn();
    let stall = segment.sync_turn.lock();
    let written = block_on(env.timeout(TIME_LIMIT, write(8 * BUDGET_RECORDS)));
    let is_stalled = log.volume.wal.checkpointed_lsn() == checkpointed;
    drop(stall);
    let upper = log.offsets().log_end;
    let mut offsets = Vec::new();
    while let next = i64::try_from(offsets.len()).unwrap()
        && next < upper
    {
        let read = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper };
        let bytes = log.read_blocking(next, &read).unwrap().into_bytes();
        assert!(!bytes.is_empty());
        offsets.extend(batches(&bytes).map(|batch| batch.unwrap().0.base_offset));
    }
    block_on(dir.close());
    env.disk().remove_dir_all(&root).unwrap();
    assert!(written.is_ok() && is_stalled, "{flush:?}: only {upper} records were written");
    assert_eq!(offsets, Vec::from_iter(0..upper));
}
