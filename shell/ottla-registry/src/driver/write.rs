//! Applies changes to the registry with optimistic concurrency. A writer decides which records to append from the state at the end
//! of `_schemas`, and decides again if another node has appended first.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::Error;
use ottla_env::MonoTime;
use ottla_protocol::ErrorCode;
use ottla_schema::registry::{
    Registry, RegistryChange, RegistryCode, RegistryError, RegistryRecord,
};

use super::SchemaRegistry;
use crate::fence;
use crate::topic::Asking;

/// A change retries for this long. Clients of the registry wait for 30 s or more.
const WRITE_TIME_LIMIT: Duration = Duration::from_secs(20);
/// If computing a change takes longer than this, the writer lets other writers go ahead while it computes the change again.
const SLOW_DECISION: Duration = Duration::from_millis(250);

/// Says whose batch is at the offset for which this writer's batch was made.
enum OffsetHolder {
    Ours,
    Another,
    /// This writer's batch is in the log, but after records that the writer had not seen.
    Intruder,
}

impl SchemaRegistry {
    /// Carries out a change. Returns its reply, and whether it wrote anything. `decide` may be called several times.
    ///
    /// # Errors
    /// The refusal of `decide`, or the reason why the topic cannot be written. In that case the change may still happen.
    pub async fn write<T>(
        &self,
        decide: impl Fn(&Registry) -> Result<RegistryChange<T>, RegistryError>,
    ) -> Result<(T, bool), RegistryError> {
        let deadline = self.topic.now() + WRITE_TIME_LIMIT;
        let mut turn = None;
        let mut is_checked = false;
        let mut is_slow = false;
        loop {
            self.catch_up().await?;
            let known = self.state().ok_or_else(|| super::unavailable(&Error::Closed))?;
            let end = known.topic_id.map(|_| known.next_offset);
            let deciding = || {
                let began = self.topic.now();
                let change = self.budget.run(known.registry, &decide)?;
                Some((change, self.topic.now().since(began)))
            };
            let (change, took) = self.questions.run(deciding).flatten().ok_or_else(super::busy)?;
            is_slow |= took > SLOW_DECISION;
            let RegistryChange { records, reply } = change?;
            if records.is_empty() {
                return Ok((reply, false));
            }
            if self.topic.now() >= deadline {
                return Err(RegistryCode::Store
                    .because("The schema registry is too busy with other changes. Try again."));
            }
            if turn.is_none() {
                turn = self.writer.try_lock().ok();
            }
            let has_waited = turn.is_none();
            if has_waited {
                turn = Some(self.writer.lock().await);
            }
            // If this writer had to wait for another one, the state on which it decided may have changed since.
            let is_outdated =
                has_waited && self.state().is_none_or(|now| Some(now.next_offset) != end);
            if !is_outdated && self.commit(end, &records, &mut is_checked, deadline).await? {
                return Ok((reply, true));
            }
            if is_slow {
                turn = None;
            }
        }
    }

    /// The hosts of other vendors' registries that use the topic. While there are any, this registry only reads.
    ///
    /// # Errors
    /// If their group cannot be described.
    pub async fn other_registries(&self) -> Result<Vec<String>, RegistryError> {
        let deadline = self.topic.now() + WRITE_TIME_LIMIT;
        let hosts = self.insist(deadline, || self.topic.other_registries()).await?;
        let group = self.options.group.as_str();
        let are_there = !hosts.is_empty();
        match (self.has_seen_others.swap(are_there, Ordering::Relaxed), are_there) {
            (false, true) => {
                tracing::warn!(
                    group,
                    ?hosts,
                    "another schema registry runs, so this one only reads"
                );
            }
            (true, false) => {
                tracing::info!(group, "the other schema registry has stopped, so this one writes");
            }
            _ => {}
        }
        Ok(hosts)
    }

    /// Appends records at the offset `end`, which is `None` if the topic does not exist. Returns false if the change must be
    /// decided again.
    async fn commit(
        &self,
        end: Option<i64>,
        records: &[RegistryRecord],
        is_checked: &mut bool,
        deadline: MonoTime,
    ) -> Result<bool, RegistryError> {
        let Some(offset) = end else {
            self.insist(deadline, || self.topic.create()).await?;
            // Other brokers may learn of the topic a moment later.
            self.topic.sleep(super::RETRY_PAUSE).await;
            return Ok(false);
        };
        if !std::mem::replace(is_checked, true) {
            self.check_writable(deadline).await?;
        }
        let topic = &self.options.topic;
        let batch = fence::batch_for(offset, records, self.topic.wall_ms());
        let holder = loop {
            match self.append(offset, &batch, records).await {
                Ok(holder) => break holder,
                Err(error) if error.code() == Some(ErrorCode::MessageTooLarge) => {
                    return Err(RegistryCode::TooLarge.because(format!(
                        "The change needs {} bytes. Raise max.message.bytes of topic {topic}.",
                        batch.len()
                    )));
                }
                Err(error) => self.pause_after(&error, deadline).await?,
            }
            // Refresh the metadata to find the new leader. If that fails, the next attempt reports the error.
            let _repeated = self.topic.end().await;
        };
        match holder {
            OffsetHolder::Another => Ok(false),
            OffsetHolder::Ours => {
                // The change is committed. If reading it back fails here, the next request reads it.
                let _logged = self.catch_up().await;
                Ok(true)
            }
            OffsetHolder::Intruder => Err(RegistryCode::Store.because(format!(
                "Another program wrote to topic {topic} during this change. Stop it, and try again."
            ))),
        }
    }

    /// Appends a batch. The call may be repeated with the same batch, because the log accepts it at most once.
    async fn append(
        &self,
        offset: i64,
        batch: &Bytes,
        records: &[RegistryRecord],
    ) -> Result<OffsetHolder, Error> {
        match self.topic.append(batch.clone()).await {
            Ok(at) if at != offset => return Ok(OffsetHolder::Intruder),
            Err(error) if !is_taken(&error) => return Err(error),
            _ => {}
        }
        // The produce response cannot be trusted, so read the log: a competing writer's batch makes ours look like a duplicate, and
        // our own batch may be in the log although a later writer has fenced us.
        let found = self.fetch(offset).await?.ok_or_else(|| self.behind())?.records;
        let is_ours = found.len() >= records.len()
            && found.iter().zip(records).all(|(found, own)| {
                found.key.as_deref() == Some(&own.key[..])
                    && found.value.as_deref() == own.value.as_deref()
            });
        Ok(if is_ours { OffsetHolder::Ours } else { OffsetHolder::Another })
    }

    async fn check_writable(&self, deadline: MonoTime) -> Result<(), RegistryError> {
        let topic = &self.options.topic;
        let group = &self.options.group;
        if let Some(host) = self.other_registries().await?.first() {
            return Err(RegistryCode::NotPermitted.because(format!(
                "Another schema registry writes topic {topic}: its group {group} has a member at \
                 {host}. Ottla only reads until that registry has stopped. Send changes there."
            )));
        }
        let policy = self.insist(deadline, || self.topic.cleanup_policy()).await?;
        if policy.split(',').any(|word| word.trim() == "delete") {
            return Err(RegistryCode::NotPermitted.because(format!(
                "Topic {topic} has cleanup.policy={policy}, so retention would delete schemas. Set \
                 cleanup.policy=compact."
            )));
        }
        Ok(())
    }

    async fn insist<'a, T>(
        &self,
        deadline: MonoTime,
        ask: impl Fn() -> Asking<'a, Result<T, Error>>,
    ) -> Result<T, RegistryError> {
        loop {
            let error = match ask().await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            self.pause_after(&error, deadline).await?;
        }
    }
}

/// Whether the error means that the log already has a batch for this offset, or for a later one.
fn is_taken(error: &Error) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::InvalidProducerEpoch
                | ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::DuplicateSequenceNumber
        )
    )
}
