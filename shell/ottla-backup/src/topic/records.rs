//! Produces the records of a restored topic, and reads them back.

use std::collections::VecDeque;

use ottla_archive::groups::OffsetTranslation;
use ottla_client::copying::comparison::PartitionDigest;
use ottla_client::copying::walk::{RecordWalk, offsets};
use ottla_client::{
    Client, Delivery, Isolation, OffsetSpec, Producer, ProducerOptions, ProducerRecord,
    TopicPartition,
};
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
    /// A producer has one codec, so there is one for each codec of the topic.
    producers: Vec<(Compression, Producer<E>)>,
    /// The records whose offsets are not checked yet, each with the offset that it must get.
    sent: VecDeque<(Delivery, i64)>,
}

struct LoadedPartition {
    place: TopicPartition,
    /// The offset up to which an earlier restore has produced.
    end: i64,
    /// The codec of the last batch.
    codec: Option<Compression>,
    digest: PartitionDigest,
}

impl<'a, E: Env> TopicLoader<'a, E> {
    /// `translations` has one entry for each partition.
    pub(super) async fn open(
        client: &'a Client<E>,
        name: &Str,
        translations: Vec<OffsetTranslation>,
    ) -> BackupResult<Self> {
        let places =
            Vec::from_iter((0..).take(translations.len()).map(|at| TopicPartition::new(name, at)));
        let ends = offsets(client, &places, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
        let partitions = places.into_iter().map(|place| LoadedPartition {
            end: ends[&place],
            place,
            codec: None,
            digest: PartitionDigest::default(),
        });
        Ok(TopicLoader {
            client,
            name: name.clone(),
            partitions: partitions.collect(),
            translations,
            producers: Vec::new(),
            sent: VecDeque::new(),
        })
    }

    pub(super) async fn load(
        &mut self,
        reader: &mut OutcomeReader<'_, E>,
        schemas: &mut UsedSchemas,
    ) -> BackupResult {
        while let Some((index, codec, records)) = reader.next().await? {
            // Two producers do not keep the order between their records, so wait for the previous one when the codec changes.
            let is_switch =
                self.partitions[index].codec.replace(codec).is_some_and(|last| last != codec);
            self.confirm(if is_switch { 0 } else { SENT_MAX }).await?;
            let producer = self.producer(codec)?;
            for record in records {
                schemas.note(&record);
                self.send(producer, index, record).await?;
            }
        }
        self.confirm(0).await?;
        let mut counts = self.translations.iter().zip(&self.partitions);
        if counts.all(|(one, partition)| partition.end <= one.count()) {
            Ok(())
        } else {
            Err(self.foreign())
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

    /// The index of the producer with this codec.
    fn producer(&mut self, compression: Compression) -> BackupResult<usize> {
        if let Some(known) = self.producers.iter().position(|(codec, _)| *codec == compression) {
            return Ok(known);
        }
        let options = ProducerOptions {
            compression,
            request_bytes_max: RECORD_BYTES_MAX,
            ..Default::default()
        };
        self.producers.push((compression, Producer::new(self.client.clone(), options)?));
        Ok(self.producers.len() - 1)
    }

    async fn send(&mut self, producer: usize, index: usize, record: Record) -> BackupResult {
        let offset = self.translations[index].next(record.offset);
        let LoadedPartition { place, end, digest, .. } = &mut self.partitions[index];
        digest.add(&record);
        // Check the last record of the earlier restore. If another producer had written to the topic, it would be at another
        // offset.
        if offset + 1 == *end {
            let stored = RecordWalk::new(self.client, place, offset..*end).next().await?;
            if stored != Some(Record { offset, ..record }) {
                return Err(self.foreign());
            }
        } else if offset >= *end {
            let Record { timestamp, key, value, headers, .. } = record;
            let record = ProducerRecord {
                topic: place.topic.clone(),
                partition: Some(place.partition),
                key,
                value,
                headers,
                timestamp: Some(timestamp),
            };
            self.sent.push_back((self.producers[producer].1.send(record).await?, offset));
        }
        Ok(())
    }

    /// Waits until at most `left` records are unconfirmed.
    async fn confirm(&mut self, left: usize) -> BackupResult {
        if left == 0 {
            for (_, producer) in &self.producers {
                producer.flush().await;
            }
        }
        while self.sent.len() > left
            && let Some((delivery, offset)) = self.sent.pop_front()
        {
            // A broker may not remember the offset of a batch that was retried.
            if ![offset, -1].contains(&delivery.await?.offset) {
                return Err(self.foreign());
            }
        }
        Ok(())
    }

    fn foreign(&self) -> BackupError {
        BackupError::Refused(format!(
            "another producer has written to \"{}\"; stop it, delete the topic, and restore it again",
            self.name
        ))
    }
}

/// Below the brokers' usual limit for a request.
const RECORD_BYTES_MAX: usize = 96 << 20;
/// Records whose offsets are not checked yet.
const SENT_MAX: usize = 100_000;
