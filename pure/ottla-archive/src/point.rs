//! A restore point: the object that describes one state of a cluster, and the only record of what a backup holds. It is written
//! last, and never changed.
//!
//! A restore point holds no records. For each topic it lists a chain of packs, which are the objects with the record batches. It
//! begins with a small head, so that it can be listed without reading all of it.

use bytes::Bytes;
use ottla_metadata::MetadataRecord;
use ottla_protocol::private_fields::BatchPrint;
use ottla_protocol::records::{Compression, compress, decompress};
use ottla_protocol::{Str, Uuid};

use crate::chain::{InheritedSetting, PartitionChain, TopicChain};
use crate::codec::{ArchiveDamage, FieldReader, FieldWriter, Readable, check_format, damage};
use crate::names::{SHARE_TOPIC, TRANSACTIONS_TOPIC, parse_pack};
use crate::pack::ClosingBatch;

/// The head of a restore point lies within this many bytes from its start.
pub const HEAD_BYTES_MAX: u64 = 1024;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct BackupPoint {
    pub head: PointHead,
    /// The topics in the order of their ids. For `__transaction_state` only the end offsets are stored, and no records.
    pub topics: Vec<TopicChain>,
    /// Features, settings, quotas, ACLs, users, tokens and the next producer id.
    pub settings: Vec<MetadataRecord>,
    /// The ids of the brokers' data directories, if the source cluster reports them.
    pub directories: Vec<Uuid>,
    /// The topics that earlier restore points have and this one lacks, ordered by the last restore point that has each.
    pub deleted: Vec<StoredTopic>,
    /// `deleted` is complete for topics whose last restore point has this number or a higher one. `None` in a restore point of
    /// release 0.4.0.
    pub deleted_since: Option<u64>,
    /// The incarnation ids of the brokers' processes, if the source cluster reports them.
    pub incarnations: Vec<Uuid>,
    /// The offset of the next record in the source's metadata log. It is valid only with `incarnations`.
    pub metadata_offset: i64,
    /// Set if objects of the backup have recently vanished from the store. It is saved here, so that the next backup process goes
    /// on reporting the loss.
    pub loss: Option<StoreLoss>,
    /// The first batch of the current epoch in the source's metadata log, if the source cluster reports it.
    pub metadata_epoch: Option<BatchPrint>,
    /// The number of the first restore point since which some broker has always been running. 0 before release 0.6.0.
    pub running_since: u64,
    /// The `metadata_epoch` of each recent copy of the cluster from which the running original has taken the backup back.
    pub refused_epochs: Vec<BatchPrint>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreLoss {
    /// The time of the restore point whose writer has noticed the loss.
    pub time_ms: i64,
    pub text: Str,
}

/// A topic, and the last restore point that has it. Topics of one name differ in their ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredTopic {
    pub name: Str,
    pub id: Uuid,
    pub last_point: u64,
    pub last_time_ms: i64,
    /// The number of offsets between the log start offsets and the end offsets in that restore point, summed over the partitions.
    pub offsets: u64,
}

/// The summary at the start of a restore point. A listing of restore points reads only this part.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PointHead {
    pub number: u64,
    pub time_ms: i64,
    pub cluster_id: Str,
    /// The number of topics, without those of the coordinators.
    pub topics: u64,
    /// The size of all its packs.
    pub bytes: u64,
    /// The size of the packs that the previous restore point does not have.
    pub added_bytes: u64,
    /// The number of offsets that were written after the previous restore point and deleted before this one, so that neither has
    /// them.
    pub missed: u64,
    /// No transaction was being committed when the end offsets were read.
    pub has_whole_transactions: bool,
    /// The source has sent its complete metadata. Apache Kafka does not return users and tokens.
    pub has_all_settings: bool,
    /// The age at which the restore points of this backup expire. `None` in a point of release 0.4.0.
    pub keep_ms: Option<i64>,
    /// All time up to this restore point that does not count towards expiry; see [`crate::expiry::count_time`].
    pub uncounted_ms: i64,
    /// The counted time since the previous restore point. Only a writer of release 0.6.0 uses it.
    pub interval_ms: i64,
}

impl BackupPoint {
    pub fn topic(&self, name: &str) -> Option<&TopicChain> {
        self.topics.iter().find(|topic| topic.name == *name)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&TopicChain> {
        self.topics.binary_search_by_key(&id, |topic| topic.id).ok().map(|at| &self.topics[at])
    }

    /// Whether this restore point uses the object with this name.
    pub fn has_pack(&self, name: &str) -> bool {
        let Some((id, number)) = parse_pack(name) else { return false };
        self.topic_by_id(id).is_some_and(|topic| topic.has_pack(number))
    }

    /// Describes one of its topics, with this restore point as the last one that has the topic.
    pub fn stored(&self, topic: &TopicChain) -> StoredTopic {
        StoredTopic {
            name: topic.name.clone(),
            id: topic.id,
            last_point: self.head.number,
            last_time_ms: self.head.time_ms,
            offsets: topic.partitions.iter().map(|one| one.end.abs_diff(one.start)).sum(),
        }
    }

    /// Fills the list of deleted topics. With it a restore finds all topics of a name without reading each restore point.
    pub fn note_deleted(&mut self, earlier: Option<&BackupPoint>) {
        let Some(earlier) = earlier else {
            self.deleted_since = Some(self.head.number);
            return;
        };
        let keep_ms = self.head.keep_ms.unwrap_or(i64::MAX);
        let all = earlier
            .deleted
            .iter()
            .cloned()
            .chain(earlier.topics.iter().map(|one| earlier.stored(one)));
        let mut deleted = Vec::from_iter(all.filter(|one| self.topic_by_id(one.id).is_none()));
        // An old restore point may outlast the retention, so `deleted_since` must tell that its topics are no longer listed.
        let is_old =
            |one: &&StoredTopic| self.head.time_ms.saturating_sub(one.last_time_ms) > keep_ms;
        let old = deleted.iter().take_while(is_old).count();
        let forgotten = deleted.drain(..old.max(deleted.len().saturating_sub(DELETED_TOPICS_MAX)));
        let since = earlier.deleted_since.unwrap_or(earlier.head.number);
        self.deleted_since = Some(forgotten.map(|one| one.last_point + 1).fold(since, u64::max));
        self.deleted = deleted;
    }

    /// Whether each topic was copied whole again since `earlier`.
    pub fn is_full_since(&self, earlier: &BackupPoint) -> bool {
        self.topics.iter().all(|topic| {
            earlier.topic_by_id(topic.id).is_none_or(|old| old.based_ms != topic.based_ms)
        })
    }

    /// The partitions with offsets that neither this restore point nor `earlier` has, and their number. Topics whose readers delete
    /// their records are left out.
    pub fn missed_since(&self, earlier: &BackupPoint) -> Vec<(String, u64)> {
        let is_purged = |name: &str| {
            [SHARE_TOPIC, TRANSACTIONS_TOPIC].contains(&name) || name.ends_with("-repartition")
        };
        let mut missed = Vec::new();
        for topic in self.topics.iter().filter(|topic| !is_purged(&topic.name)) {
            let before = earlier.topic_by_id(topic.id);
            for (index, now) in topic.partitions.iter().enumerate() {
                // A partition that is new began at offset 0.
                let end = before.and_then(|old| old.partitions.get(index)).map_or(0, |old| old.end);
                if let Ok(count @ 1..) = u64::try_from(now.start - end) {
                    missed.push((format!("{}-{index}", topic.name), count));
                }
            }
        }
        missed
    }

    /// # Errors
    /// If a setting cannot be encoded.
    pub fn encode(&self) -> Result<Bytes, ArchiveDamage> {
        let mut body = FieldWriter::default();
        body.list(&self.topics, put_topic);
        let settings: Result<Vec<_>, _> =
            self.settings.iter().map(MetadataRecord::encode).collect();
        body.list(&settings.map_err(|error| damage(error.to_string()))?, |out, one| out.bytes(one));
        self.put_additions(&mut body);
        let mut out = FieldWriter(FORMAT.to_vec());
        out.bytes(&self.head.encode());
        out.bytes(&compress(Compression::Zstd, None, &body.0)?);
        out.checksum();
        Ok(out.0.into())
    }

    /// # Errors
    /// If the bytes are damaged, or of a later release.
    pub fn decode(bytes: &Bytes) -> Result<BackupPoint, ArchiveDamage> {
        let head = PointHead::decode(bytes)?;
        let mut input = FieldReader::checked(bytes.clone())?;
        let _format = input.take(FORMAT.len())?;
        let _head = input.bytes()?;
        let mut body = FieldReader(decompress(Compression::Zstd, &input.bytes()?, BODY_BYTES_MAX)?);
        let topics = body.list(read_topic)?;
        let settings = body.list(|input| record(input.bytes()?))?;
        let mut point = BackupPoint { head, topics, settings, ..BackupPoint::default() };
        if !body.0.is_empty() {
            point.read_additions(&mut body)?;
        }
        Ok(point)
    }

    /// Whether these bytes are an intact restore point in a later version of the format. Every version must end with the CRC.
    pub fn is_of_later_release(bytes: &Bytes) -> bool {
        bytes.starts_with(&FORMAT[..4])
            && !bytes.starts_with(FORMAT)
            && FieldReader::checked(bytes.clone()).is_ok()
    }

    /// Appends the fields that were added after release 0.4.0. That release ignores them, so its nodes can go on with the backup
    /// during an upgrade.
    fn put_additions(&self, out: &mut FieldWriter) {
        for topic in &self.topics {
            out.list(&topic.small_packs, |out, size| out.numbers(&[size.cast_signed()]));
            out.list(&topic.inherited, |out, one| {
                out.bytes(one.key.as_bytes());
                out.bytes(one.value.as_bytes());
                out.numbers(&[one.is_of_node.into()]);
            });
        }
        out.list(&self.directories, |out, id| out.id(*id));
        out.list(&self.deleted, |out, one| {
            out.bytes(one.name.as_bytes());
            out.id(one.id);
            out.numbers(&[
                one.last_point.cast_signed(),
                one.last_time_ms,
                one.offsets.cast_signed(),
            ]);
        });
        out.numbers(&[self.deleted_since.map_or(-1, u64::cast_signed)]);
        out.list(&self.incarnations, |out, id| out.id(*id));
        out.numbers(&[self.metadata_offset]);
        out.list(self.loss.as_slice(), |out, loss| {
            out.numbers(&[loss.time_ms]);
            out.bytes(loss.text.as_bytes());
        });
        if self.running_since > 0 {
            out.numbers(&[self.running_since.cast_signed()]);
            for epochs in [self.metadata_epoch.as_slice(), &self.refused_epochs] {
                out.list(epochs, |out, first| {
                    out.numbers(&[first.offset, first.epoch.into(), first.crc.into()]);
                });
            }
        }
    }

    fn read_additions(&mut self, input: &mut FieldReader) -> Readable<()> {
        for topic in &mut self.topics {
            topic.small_packs = input.list(FieldReader::number)?;
            topic.inherited = input.list(|input| {
                Ok(InheritedSetting {
                    key: input.text()?,
                    value: input.text()?,
                    is_of_node: input.flag()?,
                })
            })?;
        }
        self.directories = input.list(FieldReader::id)?;
        self.deleted = input.list(|input| {
            Ok(StoredTopic {
                name: input.text()?,
                id: input.id()?,
                last_point: input.number()?,
                last_time_ms: input.number()?,
                offsets: input.number()?,
            })
        })?;
        self.deleted_since = u64::try_from(input.number::<i64>()?).ok();
        if !input.0.is_empty() {
            self.incarnations = input.list(FieldReader::id)?;
            self.metadata_offset = input.number()?;
            let loss = |input: &mut FieldReader| {
                Ok(StoreLoss { time_ms: input.number()?, text: input.text()? })
            };
            self.loss = input.list(loss)?.pop();
        }
        if !input.0.is_empty() {
            self.running_since = input.number()?;
            let first = |input: &mut FieldReader| {
                Ok(BatchPrint {
                    offset: input.number()?,
                    epoch: input.number()?,
                    crc: input.number()?,
                })
            };
            self.metadata_epoch = input.list(first)?.pop();
            self.refused_epochs = input.list(first)?;
        }
        Ok(())
    }
}

impl PointHead {
    /// Reads the first bytes of a restore point.
    ///
    /// # Errors
    /// If they are damaged, or of a later release.
    pub fn decode(bytes: &Bytes) -> Result<PointHead, ArchiveDamage> {
        check_format(bytes, FORMAT)?;
        let mut input = FieldReader::checked(FieldReader(bytes.slice(FORMAT.len()..)).bytes()?)?;
        Ok(PointHead {
            number: input.number()?,
            time_ms: input.number()?,
            topics: input.number()?,
            bytes: input.number()?,
            added_bytes: input.number()?,
            missed: input.number()?,
            has_whole_transactions: input.flag()?,
            has_all_settings: input.flag()?,
            cluster_id: input.text()?,
            keep_ms: if input.0.is_empty() { None } else { Some(input.number()?) },
            uncounted_ms: if input.0.is_empty() { 0 } else { input.number()? },
            interval_ms: if input.0.is_empty() { 0 } else { input.number()? },
        })
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.numbers(&[self.number.cast_signed(), self.time_ms]);
        out.numbers(
            &[self.topics, self.bytes, self.added_bytes, self.missed].map(u64::cast_signed),
        );
        out.numbers(&[self.has_whole_transactions.into(), self.has_all_settings.into()]);
        out.bytes(self.cluster_id.as_bytes());
        if let Some(keep_ms) = self.keep_ms {
            out.numbers(&[keep_ms, self.uncounted_ms, self.interval_ms]);
        }
        out.checksum();
        out.0
    }
}

/// Decodes the metadata records in which a broker returns the cluster's settings. Each record has a length prefix (int32).
///
/// # Errors
/// If a record is damaged or unknown.
pub fn settings_in(answer: Bytes) -> Result<Vec<MetadataRecord>, ArchiveDamage> {
    let mut input = FieldReader(answer);
    let mut records = Vec::new();
    while !input.0.is_empty() {
        let len = bytes::Buf::get_u32(&mut input.take(4)?);
        records.push(record(input.take(len as usize)?)?);
    }
    Ok(records)
}

fn record(bytes: Bytes) -> Readable<MetadataRecord> {
    MetadataRecord::decode(bytes).map_err(|error| damage(error.to_string()))
}

fn put_topic(out: &mut FieldWriter, topic: &TopicChain) {
    out.bytes(topic.name.as_bytes());
    out.id(topic.id);
    out.list(&topic.packs, |out, range| {
        out.numbers(&[range.start, range.end].map(u64::cast_signed))
    });
    out.numbers(&[topic.next_pack.cast_signed(), topic.tip.map_or(-1, i64::from)]);
    out.numbers(&[topic.bytes.cast_signed(), topic.written_bytes.cast_signed(), topic.based_ms]);
    out.numbers(&[topic.has_grown.into(), topic.has_transactions.into()]);
    out.list(&topic.partitions, |out, one| {
        out.numbers(&[one.stored_from, one.start, one.end]);
        ClosingBatch::put(one.last, out);
        out.numbers(&[one.leader_epoch.into()]);
        out.list(&one.replicas, |out, id| out.numbers(&[(*id).into()]));
    });
}

fn read_topic(input: &mut FieldReader) -> Readable<TopicChain> {
    let partition = |input: &mut FieldReader| {
        Ok(PartitionChain {
            stored_from: input.number()?,
            start: input.number()?,
            end: input.number()?,
            last: ClosingBatch::read(input)?,
            leader_epoch: input.number()?,
            replicas: input.list(FieldReader::number)?,
        })
    };
    let name = input.text()?;
    // Validate the name, because a restore uses it as the name of a partition directory.
    if name.is_empty() || !name.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c)) {
        return Err(damage(format!("{name:?} is not the name of a topic")));
    }
    Ok(TopicChain {
        name,
        id: input.id()?,
        packs: input.list(|input| Ok(input.number()?..input.number()?))?,
        next_pack: input.number()?,
        tip: input.optional()?,
        bytes: input.number()?,
        written_bytes: input.number()?,
        based_ms: input.number()?,
        has_grown: input.flag()?,
        has_transactions: input.flag()?,
        partitions: input.list(partition)?,
        ..TopicChain::default()
    })
}

const FORMAT: &[u8; 6] = b"OTBP\0\x01";
/// Enough for ten million partitions.
const BODY_BYTES_MAX: usize = 1 << 30;
const DELETED_TOPICS_MAX: usize = 10_000;
