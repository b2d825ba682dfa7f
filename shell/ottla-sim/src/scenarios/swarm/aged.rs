//! Prepares the disks of a cluster that has run for years, so that its offsets, producer ids and epochs pass 2^15 or 2^31
//! within a short run.
//!
//! The disks have Kafka's files: a snapshot of the metadata with `STEADY`, and empty logs that begin at a high offset.
//!
//! `STEADY` is the main topic of the simulated cluster. It exists for the whole run, and no client deletes its records.

use std::io::{self, Error};
use std::path::Path;

use ottla_env::Disk;
use ottla_env::sim::SimDisk;
use ottla_log::kafka_dir::meta_properties::{self, MetaProperties};
use ottla_log::kafka_dir::partition_metadata;
use ottla_log::migration;
use ottla_metadata::MetadataRecord;
use ottla_protocol::Uuid;
use ottla_protocol::messages::{
    ConfigRecord, PartitionRecord, ProducerIdsRecord, SnapshotFooterRecord, SnapshotHeaderRecord,
    TopicRecord,
};
use ottla_protocol::records::control::{self, ControlRecord};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::SwarmRun;
use super::cluster::DATA;
use super::work::STEADY;

pub(super) const STEADY_ID: Uuid = Uuid::from_halves(0x5354_4541_4459, 0x4147_4544);
const CLUSTER_ID: &str = "YW4gYWdlZCBjbHVzdGVyIQ";
/// Each log begins this many offsets below the power of two that it should pass during the run.
const OFFSETS_LEFT: i64 = 60;
const FIRST_EPOCH: i32 = (1 << 15) - 3;
/// The resource type of a topic in Kafka's configuration records.
const TOPIC_RESOURCE: i8 = 2;

impl SwarmRun<'_> {
    /// The first offset of `STEADY`.
    pub(super) fn first_offset(&self) -> i64 {
        let boundary = self.setup.choice.operator.as_ref().and_then(|work| work.begins_below);
        boundary.map_or(0, |boundary| boundary - OFFSETS_LEFT)
    }

    pub(super) fn age_disks(&mut self) -> io::Result<()> {
        let first = self.first_offset();
        if first == 0 {
            return Ok(());
        }
        let snapshot = snapshot(&self.aged_metadata())?;
        for (node_id, index) in (1..).zip(0..self.cluster.len()) {
            // Configure the cluster id, because a voter that later starts alone on an empty disk would choose another one.
            self.cluster.edit(index, "ottla.cluster.id", Some(CLUSTER_ID.to_owned()));
            let disk = self.cluster.disk(index);
            for (number, directory) in (1..).zip(self.cluster.directories(index)) {
                let directory_id = Some(Uuid::from_halves(node_id as u64, number));
                let meta = MetaProperties { cluster_id: CLUSTER_ID.into(), node_id, directory_id };
                let text = meta_properties::format(&meta, "");
                write(&disk, directory, "meta.properties", text.as_bytes())?;
                write(
                    &disk,
                    directory,
                    ".kafka_cleanshutdown",
                    br#"{"version":0,"brokerEpoch":-1}"#,
                )?;
            }
            let folder = format!("{DATA}/__cluster_metadata-0");
            write(&disk, &folder, &format!("{first:020}-{FIRST_EPOCH:010}.checkpoint"), &snapshot)?;
            write(&disk, &folder, &format!("{first:020}.log"), &[])?;
            let hosted = if self.aged_replicas().contains(&node_id) {
                self.setup.choice.partitions
            } else {
                0
            };
            for partition in 0..hosted {
                let folder = format!("{DATA}/{STEADY}-{partition}");
                let text = partition_metadata::format(STEADY_ID);
                write(&disk, &folder, "partition.metadata", text.as_bytes())?;
                write(&disk, &folder, &format!("{first:020}.log"), &[])?;
            }
            migration::stay(&disk, Path::new(DATA)).map_err(Error::other)?;
        }
        Ok(())
    }

    fn aged_replicas(&self) -> Vec<i32> {
        (1..).take(self.setup.choice.nodes.min(3)).collect()
    }

    fn aged_metadata(&self) -> Vec<MetadataRecord> {
        let topic = TopicRecord { name: STEADY.into(), topic_id: STEADY_ID, ..Default::default() };
        let segments = ConfigRecord {
            resource_type: TOPIC_RESOURCE,
            resource_name: STEADY.into(),
            name: "internal.segment.bytes".into(),
            value: Some(self.setup.choice.segment_bytes.to_string().into()),
            ..ConfigRecord::default()
        };
        let next_producer_id = self.first_offset() + OFFSETS_LEFT - 2;
        let ids = ProducerIdsRecord { broker_id: 1, next_producer_id, ..Default::default() };
        let partition = |partition_id| PartitionRecord {
            partition_id,
            topic_id: STEADY_ID,
            replicas: self.aged_replicas(),
            isr: self.aged_replicas(),
            directories: vec![Uuid::ZERO; self.aged_replicas().len()],
            leader: -1,
            leader_epoch: FIRST_EPOCH,
            partition_epoch: FIRST_EPOCH,
            ..PartitionRecord::default()
        };
        let mut records = vec![ids.into(), topic.into(), segments.into()];
        records.extend((0..self.setup.choice.partitions).map(|index| partition(index).into()));
        records
    }
}

fn snapshot(records: &[MetadataRecord]) -> io::Result<Vec<u8>> {
    let at =
        |base_offset| BatchOptions { base_offset, leader_epoch: FIRST_EPOCH, ..Default::default() };
    let mut builder = BatchBuilder::new(at(1));
    for record in records {
        builder.push(0, None, Some(&record.encode().map_err(Error::other)?), &[]);
    }
    let header = [ControlRecord::SnapshotHeader(SnapshotHeaderRecord::default())];
    let footer = [ControlRecord::SnapshotFooter(SnapshotFooterRecord::default())];
    let header = control::batch(at(0), 0, &header).map_err(Error::other)?;
    let footer = control::batch(at(builder.last_offset() + 1), 0, &footer).map_err(Error::other)?;
    Ok([header, builder.build(), footer].concat())
}

fn write(disk: &SimDisk, folder: &str, name: &str, bytes: &[u8]) -> io::Result<()> {
    disk.create_dir_all(Path::new(folder))?;
    disk.replace_file(&Path::new(folder).join(name), bytes)
}
