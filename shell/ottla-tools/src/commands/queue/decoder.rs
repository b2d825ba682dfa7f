//! Decodes the records of a worker by their schemas. Unlike the decoder of `consume`, it outlives failures of the registry.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_client::{Client, ConsumedRecord};
use ottla_env::os::OsEnv;
use ottla_env::{Env as _, MonoTime};
use ottla_webhook::{JobOutcome, ServiceFailureKind};

use crate::commands::decoding::{DecodedPart, JsonStyleFlag, RecordDecoder};
use crate::commands::registry::{RegistryFinder, RegistryFlags};
use crate::commands::{ClusterFlags, CommandResult};

pub(super) struct JobDecoder {
    /// The decoder, and the next time at which it forgets which schema ids were unknown. A worker runs for months, and a schema may
    /// be registered after the first record with its id was read. After a failure this is `None`, and the next job creates a new one.
    decoder: tokio::sync::Mutex<Option<(RecordDecoder, MonoTime)>>,
    has_decoded: AtomicBool,
    client: Client<OsEnv>,
    registry: RegistryFlags,
    connection: ClusterFlags,
}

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
            has_decoded: AtomicBool::new(false),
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

    /// Whether nothing shows that there is a registry. One that has decoded a record is only away.
    pub(super) async fn has_no_schemas(&self) -> bool {
        let finder =
            RegistryFinder::new(self.client.env().clone(), &self.registry, &self.connection);
        let Ok(finder) = finder else { return false };
        !self.has_decoded.load(Ordering::Relaxed) && finder.is_absent(&self.client).await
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
        self.has_decoded.fetch_or(parts.iter().any(Option::is_some), Ordering::Relaxed);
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
