//! Uploads of files through the console, which are read as `ottla produce` reads them. A table is checked completely before its
//! first row is sent.

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use hyper::StatusCode;
use ottla_client::ProducerRecord;
use ottla_console::command::ShellCommand;
use ottla_console::pages::records::{LoadPreview, column_names};
use ottla_console::payload::{DisplayPayload, PayloadView, tokens};
use ottla_console::shown::counted;
use ottla_http::answer::{self, HttpResponse, JSON};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::request_body;
use ottla_http::work::HttpWork;
use ottla_http_records::payload;
use ottla_http_records::schemas::{SchemaChoice, WriterSchemas};
use ottla_protocol::Str;
use ottla_table::load::{
    LoadOptions, LoadSchemas, LoadedRow, TableFormat, TableLoader, TargetSchema,
};
use serde_json::json;

use super::send::{self, TypedFormat, invalid_input};
use crate::change::{ActionForm, ChangeDone, ConsoleChange};
use crate::{frame, leaders};

const RECORDS_MAX: usize = 100_000;
const PREVIEWS_MAX: usize = 5;
const PIECE_BYTES: usize = 64 << 10;
/// The memory overhead of a record in flight, in addition to its key and its value.
const RECORD_BYTES: usize = 256;
/// The fields of the form that are flags of `ottla produce`, each with its label.
const FLAGS: [(&str, &str); 11] = [
    ("--key-field", "Field for the key"),
    ("--decimal", "Decimal mark"),
    ("--dates", "Dates"),
    ("--delimiter", "Delimiter"),
    ("--header-row", "Header row"),
    ("--encoding", "Encoding"),
    ("--utc-offset", "UTC offset"),
    ("--text-field", "Field that stays text"),
    ("--quotes", "Quotes"),
    ("--layout", "Layout"),
    ("--columns", "Names of the columns"),
];
/// The form fields that take a list. Their flag is repeated for each item.
const LIST_FLAGS: [(&str, &str); 4] = [
    ("--type", "Types"),
    ("--rename", "New names"),
    ("--drop", "Columns to drop"),
    ("--null-word", "Words for null"),
];
/// Replacements that adapt other messages of the loader to the form.
const PHRASES: [(&str, &str); 7] = [
    ("--decimal comma or --decimal point", "a “Decimal mark”"),
    ("--utc-offset Z or --utc-offset +01:00", "a “UTC offset” such as Z or +01:00"),
    ("--dates dmy", "“Day first”"),
    ("--dates mdy", "“Month first”"),
    ("--short-rows", "“Short rows”"),
    ("-i json", "the input JSON"),
    ("-Z", "“Empty values as tombstones”"),
];

/// The text of a file in any encoding, for a field of a form.
pub(super) async fn text(call: HttpCall) -> HttpResult<HttpResponse> {
    let form = frame::form_of(&call)?;
    let decoding = async { ottla_table::text::decoded(&file_of(&form)?).map_err(invalid_input) };
    answer::json(JSON, &json!({"text": call.work(true)?.run(decoding).await?}))
}

fn file_of(form: &ActionForm) -> HttpResult<Bytes> {
    payload::from_base64(form.text("file")).map_err(invalid_input)
}

pub(super) async fn plan(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let topic = leaders::topic_of(&call)?;
    let name = form.text("file_name");
    if name.is_empty() {
        return Err(invalid_input("choose a file".to_owned()));
    }
    let work = call.work(true)?;
    let options = options_of(&form)?;
    let (format, doubt) = work.run(format_of(&call, &form)).await?;
    let gives_keys = options.key_field.is_some() || options.format == TableFormat::Csv;
    let mut key_format = TypedFormat::Text;
    if gives_keys && form.text("value_format") != "text" {
        key_format = work.run(schema_of_topic(&call, "key")).await?.0;
    }
    let input = if options.format == TableFormat::Csv { "csv" } else { "json" };
    let unit = options.format.unit();
    let mut command =
        ShellCommand::ottla("produce").reading_file(name).arg(&topic.name).option("--input", input);
    for (flag, _) in FLAGS {
        command = command.options(flag, given(&form, flag));
    }
    for (flag, _) in LIST_FLAGS {
        command = command.options(flag, listed(&form, flag));
    }
    if options.sends_empty_as_null {
        command = command.flag("--null");
    }
    if form.text("value_format") == "text" {
        command = command.flag("--no-schema");
    }
    if options.allows_short_rows {
        command = command.flag("--short-rows");
    }
    if let TypedFormat::Schema(_, subject) = &format {
        command = command.joined("--schema", subject);
    }
    let bytes_max = request_body::bytes_max(call.node()?);
    let mut table = LoadedTable { unit, bytes_max, ..LoadedTable::default() };
    work.run(table.read(&work, &form, options, [&key_format, &format])).await?;
    let memory =
        call.node()?.memory.hold_if_large(table.bytes + table.rows.len() * RECORD_BYTES)?;
    let LoadedTable { rows, mut preview, .. } = table;
    preview.notes.extend(doubt);
    let change = ConsoleChange::new(command, async move {
        let record = |row| ProducerRecord { topic: topic.name.clone(), ..row };
        let sent = send::deliver(&call, rows.into_iter().map(record).collect(), bytes_max).await?;
        drop(memory);
        Ok(ChangeDone::new(format!("Sent {}.", counted(sent.len(), "record"))))
    });
    change.with_preview(&preview)
}

/// Returns the format for the file's values: the form's choice, or else the topic's schema if it has one. The optional text tells
/// the user why it is unknown whether the topic has a schema.
async fn format_of(
    call: &HttpCall,
    form: &ActionForm,
) -> HttpResult<(TypedFormat, Option<String>)> {
    if !form.text("value_format").is_empty() {
        return Ok((TypedFormat::of(call, form, "value").await?, None));
    }
    schema_of_topic(call, "value").await
}

/// `part` is "key" or "value". The upload fails if the registry is unavailable, because records that were written without their
/// schema cannot be undone.
async fn schema_of_topic(call: &HttpCall, part: &str) -> HttpResult<(TypedFormat, Option<String>)> {
    let subject = format!("{}-{part}", call.parameter("topic"));
    Ok(match WriterSchemas::new(call).find(&subject, None, SchemaChoice::Latest).await {
        Ok(schema) => (TypedFormat::Schema(schema, subject), None),
        Err(error) if error.status == StatusCode::NOT_FOUND => (TypedFormat::Text, None),
        Err(error) if error.status.is_server_error() => return Err(error),
        Err(error) => {
            let doubt =
                "it is unknown whether the topic has a schema, so the values are plain JSON";
            (TypedFormat::Text, Some(format!("{doubt}: {}", error.message)))
        }
    })
}

/// Rewrites a message of the loader so that it names the form's labels instead of command-line flags. Quoted text comes from the
/// file, and is not changed.
fn in_own_words(text: &str) -> String {
    let worded = |words: &str| {
        let words =
            PHRASES.iter().fold(words.to_owned(), |words, (old, new)| words.replace(old, new));
        let labels = FLAGS.iter().chain(&LIST_FLAGS);
        labels.fold(words, |words, (flag, label)| words.replace(flag, &format!("“{label}”")))
    };
    let mut whole = String::new();
    let mut rest = text;
    while let Some(at) = rest.find('"') {
        let quoted = tokens(&rest[at..]).next().unwrap_or("\"");
        whole.extend([&worded(&rest[..at]), quoted]);
        rest = &rest[at + quoted.len()..];
    }
    whole + &worded(rest)
}

fn listed<'a>(form: &'a ActionForm, flag: &str) -> impl Iterator<Item = &'a str> {
    column_names(given(form, flag).unwrap_or_default())
}

/// The field `key_field` stands for `--key-field`.
fn given<'a>(form: &'a ActionForm, flag: &str) -> Option<&'a str> {
    Some(form.text(&flag[2..].replace('-', "_"))).filter(|text| !text.is_empty())
}

fn options_of(form: &ActionForm) -> HttpResult<LoadOptions> {
    fn parsed<T: FromStr<Err = String>>(form: &ActionForm, flag: &str) -> HttpResult<Option<T>> {
        given(form, flag).map(str::parse).transpose().map_err(invalid_input)
    }
    fn all_parsed<T: FromStr<Err = String>>(form: &ActionForm, flag: &str) -> HttpResult<Vec<T>> {
        listed(form, flag).map(|one| one.parse().map_err(invalid_input)).collect()
    }
    let names = given(form, "--columns").into_iter().flat_map(|names| names.split(','));
    Ok(LoadOptions {
        quoting: parsed(form, "--quotes")?,
        layout: parsed(form, "--layout")?,
        columns: names.map(str::to_owned).collect(),
        types: all_parsed(form, "--type")?,
        renamed: all_parsed(form, "--rename")?,
        dropped: listed(form, "--drop").map(str::to_owned).collect(),
        null_words: listed(form, "--null-word").map(str::to_owned).collect(),
        sends_empty_as_null: form.is_checked("null"),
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
    /// The records to send, without their topic, and their bytes.
    rows: Vec<ProducerRecord>,
    bytes: usize,
    preview: LoadPreview,
}

impl LoadedTable {
    async fn read(
        &mut self,
        work: &HttpWork,
        form: &ActionForm,
        options: LoadOptions,
        formats: [&TypedFormat; 2],
    ) -> HttpResult<()> {
        let file = file_of(form)?;
        let sends_null = options.sends_empty_as_null;
        let mut loader = TableLoader::new(options);
        let [key, value] = formats.map(|format| match format {
            TypedFormat::Schema(schema, _) => Some(TargetSchema(&schema.parsed, &[0])),
            _ => None,
        });
        let refused = |problem: String| invalid_input(format!("{problem}. Nothing was sent."));
        for piece in file.chunks(PIECE_BYTES).chain([&[][..]]) {
            loader.push(piece);
            while let Some(row) = loader.next_row(LoadSchemas { key, value }) {
                let mut row = row.map_err(|problem| refused(in_own_words(&problem)))?;
                row.value.take_if(|value| sends_null && matches!(&value[..], b"" | b"null"));
                let number = row.number;
                self.add(row, formats).map_err(|error| {
                    let advice =
                        loader.advice().map(|advice| format!("; {}", in_own_words(&advice)));
                    refused(format!(
                        "{} {number}: {}{}",
                        self.unit,
                        error.message,
                        advice.unwrap_or_default()
                    ))
                })?;
                if self.rows.len() > RECORDS_MAX || self.bytes > self.bytes_max {
                    let mib = self.bytes_max >> 20;
                    return Err(refused(format!(
                        "the console loads up to {RECORDS_MAX} records and {mib} MiB; `ottla produce` takes any number"
                    )));
                }
                work.yield_if_due().await;
            }
        }
        self.preview.count = self.rows.len();
        self.preview.notes = loader.notes().iter().map(|note| in_own_words(note)).collect();
        self.preview.plan = loader.plan().unwrap_or_default();
        if let TypedFormat::Schema(_, subject) = formats[0] {
            self.preview.plan.push(format!("keys with the schema {subject}"));
        }
        self.preview.plan.push(match formats[1] {
            TypedFormat::Schema(_, subject) => format!("values with the schema {subject}"),
            _ => "no schema".to_owned(),
        });
        if self.rows.is_empty() {
            Err(invalid_input("the file has no records".to_owned()))
        } else {
            Ok(())
        }
    }

    fn add(&mut self, row: LoadedRow, formats: [&TypedFormat; 2]) -> HttpResult<()> {
        if self.rows.len() < PREVIEWS_MAX {
            let shown = |bytes: &Option<Vec<u8>>| {
                DisplayPayload::line(bytes.as_deref(), None, PayloadView::Auto, &|_| None)
            };
            self.preview.first.push((shown(&row.key), shown(&row.value)));
        }
        let key = encoded("key", row.key, formats[0])?;
        let value = encoded("value", row.value, formats[1])?;
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let mut record = ProducerRecord { key, value, ..ProducerRecord::default() };
        self.bytes += size(&record.key) + size(&record.value);
        for (name, value) in row.headers {
            let value = value.map(Bytes::from);
            self.bytes += size_of::<(Str, Option<Bytes>)>() + name.len() + size(&value);
            record.headers.push((Str::from(name), value));
        }
        self.rows.push(record);
        Ok(())
    }
}

fn encoded(part: &str, json: Option<Vec<u8>>, format: &TypedFormat) -> HttpResult<Option<Bytes>> {
    match (json, format) {
        (Some(json), TypedFormat::Schema(..)) => {
            let json = String::from_utf8(json)
                .map_err(|_| invalid_input(format!("the {part} is not JSON")))?;
            Ok(format.read(part, &json)?.sent)
        }
        (bytes, _) => Ok(bytes.map(Bytes::from)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_fields_of_the_form_and_keeps_the_text_of_the_file() {
        assert_eq!(
            in_own_words(
                r#"column "a\"--drop": "1,5" depends on the decimal mark; add --decimal comma or --decimal point, or --drop"#
            ),
            r#"column "a\"--drop": "1,5" depends on the decimal mark; add a “Decimal mark”, or “Columns to drop”"#
        );
    }
}
