//! The page of one record, and the form that sends it again.

use std::sync::Arc;

use ottla_console::pages::records::RecordPage;
use ottla_console::payload::{self, DecodedPayload, DisplayPayload, PayloadView};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::context::topic_context;
use ottla_http_records::payload::RecordPart;
use ottla_http_records::topics;
use ottla_protocol::acl::AclOperation::{Describe, Write};
use ottla_protocol::acl::AclResourceType::Topic;

use super::scan::RecordScan;
use super::stored::{KnownSchemas, StoredRecord};
use super::{query, send};
use crate::frame;
use crate::leaders::TopicLeaders;

const HEADERS_MAX: usize = 200;
/// The maximum size of a record that the resend form offers, because a larger one is hard to edit in a browser.
const EDITED_BYTES_MAX: usize = 200_000;
const PARTS: [RecordPart; 2] = [RecordPart::Key, RecordPart::Value];

/// Reads the record that the URL names, even if its transaction is open or aborted.
pub(super) async fn of_path(call: &HttpCall) -> HttpResult<StoredRecord> {
    let partition = topics::of_path(call)?.partition_of_path(call)?.partition;
    let text = call.parameter("offset");
    let missing = || {
        let reasons = "it has not been written, retention or compaction has removed it, or it is a transaction's marker";
        HttpError::new(
            404,
            format!("partition {partition} has no record at offset {text}: {reasons}"),
        )
    };
    let offset = text.parse().ok().filter(|offset| *offset >= 0).ok_or_else(missing)?;
    RecordScan::one(call.node()?, TopicLeaders::of(call, true)?, partition, offset)
        .await?
        .ok_or_else(missing)
}

pub(super) async fn page(call: Arc<HttpCall>) -> HttpResult<RecordPage> {
    let record = of_path(&call).await?;
    let mut schemas = KnownSchemas::new(&call)?;
    let topic = call.parameter("topic").to_owned();
    schemas.look_up_for(call.node()?, &record).await;
    let subjects = [
        schemas.subject_of(&call, &record, PARTS[0]).await,
        schemas.subject_of(&call, &record, PARTS[1]).await,
    ];
    let mut resend = None;
    if frame::may_change(&call, Write, Topic, &topic)
        && record.size() <= EDITED_BYTES_MAX
        && record.has_all_headers()
    {
        resend = Some(call.work(true)?.run(form_fields(&call, &record, &schemas)).await);
    }
    let views = PARTS.map(|part| call.queries(part.name()).next().unwrap_or_default());
    let may_download = call.node()?.gateway.config().ottla.console_downloads;
    let fill = move |record: StoredRecord| {
        let mut subjects = subjects;
        let [key, value] = [0, 1].map(|at| {
            let reading = schemas.read_part(&record, PARTS[at]);
            if reading.is_none() {
                subjects[at] = None;
            }
            DisplayPayload::whole(
                record.bytes(PARTS[at]),
                reading.as_ref(),
                PayloadView::by_name(&views[at]),
            )
        });
        let headers = record.header_pairs().take(HEADERS_MAX);
        RecordPage {
            topic,
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp.into(),
            is_append_time: record.is_append_time,
            transaction: record.transaction,
            bytes: (record.size() as u64).into(),
            key: key.with_integer(record.bytes(RecordPart::Key)),
            value,
            headers: headers
                .map(|(name, value)| {
                    (DisplayPayload::header(Some(name)), DisplayPayload::header(value))
                })
                .collect(),
            further_headers: record.headers_count.saturating_sub(HEADERS_MAX),
            subjects,
            resend,
            may_download,
            views,
        }
    };
    query::offload_if_large(&call, record, fill).await
}

/// Returns the fields of the resend form. Unless the user edits them, they produce the same record again.
async fn form_fields(
    call: &HttpCall,
    record: &StoredRecord,
    schemas: &KnownSchemas,
) -> Vec<(&'static str, String)> {
    let headers = record
        .header_pairs()
        .map(|(name, value)| send::write_header(&String::from_utf8_lossy(name), value) + "\n");
    let mut fields =
        vec![("headers", headers.collect()), ("partition", record.partition.to_string())];
    let names = [["key", "key_format", "key_subject"], ["value", "value_format", "value_subject"]];
    for (part, names) in PARTS.into_iter().zip(names) {
        let reading = schemas.read_part(record, part);
        let is_key = part == RecordPart::Key;
        let reading = reading.filter(|reading| schemas.can_rewrite(record, part, &reading.json));
        let subject = match &reading {
            Some(reading) => subject_of(call, record, part, reading).await,
            None => None,
        };
        let (text, format) = match (record.bytes(part), reading.filter(|_| subject.is_some())) {
            (None, _) => (String::new(), if is_key { "text" } else { "null" }),
            (_, Some(reading)) => {
                (if is_key { reading.json } else { payload::indented(&reading.json) }, "schema")
            }
            // A text with carriage returns cannot be offered as text, because a browser changes them in a form field.
            (Some(bytes), None) => {
                match if is_key { send::one_line(bytes) } else { payload::readable(bytes) } {
                    Some(text) if !text.contains('\r') => (text.to_owned(), "text"),
                    _ => (payload::hex(bytes), "hex"),
                }
            }
        };
        fields.extend(names.into_iter().zip([
            text,
            format.to_owned(),
            subject.unwrap_or_default(),
        ]));
    }
    fields
}

/// `SUBJECT@VERSION`, if the form can write the payload with its schema again.
async fn subject_of(
    call: &HttpCall,
    record: &StoredRecord,
    part: RecordPart,
    reading: &DecodedPayload,
) -> Option<String> {
    let is_first_message =
        reading.kind != "Protobuf" || record.framed(part)?.rest.first() == Some(&0);
    let id = reading.id.filter(|_| is_first_message)?;
    let topic = call.parameter("topic");
    let usual = topic_context(call.node().ok()?, topic).beside(&format!("{topic}-{}", part.name()));
    let found = call.node().ok()?.schemas().ok()?.read_known(|registry| {
        let versions = registry
            .with_id(id, &usual)
            .filter(|one| !one.is_deleted && call.may(Describe, Topic, one.subject.topic()));
        Ok(versions
            .min_by_key(|one| one.subject != usual)
            .map(|one| format!("{}@{}", one.subject, one.version)))
    });
    found.await.ok()?
}
