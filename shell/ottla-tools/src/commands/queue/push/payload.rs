//! Makes the body of a request from a record: decodes it by its schema, and applies the filter.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use clap::ValueEnum;
use ottla_client::{Client, ConsumedRecord};
use ottla_env::os::OsEnv;
use ottla_table::filter::{FilterVerdict, RecordFilter};
use ottla_webhook::{JobOutcome, RequestBody};
use serde::de::IgnoredAny;

use super::PushFlags;
use crate::commands::decoding::DecodedPart;
use crate::commands::filtering::with_view;
use crate::commands::queue::decoder::{DecodedJob, JobDecoder};
use crate::commands::{CommandResult, Format, record_json};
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
    needs_key: bool,
    /// `None` with `--raw`.
    decoder: Option<JobDecoder>,
    /// The number of records that the filter has excluded. They are accepted without a request.
    filtered: AtomicU64,
}

impl PayloadBuilder {
    pub(super) fn new(client: &Client<OsEnv>, flags: &PushFlags) -> CommandResult<PayloadBuilder> {
        let reads_key = flags.filter.as_ref().is_some_and(|filter| filter.reads()[0]);
        let decoder = || JobDecoder::new(client, &flags.registry, &flags.connection);
        Ok(PayloadBuilder {
            form: flags.input,
            filter: flags.filter.clone(),
            needs_key: reads_key || flags.input == PayloadForm::Jsonl,
            decoder: (!flags.raw).then(decoder).transpose()?,
            filtered: AtomicU64::new(0),
        })
    }

    /// Builds the body of the HTTP request for a record.
    ///
    /// # Errors
    /// If no request is to be sent for this record, the error is the outcome of its job.
    pub(super) async fn build(&self, record: &ConsumedRecord) -> Result<RequestBody, JobOutcome> {
        let (parts, fault) = match &self.decoder {
            Some(decoder) => decoder.decode(record, self.needs_key).await?,
            None => DecodedJob::default(),
        };
        if let Some(fault) = fault {
            let cause = format!("{} (--raw sends the bytes)", escape_control(&fault));
            return Err(JobOutcome::Reject(cause));
        }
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
