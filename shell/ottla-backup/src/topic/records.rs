//! Produces the records of a restored topic, and reads them back.

use std::time::Duration;

use ottla_archive::groups::OffsetTranslation;
use ottla_client::copying::append::{AppendFailure, OffsetAppender, record_bytes};
use ottla_client::copying::comparison::PartitionDigest;
use ottla_client::copying::walk::{RecordWalk, offsets};
use ottla_client::{Client, Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::records::{Compression, Record};

use super::RestoredTopic;
use super::schemas::UsedSchemas;
use crate::committed_reader::OutcomeReader;
use crate::error::{BackupError, BackupResult};

pub(super) struct TopicLoader<'a, E: Env> {
    client: &'a Client<E>,
    name: Str,
    partitions: Vec<LoadedPartition>,
    pub(super) translations: Vec<OffsetTranslation>,
    appender: OffsetAppender<E>,
}

struct LoadedPartition {
    place: TopicPartition,
    /// The end offset when it was last read. An earlier restore or an earlier attempt has produced the records below it.
    end: i64,
    /// The next records, with the offsets that they must get.
    waiting: Vec<(Compression, Record)>,
    digest: PartitionDigest,
}

impl<'a, E: Env> TopicLoader<'a, E> {
    /// `translations` has one entry for each partition. All restores into one topic must have the same `producer_id`.
    pub(super) async fn open(
        client: &'a Client<E>,
        name: &Str,
        producer_id: i64,
        translations: Vec<OffsetTranslation>,
    ) -> BackupResult<Self> {
        let partitions = (0..).take(translations.len()).map(|at| LoadedPartition {
            place: TopicPartition::new(name, at),
            end: 0,
            waiting: Vec::new(),
            digest: PartitionDigest::default(),
        });
        let mut loader = TopicLoader {
            client,
            name: name.clone(),
            partitions: partitions.collect(),
            translations,
            appender: OffsetAppender::new(client.clone(), producer_id),
        };
        loader.read_ends().await?;
        Ok(loader)
    }

    pub(super) async fn load(
        &mut self,
        reader: &mut OutcomeReader<'_, E>,
        schemas: &mut UsedSchemas,
    ) -> BackupResult {
        let mut waiting_bytes = 0;
        while let Some((index, codec, records)) = reader.next().await? {
            for record in records {
                schemas.note(&record);
                waiting_bytes += record_bytes(&record);
                let offset = self.translations[index].next(record.offset);
                self.partitions[index].digest.add(&record);
                self.partitions[index].waiting.push((codec, Record { offset, ..record }));
                if waiting_bytes >= WAITING_BYTES_MAX {
                    self.flush().await?;
                    waiting_bytes = 0;
                }
            }
        }
        self.flush().await?;
        let mut counts = self.translations.iter().zip(&self.partitions);
        if counts.all(|(one, partition)| partition.end <= one.count()) {
            Ok(())
        } else {
            Err(foreign(&self.name))
        }
    }

    /// Reads the topic, and compares it with the records of the restore point.
    pub(super) async fn compare(&self, restored: &mut RestoredTopic) -> BackupResult {
        let places = Vec::from_iter(self.partitions.iter().map(|one| one.place.clone()));
        let ends =
            offsets(self.client, &places, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
        for LoadedPartition { place, digest, .. } in &self.partitions {
            restored.faults.extend(digest.difference(self.client, place, 0..ends[place]).await?);
            restored.records += digest.records.cast_signed();
        }
        Ok(())
    }

    /// Returns once the topic has all waiting records. Only attempts without progress count against the time limit.
    async fn flush(&mut self) -> BackupResult {
        let env = self.client.env();
        let mut failing_since = None;
        loop {
            for partition in &mut self.partitions {
                partition.skip_stored(self.client).await?;
            }
            let waiting =
                Vec::from_iter(self.partitions.iter().map(|one| (&one.place, &one.waiting[..])));
            let error = match self.appender.append(&waiting).await {
                Ok(()) => break,
                Err(AppendFailure::Misplaced) => return Err(foreign(&self.name)),
                Err(AppendFailure::Rejected(error)) => return Err(error.into()),
                Err(AppendFailure::Unsettled(error)) => error,
            };
            env.sleep(RETRY_PAUSE).await;
            match self.read_ends().await {
                Ok(true) => failing_since = None,
                Err(error) if !error.is_retriable() => return Err(error.into()),
                Ok(false) | Err(_) => {}
            }
            if env.now().since(*failing_since.get_or_insert(env.now())) > STANDSTILL_MAX {
                return Err(error.into());
            }
        }
        self.partitions.iter_mut().for_each(|one| one.waiting = Vec::new());
        Ok(())
    }

    /// Returns whether an end offset has risen.
    async fn read_ends(&mut self) -> ottla_client::Result<bool> {
        let places = Vec::from_iter(self.partitions.iter().map(|one| one.place.clone()));
        let ends =
            offsets(self.client, &places, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
        let mut has_risen = false;
        for partition in &mut self.partitions {
            has_risen |= ends[&partition.place] > partition.end;
            partition.end = ends[&partition.place];
        }
        Ok(has_risen)
    }
}

impl LoadedPartition {
    /// Drops the waiting records that the topic has, and checks the last of all such records. If another producer had written to
    /// the topic, that record would be at another offset.
    async fn skip_stored<E: Env>(&mut self, client: &Client<E>) -> BackupResult {
        let count = self.waiting.partition_point(|(_, record)| record.offset < self.end);
        let last = self.waiting.drain(..count).next_back();
        if let Some((_, record)) = last.filter(|(_, record)| record.offset + 1 == self.end) {
            let stored =
                RecordWalk::new(client, &self.place, record.offset..self.end).next().await?;
            if stored != Some(record) {
                return Err(foreign(&self.place.topic));
            }
        }
        Ok(())
    }
}

fn foreign(topic: &str) -> BackupError {
    BackupError::Refused(format!(
        "another producer has written to \"{topic}\"; stop it, delete the topic, and restore it again"
    ))
}

const WAITING_BYTES_MAX: usize = 8 << 20;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// A producer's usual `delivery.timeout.ms`.
const STANDSTILL_MAX: Duration = Duration::from_secs(120);
