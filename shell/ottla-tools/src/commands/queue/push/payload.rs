//! Makes the body of a request from a record: decodes it by its schema, and applies the filter.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use ottla_client::{Client, ConsumedRecord};
use ottla_env::os::OsEnv;
use ottla_env::{Env as _, MonoTime};
use ottla_table::filter::{FilterVerdict, RecordFilter};
use ottla_webhook::{JobOutcome, RequestBody, ServiceFailureKind};
use parking_lot::Mutex;
use serde::de::IgnoredAny;

use super::PushFlags;
use crate::commands::decoding::{DecodedPart, JsonStyleFlag, RecordDecoder};
use crate::commands::filtering::with_view;
use crate::commands::registry::{RegistryFinder, RegistryFlags};
use crate::commands::{ClusterFlags, CommandResult, Format, record_json};
use crate::output::{self, escape_control};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
pub(super) enum PayloadForm {
    /// The record's value: as JSON if it has a schema, and otherwise byte for byte. A tombstone is sent as with jsonl.
    #[default]
    Value,
    /// JSON with key, value and headers, as `ottla consume --decode -o jsonl` writes it.
    Jsonl,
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
    /// The number of records that the filter has excluded. They are accepted without a request.
    filtered: AtomicU64,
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
            filtered: AtomicU64::new(0),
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
        let parts = self.decode(record).await.map_err(|failure| {
            let cause = format!("{} (--raw asks no registry)", failure.text());
            JobOutcome::failed(ServiceFailureKind::Unreachable, cause)
        })?;
        self.apply_filter(record, &parts)?;
        if self.form == PayloadForm::Jsonl || record.value.is_none() {
            let line = record_json::with_decoded(record, &parts, Format::Jsonl);
            let line = line.map_err(|error| JobOutcome::Reject(error.to_string()))?;
            return Ok(json_body(line.into()));
        }
        if let [_, Some(value)] = parts {
            return Ok(json_body(value.json.text.into()));
        }
        let body = record.value.clone().unwrap_or_default();
        let content_type = match std::str::from_utf8(&body) {
            Ok(text) if serde_json::from_str::<IgnoredAny>(text).is_ok() => JSON,
            Ok(_) => "text/plain; charset=utf-8",
            Err(_) => "application/octet-stream",
        };
        Ok(RequestBody { content_type, body, is_unchanged: true })
    }

    /// Prints how many of the accepted records were not sent.
    pub(super) fn report_filtered(&self) {
        let count = self.filtered.load(Ordering::Relaxed);
        if count > 0 {
            output::eprint_line(&format!("note: {count} accepted unsent: the filter is false"));
        }
    }

    fn new_decoder(&self) -> CommandResult<RecordDecoder> {
        let env = self.client.env().clone();
        let registry = RegistryFinder::new(env, &self.registry, &self.connection)?;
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
        let [needs_key, needs_value] = self.decoded_parts;
        let parts =
            decoder.decode(record, [needs_key || record.value.is_none(), needs_value]).await?;
        *slot = Some(decoder);
        Ok(parts)
    }

    /// A record that the filter cannot judge may be one that the receiver needs, so it becomes a dead letter. A tombstone has no
    /// fields to judge, and is sent, because the receiver may hold an earlier value of its key.
    fn apply_filter(
        &self,
        record: &ConsumedRecord,
        parts: &[Option<DecodedPart>; 2],
    ) -> Result<(), JobOutcome> {
        let Some(filter) = &self.filter else { return Ok(()) };
        match with_view(record, parts, |view| filter.judge(view)).map_err(JobOutcome::Reject)? {
            FilterVerdict::Match => Ok(()),
            FilterVerdict::NoMatch => {
                self.filtered.fetch_add(1, Ordering::Relaxed);
                Err(JobOutcome::Skip)
            }
            _ if record.value.is_none() && filter.reads()[1] => Ok(()),
            FilterVerdict::MissingField => Err(JobOutcome::Reject(MISSING_FIELD.to_owned())),
            FilterVerdict::EvalError(reason) => {
                Err(JobOutcome::Reject(format!("the filter fails: {}", escape_control(&reason))))
            }
        }
    }
}

fn json_body(body: Bytes) -> RequestBody {
    RequestBody { content_type: JSON, body, is_unchanged: false }
}

const JSON: &str = "application/json";
const MISSING_FIELD: &str =
    "a field of the filter is missing (test an optional field with has() first)";
