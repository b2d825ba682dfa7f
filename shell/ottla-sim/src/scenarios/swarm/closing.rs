//! The checks of the swarm scenario after the last fault: writes are accepted, replicas are in sync, all nodes have the same
//! metadata, and the consumer group is stable. Then everything is read back.
//!
//! The checks are based on KIP-101, KIP-279 and KIP-966, and on typical bugs of recovery: an ISR that never grows again, a
//! missed failover, and an observer that never catches up.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client::{
    Admin, Consumer, ConsumerOptions, Isolation, OffsetSpec, Producer, ProducerOptions,
    ProducerRecord, TopicPartition,
};
use ottla_env::MonoTime;
use ottla_env::sim::SimEnv;
use ottla_judge::What;
use ottla_judge::watch::{Files, OnePlace, SameFiles};
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use ottla_protocol::{Str, Uuid};

use super::queue::{DEAD_LETTERS, JOBS};
use super::recorder::name_of;
use super::settled::ReplicaDirs;
use super::work::{self, CONSUMERS, GROUP, SHORT, TABLE, place, upgrader};
use super::{RECOVERY_LIMIT, SwarmRun, files, replicas};
use crate::wire::RawConnection;

/// Pause between two checks of an unfinished recovery.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Limit for reading one partition.
const READ_LIMIT: Duration = Duration::from_secs(60);
const METADATA_NEWEST: i16 = 12;

/// A partition as one node reports it: topic id, index, leader, leader epoch, ISR, replicas.
pub(super) type ReportedPartition = (Uuid, i32, i32, i32, Vec<i32>, Vec<i32>);

impl SwarmRun<'_> {
    pub(super) async fn close(&mut self, calm_since: MonoTime) -> Result<(), String> {
        let env = self.clients[0].clone();
        self.until_upgraded(&env, calm_since).await?;
        let partitions = self.until_all_in_sync(&env, calm_since).await?;
        self.probe(&env, &partitions).await?;
        let calm_since = self.close_queue(calm_since).await?;
        let admin = Admin::new(work::connect(&env, &self.setup.bootstrap));
        self.until_decided(&admin, calm_since).await?;
        self.until_group_is_stable(&admin, calm_since).await?;
        self.until_owned(&env, calm_since).await?;
        self.note_offsets(&admin).await?;
        self.until_evicted().await?;
        let mut starts = BTreeMap::new();
        for partition in &partitions {
            let start = self.read_back(&env, &admin, partition).await?;
            starts.insert(partition.to_string(), start);
        }
        self.compare_copies(&env).await?;
        self.check_table(&env, &admin).await?;
        let places = self.until_moved(&env, &admin, calm_since).await?;
        let served = self.close_tier().await?;
        self.watch_idle().await;
        if self.store.is_some() {
            self.compare_files(&admin, &starts, &places).await?;
            return self.compare_bucket(&served);
        }
        if self.cluster.len() == 1 && places.is_empty() && self.setup.choice.operator.is_none() {
            return Ok(());
        }
        self.compare_files(&admin, &starts, &places).await
    }

    /// A node must not serve clients before it knows all topics that were created before it started. Otherwise it would
    /// report existing topics as missing.
    pub(super) async fn check_served_metadata(&self) -> Result<(), String> {
        // Skip the check if a node is down again or cannot be reached yet.
        let Ok(reported) = self.metadata_of_all(&self.clients[0]).await else { return Ok(()) };
        let unknown = missing(&reported, &self.setup.names());
        unknown.map_or(Ok(()), |text| Err(format!("a node serves clients too early: {text}")))
    }

    pub(super) fn left(&self, since: MonoTime) -> Duration {
        RECOVERY_LIMIT.saturating_sub(self.sim.now().since(since))
    }

    /// Waits until every node has the agreed metadata version, and upgrades the cluster to the newest one.
    async fn until_upgraded(&mut self, env: &SimEnv, calm_since: MonoTime) -> Result<(), String> {
        let agreed = self.setup.level.load(Ordering::Relaxed);
        let newest = upgrader::newest();
        loop {
            let mut levels = Vec::new();
            for address in self.cluster.addresses() {
                levels
                    .push(upgrader::level(env, *address).await.map_err(|error| error.to_string()));
            }
            // The response to an upgrade proves only that one broker has the new version. The other nodes get time to follow.
            if let Some(least) = levels.iter().flatten().min().filter(|least| **least < agreed)
                && self.left(calm_since).is_zero()
            {
                return Err(format!(
                    "metadata version {agreed} was agreed on, but a node reports {least}"
                ));
            }
            if levels.iter().all(|level| level == &Ok(newest)) {
                return Ok(());
            }
            if self.left(calm_since).is_zero() {
                return Err(format!(
                    "liveness: not all nodes have metadata version {newest}: {levels:?}"
                ));
            }
            let _ = upgrader::upgrade(env, self.cluster.addresses()[0], newest).await;
            self.sim.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until all nodes know the same topics and every replica is in sync. Returns the partitions.
    pub(super) async fn until_all_in_sync(
        &mut self,
        env: &SimEnv,
        calm_since: MonoTime,
    ) -> Result<Vec<TopicPartition>, String> {
        loop {
            let wrong = match self.metadata_of_all(env).await {
                Ok(reported) => {
                    match missing(&reported, &self.setup.names())
                        .or_else(|| find_unhealthy(&reported))
                    {
                        None => return Ok(partitions(&reported)),
                        Some(text) => text,
                    }
                }
                Err(text) => text,
            };
            if self.left(calm_since).is_zero() {
                return Err(format!("liveness: {wrong}"));
            }
            self.sim.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Metadata of all topics, from each node.
    pub(super) async fn metadata_of_all(
        &self,
        env: &SimEnv,
    ) -> Result<Vec<BTreeMap<(Str, i32), ReportedPartition>>, String> {
        let mut all = Vec::new();
        for (at, address) in self.cluster.addresses().iter().enumerate() {
            let name = self.cluster.name(at);
            let asked = async {
                let mut connection = RawConnection::open(env, *address).await?;
                let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
                connection.call(&request, METADATA_NEWEST).await
            };
            let response = asked.await.map_err(|error| format!("metadata of {name}: {error}"))?;
            all.push(reported(response));
        }
        Ok(all)
    }

    /// Produces a record to every partition. All must be acknowledged.
    pub(super) async fn probe(
        &mut self,
        env: &SimEnv,
        partitions: &[TopicPartition],
    ) -> Result<(), String> {
        self.probes += 1;
        let client = work::connect(env, &self.setup.bootstrap);
        let options = ProducerOptions {
            delivery_timeout: Duration::from_secs(30),
            ..ProducerOptions::default()
        };
        let producer = Producer::new(client, options).map_err(|error| error.to_string())?;
        let known = self.metadata_of_all(env).await.unwrap_or_default();
        let mut sent = Vec::new();
        for (number, partition) in partitions.iter().enumerate() {
            let TopicPartition { topic, partition } = partition;
            let v = format!("probe{}:{number}", self.probes);
            let what = What::Send { at: place(topic, *partition), v: &*v };
            self.setup.recorder.note(self.sim.now(), "probe", what);
            let record = ProducerRecord {
                partition: Some(*partition),
                ..ProducerRecord::new(topic.clone(), v.clone())
            };
            let failed = |error| format!("liveness: probe to {topic}-{partition}: {error}");
            sent.push((producer.send(record).await.map_err(failed)?, topic, *partition, v));
        }
        for (delivery, topic, partition, v) in sent {
            let failed = |error| {
                let key = (topic.clone(), partition);
                let reported: Vec<_> = known.iter().map(|reported| reported.get(&key)).collect();
                format!(
                    "liveness: probe to {topic}-{partition}: {error}; the nodes report {reported:?}"
                )
            };
            let delivered = delivery.await.map_err(failed)?;
            let what = What::Ack { at: place(topic, partition), o: delivered.offset, v: &*v };
            self.setup.recorder.note(self.sim.now(), "probe", what);
        }
        producer.close().await;
        Ok(())
    }

    async fn until_group_is_stable(
        &self,
        admin: &Admin<SimEnv>,
        calm_since: MonoTime,
    ) -> Result<(), String> {
        loop {
            let state = match admin.describe_group(&Str::from(GROUP)).await {
                Ok(group) => group.state.to_string(),
                Err(ottla_client::Error::Answer {
                    code: ottla_protocol::ErrorCode::GroupIdNotFound,
                    ..
                }) => "Dead".to_owned(),
                Err(error) => error.to_string(),
            };
            if ["Empty", "Stable", "Dead"].contains(&&*state) {
                return Ok(());
            }
            if self.left(calm_since).is_zero() {
                return Err(format!("liveness: the group is not stable: {state}"));
            }
            self.sim.sleep(CHECK_INTERVAL).await;
        }
    }

    async fn note_offsets(&self, admin: &Admin<SimEnv>) -> Result<(), String> {
        for group in [GROUP, CONSUMERS] {
            let since = self.sim.now().0;
            let offsets = admin.group_offsets(&Str::from(group)).await;
            let offsets = offsets.map_err(|error| format!("the offsets of {group}: {error}"))?;
            for index in 0..self.setup.choice.partitions {
                let key = TopicPartition::new(work::STEADY, index);
                let o = offsets.get(&key).map_or(-1, |committed| committed.offset);
                let at = place(work::STEADY, index);
                let what = What::Committed { group, at, o, since };
                self.setup.recorder.note(self.sim.now(), "closing", what);
            }
            if self.setup.choice.consumers == 0 {
                break;
            }
        }
        Ok(())
    }

    async fn read_back(
        &self,
        env: &SimEnv,
        admin: &Admin<SimEnv>,
        partition: &TopicPartition,
    ) -> Result<i64, String> {
        let bound = async |spec| {
            let asked = [(partition.clone(), spec)];
            let found = admin.list_offsets(&asked, Isolation::ReadUncommitted).await;
            let found = found.map_err(|error| format!("offsets of {partition}: {error}"))?;
            Ok::<i64, String>(found.get(partition).map_or(-1, |found| found.offset))
        };
        let end = bound(OffsetSpec::Latest).await?;
        let mut start = bound(OffsetSpec::Earliest).await?;
        let has_transactions = work::has_transactions(&partition.topic);
        let options = ConsumerOptions {
            reset: Some(OffsetSpec::Earliest),
            isolation: match has_transactions {
                true => Isolation::ReadCommitted,
                false => Isolation::ReadUncommitted,
            },
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(work::connect(env, &self.setup.bootstrap), options);
        consumer.assign([partition.clone()]);
        let at = place(&partition.topic, partition.partition);
        let began = self.sim.now();
        let mut next = start;
        let mut finals = Vec::new();
        while next < end && self.sim.now().since(began) < READ_LIMIT {
            let Ok(records) = consumer.poll(Duration::from_secs(1)).await else { continue };
            for record in records {
                // Retention may delete more records before or during the read. Only the log start offset excuses a later gap.
                if &*partition.topic == SHORT
                    && record.offset > next
                    && (finals.is_empty() || bound(OffsetSpec::Earliest).await? >= record.offset)
                {
                    start = record.offset;
                    finals.clear();
                }
                finals.push((record.offset, record.value.unwrap_or_default()));
                next = record.offset + 1;
            }
            if has_transactions {
                // The log may end with markers or aborted records.
                next = next.max(consumer.position(partition).unwrap_or(next));
            }
        }
        for (o, value) in finals {
            let what = What::Final { at, o, v: name_of(&value) };
            self.setup.recorder.note(self.sim.now(), "closing", what);
        }
        let _ = consumer.close().await;
        if let Some(text) = self.compare_replicas(env, partition, (start, next)).await? {
            self.setup.recorder.wrong(self.sim.now(), "closing", &text);
        }
        let what = What::End { at, start, end };
        self.setup.recorder.note(self.sim.now(), "closing", what);
        Ok(start)
    }
}

impl SwarmRun<'_> {
    /// Stops all nodes and compares their files, beginning with the log start offset of each partition.
    async fn compare_files(
        &mut self,
        admin: &Admin<SimEnv>,
        starts: &BTreeMap<String, i64>,
        places: &ReplicaDirs,
    ) -> Result<(), String> {
        let quorum = admin.describe_quorum().await;
        let quorum = quorum.map_err(|error| format!("liveness: the quorum: {error}"))?;
        let all_stopped = self.cluster.stop_all().await;
        let mut by_partition = BTreeMap::<String, BTreeMap<i32, Files>>::new();
        for (id, index) in (1..).zip(0..self.cluster.len()) {
            for directory in self.cluster.directories(index) {
                let read = files::read(&self.cluster.disk(index), Path::new(directory));
                let read = read.map_err(|text| format!("files of node {id}: {text}"))?;
                for (partition, files) in read {
                    let by_node = by_partition.entry(partition.clone()).or_default();
                    if by_node.insert(id, files).is_some() {
                        let wrong =
                            OnePlace::holds(&partition, id, self.cluster.directories(index));
                        let text = wrong.map_or_else(String::new, |wrong| wrong.text);
                        self.setup.recorder.wrong(self.sim.now(), "closing", &text);
                    }
                }
            }
        }
        if let Some(text) = self.misplaced(places, quorum.high_watermark)? {
            self.setup.recorder.wrong(self.sim.now(), "closing", &text);
        }
        let filled = |files: &Files| !files.batches.is_empty();
        let is_there = |by_node: &BTreeMap<i32, Files>| by_node.values().any(filled);
        // With tiered storage the local files may be gone. `compare_bucket` then checks that each batch that was read still
        // exists.
        if self.store.is_none() && !by_partition.get("steady-0").is_some_and(is_there) {
            return Err("the nodes have no files of a partition that was read".to_owned());
        }
        for (partition, by_node) in by_partition {
            // Uncommitted metadata records may differ between nodes.
            let is_metadata = partition.starts_with("__cluster_metadata");
            let is_compacted =
                partition.starts_with(TABLE) || (partition.starts_with("__") && !is_metadata);
            let is_cleaned =
                self.setup.choice.compaction.is_some() || !self.faults.flipped.is_empty();
            if is_compacted && is_cleaned {
                // Skip compacted partitions: each replica is compacted on its own, so their files may differ. After a flipped bit
                // this also holds for the internal topics, because the damage rolls a segment that the cleaner can then compact.
                continue;
            }
            let below = if is_metadata { quorum.high_watermark } else { i64::MAX };
            let start = starts.get(&partition).copied().unwrap_or(0);
            if let Some(wrong) = SameFiles::all(&partition, &by_node, start..below) {
                let text = format!("{} (all stopped in order: {all_stopped})", wrong.text);
                self.setup.recorder.wrong(self.sim.now(), "closing", &text);
            }
        }
        Ok(())
    }

    /// Describes the first difference between the replicas of a partition.
    async fn compare_replicas(
        &self,
        env: &SimEnv,
        partition: &TopicPartition,
        range: (i64, i64),
    ) -> Result<Option<String>, String> {
        if self.cluster.len() == 1 {
            return Ok(None);
        }
        replicas::compare(env, &self.replicas_of(env, partition).await?, partition, range).await
    }

    /// The nodes that have a partition, with their addresses.
    pub(super) async fn replicas_of(
        &self,
        env: &SimEnv,
        partition: &TopicPartition,
    ) -> Result<Vec<(i32, SocketAddr)>, String> {
        let admin = Admin::new(work::connect(env, &self.setup.bootstrap));
        let topic = admin.describe_topic(&partition.topic).await;
        let topic = topic.map_err(|error| error.to_string())?;
        let replicas = topic.partition(partition.partition).map_or(&[][..], |p| &p.replicas);
        let address = |node: &i32| {
            let at = usize::try_from(*node - 1).ok()?;
            Some((*node, *self.cluster.addresses().get(at)?))
        };
        Ok(replicas.iter().filter_map(address).collect())
    }
}

fn reported(response: MetadataResponse) -> BTreeMap<(Str, i32), ReportedPartition> {
    let mut found = BTreeMap::new();
    for topic in response.topics {
        let name = topic.name.unwrap_or_default();
        for partition in topic.partitions {
            let mut isr = partition.isr_nodes;
            let mut replicas = partition.replica_nodes;
            isr.sort_unstable();
            replicas.sort_unstable();
            let leader = partition.leader_id;
            let epoch = partition.leader_epoch;
            let reported =
                (topic.topic_id, partition.partition_index, leader, epoch, isr, replicas);
            found.insert((name.clone(), partition.partition_index), reported);
        }
    }
    found
}

/// A topic that some node does not know.
fn missing(reported: &[BTreeMap<(Str, i32), ReportedPartition>], names: &[&str]) -> Option<String> {
    let unknown = |(node, known): (usize, &BTreeMap<(Str, i32), ReportedPartition>)| {
        let has = |name: &&&str| !known.keys().any(|(topic, _)| &**topic == **name);
        let name = names.iter().find(has)?;
        Some(format!("n{node} does not know {name}; it knows {:?}", known.keys()))
    };
    (1..).zip(reported).find_map(unknown)
}

/// Describes a partition that some node does not report as healthy.
fn find_unhealthy(reported: &[BTreeMap<(Str, i32), ReportedPartition>]) -> Option<String> {
    let first = reported.first()?;
    for (node, other) in (1..).zip(reported) {
        for (key, (.., leader, _, isr, replicas)) in other {
            let (topic, index) = key;
            if *leader < 0 {
                return Some(format!("n{node} reports no leader for {topic}-{index}"));
            }
            if isr != replicas {
                let text = format!(
                    "n{node} reports only {isr:?} of {replicas:?} in sync for {topic}-{index}"
                );
                return Some(text);
            }
            if first.get(key) != other.get(key) {
                return Some(format!("n1 and n{node} differ about {topic}-{index}"));
            }
        }
        if first.len() != other.len() {
            return Some(format!("n1 knows {} partitions, n{node} {}", first.len(), other.len()));
        }
    }
    None
}

/// Partitions of the topics that clients write to, except the compacted one and those of the share group.
fn partitions(reported: &[BTreeMap<(Str, i32), ReportedPartition>]) -> Vec<TopicPartition> {
    let keys = reported.first().into_iter().flat_map(BTreeMap::keys);
    let ours = keys.filter(|(topic, _)| {
        !topic.starts_with("__") && ![TABLE, JOBS, DEAD_LETTERS].contains(&&**topic)
    });
    ours.map(|(topic, index)| TopicPartition::new(topic.clone(), *index)).collect()
}
