//! Reads the directories of a broker that ran with ZooKeeper, for `ottla storage rebuild`. They have no metadata log, so the topics
//! must be derived from the partition folders.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;

use super::adopt::{self, KafkaOffsets};
use super::folder::{DiskFolder, lock};
use super::kafka_log::KafkaLog;
use super::{METADATA_FOLDER, leftovers, refusal};
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::dir_name::{self, DirRole};
use crate::kafka_dir::{META_PROPERTIES, PARTITION_METADATA, meta_properties, partition_metadata};
use crate::segment::names::{FileStage, SegmentFileKind, name};

/// A copy of `meta.properties` from before the rebuild.
const OLD_PROPERTIES: &str = "meta.properties.zookeeper";

/// The locked directories of a broker, and its topics.
pub struct ZooKeeperBroker<'a, D: Disk> {
    /// `None` before Kafka 2.4.
    pub cluster_id: Option<String>,
    pub topics: BTreeMap<String, FolderTopic>,
    roots: Vec<DiskFolder<'a, D>>,
    _locks: Vec<D::Lock>,
}

/// A topic as its folders show it.
#[derive(Debug, Default)]
pub struct FolderTopic {
    /// `None` before Kafka 2.8.
    pub id: Option<Uuid>,
    /// For each partition, the index of its directory.
    pub partitions: BTreeMap<i32, usize>,
    /// The highest leader epoch of any partition.
    pub leader_epoch: i32,
    /// The log cleaner has worked on it.
    pub was_compacted: bool,
}

impl<'a, D: Disk> ZooKeeperBroker<'a, D> {
    /// Reads all logs as an adoption does, so that a log that Ottla cannot serve is found while Kafka can still start.
    ///
    /// # Errors
    /// If the directories are of another kind or in use, or lack a partition of a topic. Also the errors of an adoption.
    pub fn read(disk: &'a D, paths: &[&Path]) -> Result<Self, OpenError> {
        let locks = paths.iter().map(|path| lock(disk, path)).collect::<Result<_, _>>()?;
        let mut broker = ZooKeeperBroker {
            cluster_id: None,
            topics: BTreeMap::new(),
            roots: Vec::new(),
            _locks: locks,
        };
        for path in paths {
            broker.add(DiskFolder::new(disk, path))?;
        }
        for (name, topic) in &broker.topics {
            if let Some((missing, _)) =
                (0..).zip(topic.partitions.keys()).find(|(index, found)| index != *found)
            {
                let what = format!(
                    "the partition {name}-{missing} is missing. Name all of log.dirs. If the cluster has several \
                     brokers, migrate it to KRaft with Kafka 3.9 instead"
                );
                return Err(refusal(paths[0], what));
            }
        }
        Ok(broker)
    }

    fn add(&mut self, root: DiskFolder<'a, D>) -> Result<(), OpenError> {
        // The first directory gets its new `meta.properties` last. The others may already have theirs from an interrupted rebuild.
        let is_done = !self.roots.is_empty() && root.has(OLD_PROPERTIES)?;
        let properties = root.text(if is_done { OLD_PROPERTIES } else { META_PROPERTIES })?;
        if !meta_properties::is_zookeepers(&properties) {
            return Err(refusal(
                root.path(),
                "it is not from a broker with ZooKeeper, so it needs no rebuild",
            ));
        }
        if root.join(METADATA_FOLDER).has("quorum-state")? {
            return Err(refusal(
                root.path(),
                "its migration to KRaft has begun; finish it with Kafka 3.9",
            ));
        }
        adopt::check_local(&root)?;
        let cluster_id =
            properties.lines().find_map(|line| line.trim().strip_prefix("cluster.id="));
        self.cluster_id = self.cluster_id.take().or(cluster_id.map(str::to_owned));
        let names = root.names()?;
        let offsets = KafkaOffsets::read(&root)?;
        for (name, parsed) in adopt::folders(&root, &names)? {
            if parsed.role != DirRole::Current || name == METADATA_FOLDER {
                continue;
            }
            let folder = root.join(name);
            leftovers::clear(&folder)?;
            let bases = folder.offsets(SegmentFileKind::Log, FileStage::Live)?;
            let log = KafkaLog::read(&folder, &bases, offsets.flushed(name))?;
            let id = partition_metadata::parse(&folder.text(PARTITION_METADATA)?).ok();
            let topic = self.topics.entry(parsed.topic).or_default();
            let is_twice = topic.partitions.insert(parsed.partition, self.roots.len()).is_some();
            if is_twice || id.is_some_and(|id| *topic.id.get_or_insert(id) != id) {
                let what = "another folder has this partition too, or this topic with another id; move the older one away";
                return Err(refusal(folder.path(), what));
            }
            topic.leader_epoch =
                topic.leader_epoch.max(log.epochs.latest().map_or(0, |last| last.epoch));
            topic.was_compacted |= offsets.cleaned.contains_key(name);
        }
        self.roots.push(root);
        Ok(())
    }

    /// Writes the ids of the topics, an empty metadata log that begins at `metadata_start`, and copies of `meta.properties`. The
    /// caller adds the snapshot before that log, and the new identities.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn prepare(&self, metadata_start: i64) -> Result<(), DiskError> {
        for (name, topic) in &self.topics {
            let Some(text) = topic.id.map(partition_metadata::format) else { continue };
            for (partition, root) in &topic.partitions {
                let folder = self.roots[*root].join(&dir_name::current(name, *partition));
                folder.write(PARTITION_METADATA, text.as_bytes())?;
            }
        }
        for root in &self.roots {
            if !root.has(OLD_PROPERTIES)? {
                root.write(OLD_PROPERTIES, root.text(META_PROPERTIES)?.as_bytes())?;
            }
        }
        let Some(first) = self.roots.first() else { return Ok(()) };
        first.make(METADATA_FOLDER)?.touch(&name(metadata_start, SegmentFileKind::Log))
    }
}
