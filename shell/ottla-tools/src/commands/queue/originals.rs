//! Reads the original records of dead letters. A dead letter names the topic, partition and offset of the record that failed, and
//! need not contain a copy of it.

use std::time::Duration;

use bytes::Bytes;
use ottla_client::{
    Admin, Client, ConsumedRecord, Consumer, ConsumerOptions, Error, Isolation, OffsetSpec,
    TopicPartition,
};
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchHeader, RecordIter};

use super::super::CommandResult;

pub(super) struct OriginalRecords {
    client: Client<OsEnv>,
    consumer: Consumer<OsEnv>,
    /// The records of the last poll, in order. They are cached because consecutive dead letters often point to adjacent records.
    recent: Vec<ConsumedRecord>,
    /// The batch headers from the last fetch of the dead-letter topic.
    dead_letter_batches: Vec<(TopicPartition, BatchHeader)>,
}

impl OriginalRecords {
    pub(super) fn new(client: &Client<OsEnv>) -> OriginalRecords {
        let options = ConsumerOptions {
            reset: None,
            auto_commit: None,
            fetch_max_wait: Duration::ZERO,
            partition_max_bytes: 128 << 10,
            ..ConsumerOptions::default()
        };
        let consumer = Consumer::new(client.clone(), options);
        OriginalRecords {
            client: client.clone(),
            consumer,
            recent: Vec::new(),
            dead_letter_batches: Vec::new(),
        }
    }

    /// `None` if the record was deleted or compacted away.
    pub(super) async fn read(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
    ) -> CommandResult<Option<ConsumedRecord>> {
        if let Some(record) = self.find_cached(partition, offset) {
            return Ok(Some(record));
        }
        match self.poll_from(partition, offset).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
            Err(error)
                if error.code() == Some(ErrorCode::OffsetOutOfRange)
                    && self.is_outside(partition, offset).await? =>
            {
                Ok(None)
            }
            polled => Ok(polled.map(|()| self.find_cached(partition, offset))?),
        }
    }

    /// Whether this dead letter was mirrored from another cluster, so that the offset in it refers to that cluster. It is
    /// recognized by its batch: a mirror writes in transactions, and a broker never does.
    pub(super) async fn is_mirrored(
        &mut self,
        dead_letter: &ConsumedRecord,
    ) -> Result<bool, Error> {
        let partition = TopicPartition::new(&dead_letter.topic, dead_letter.partition);
        let has_it = |(of, header): &&(TopicPartition, BatchHeader)| {
            *of == partition
                && (header.base_offset..header.next_offset()).contains(&dead_letter.offset)
        };
        if let Some((_, header)) = self.dead_letter_batches.iter().find(has_it) {
            return Ok(header.is_transactional());
        }
        self.consumer.assign([partition.clone()]);
        self.consumer.seek(&partition, dead_letter.offset)?;
        let after = self.client.options().api_timeout;
        self.dead_letter_batches.clear();
        if self.consumer.wait_for_batches(self.client.env().now() + after).await? {
            self.consumer.take_fetched(&mut |header, _| {
                self.dead_letter_batches.push((partition.clone(), *header));
                Ok(Some(RecordIter::new(
                    &BatchHeader { records_count: 0, ..*header },
                    Bytes::new(),
                )))
            })?;
        }
        let found = self
            .dead_letter_batches
            .iter()
            .find(has_it)
            .map(|(_, header)| header.is_transactional());
        let doing = || format!("reading offset {} of {partition}", dead_letter.offset);
        found.ok_or_else(|| Error::Timeout { doing: doing(), after })
    }

    fn find_cached(&self, partition: &TopicPartition, offset: i64) -> Option<ConsumedRecord> {
        let record =
            &self.recent[self.recent.binary_search_by_key(&offset, |one| one.offset).ok()?];
        (record.topic == partition.topic && record.partition == partition.partition)
            .then(|| record.clone())
    }

    /// Whether the offset is outside the partition's log. A fetch cannot prove that, because a new leader's high watermark may lag.
    /// ListOffsets waits until the high watermark has caught up.
    async fn is_outside(&self, partition: &TopicPartition, offset: i64) -> Result<bool, Error> {
        let admin = Admin::new(self.client.clone());
        let find = async |spec| {
            let wanted = [(partition.clone(), spec)];
            Ok::<_, Error>(
                admin.list_offsets(&wanted, Isolation::ReadUncommitted).await?[partition].offset,
            )
        };
        Ok(offset < find(OffsetSpec::Earliest).await? || find(OffsetSpec::Latest).await? <= offset)
    }

    async fn poll_from(&mut self, partition: &TopicPartition, offset: i64) -> Result<(), Error> {
        const POLL: Duration = Duration::from_millis(100);
        let cluster = self.client.topics(std::slice::from_ref(&partition.topic), false).await?;
        if cluster
            .topic(&partition.topic)
            .and_then(|topic| topic.partition(partition.partition))
            .is_none()
        {
            return Ok(());
        }
        self.consumer.assign([partition.clone()]);
        self.consumer.seek(partition, offset)?;
        let env = self.client.env();
        let after = self.client.options().api_timeout;
        let deadline = env.now() + after;
        while env.now() <= deadline {
            self.recent = self.consumer.poll(POLL).await?;
            let is_past = self.consumer.position(partition).is_some_and(|at| at > offset);
            let is_at_end = self.consumer.end_offset(partition).is_some_and(|end| end <= offset);
            if is_past || is_at_end && self.is_outside(partition, offset).await? {
                return Ok(());
            }
        }
        Err(Error::Timeout { doing: format!("reading offset {offset} of {partition}"), after })
    }
}
