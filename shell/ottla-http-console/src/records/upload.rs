//! Files that a user loads, read as `ottla produce` reads them. A table is checked whole before its first row is sent.

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use ottla_client::ProducerRecord;
use ottla_console::command::ShellCommand;
use ottla_console::pages::records::LoadPreview;
use ottla_console::payload::{PayloadView, ShownPayload};
use ottla_console::shown::counted;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::request_body;
use ottla_http::work::HttpWork;
use ottla_http_records::payload;
use ottla_table::load::{LoadOptions, LoadSchemas, TableFormat, TableLoader, TargetSchema};
use serde_json::json;

use super::send::{self, TypedFormat, wrong};
use crate::change::{ActionForm, ChangeDone, ConsoleChange};
use crate::{frame, leaders};

const RECORDS_MAX: usize = 100_000;
const PREVIEWS_MAX: usize = 5;
const PIECE_BYTES: usize = 64 << 10;
/// The memory of a record on its way, beside its key and its value.
const RECORD_BYTES: usize = 256;
/// The fields of the form that are flags of `ottla produce`.
const FLAGS: [&str; 8] = [
    "--key-field",
    "--decimal",
    "--dates",
    "--delimiter",
    "--header-row",
    "--encoding",
    "--utc-offset",
    "--text-field",
];

/// The text of a file in any encoding, for a field of a form.
pub(super) async fn text(call: HttpCall) -> HttpResult<HttpResponse> {
    let form = frame::form_of(&call)?;
    let decoding = async { ottla_table::text::decoded(&file_of(&form)?).map_err(wrong) };
    answer::json(JSON, &json!({"text": call.work(true)?.run(decoding).await?}))
}

fn file_of(form: &ActionForm) -> HttpResult<Bytes> {
    payload::from_base64(form.text("file")).map_err(wrong)
}

pub(super) async fn plan(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let topic = leaders::topic_of(&call)?;
    let name = form.text("file_name");
    if name.is_empty() {
        return Err(wrong("choose a file".to_owned()));
    }
    let work = call.work(true)?;
    let options = options_of(&form)?;
    let format = work.run(TypedFormat::of(&call, &form, "value")).await?;
    let input = if options.format == TableFormat::Csv { "csv" } else { "json" };
    let unit = options.format.unit();
    let mut command =
        ShellCommand::ottla("produce").reading_file(name).arg(&topic.name).option("--input", input);
    for flag in FLAGS {
        command = command.options(flag, given(&form, flag));
    }
    if options.allows_short_rows {
        command = command.flag("--short-rows");
    }
    if let TypedFormat::Schema(_, subject) = &format {
        command = command.joined("--schema", subject);
    }
    let bytes_max = request_body::bytes_max(call.node()?);
    let mut table = LoadedTable { unit, bytes_max, ..LoadedTable::default() };
    work.run(table.read(&work, &form, options, &format)).await?;
    let memory =
        call.node()?.memory.hold_if_large(table.bytes + table.rows.len() * RECORD_BYTES)?;
    let LoadedTable { rows, preview, .. } = table;
    let change = ConsoleChange::new(command, async move {
        let record = |(key, value)| ProducerRecord {
            topic: topic.name.clone(),
            key,
            value,
            ..ProducerRecord::default()
        };
        let sent = send::deliver(&call, rows.into_iter().map(record).collect(), bytes_max).await?;
        drop(memory);
        Ok(ChangeDone::new(format!("Sent {}.", counted(sent.len(), "record"))))
    });
    change.with_preview(&preview)
}

/// The field `key_field` stands for `--key-field`.
fn given<'a>(form: &'a ActionForm, flag: &str) -> Option<&'a str> {
    Some(form.text(&flag[2..].replace('-', "_"))).filter(|text| !text.is_empty())
}

fn options_of(form: &ActionForm) -> HttpResult<LoadOptions> {
    fn parsed<T: FromStr<Err = String>>(form: &ActionForm, flag: &str) -> HttpResult<Option<T>> {
        given(form, flag).map(str::parse).transpose().map_err(wrong)
    }
    Ok(LoadOptions {
        format: if form.text("input") == "json" { TableFormat::Json } else { TableFormat::Csv },
        encoding: parsed(form, "--encoding")?,
        key_field: given(form, "--key-field").map(str::to_owned),
        delimiter: parsed(form, "--delimiter")?,
        header_row: form.number("header_row")?,
        text_fields: given(form, "--text-field").map(str::to_owned).into_iter().collect(),
        allows_short_rows: form.is_checked("short_rows"),
        decimal: parsed(form, "--decimal")?,
        dates: parsed(form, "--dates")?,
        utc_offset: parsed(form, "--utc-offset")?,
        ..LoadOptions::default()
    })
}

#[derive(Default)]
struct LoadedTable {
    unit: &'static str,
    bytes_max: usize,
    /// The keys and values to send, and their bytes.
    rows: Vec<(Option<Bytes>, Option<Bytes>)>,
    bytes: usize,
    preview: LoadPreview,
}

impl LoadedTable {
    async fn read(
        &mut self,
        work: &HttpWork,
        form: &ActionForm,
        options: LoadOptions,
        format: &TypedFormat,
    ) -> HttpResult<()> {
        let file = file_of(form)?;
        let mut loader = TableLoader::new(options);
        let value = match format {
            TypedFormat::Schema(schema, _) => Some(TargetSchema(&schema.parsed, &[0])),
            _ => None,
        };
        let refused = |problem: String| wrong(format!("{problem}. Nothing was sent."));
        for piece in file.chunks(PIECE_BYTES).chain([&[][..]]) {
            loader.push(piece);
            while let Some(row) = loader.next_row(LoadSchemas { key: None, value }) {
                let row = row.map_err(refused)?;
                let sent = format.read("value", &row.value);
                let sent = sent
                    .map_err(|error| {
                        refused(format!("{} {}: {}", self.unit, row.number, error.message))
                    })?
                    .sent;
                if self.rows.len() < PREVIEWS_MAX {
                    let shown = |text: Option<&str>| {
                        ShownPayload::line(
                            text.map(str::as_bytes),
                            None,
                            PayloadView::Auto,
                            &|_| None,
                        )
                    };
                    self.preview.first.push((shown(row.key.as_deref()), shown(Some(&row.value))));
                }
                self.bytes +=
                    row.key.as_ref().map_or(0, String::len) + sent.as_ref().map_or(0, Bytes::len);
                self.rows.push((row.key.map(Bytes::from), sent));
                if self.rows.len() > RECORDS_MAX || self.bytes > self.bytes_max {
                    let mib = self.bytes_max >> 20;
                    return Err(refused(format!(
                        "the console loads up to {RECORDS_MAX} records and {mib} MiB; `ottla produce` takes any number"
                    )));
                }
                work.give_way().await;
            }
        }
        (self.preview.count, self.preview.notes) = (self.rows.len(), loader.notes());
        if self.rows.is_empty() { Err(wrong("the file has no records".to_owned())) } else { Ok(()) }
    }
}
