//! Decodes the records of a worker by their schemas. Unlike the decoder of `consume`, it outlives failures of the registry.

use std::time::Duration;

use ottla_client::{Client, ConsumedRecord};
use ottla_env::os::OsEnv;
use ottla_env::{Env as _, MonoTime};
use ottla_webhook::{JobOutcome, ServiceFailureKind};

use crate::commands::decoding::{DecodedPart, JsonStyleFlag, RecordDecoder};
use crate::commands::registry::{RegistryAbsence, RegistryFinder, RegistryFlags};
use crate::commands::{ClusterFlags, CommandResult};
use crate::output;

pub(super) struct JobDecoder {
    /// The decoder, and the next time at which it forgets which schema ids were unknown. A worker runs for months, and a schema may
    /// be registered after the first record with its id was read. After a failure this is `None`, and the next job creates a new one.
    decoder: tokio::sync::Mutex<Option<(RecordDecoder, MonoTime)>>,
    search: tokio::sync::Mutex<RegistrySearch>,
    client: Client<OsEnv>,
    registry: RegistryFlags,
    connection: ClusterFlags,
}

/// What a worker has learned about the existence of a registry.
#[derive(Clone, Copy)]
enum RegistrySearch {
    Open,
    /// A registry has decoded a record, so a failure means that it is away.
    Found,
    NoSchemas,
    /// A search may wait for a timeout, so the next one is not before this time.
    NotFound(MonoTime),
}

const SEARCH_INTERVAL: Duration = Duration::from_secs(300);

/// The decoded key and value of a record, and why its value stays as it is although it names a schema.
pub(super) type DecodedJob = ([Option<DecodedPart>; 2], Option<String>);

impl JobDecoder {
    pub(super) fn new(
        client: &Client<OsEnv>,
        registry: &RegistryFlags,
        connection: &ClusterFlags,
    ) -> CommandResult<JobDecoder> {
        let mut new = JobDecoder {
            decoder: tokio::sync::Mutex::default(),
            search: tokio::sync::Mutex::new(RegistrySearch::Open),
            client: client.clone(),
            registry: registry.clone(),
            connection: connection.clone(),
        };
        *new.decoder.get_mut() = Some(new.new_decoder()?);
        Ok(new)
    }

    /// Decodes the value, and the key if `needs_key` is set or the record is a tombstone.
    ///
    /// # Errors
    /// The outcome of the record's job if the registry fails. The worker then pauses.
    pub(super) async fn decode(
        &self,
        record: &ConsumedRecord,
        needs_key: bool,
    ) -> Result<DecodedJob, JobOutcome> {
        self.try_decode(record, needs_key).await.map_err(|failure| {
            let cause = format!("{} (--raw asks no registry)", failure.text());
            JobOutcome::failed(ServiceFailureKind::Unreachable, cause)
        })
    }

    /// Like [`JobDecoder::decode`], but decodes nothing while nothing shows that there is a registry.
    pub(super) async fn decode_if_used(
        &self,
        record: &ConsumedRecord,
        needs_key: bool,
    ) -> Result<DecodedJob, JobOutcome> {
        let mut search = self.search.lock().await;
        let env = self.client.env();
        match *search {
            RegistrySearch::NotFound(until) if env.now() < until => {
                return Ok(DecodedJob::default());
            }
            RegistrySearch::NoSchemas if self.absence().await.is_some() => {
                return Ok(DecodedJob::default());
            }
            RegistrySearch::Found => return self.decode(record, needs_key).await,
            _ => *search = RegistrySearch::Open,
        }
        let failed = match self.decode(record, needs_key).await {
            Ok(job) => {
                if job.0.iter().any(Option::is_some) {
                    *search = RegistrySearch::Found;
                }
                return Ok(job);
            }
            Err(failed) => failed,
        };
        *search = match self.absence().await.ok_or(failed)? {
            RegistryAbsence::NoSchemas => RegistrySearch::NoSchemas,
            RegistryAbsence::NotFound => {
                output::eprint_line(
                    "warning: no schema registry was found, so jobs get their bytes as they are; --registry names one, and --raw asks none",
                );
                RegistrySearch::NotFound(env.now() + SEARCH_INTERVAL)
            }
        };
        Ok(DecodedJob::default())
    }

    async fn absence(&self) -> Option<RegistryAbsence> {
        let finder =
            RegistryFinder::new(self.client.env().clone(), &self.registry, &self.connection);
        finder.ok()?.absence(&self.client).await
    }

    async fn try_decode(
        &self,
        record: &ConsumedRecord,
        needs_key: bool,
    ) -> CommandResult<DecodedJob> {
        let mut slot = self.decoder.lock().await;
        let (mut decoder, mut forgets_unknown_at) = match slot.take() {
            Some(known) => known,
            None => self.new_decoder()?,
        };
        let now = self.client.env().now();
        if now >= forgets_unknown_at {
            forgets_unknown_at = now + Duration::from_secs(1);
            decoder.forget_unknown();
        }
        let parts = decoder.decode(record, [needs_key || record.value.is_none(), true]).await?;
        let fault = decoder.take_value_fault();
        *slot = Some((decoder, forgets_unknown_at));
        Ok((parts, fault))
    }

    fn new_decoder(&self) -> CommandResult<(RecordDecoder, MonoTime)> {
        let env = self.client.env();
        let registry = RegistryFinder::new(env.clone(), &self.registry, &self.connection)?;
        Ok((
            RecordDecoder::new(registry, self.client.clone(), JsonStyleFlag::Plain, true),
            env.now(),
        ))
    }
}
