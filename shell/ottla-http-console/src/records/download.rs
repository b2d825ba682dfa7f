//! Records as files: a list as JSON or CSV, and the bytes of one key or value.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_console::pages::records::TransactionMark;
use ottla_console::{payload, shown};
use ottla_http::answer::{self, ChunkSender, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http_records::payload::RecordPart;
use ottla_table::export::{self, ExportColumns, FormulaGuard};
use serde_json::{Value, json};

use super::query::{self, RecordQuery};
use super::scan::{RecordScan, ScanStep};
use super::stored::{KnownSchemas, StoredRecord};
use super::{one, send};
use crate::frame::{self, CSV};
use crate::leaders::{LATEST, TopicLeaders};

const PIECE_BYTES: usize = 32 << 10;
const COLUMNS: &str =
    "partition,offset,timestamp,key,key_format,value,value_format,headers,transaction";

#[derive(Clone, Copy, PartialEq, Eq)]
enum FileFormat {
    /// JSON Lines, as `ottla consume -o jsonl` prints them.
    Lines,
    Json,
    Csv,
}

fn check_allowed(call: &HttpCall) -> HttpResult<()> {
    match call.node()?.gateway.config().ottla.console_downloads {
        true => Ok(()),
        false => Err(HttpError::new(
            403,
            "this console offers no records as files (ottla.console.downloads.enable)",
        )),
    }
}

pub(super) async fn part(call: HttpCall) -> HttpResult<HttpResponse> {
    check_allowed(&call)?;
    let mut record = one::of_path(&call).await?;
    let part = call.parameter("part");
    let name = format!("{}-{}-{}.{part}", call.parameter("topic"), record.partition, record.offset);
    let bytes = match part {
        "key" => record.key.take(),
        "value" => record.value.take(),
        _ => None,
    };
    // Drop the record now, or its bytes would be accounted for twice.
    drop(record);
    let bytes = bytes.ok_or_else(|| HttpError::new(404, format!("the record has no {part}")))?;
    let bytes = call.node()?.memory.hold(bytes.len())?.with(bytes);
    Ok(frame::as_file(&name, answer::whole("application/octet-stream", bytes)))
}

pub(super) async fn list(call: HttpCall) -> HttpResult<HttpResponse> {
    check_allowed(&call)?;
    let ending = call.queries("format").next().unwrap_or_default();
    let (format, media_type) = match ending.as_str() {
        "jsonl" => (FileFormat::Lines, "application/x-ndjson"),
        "json" => (FileFormat::Json, JSON),
        "csv" => (FileFormat::Csv, CSV),
        _ => return Err(HttpError::new(400, "the format is json, jsonl or csv")),
    };
    // Watch for a disconnect, because a search may write nothing for a long time and must still notice that the browser has left.
    call.peer.is_watched.store(true, Relaxed);
    let query = RecordQuery::in_log_order(Arc::new(call))?;
    let mut name = query.call.parameter("topic").to_owned();
    if let Some((partition, offset)) = first_open_transaction(&query).await? {
        // A browser shows no header, but it shows the file's name.
        name += ".cut-by-open-transaction";
        query.call.warn(format!(
            "an open transaction hides the records of partition {partition} from offset {offset} on"
        ));
    }
    let name = format!("{name}.{ending}");
    let mut scan = query.scan(None).await?;
    check_complete(&scan)?;
    let table = match format {
        FileFormat::Csv => Some(TableShape::of(&query.call, &mut scan).await?),
        _ => None,
    };
    let response = answer::stream(media_type, async move |sender| {
        write_all(&query.call, scan, (format, table), &sender)
            .await
            .map_err(|error| io::Error::other(error.message))
    });
    Ok(frame::as_file(&name, response))
}

/// The partition and the offset of an open transaction that hides records from the download.
async fn first_open_transaction(query: &RecordQuery) -> HttpResult<Option<(i32, i64)>> {
    let (leaders, partitions) = query.leaders()?;
    let written = TopicLeaders::of(&query.call, true)?.offsets(&partitions, LATEST).await;
    let visible = leaders.offsets(&partitions, LATEST).await;
    Ok(visible.into_iter().find(|(partition, end)| written.get(partition) > Some(end)))
}

/// Fails if the scan skipped a partition, because a downloaded file has no way to say that it lacks records.
fn check_complete(scan: &RecordScan) -> HttpResult<()> {
    if scan.faults.is_empty() {
        Ok(())
    } else {
        Err(HttpError::new(503, scan.notice() + " Choose the other partitions."))
    }
}

/// The columns for the fields of keys and values, which follow the fixed ones.
struct TableShape {
    fields: Arc<ExportColumns>,
    rows: u64,
}

impl TableShape {
    /// Finds the columns of a CSV download. The header line needs all of them, so this reads all records once before the file
    /// begins.
    async fn of(call: &HttpCall, scan: &mut RecordScan) -> HttpResult<TableShape> {
        let mut fields = ExportColumns::fields();
        fields.guard.is_off = call.queries("guard").any(|flag| flag == "false");
        let mut rows = 0;
        while let Some(record) = next_record(call, scan).await? {
            let schemas = Arc::clone(&scan.schemas);
            let add_columns = move |record: StoredRecord| {
                schemas.view(&record, |view| fields.add_columns(view)).map(|()| fields)
            };
            fields = query::offload_if_large(call, record, add_columns)
                .await?
                .map_err(|problem| HttpError::new(422, problem))?;
            rows += 1;
        }
        fields.sort();
        scan.rewind();
        Ok(TableShape { fields: Arc::new(fields), rows })
    }

    /// Programs read these files too, so only a URL with `bom=true` gets the byte order mark that Excel needs.
    fn header(&self, call: &HttpCall) -> String {
        let has_mark = self.fields.needs_mark && call.queries("bom").any(|flag| flag == "true");
        let mark = if has_mark { export::BYTE_ORDER_MARK } else { "" };
        let comma = comma(&self.fields);
        format!("{mark}{COLUMNS}{comma}{}", self.fields.header())
    }
}

fn comma(fields: &ExportColumns) -> &'static str {
    if fields.is_empty() { "" } else { "," }
}

async fn next_record(call: &HttpCall, scan: &mut RecordScan) -> HttpResult<Option<StoredRecord>> {
    while !call.peer.has_left.load(Relaxed) {
        match scan.step().await? {
            ScanStep::Found(record) if !record.has_all_headers() => {
                return Err(HttpError::new(
                    422,
                    "a record has too many headers; use `ottla consume`",
                ));
            }
            ScanStep::Found(record) => return Ok(Some(record)),
            ScanStep::Moved => check_complete(scan).and_then(|()| call.check_login())?,
            ScanStep::End => return Ok(None),
        }
    }
    Err(HttpError::new(400, "the client has left"))
}

async fn write_all(
    call: &HttpCall,
    mut scan: RecordScan,
    (format, table): (FileFormat, Option<TableShape>),
    sender: &ChunkSender,
) -> HttpResult<()> {
    let [begin, between, end] =
        if format == FileFormat::Json { ["[\n", ",\n", "\n]\n"] } else { [""; 3] };
    let mut piece = table.as_ref().map_or(begin.to_owned(), |table| table.header(call));
    let mut count = 0;
    while let Some(record) = next_record(call, &mut scan).await? {
        let schemas = Arc::clone(&scan.schemas);
        let topic = call.parameter("topic").to_owned();
        let fields = table.as_ref().map(|table| Arc::clone(&table.fields));
        let write = move |record: StoredRecord| {
            let text = format.text(
                &topic,
                &record,
                &schemas,
                fields.as_deref().map_or(&FormulaGuard::default(), |fields| &fields.guard),
            );
            let Some(fields) = fields else { return Ok(text) };
            schemas.view(&record, |view| fields.row(view)).map(|row| text + comma(&fields) + &row)
        };
        piece.push_str(if count > 0 { between } else { "" });
        piece += &query::offload_if_large(call, record, write)
            .await?
            .map_err(|problem| HttpError::new(503, problem))?;
        count += 1;
        if piece.len() >= PIECE_BYTES {
            let memory = call.node()?.memory.hold_if_large(piece.len())?;
            sender.send(memory.with(std::mem::take(&mut piece))).await;
        }
    }
    if table.is_some_and(|table| table.rows != count) {
        return Err(HttpError::new(503, "retention or compaction has removed records meanwhile"));
    }
    sender.send(piece + end).await;
    Ok(())
}

impl FileFormat {
    fn text(
        self,
        topic: &str,
        record: &StoredRecord,
        schemas: &KnownSchemas,
        guard: &FormulaGuard,
    ) -> String {
        let StoredRecord { partition, offset, timestamp, .. } = record;
        if self == FileFormat::Lines {
            let mut fields = send::exact_json(
                record.key.as_deref(),
                record.value.as_deref(),
                record.header_pairs(),
            );
            let place = [
                ("topic", json!(topic)),
                ("partition", json!(partition)),
                ("offset", json!(offset)),
                ("timestamp", json!(timestamp)),
            ];
            fields.extend(place.map(|(name, value)| (name.to_owned(), value)));
            return format!("{}\n", Value::Object(fields));
        }
        let headers = send::exact_json(None, None, record.header_pairs())
            .remove("headers")
            .unwrap_or(json!([]));
        let [(key, key_format), (value, value_format)] =
            [RecordPart::Key, RecordPart::Value].map(|part| {
                match (decoded(record, part, schemas), self) {
                    ((text, format), FileFormat::Csv) => (guard.text_cell(&text), format),
                    ((text, format @ ("text" | "base64")), _) => (json!(text).to_string(), format),
                    ((_, "null"), _) => ("null".to_owned(), "null"),
                    (json, _) => json,
                }
            });
        let mark = record.transaction.map(TransactionMark::name);
        if self == FileFormat::Csv {
            let mark = mark.unwrap_or_default();
            let time = shown::utc(*timestamp)
                .map_or(timestamp.to_string(), |time| time.replace(' ', "T") + "Z");
            let headers = guard.document_cell(&headers.to_string());
            return format!(
                "{partition},{offset},{time},{key},{key_format},{value},{value_format},{headers},{mark}"
            );
        }
        let mut place =
            format!(r#""partition":{partition},"offset":{offset},"timestamp":{timestamp}"#);
        place.extend(mark.map(|mark| format!(r#","transaction":"{mark}""#)));
        format!(
            r#"{{{place},"key":{key},"key_format":"{key_format}","value":{value},"value_format":"{value_format}","headers":{headers}}}"#
        )
    }
}

/// A key or value as text, and the name of its format. JSON stays as it was written.
fn decoded(
    record: &StoredRecord,
    part: RecordPart,
    schemas: &KnownSchemas,
) -> (String, &'static str) {
    let Some(bytes) = record.bytes(part) else { return (String::new(), "null") };
    match (schemas.read_part(record, part), payload::readable(bytes)) {
        (Some(reading), _) => (reading.json, reading.kind),
        (None, Some(text)) => {
            (text.to_owned(), if payload::is_json(text) { "JSON" } else { "text" })
        }
        (None, None) => (STANDARD.encode(bytes), "base64"),
    }
}
