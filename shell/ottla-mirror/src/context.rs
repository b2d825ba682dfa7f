//! The parts that all tasks of a mirror share.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI32;

use ottla_client::{Admin, Client, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::{Env, MonoTime, Task};
use tokio::sync::Notify;

use crate::options::MirrorOptions;
use crate::progress::MirrorProgress;

pub(crate) struct MirrorContext<E: Env> {
    pub(crate) env: E,
    pub(crate) source: Client<E>,
    pub(crate) target: Client<E>,
    pub(crate) options: MirrorOptions,
    pub(crate) progress: MirrorProgress,
    /// Asks the survey for new metadata of the source.
    pub(crate) outdated: Notify,
    /// Bytes to fetch at once from all leaders together. The session fits it to the pace of the target.
    pub(crate) fetch_bytes: AtomicI32,
}

impl<E: Env> MirrorContext<E> {
    pub(crate) fn now(&self) -> MonoTime {
        self.env.now()
    }
}

/// A task that ends when this is dropped.
pub(crate) struct OwnedTask(pub(crate) Task);

impl Drop for OwnedTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Finds the same kind of offset in each partition.
pub(crate) async fn offsets<E: Env>(
    client: &Client<E>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let wanted: Vec<_> = partitions.iter().map(|one| (one.clone(), spec)).collect();
    let found = Admin::new(client.clone()).list_offsets(&wanted, isolation).await?;
    // The names in an answer would keep all of its bytes alive.
    Ok(partitions.iter().filter_map(|one| Some((one.clone(), found.get(one)?.offset))).collect())
}

/// The size of a fetch begins small, so that no request times out on a slow link.
pub(crate) const FETCH_BYTES_MIN: i32 = 32 << 10;
pub(crate) const FETCH_BYTES_MAX: i32 = 4_000_000;
