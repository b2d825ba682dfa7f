//! Reads the input of `ottla produce` and makes a record of each line, row or document.
//!
//! CSV and JSON input is read as a table by a loader. The loader samples the first rows to make a plan: the delimiter, the header,
//! and the columns with their types. The command prints this plan for the user.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Client, ProducerRecord};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime, Stopped};
use ottla_protocol::Str;
use ottla_table::load::{LoadedRow, TableLoader};

use super::documents::OpenDocument;
use super::encoding::{RecordEncoder, SchemaDoubt};
use super::progress::ProgressLine;
use super::source::InputSource;
use super::{Input, KeyHash, Produce};
use crate::commands::position::USUAL_MS;
use crate::commands::record_json::{self, KeptFields};
use crate::commands::text_input::{TextInput, split_at_returns, split_once};
use crate::commands::{CommandResult, Failure};
use crate::output;
use crate::scripts::cat::partition_by_crc;

/// A read of the input that has begun.
type InputRead<'a> =
    Pin<Box<dyn Future<Output = Result<std::io::Result<Vec<u8>>, Stopped>> + Send + 'a>>;

/// The records of the input, in order.
pub(super) struct InputRecords<'a> {
    env: &'a OsEnv,
    topic: &'a Str,
    flags: &'a Produce,
    source: InputSource,
    /// A user who may not read schemas is warned at the first object of JSON.
    doubt: Option<SchemaDoubt>,
    partitions: usize,
    has_shown_plan: bool,
    /// If a pipe has not delivered enough rows by this time, the loader plans the table with the rows that it has.
    stop_sampling_at: Option<MonoTime>,
    has_warned_of_unused: bool,
    /// The first bytes of the input, while they may still be the signature of a file that is not text.
    signature: Option<Vec<u8>>,
    text: TextInput,
    /// The loader for CSV and JSON input. If it is set, `text` is unused, and `number` counts rows instead of lines.
    table: Option<TableLoader>,
    progress: Option<ProgressLine>,
    /// Number of records that were taken.
    count: u64,
    encoder: RecordEncoder,
    /// The bytes between key and value; empty if lines have no key.
    separator: Vec<u8>,
    /// Number of lines that were taken.
    number: u64,
    lines: VecDeque<Bytes>,
    /// The JSON value that is being collected: with a schema, a value may span several lines. It begins in line `first_number`.
    document: OpenDocument,
    first_number: u64,
    /// The read that is in progress. It is kept if [`InputRecords::read`] is cancelled, so that no input is lost.
    read: Option<InputRead<'a>>,
    has_ended: bool,
}

impl<'a> InputRecords<'a> {
    pub(super) async fn new(
        env: &'a OsEnv,
        client: Option<Client<OsEnv>>,
        topic: &'a Str,
        flags: &'a Produce,
    ) -> CommandResult<Self> {
        let table = flags.load_options().map_err(Failure::Input)?;
        let source = InputSource::open(flags.file.as_deref())?;
        let Produce { encoding, connection, .. } = flags;
        let mut encoder = RecordEncoder::fetch(env, topic, encoding, connection).await?;
        let gives_keys = match &table {
            Some(options) => {
                options.key_field.is_some() || flags.input == Input::Csv && flags.key.is_none()
            }
            None => {
                flags.input == Input::Jsonl || flags.key.is_some() || flags.key_separator.is_some()
            }
        };
        let mut doubt =
            encoder.add_schemas_of_topic(env, client.as_ref(), topic, flags, gives_keys).await;
        doubt
            .take_if(|doubt| doubt.is_fatal || table.is_some())
            .map_or(Ok(()), SchemaDoubt::report)?;
        let cluster = client.as_ref().map(Client::cluster);
        let partitions = cluster.and_then(|cluster| Some(cluster.topic(topic)?.partitions.len()));
        Ok(InputRecords {
            progress: ProgressLine::new(&source, env.now())
                .filter(|_| table.is_some() && !flags.verbose),
            doubt,
            table: table.map(TableLoader::new),
            count: 0,
            encoder,
            source,
            partitions: partitions.unwrap_or(1).max(1),
            has_shown_plan: false,
            stop_sampling_at: None,
            has_warned_of_unused: false,
            env,
            topic,
            flags,
            signature: (flags.named_input != Some(Input::Text)).then(Vec::new),
            text: TextInput::new(),
            separator: flags.key_separator.as_deref().map(separator).unwrap_or_default(),
            number: 0,
            lines: VecDeque::new(),
            document: OpenDocument::default(),
            first_number: 0,
            read: None,
            has_ended: false,
        })
    }

    /// Waits for more input. Returns false at its end. May be cancelled.
    pub(super) async fn read(&mut self) -> CommandResult<bool> {
        if self.has_ended {
            return Ok(false);
        }
        let env = self.env;
        let source = self.source.clone();
        let read =
            self.read.get_or_insert_with(|| Box::pin(env.run_blocking(move || source.read_some())));
        let some = match (self.stop_sampling_at.filter(|_| !self.has_shown_plan), &mut self.table) {
            (Some(at), Some(table)) => tokio::select! {
                biased;
                () = env.sleep_until(at) => {
                    table.stop_sampling();
                    self.stop_sampling_at = None;
                    return Ok(true);
                }
                some = read.as_mut() => some,
            },
            _ => read.as_mut().await,
        };
        self.read = None;
        let some = some.map_err(|_| Failure::Input("the program is stopping".to_owned()))??;
        self.has_ended = some.is_empty();
        if let Some(table) = &mut self.table {
            table.push(&some);
            if !self.has_shown_plan && self.source.bytes.is_none() {
                self.stop_sampling_at.get_or_insert(env.now() + PLAN_WAIT_MAX);
            }
            if let Some(progress) = &mut self.progress {
                progress.advance(some.len(), self.count, env.now());
            }
            return Ok(true);
        }
        self.check_signature(&some).map_err(|problem| {
            Failure::Input(format!("{problem}; -i text sends its lines as they are"))
        })?;
        let number = self.number;
        let lines = self.text.take(some);
        let lines =
            lines.map_err(|problem| Failure::Input(format!("after line {number}: {problem}")))?;
        match self.flags.input {
            // Old editors end lines with a carriage return alone. JSON text cannot contain one, so no record is cut.
            Input::Jsonl => self.lines.extend(lines.iter().flat_map(split_at_returns)),
            _ => self.lines.extend(lines),
        }
        Ok(true)
    }

    /// Cutting a workbook or an archive at its line feeds would put garbage into the topic.
    fn check_signature(&mut self, piece: &[u8]) -> Result<(), String> {
        let Some(mut first) = self.signature.take() else { return Ok(()) };
        first.extend_from_slice(piece);
        let is_decided = ottla_table::text::check_signature(&first)?;
        // A script may pipe binary values on purpose.
        let is_named_file = self.flags.file.is_some() && self.source.bytes.is_some();
        if is_named_file
            && first.contains(&0)
            && !matches!(first[..], [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
        {
            return Err("the input has a zero byte, so it is not text".to_owned());
        }
        self.signature = (!is_decided).then_some(first);
        Ok(())
    }

    /// Takes the record of the next line that was read.
    pub(super) fn next(&mut self) -> Option<CommandResult<ProducerRecord>> {
        if let Some(table) = &mut self.table {
            let row = table.next_row(self.encoder.schemas());
            self.show_plan();
            return Some(row?.and_then(|row| self.row_record(row)).map_err(Failure::Input));
        }
        let text = self.next_text()?;
        let record = self.record(&text);
        let value = record.as_ref().ok().and_then(|record| record.value.as_deref());
        let is_json = |_: &mut SchemaDoubt| {
            value.is_some_and(|value| value.trim_ascii_start().starts_with(b"{"))
        };
        if let Some(Err(failure)) = self.doubt.take_if(is_json).map(SchemaDoubt::report) {
            return Some(Err(failure));
        }
        Some(record.map_err(|problem| {
            let advice =
                if self.encoder.is_found() { "; --no-schema sends the input as it is" } else { "" };
            Failure::Input(match self.first_number {
                first if first == self.number => format!("line {first}: {problem}{advice}"),
                first => format!("lines {first} to {}: {problem}{advice}", self.number),
            })
        }))
    }

    fn show_plan(&mut self) {
        let table = self.table.as_ref().filter(|_| !self.has_shown_plan);
        let Some(mut lines) = table.and_then(TableLoader::plan) else { return };
        self.has_shown_plan = true;
        if self.flags.input == Input::Csv || self.encoder.is_found() {
            lines.push(self.encoder.planned().unwrap_or_else(|| "no schema".to_owned()));
        }
        for line in lines {
            output::eprint_line(&format!("plan: {}", output::escape_control(&line)));
        }
    }

    fn row_record(&mut self, row: LoadedRow) -> Result<ProducerRecord, String> {
        let LoadedRow { number, key, value, headers, partition, timestamp } = row;
        let flags = self.flags;
        self.number = number;
        let is_unkept = flags.keep_partition && partition.is_none()
            || flags.keep_timestamp && timestamp.is_none();
        if is_unkept && flags.input == Input::Csv && self.count == 0 {
            output::eprint_line(
                "warning: --keep-partition and --keep-timestamp have no effect, because the file is no export",
            );
        }
        let header =
            |(name, value): (String, Option<Vec<u8>>)| (Str::from(name), value.map(Bytes::from));
        let record = ProducerRecord {
            topic: self.topic.clone(),
            key: key.map(Bytes::from),
            value: value.filter(|json| !flags.null || json != b"null").map(Bytes::from),
            headers: headers.into_iter().map(header).collect(),
            partition,
            timestamp,
        };
        self.completed(record).map_err(|problem| {
            let advice = self.table.as_ref().and_then(TableLoader::advice);
            let plain = self.encoder.is_found().then(|| "--no-schema sends plain JSON".to_owned());
            let first = format!("{} {number}: {problem}", flags.input.unit());
            Vec::from_iter([first].into_iter().chain(advice).chain(plain)).join("; ")
        })
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Removes the progress line from the terminal, and prints the loader's notes on what it has guessed about the input.
    pub(super) fn finish(&mut self) {
        self.progress = None;
        for note in self.table.take().iter().flat_map(TableLoader::notes) {
            output::eprint_line(&format!("note: {note}"));
        }
    }

    /// The first and the last row or line of the record that was taken last.
    pub(super) fn last_rows(&self) -> (u64, u64) {
        (if self.table.is_some() { self.number } else { self.first_number }, self.number)
    }

    /// The number of lines whose records were all taken.
    pub(super) fn finished_lines(&self) -> u64 {
        if self.document.is_open() { self.first_number - 1 } else { self.number }
    }

    /// The next line that is not blank, or all lines of a JSON value.
    fn next_text(&mut self) -> Option<Bytes> {
        loop {
            let Some(line) = self.lines.pop_front() else {
                return (self.has_ended && self.document.is_open()).then(|| self.document.take());
            };
            self.number += 1;
            if !self.document.is_open() {
                if self.is_blank(&line) {
                    continue;
                }
                self.first_number = self.number;
            }
            match self.joins_lines() && !line.starts_with(&[0]) {
                true => match self.document.add(&line, RECORD_BYTES_MAX) {
                    Some(text) => return Some(text),
                    None => continue,
                },
                false => return Some(line),
            }
        }
    }

    fn joins_lines(&self) -> bool {
        self.flags.input == Input::Text
            && self.separator.is_empty()
            && self.encoder.needs_json_values()
    }

    fn is_blank(&self, line: &[u8]) -> bool {
        let needs_json = self.encoder.needs_json_values();
        match self.flags.input {
            Input::Text if line.is_empty() => {
                !self.separator.is_empty() || needs_json && !self.flags.null
            }
            Input::Text => self.joins_lines() && line.trim_ascii().is_empty(),
            // The order between partitions is of no concern if each record keeps its own, and its time.
            Input::Jsonl
                if self.flags.keep_partition
                    && self.flags.keep_timestamp
                    && record_json::is_order_error(line) =>
            {
                true
            }
            _ => line.trim_ascii().is_empty(),
        }
    }

    fn record(&mut self, text: &Bytes) -> Result<ProducerRecord, String> {
        let record = record(text, &self.separator, self.topic, self.flags)?;
        // Check only the first lines for ignored fields, because the lines of one file usually have the same fields.
        if self.flags.input == Input::Jsonl
            && !self.has_warned_of_unused
            && self.count < CHECKED_LINES_MAX
            && let Some(name) =
                record_json::unused_field(&String::from_utf8_lossy(text), kept(self.flags))
        {
            self.has_warned_of_unused = true;
            output::eprint_line(&format!(
                "note: line {}: the field {name} is not sent; --keep-partition and --keep-timestamp keep those two, \
                and -i json sends each whole line as a value",
                self.number
            ));
        }
        self.completed(record)
    }

    /// Applies the flags to a record, and encodes it with the schemas. A dry run shows the record as it is before the encoding.
    fn completed(&mut self, mut record: ProducerRecord) -> Result<ProducerRecord, String> {
        let flags = self.flags;
        record.value.take_if(|value| flags.null && value.is_empty());
        if let Some(key) = &flags.key {
            record.key = Some(Bytes::copy_from_slice(key.as_bytes()));
        }
        if let Some(ms) = record.timestamp
            && ms >= USUAL_MS.start / 1000
            && !USUAL_MS.contains(&ms)
        {
            return Err(format!(
                "the timestamp {ms} does not count milliseconds since 1970, so retention would delete the record at once, or never; \
                 convert it, or leave out --keep-timestamp"
            ));
        }
        record.partition = flags.partition.or(record.partition);
        for (key, value) in &flags.headers {
            let value = Bytes::copy_from_slice(value.as_bytes());
            record.headers.push((Str::from(key), Some(value)));
        }
        let preview = (flags.dry_run && self.count < PREVIEWS_MAX).then(|| preview(&record));
        let mut record = self.encoder.encode(record, flags.input).and_then(fitting)?;
        if flags.partitioner == KeyHash::Crc32 && record.partition.is_none() {
            let key = record.key.as_deref().filter(|key| !key.is_empty());
            record.partition = key.map(|key| partition_by_crc(key, self.partitions));
        }
        preview.inspect(|line| output::print(line));
        self.count += 1;
        Ok(record)
    }
}

/// An error may end the reading early, so clean up on drop too.
impl Drop for InputRecords<'_> {
    fn drop(&mut self) {
        self.finish();
    }
}

const PREVIEWS_MAX: u64 = 10;
const CHECKED_LINES_MAX: u64 = 1000;
const PLAN_WAIT_MAX: Duration = Duration::from_secs(1);

/// The key, a tab and the value; without a key only the value.
fn preview(record: &ProducerRecord) -> String {
    let key = record.key.as_ref().map(|key| format!("{}\t", String::from_utf8_lossy(key)));
    let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or(b"null"));
    format!("{}{value}\n", key.unwrap_or_default())
}

/// The maximum record size: the default of `socket.request.max.bytes`, minus room for the rest of the request. A broker closes the
/// connection on a larger request, without an error message.
const RECORD_BYTES_MAX: usize = (100 << 20) - (64 << 10);

fn fitting(record: ProducerRecord) -> Result<ProducerRecord, String> {
    match size(&record) {
        0..=RECORD_BYTES_MAX => Ok(record),
        size => Err(format!(
            "the record has {size} bytes, but a request has at most 100 MiB, as by the default of socket.request.max.bytes"
        )),
    }
}

/// The bytes of key, value and headers.
pub(super) fn size(record: &ProducerRecord) -> usize {
    let names: usize = record.headers.iter().map(|(name, _)| name.len()).sum();
    let values = record.headers.iter().map(|(_, value)| value).chain([&record.key, &record.value]);
    names + values.flatten().map(|bytes| bytes.len()).sum::<usize>()
}

/// Resolves the escape sequences in the key separator. If the text has an invalid one, the whole text is taken literally.
fn separator(text: &str) -> Vec<u8> {
    crate::template::unescaped(text).unwrap_or_else(|_| text.into())
}

fn record(
    line: &Bytes,
    separator: &[u8],
    topic: &Str,
    flags: &Produce,
) -> Result<ProducerRecord, String> {
    match flags.input {
        Input::Jsonl => {
            let line = std::str::from_utf8(line).map_err(|_| "not UTF-8".to_owned())?;
            record_json::from_json(line, topic, kept(flags))
        }
        _ => text_record(line, separator, topic),
    }
}

fn kept(flags: &Produce) -> KeptFields {
    KeptFields {
        partition: flags.keep_partition,
        timestamp: flags.keep_timestamp,
        key_json: flags.encoding.key_schema.is_some(),
        value_json: flags.encoding.schema.is_some(),
    }
}

fn text_record(line: &Bytes, separator: &[u8], topic: &Str) -> Result<ProducerRecord, String> {
    let (key, value) = match split_once(line, separator) {
        Some((key, value)) => (Some(line.slice_ref(key)), line.slice_ref(value)),
        None if separator.is_empty() => (None, line.clone()),
        None => {
            let separator = String::from_utf8_lossy(separator);
            return Err(format!("there is no {separator:?} between key and value"));
        }
    };
    Ok(ProducerRecord { topic: topic.clone(), key, value: Some(value), ..Default::default() })
}
