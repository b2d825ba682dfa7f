//! Restores one topic into a live cluster.
//!
//! The committed records are produced in order, so the n-th of a partition gets the offset n. A restore that was killed
//! goes on at the target's ends. A group whose name has the new topic's id marks the topic as unfinished, so no other
//! topic is ever written to.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ottla_archive::ArchiveDamage;
use ottla_archive::chain::TopicChain;
use ottla_archive::committed::TransactionOutcomes;
use ottla_archive::groups::{GroupPositions, OffsetTranslation};
use ottla_archive::layout::topic_settings;
use ottla_archive::names::{self, OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTIONS_TOPIC};
use ottla_archive::point::{BackupPoint, PointHead};
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::{
    Admin, Client, Delivery, Isolation, NewTopic, OffsetSpec, Producer, ProducerOptions,
    ProducerRecord, TopicPartition,
};
use ottla_env::Env;
use ottla_protocol::records::{Compression, Record, batches, records};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::reader::ChainReader;
use crate::source::{self, SourcePlace};
use crate::vault::{BackupVault, PointChoice};

#[derive(Debug, Clone)]
pub struct RestoreTopic {
    /// The name in the backup.
    pub topic: Str,
    /// The name in the cluster.
    pub name: Str,
    pub choice: PointChoice,
    pub with_groups: bool,
}

#[derive(Debug, Clone)]
pub struct RestoredTopic {
    pub head: PointHead,
    pub records: i64,
    pub groups: usize,
    /// The topic's own `retention.ms` in the point. The restored one has -1, so that old records stay.
    pub retention_ms: Option<Str>,
}

/// Reads the committed records of a chain, a batch at a time.
struct OutcomeReader<'a, E: Env> {
    reader: ChainReader<'a, E>,
    vault: &'a BackupVault<E>,
    chain: &'a TopicChain,
    outcomes: Vec<TransactionOutcomes>,
    chunks: VecDeque<(usize, ottla_protocol::records::Batches)>,
}

/// # Errors
/// If the cluster has the topic, unless an earlier call has left it unfinished.
pub async fn restore_topic<E: Env>(
    vault: &BackupVault<E>,
    client: &Client<E>,
    wanted: &RestoreTopic,
    progress: &BackupProgress,
) -> BackupResult<RestoredTopic> {
    if [OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTIONS_TOPIC].contains(&&*wanted.name) {
        return Err(BackupError::Refused(format!(
            "only a restore of the whole cluster brings {} back",
            wanted.name
        )));
    }
    let admin = Admin::new(client.clone());
    let (point, mark) = begin(vault, &admin, wanted).await?;
    let chain = point.topic(&wanted.topic).expect("the point was chosen for this topic");
    let [offsets, shares] = match wanted.with_groups {
        true => read_groups(vault, &point, chain, progress).await?,
        false => Default::default(),
    };
    let mut positions = vec![Vec::new(); chain.partitions.len()];
    for ((_, partition), offset) in offsets.0.iter().chain(&shares.0) {
        positions.get_mut(*partition as usize).into_iter().for_each(|all| all.push(*offset));
    }
    let mut translations = Vec::from_iter(positions.into_iter().map(OffsetTranslation::of));
    let reader = OutcomeReader::open(vault, chain, progress).await?;
    produce(client, &wanted.name, reader, &mut translations).await?;
    let groups = set_groups(&admin, &wanted.name, (&offsets, false), &translations).await?
        + set_groups(&admin, &wanted.name, (&shares, true), &translations).await?;
    let own: BTreeMap<Str, Str> = topic_settings(&point, &wanted.topic).into_iter().collect();
    let loading = LOADING.iter().map(|(key, _)| Str::from(*key)).filter(|key| *key != *RETENTION);
    let resets = loading.filter(|key| !own.contains_key(key)).map(ConfigChange::Delete);
    let sets = own.iter().filter(|(key, _)| **key != *RETENTION);
    let changes = Vec::from_iter(
        resets.chain(sets.map(|(key, value)| ConfigChange::Set(key.clone(), value.clone()))),
    );
    admin.alter_configs(&Resource::Topic(wanted.name.clone()), &changes, false).await?;
    admin.delete_group(&mark).await?;
    let records = translations.iter().map(OffsetTranslation::count).sum();
    Ok(RestoredTopic {
        head: point.head.clone(),
        records,
        groups,
        retention_ms: own.get(RETENTION).cloned(),
    })
}

/// Creates the topic and its mark, or finds both. Returns the point and the mark.
async fn begin<E: Env>(
    vault: &BackupVault<E>,
    admin: &Admin<E>,
    wanted: &RestoreTopic,
) -> BackupResult<(BackupPoint, Str)> {
    let RestoreTopic { topic, name, choice, .. } = wanted;
    let prefix = |id: Uuid| format!("ottla-restore-{id}-");
    let mark = |id: Uuid, point: &BackupPoint| {
        let source = point.topic(topic).map_or(Uuid::ZERO, |chain| chain.id);
        Str::from(format!("{}{}.{source}", prefix(id), point.head.number))
    };
    let exists = || {
        BackupError::Refused(format!(
            "the cluster has a topic \"{name}\"; restore under another name with --as, or delete it first"
        ))
    };
    match admin.describe_topic(name).await {
        Ok(found) => {
            let groups = admin.list_groups().await?.into_iter().map(|one| one.group);
            let mut begun = groups.filter_map(|group| {
                Some((
                    group.strip_prefix(&prefix(found.id))?.split('.').next()?.parse().ok()?,
                    group,
                ))
            });
            let (number, group) = begun.next().ok_or_else(exists)?;
            let choice =
                if *choice == PointChoice::Newest { PointChoice::Number(number) } else { *choice };
            let point = vault.choose(choice, Some(topic)).await?;
            // The last requests of a killed restore may still be on their way.
            vault.env.sleep(SETTLE).await;
            return if mark(found.id, &point) == group {
                Ok((point, group))
            } else {
                Err(exists())
            };
        }
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
        Err(error) => return Err(error.into()),
    }
    let point = vault.choose(*choice, Some(topic)).await?;
    let partitions = point.topic(topic).map_or(&[][..], |chain| &chain.partitions);
    let replicas = partitions.first().map_or(1, |one| one.replicas.len());
    let new = NewTopic {
        replication_factor: Some(replicas.min(admin.describe_cluster().await?.brokers.len()) as i16),
        configs: LOADING.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        ..NewTopic::new(name).partitions(partitions.len() as i32)
    };
    let group = mark(admin.create_topic(&new, false).await?, &point);
    admin.set_group_offsets(&group, &BTreeMap::from([(TopicPartition::new(name, 0), 0)])).await?;
    Ok((point, group))
}

/// The positions of consumer groups, and of share groups.
async fn read_groups<E: Env>(
    vault: &BackupVault<E>,
    point: &BackupPoint,
    of: &TopicChain,
    progress: &BackupProgress,
) -> BackupResult<[GroupPositions; 2]> {
    let mut found = [GroupPositions::default(), GroupPositions::default()];
    for (positions, name) in found.iter_mut().zip([OFFSETS_TOPIC, SHARE_TOPIC]) {
        let Some(chain) = point.topic(name) else { continue };
        let mut reader = OutcomeReader::open(vault, chain, progress).await?;
        while let Some((_, _, records)) = reader.next().await? {
            for record in records {
                let applied = match name {
                    OFFSETS_TOPIC => positions.apply_offset(&of.name, record),
                    _ => positions.apply_share(of.id, record),
                };
                applied.map_err(|why| reader.damaged(why))?;
            }
        }
        positions.0.retain(|(group, _), _| !group.starts_with("ottla-restore-"));
    }
    Ok(found)
}

async fn produce<E: Env>(
    client: &Client<E>,
    name: &Str,
    mut reader: OutcomeReader<'_, E>,
    translations: &mut [OffsetTranslation],
) -> BackupResult {
    let wanted = Vec::from_iter(
        (0..)
            .take(translations.len())
            .map(|at| (TopicPartition::new(name, at), OffsetSpec::Latest)),
    );
    let found =
        Admin::new(client.clone()).list_offsets(&wanted, Isolation::ReadUncommitted).await?;
    let ends = Vec::from_iter(wanted.iter().map(|(partition, _)| found[partition].offset));
    let foreign = || {
        BackupError::Refused(format!(
            "another producer has written to \"{name}\"; stop it, delete the topic, and restore it again"
        ))
    };
    let (mut producer, mut sent) = (None, VecDeque::<(Delivery, i64)>::new());
    loop {
        let next = reader.next().await?;
        let due = if next.is_none() { sent.len() } else { sent.len().saturating_sub(SENT_MAX) };
        for (delivery, offset) in sent.drain(..due) {
            // A broker may not remember the offset of a batch that was retried.
            if ![offset, -1].contains(&delivery.await?.offset) {
                return Err(foreign());
            }
        }
        let Some((index, compression, records)) = next else { break };
        let producer = match &mut producer {
            Some(producer) => producer,
            None => {
                let options = ProducerOptions {
                    compression,
                    request_bytes_max: RECORD_BYTES_MAX,
                    ..Default::default()
                };
                producer.insert(Producer::new(client.clone(), options)?)
            }
        };
        for record in records {
            let offset = translations[index].next(record.offset);
            if offset + 1 == ends[index]
                && !is_stored(client, (name, index, offset), &record).await?
            {
                return Err(foreign());
            }
            if offset >= ends[index] {
                let Record { timestamp, key, value, headers, .. } = record;
                let (topic, partition) = (name.clone(), Some(index as i32));
                let record = ProducerRecord {
                    topic,
                    partition,
                    key,
                    value,
                    headers,
                    timestamp: Some(timestamp),
                };
                sent.push_back((producer.send(record).await?, offset));
            }
        }
    }
    let is_within = translations.iter().zip(ends).all(|(one, end)| end <= one.count());
    if is_within { Ok(()) } else { Err(foreign()) }
}

/// Whether the cluster has this record at an offset. Any record of another producer before it would have moved it.
async fn is_stored<E: Env>(
    client: &Client<E>,
    (name, index, offset): (&Str, usize, i64),
    own: &Record,
) -> BackupResult<bool> {
    let place = SourcePlace::all_of(&Admin::new(client.clone()).describe_topic(name).await?)?
        .swap_remove(index);
    let Some((_, answer)) = source::fetch(client, vec![(place, offset)], 1).await?.pop() else {
        return Ok(false);
    };
    let Some(Ok((header, batch))) = batches(&answer?.records.unwrap_or_default()).next() else {
        return Ok(false);
    };
    let mut stored = records(&header, &batch, RECORD_BYTES_MAX).into_iter().flatten().flatten();
    Ok(stored.any(|one| one == Record { offset, ..own.clone() }))
}

/// Returns the number of groups.
async fn set_groups<E: Env>(
    admin: &Admin<E>,
    name: &Str,
    (positions, are_share_groups): (&GroupPositions, bool),
    translations: &[OffsetTranslation],
) -> BackupResult<usize> {
    let mut groups = BTreeMap::<&Str, BTreeMap<TopicPartition, i64>>::new();
    for ((group, partition), offset) in &positions.0 {
        let translated = translations.get(*partition as usize).map(|one| one.translated(*offset));
        groups
            .entry(group)
            .or_default()
            .extend(translated.map(|at| (TopicPartition::new(name, *partition), at)));
    }
    for (group, offsets) in &groups {
        let outcome = match are_share_groups {
            true => admin.set_share_group_offsets(group, offsets).await,
            false => admin.set_group_offsets(group, offsets).await,
        };
        outcome.map_err(|error| match error.code() {
            Some(ErrorCode::NonEmptyGroup) => BackupError::Refused(format!(
                "the records are restored, but group \"{group}\" has members; stop them and repeat the command, or \
                 repeat it with --no-groups"
            )),
            _ => error.into(),
        })?;
    }
    Ok(groups.len())
}

impl<'a, E: Env> OutcomeReader<'a, E> {
    /// Reads a chain with transactions twice: the outcome of a record lies behind it.
    async fn open(
        vault: &'a BackupVault<E>,
        chain: &'a TopicChain,
        progress: &'a BackupProgress,
    ) -> BackupResult<Self> {
        progress.begin(chain.bytes * (1 + u64::from(chain.has_transactions)));
        let outcomes = vec![TransactionOutcomes::default(); chain.partitions.len()];
        let reader = ChainReader::new(vault, chain, progress, 0);
        let mut own = OutcomeReader { reader, vault, chain, outcomes, chunks: VecDeque::new() };
        let mut first = ChainReader::new(vault, chain, progress, 0);
        while chain.has_transactions
            && let Some(chunks) = first.next().await?
        {
            for (index, chunk) in chunks {
                own.outcomes[index].learn(&chunk).map_err(|why| own.damaged(why))?;
            }
        }
        Ok(own)
    }

    /// The partition, the codec and the records of the next batch that has any.
    async fn next(&mut self) -> BackupResult<Option<(usize, Compression, Vec<Record>)>> {
        loop {
            let Some((index, batches)) = self.chunks.front_mut() else {
                let Some(chunks) = self.reader.next().await? else { return Ok(None) };
                self.chunks.extend(chunks.iter().map(|(index, chunk)| (*index, batches(chunk))));
                continue;
            };
            let (index, Some(batch)) = (*index, batches.next()) else {
                self.chunks.pop_front();
                continue;
            };
            let read = batch.and_then(|(header, batch)| {
                let records = self.outcomes[index]
                    .records((&header, &batch), self.chain.partitions[index].start)?;
                Ok((index, header.compression()?, records))
            });
            match read.map_err(|why| self.damaged(why))? {
                (_, _, records) if records.is_empty() => {}
                read => return Ok(Some(read)),
            }
        }
    }

    fn damaged(&self, why: impl Into<ArchiveDamage>) -> BackupError {
        self.vault.damaged(&names::packs_of(self.chain.id), &why.into())
    }
}

const RETENTION: &str = "retention.ms";
/// The topic's settings while it is filled. With them it takes every record as it is, and keeps it.
const LOADING: [(&str, &str); 7] = [
    ("cleanup.policy", "delete"),
    (RETENTION, "-1"),
    ("retention.bytes", "-1"),
    ("max.message.bytes", "2147483647"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];
/// Below the brokers' usual limit for a request.
const RECORD_BYTES_MAX: usize = 96 << 20;
/// Records whose offsets are not checked yet.
const SENT_MAX: usize = 100_000;
const SETTLE: Duration = Duration::from_secs(1);
