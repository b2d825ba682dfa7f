//! The logs of a data directory. Callers look them up by topic id and partition, and the write-ahead log by log number.
//!
//! A *log number* is a counter that the directory assigns to each new log. The *checkpoint* is the file with the state of all logs
//! of a data directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::Uuid;
use parking_lot::RwLock;

use crate::options::TopicIdPartition;
use crate::partition::PartitionLog;

/// All logs of the directory. A log number is never used twice.
pub(crate) struct LogRegistry<E: Env> {
    inner: RwLock<PartitionMaps<E>>,
}

struct PartitionMaps<E: Env> {
    by_number: BTreeMap<u64, Arc<PartitionLog<E>>>,
    /// The partitions of each topic, sorted by index.
    by_id: BTreeMap<Uuid, Vec<Arc<PartitionLog<E>>>>,
    next_number: u64,
}

impl<E: Env> LogRegistry<E> {
    pub(crate) fn new(next_number: u64) -> LogRegistry<E> {
        let by_number = BTreeMap::new();
        let by_id = BTreeMap::new();
        LogRegistry { inner: RwLock::new(PartitionMaps { by_number, by_id, next_number }) }
    }

    /// A number for a new partition.
    pub(crate) fn take_number(&self) -> u64 {
        let mut inner = self.inner.write();
        inner.next_number += 1;
        inner.next_number - 1
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.inner.read().next_number
    }

    pub(crate) fn insert(&self, partition: Arc<PartitionLog<E>>) {
        self.inner.write().insert(partition);
    }

    /// Writes the first entry of a new partition and inserts the partition, under one lock. A checkpoint that covers
    /// the entry must also have the partition. Otherwise a restart would lose its records.
    pub(crate) fn announce<F>(
        &self,
        partition: Arc<PartitionLog<E>>,
        write: impl FnOnce(&Arc<PartitionLog<E>>) -> Result<u64, F>,
    ) -> Result<u64, F> {
        let mut inner = self.inner.write();
        let lsn = write(&partition)?;
        inner.insert(partition);
        Ok(lsn)
    }

    pub(crate) fn remove(&self, number: u64) {
        let mut inner = self.inner.write();
        if let Some(partition) = inner.by_number.remove(&number) {
            inner.forget(partition.id(), number);
        }
    }

    pub(crate) fn by_id(&self, topic_id: Uuid, partition: i32) -> Option<Arc<PartitionLog<E>>> {
        let inner = self.inner.read();
        let topic = inner.by_id.get(&topic_id)?;
        let at = topic.binary_search_by_key(&partition, |known| known.id().partition).ok()?;
        Some(topic[at].clone())
    }

    pub(crate) fn by_number(&self, number: u64) -> Option<Arc<PartitionLog<E>>> {
        self.inner.read().by_number.get(&number).cloned()
    }

    /// Number of partitions.
    pub(crate) fn count(&self) -> usize {
        self.inner.read().by_number.len()
    }

    pub(crate) fn count_of_topic(&self, topic_id: Uuid) -> usize {
        self.inner.read().by_id.get(&topic_id).map_or(0, |partitions| partitions.len())
    }

    /// All partitions, by number.
    pub(crate) fn all(&self) -> Vec<Arc<PartitionLog<E>>> {
        self.inner.read().by_number.values().cloned().collect()
    }
}

impl<E: Env> PartitionMaps<E> {
    fn insert(&mut self, partition: Arc<PartitionLog<E>>) {
        self.next_number = self.next_number.max(partition.number() + 1);
        self.by_number.insert(partition.number(), partition.clone());
        let topic = self.by_id.entry(partition.id().topic_id).or_default();
        let index = partition.id().partition;
        match topic.binary_search_by_key(&index, |known| known.id().partition) {
            // Keep the newer log. A replay may create and delete an older log of a partition that the checkpoint already has.
            Ok(at) if topic[at].number() > partition.number() => {}
            Ok(at) => topic[at] = partition,
            Err(at) => topic.insert(at, partition),
        }
    }

    fn forget(&mut self, id: &TopicIdPartition, number: u64) {
        let Some(topic) = self.by_id.get_mut(&id.topic_id) else { return };
        if let Ok(at) = topic.binary_search_by_key(&id.partition, |known| known.id().partition)
            && topic[at].number() == number
        {
            topic.remove(at);
        }
        if topic.is_empty() {
            self.by_id.remove(&id.topic_id);
        }
    }
}
