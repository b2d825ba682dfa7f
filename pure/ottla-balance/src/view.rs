//! `BalanceView`: the state of the brokers, disks and partitions from which the balancer computes a plan.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;

use crate::load::{BrokerLoad, TrafficByPartition};

/// A larger size in a broker's report is capped at this value, so that no sum overflows.
pub(crate) const BYTES_MAX: i64 = 1 << 52;

/// Brokers, disks and partitions at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct BalanceView {
    /// A broker that has replicas and is missing here counts as down.
    pub brokers: BTreeMap<i32, BrokerView>,
    /// The partitions of each topic, in ascending order.
    pub topics: BTreeMap<Str, Vec<PartitionView>>,
    /// For each topic, the checksums of its id and of the settings that limit its size. There are several if the nodes have
    /// different defaults.
    pub size_settings: BTreeMap<Str, BTreeSet<u32>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BrokerView {
    pub rack: Option<Str>,
    /// True if the broker is unfenced and has reported the sizes of its disks and replicas.
    pub is_up: bool,
    /// The controller lists the broker as slow. It gets no leaderships, and replicas only if no other broker can take them.
    pub is_slow: bool,
    pub future: BrokerFuture,
    pub disks: Vec<DiskView>,
}

/// Whether a broker keeps its replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BrokerFuture {
    #[default]
    Stays,
    /// The broker is decommissioned.
    Leaves,
    /// The broker has been down for too long.
    Absent,
}

/// A log directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskView {
    pub path: Str,
    /// Size of the file system; 0 if it is unknown.
    pub total_bytes: i64,
    /// Used bytes that belong to no replica in this directory.
    pub other_bytes: i64,
    /// Free bytes that the broker keeps for its own files.
    pub reserved_bytes: i64,
    /// The directory rejects records.
    pub is_exhausted: bool,
}

/// The space of a log directory, as its broker measures it.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskSpace {
    /// Size of the file system; 0 or negative if it is unknown.
    pub total_bytes: i64,
    /// Free bytes; 0 if the directory rejects records, and negative if they are unknown.
    pub usable_bytes: i64,
    /// The size of all replicas in the directory.
    pub replica_bytes: i64,
    /// The bytes by which the write-ahead log may still grow.
    pub wal_growth_bytes: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionView {
    pub index: i32,
    /// The preferred leader comes first.
    pub replicas: Vec<ReplicaView>,
    /// Writes would stop while the partition is copied, so it is moved only off a decommissioned broker or a full disk.
    pub stalls_in_moves: bool,
    /// The largest recent size. Retention makes sizes rise and fall, and that must not move replicas.
    pub peak_bytes: i64,
    /// Bytes per second from and to clients.
    pub traffic: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReplicaView {
    pub broker: i32,
    pub is_in_sync: bool,
    /// True if a reassignment in progress adds this replica. The next field is true if a reassignment removes it.
    pub is_adding: bool,
    pub is_removing: bool,
    /// The replica is damaged, so it is not a full copy of the partition.
    pub is_damaged: bool,
    pub bytes: i64,
    /// Position among the broker's disks; `None` if the broker has not reported the replica.
    pub disk: Option<usize>,
    /// The disk that the replica is moving to.
    pub next_disk: Option<usize>,
}

impl BalanceView {
    /// Adds the report of a broker: its disks, and the size and state of its replicas.
    pub fn add_load(&mut self, id: i32, load: &BrokerLoad) {
        let mut disks = Vec::with_capacity(load.dirs.len());
        for (at, dir) in load.dirs.iter().enumerate() {
            let mut listed = 0_i64;
            for topic in &dir.topics {
                let mut partitions = self.topics.get_mut(&topic.name);
                for one in &topic.partitions {
                    let bytes = one.partition_size.clamp(0, BYTES_MAX);
                    listed = listed.saturating_add(bytes);
                    let of_topic = partitions.as_deref_mut();
                    match of_topic.and_then(|all| replica_in(all, one.partition_index, id)) {
                        Some(replica) if one.is_future_key => replica.next_disk = Some(at),
                        Some(replica) => (replica.bytes, replica.disk) = (bytes, Some(at)),
                        None => {}
                    }
                }
            }
            let growth = load.notes.wal_growth_bytes.get(dir.log_dir.as_str());
            let space = DiskSpace {
                total_bytes: dir.total_bytes,
                usable_bytes: dir.usable_bytes,
                replica_bytes: listed,
                wal_growth_bytes: growth.copied().unwrap_or(0),
            };
            disks.push(DiskView::new(dir.log_dir.detach(), space));
        }
        for (topic, checksum) in &load.notes.size_settings {
            if let Some((name, _)) = self.topics.get_key_value(topic.as_str()) {
                self.size_settings.entry(name.clone()).or_default().insert(*checksum);
            }
        }
        for (topic, index) in &load.notes.damaged {
            let partitions = self.topics.get_mut(topic.as_str());
            if let Some(replica) = partitions.and_then(|all| replica_in(all, *index, id)) {
                replica.is_damaged = true;
            }
        }
        if let Some(broker) = self.brokers.get_mut(&id) {
            broker.disks = disks;
        }
    }

    /// Sets the traffic of the partitions.
    pub fn add_traffic(&mut self, traffic: &TrafficByPartition) {
        for (topic, rates) in traffic {
            for partition in self.topics.get_mut(topic.as_str()).into_iter().flatten() {
                partition.traffic = rates.get(&partition.index).copied().unwrap_or(0);
            }
        }
    }

    pub fn partition(&self, topic: &str, index: i32) -> Option<&PartitionView> {
        let all = self.topics.get(topic)?;
        all.get(all.binary_search_by_key(&index, |partition| partition.index).ok()?)
    }
}

impl DiskView {
    pub(crate) fn new(path: Str, space: DiskSpace) -> DiskView {
        let is_known = space.total_bytes > 0 && space.usable_bytes >= 0;
        let total_bytes = if is_known { space.total_bytes.min(BYTES_MAX) } else { 0 };
        let used = total_bytes.saturating_sub(space.usable_bytes).max(0);
        let growth = i64::try_from(space.wal_growth_bytes).unwrap_or(i64::MAX);
        DiskView {
            path,
            total_bytes,
            // This is negative on a file system that compresses data, where the replicas use less space than their sizes.
            other_bytes: used - space.replica_bytes.min(BYTES_MAX),
            // Reserve at most a quarter of the disk for the write-ahead log, as the broker itself does, because the configured
            // limit of that log may be larger than the disk.
            reserved_bytes: growth.min(total_bytes / 4),
            is_exhausted: space.usable_bytes == 0 && is_known,
        }
    }
}

impl PartitionView {
    /// A partition as the metadata has it. `replicas` includes those that are added and removed.
    pub fn new(
        index: i32,
        replicas: &[i32],
        isr: &[i32],
        adding: &[i32],
        removing: &[i32],
    ) -> Self {
        let replica = |broker: &i32| ReplicaView {
            broker: *broker,
            is_in_sync: isr.contains(broker),
            is_adding: adding.contains(broker),
            is_removing: removing.contains(broker),
            ..ReplicaView::default()
        };
        Self { index, replicas: replicas.iter().map(replica).collect(), ..Self::default() }
    }

    /// The size of the largest replica.
    pub fn bytes(&self) -> i64 {
        self.replicas.iter().map(|replica| replica.bytes).max().unwrap_or(0)
    }

    /// The size of the smallest replica in sync, which is the first to show that records were deleted. `None` if no broker has
    /// reported such a replica.
    pub(crate) fn smallest_bytes(&self) -> Option<i64> {
        let reported = self.replicas.iter().filter(|one| one.is_in_sync && one.disk.is_some());
        reported.map(|replica| replica.bytes).min()
    }

    /// The size that a replica needs room for.
    pub fn room_bytes(&self) -> i64 {
        self.bytes().max(self.peak_bytes)
    }

    /// Whether a replica is on its way to another broker or disk.
    pub fn is_moving(&self) -> bool {
        self.replicas.iter().any(|one| one.is_adding || one.is_removing || one.next_disk.is_some())
    }
}

fn replica_in(all: &mut [PartitionView], index: i32, broker: i32) -> Option<&mut ReplicaView> {
    let at = all.binary_search_by_key(&index, |partition| partition.index).ok()?;
    all[at].replicas.iter_mut().find(|replica| replica.broker == broker)
}
