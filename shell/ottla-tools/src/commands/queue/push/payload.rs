//! Makes the body of a request from a record: decodes it by its schema, and applies the filter.

use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use ottla_client::{Client, ConsumedRecord};
use ottla_env::os::OsEnv;
use ottla_env::{Env as _, MonoTime};
use ottla_table::filter::{FilterVerdict, RecordFilter};
use parking_lot::Mutex;
use serde::de::IgnoredAny;

use super::PushFlags;
use crate::commands::decoding::{DecodedPart, JsonStyleFlag, RecordDecoder};
use crate::commands::filtering::with_view;
use crate::commands::queue::worker::JobOutcome;
use crate::commands::registry::{RegistryClient, RegistryFlags};
use crate::commands::{ClusterFlags, CommandResult, Format, record_json};
use crate::output::{self, escape_control};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
pub(super) enum PayloadForm {
    /// The record's value: as JSON if it has a schema, and otherwise byte for byte.
    #[default]
    Value,
    /// JSON with key, value and headers, as `ottla consume --decode -o jsonl` writes it.
    Jsonl,
}

pub(super) struct RequestBody {
    pub(super) content_type: &'static str,
    pub(super) body: Bytes,
}

pub(super) struct PayloadBuilder {
    form: PayloadForm,
    filter: Option<RecordFilter>,
    /// Whether the key and the value need their schemas.
    decoded_parts: [bool; 2],
    /// After some failures a decoder stops using its registry. It is then set to `None`, and the next job creates a new one.
    decoder: tokio::sync::Mutex<Option<RecordDecoder>>,
    /// The next time at which the decoder forgets which schema ids were unknown. A worker runs for months, and a schema may be
    /// registered after the first record with its id was read.
    forgets_unknown_at: Mutex<MonoTime>,
    client: Client<OsEnv>,
    registry: RegistryFlags,
    connection: ClusterFlags,
    filtered: Mutex<FilteredCounts>,
}

/// Counts the records that the filter excluded. They are acknowledged as accepted without an HTTP request.
#[derive(Default)]
struct FilteredCounts {
    no_match: u64,
    missing_field: u64,
    failed: u64,
}

impl PayloadBuilder {
    pub(super) fn new(client: Client<OsEnv>, flags: &PushFlags) -> CommandResult<PayloadBuilder> {
        let reads_key = flags.filter.as_ref().is_some_and(|filter| filter.reads()[0]);
        let needs_key = reads_key || flags.input == PayloadForm::Jsonl;
        let mut builder = PayloadBuilder {
            form: flags.input,
            filter: flags.filter.clone(),
            decoded_parts: [needs_key && !flags.raw, !flags.raw],
            decoder: tokio::sync::Mutex::default(),
            forgets_unknown_at: Mutex::default(),
            client,
            registry: flags.registry.clone(),
            connection: flags.connection.clone(),
            filtered: Mutex::default(),
        };
        if !flags.raw {
            *builder.decoder.get_mut() = Some(builder.new_decoder()?);
        }
        Ok(builder)
    }

    /// Builds the body of the HTTP request for a record.
    ///
    /// # Errors
    /// If no request is to be sent for this record, the error is the outcome of its job.
    pub(super) async fn build(&self, record: &ConsumedRecord) -> Result<RequestBody, JobOutcome> {
        let parts = self.decode(record).await.map_err(|failure| JobOutcome::Unavailable {
            cause: format!("{} (--raw asks no registry)", failure.text()),
            retry_after: None,
        })?;
        if let Some(filter) = &self.filter {
            let verdict = with_view(record, &parts, |view| filter.judge(view));
            let verdict = verdict.map_err(JobOutcome::Reject)?;
            if verdict != FilterVerdict::Match {
                self.count_filtered(record, &verdict);
                return Err(JobOutcome::Accept);
            }
        }
        if self.form == PayloadForm::Jsonl {
            let line = record_json::with_decoded(record, &parts, Format::Jsonl);
            let line = line.map_err(|error| JobOutcome::Reject(error.to_string()))?;
            return Ok(RequestBody { content_type: JSON, body: line.into() });
        }
        if let [_, Some(value)] = parts {
            return Ok(RequestBody { content_type: JSON, body: value.json.text.into() });
        }
        let body = record.value.clone().unwrap_or_default();
        let content_type = match std::str::from_utf8(&body) {
            Ok(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => JSON,
            Ok(_) => "text/plain; charset=utf-8",
            Err(_) => "application/octet-stream",
        };
        Ok(RequestBody { content_type, body })
    }

    /// Prints how many of the accepted records were not sent.
    pub(super) fn report_filtered(&self) {
        let counts = self.filtered.lock();
        for (count, reason) in [
            (counts.no_match, "the filter is false"),
            (counts.missing_field, MISSING_FIELD),
            (counts.failed, "the filter fails"),
        ] {
            if count > 0 {
                output::eprint_line(&format!("note: {count} accepted unsent: {reason}"));
            }
        }
    }

    fn new_decoder(&self) -> CommandResult<RecordDecoder> {
        let env = self.client.env().clone();
        let registry = RegistryClient::new(env, &self.registry, &self.connection)?;
        Ok(RecordDecoder::new(registry, self.client.clone(), JsonStyleFlag::Plain, true))
    }

    async fn decode(&self, record: &ConsumedRecord) -> CommandResult<[Option<DecodedPart>; 2]> {
        if !self.decoded_parts.contains(&true) {
            return Ok([None, None]);
        }
        let mut slot = self.decoder.lock().await;
        let mut decoder = match slot.take() {
            Some(decoder) => decoder,
            None => self.new_decoder()?,
        };
        let now = self.client.env().now();
        if now >= *self.forgets_unknown_at.lock() {
            *self.forgets_unknown_at.lock() = now + Duration::from_secs(1);
            decoder.forget_unknown();
        }
        let parts = decoder.decode(record, self.decoded_parts).await?;
        *slot = Some(decoder);
        Ok(parts)
    }

    /// The first record of each kind that the filter cannot evaluate is reported at once, because a worker may run for months.
    fn count_filtered(&self, record: &ConsumedRecord, verdict: &FilterVerdict) {
        let mut counts = self.filtered.lock();
        let (count, reason) = match verdict {
            FilterVerdict::MissingField => (&mut counts.missing_field, Some(MISSING_FIELD)),
            FilterVerdict::EvalError(reason) => (&mut counts.failed, Some(reason.as_str())),
            FilterVerdict::Match | FilterVerdict::NoMatch => (&mut counts.no_match, None),
        };
        *count += 1;
        if let (1, Some(reason)) = (*count, reason) {
            let ConsumedRecord { topic, partition, offset, .. } = record;
            output::eprint_line(&format!(
                "warning: {topic}-{partition} offset {offset} is accepted unsent: {}; further such records are only counted",
                escape_control(reason)
            ));
        }
    }
}

const JSON: &str = "application/json";
const MISSING_FIELD: &str = "a field of the filter is missing";
