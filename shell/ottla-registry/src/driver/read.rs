//! Reads `_schemas` up to its end. Requests that arrive during one read (a "round") share the next one.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::Error;
use ottla_env::compile_once;
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchError, Record, batches, records, verify_crc};
use ottla_schema::registry::{Registry, RegistryError};

use super::{Replayed, SchemaRegistry};
use crate::aside::aside;

/// The reader's state, which is kept from one round to the next.
#[derive(Default)]
pub(super) struct SchemaReader {
    /// A new state machine that is replaying the topic from its start. The old one serves queries meanwhile.
    loading: Option<Replayed>,
    /// The number of the last round that has ended, and its failure.
    last_round: (u64, Option<RegistryError>),
}

/// The records of one fetch.
pub(super) struct FetchedSchemas {
    pub(super) records: Vec<Record>,
    next_offset: i64,
    /// The number of offsets that the fetched batches cover, including those of transaction markers.
    present: i64,
}

/// A round retries for this long.
const ROUND_TIME_LIMIT: Duration = Duration::from_secs(5);
/// The age up to which known schemas are served without checking the topic for changes.
const TRUSTED_FOR: Duration = Duration::from_secs(1);
/// The time for which known schemas are served unchecked after a check has failed. A topic without a leader must not slow down
/// every request.
const TRUSTED_AFTER_FAILURE: Duration = Duration::from_secs(15);
/// Time limit for an optional check for changes. After it, the cached state is used.
const REFRESH_MAX: Duration = Duration::from_secs(1);
const UNPACKED_BYTES_MAX: usize = 64 << 20;
/// The maximum number of skipped records that are logged for one fetch.
const WARNINGS_MAX: usize = 5;

impl SchemaRegistry {
    /// Reads every record that was committed before the call.
    ///
    /// # Errors
    /// If the topic cannot be read for some seconds.
    pub async fn catch_up(&self) -> Result<(), RegistryError> {
        compile_once(async move {
            let begun = self.rounds.load(Ordering::SeqCst);
            let mut reader = self.reader.lock().await;
            if reader.last_round.0 <= begun {
                let round = self.rounds.fetch_add(1, Ordering::SeqCst) + 1;
                let failure = self.round(&mut reader).await.err();
                match &failure {
                    Some(error) if reader.last_round.1.is_none() => tracing::warn!("{error}"),
                    _ => {}
                }
                self.trust_for(if failure.is_some() { TRUSTED_AFTER_FAILURE } else { TRUSTED_FOR });
                reader.last_round = (round, failure);
            }
            reader.last_round.1.clone().map_or(Ok(()), Err)
        })
        .await
    }

    /// Reads the topic's new records, but gives up if that takes long. It does nothing before the topic has been read for the first
    /// time.
    pub async fn refresh(&self) {
        if self.state().is_none() {
            return;
        }
        tokio::select! {
            biased;
            _logged = self.catch_up() => {}
            () = self.topic.sleep(REFRESH_MAX) => self.trust_for(TRUSTED_AFTER_FAILURE),
        }
    }

    /// Changes the state. This copies the state if a reader still holds a snapshot of it.
    fn change_state<T>(&self, change: impl FnOnce(&mut Option<Replayed>) -> T) -> T {
        aside(|| change(&mut self.replayed.write()))
    }

    fn trust_for(&self, time: Duration) {
        *self.trusted_until.lock() = self.topic.now() + time;
    }

    async fn round(&self, reader: &mut SchemaReader) -> Result<(), RegistryError> {
        let deadline = self.topic.now() + ROUND_TIME_LIMIT;
        while let Err(error) = self.read_to_end(reader).await {
            self.pause_after(&error, deadline).await?;
        }
        Ok(())
    }

    async fn read_to_end(&self, reader: &mut SchemaReader) -> Result<(), Error> {
        let Some((id, end)) = self.topic.end().await? else {
            reader.loading = None;
            if self.state().is_none_or(|known| known.topic_id.is_some()) {
                let _old = self.change_state(|state| state.replace(self.empty(None, 0)));
            }
            return Ok(());
        };
        // The topic may have been created anew, or have lost records in an unclean election.
        let continues = |known: &Replayed| known.topic_id == Some(id) && known.next_offset <= end;
        reader.loading.take_if(|loading| !continues(loading));
        if reader.loading.is_none() {
            let known = self.state().filter(continues).map(|known| known.next_offset);
            if let Some(from) = known
                && self.follow(from, end).await?
            {
                return Ok(());
            }
            reader.loading = Some(self.empty(Some(id), self.topic.start().await?));
        }
        while let Some(loading) = reader.loading.as_mut().filter(|one| one.next_offset < end) {
            let fetched = self.fetch(loading.next_offset).await?;
            match fetched {
                Some(fetched) => loading.replay(&fetched),
                // Compaction has removed the last records.
                None if self.topic.end().await? == Some((id, end)) => loading.next_offset = end,
                None => return Err(self.behind()),
            }
        }
        let _old = self.change_state(|state| std::mem::replace(state, reader.loading.take()));
        Ok(())
    }

    /// Replays the new records. Returns false if compaction has removed some of them: a tombstone may have been among those, so the
    /// topic must be read again from its start.
    async fn follow(&self, mut from: i64, end: i64) -> Result<bool, Error> {
        while from < end {
            let fetched = match self.fetch(from).await {
                Err(error) if error.code() == Some(ottla_protocol::ErrorCode::OffsetOutOfRange) => {
                    None
                }
                fetched => fetched?,
            };
            let Some(fetched) = fetched.filter(|one| one.present == one.next_offset - from) else {
                return Ok(false);
            };
            self.change_state(|state| state.iter_mut().for_each(|known| known.replay(&fetched)));
            from = fetched.next_offset;
        }
        Ok(true)
    }

    /// Fetches and decodes records. Returns `None` if there is no committed batch at or after the offset.
    pub(super) async fn fetch(&self, from: i64) -> Result<Option<FetchedSchemas>, Error> {
        let fetched = decode(&self.topic.fetch(from).await?, from).map_err(|error| {
            let topic = &self.options.topic;
            Error::Invalid(format!("topic {topic} is damaged behind offset {from}: {error}"))
        })?;
        Ok(Some(fetched).filter(|fetched| fetched.next_offset > from))
    }

    /// A retriable error for a leader that does not yet serve records which are known to exist.
    pub(super) fn behind(&self) -> Error {
        let code = ottla_protocol::ErrorCode::OffsetNotAvailable.code();
        Error::answer(code, format!("read topic {}", self.options.topic), None)
    }

    fn empty(&self, topic_id: Option<Uuid>, next_offset: i64) -> Replayed {
        let registry =
            Registry::new(self.options.default_level).with_cache(self.budget.cache_bytes);
        Replayed { registry, topic_id, next_offset }
    }
}

impl Replayed {
    fn replay(&mut self, fetched: &FetchedSchemas) {
        let mut skipped = 0;
        for Record { offset, key, value, timestamp, .. } in &fetched.records {
            let key = key.as_deref().unwrap_or_default();
            if let Err(reason) = self.registry.replay_at(key, value.as_deref(), Some(*timestamp)) {
                skipped += 1;
                if skipped <= WARNINGS_MAX {
                    tracing::warn!(
                        offset,
                        reason,
                        "the schema registry skips a record of its topic"
                    );
                }
            }
        }
        self.next_offset = fetched.next_offset;
    }
}

fn decode(bytes: &Bytes, from: i64) -> Result<FetchedSchemas, BatchError> {
    let mut fetched = FetchedSchemas { records: Vec::new(), next_offset: from, present: 0 };
    for batch in batches(bytes) {
        let (header, batch) = match batch {
            // Brokers cut a fetch response at its size limit, so the last batch may be incomplete.
            Err(BatchError::Truncated { .. }) if fetched.next_offset > from => break,
            batch => batch?,
        };
        verify_crc(&batch)?;
        for record in records(&header, &batch, UNPACKED_BYTES_MAX)? {
            let record = record?;
            if record.offset >= from {
                fetched.present += 1;
                fetched.records.extend((!header.is_control()).then_some(record));
            }
        }
        fetched.next_offset = fetched.next_offset.max(header.next_offset());
    }
    Ok(fetched)
}
