//! `ottla consume`: writes the records of topics to standard output.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ottla_client::admin::GroupDescription;
use ottla_client::{
    Admin, Client, ConsumedRecord, Consumer, ConsumerOptions, GroupProtocol, Isolation, OffsetSpec,
    TopicPartition,
};
use ottla_env::Env;
use ottla_env::os::{OsEnv, ShutdownSignals, Signal, output_closed, shutdown_signal};
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::decoding::{DecodedPart, JsonStyleFlag, RecordDecoder};
use super::position::{self, Position};
use super::registry::{RegistryFinder, RegistryFlags};
use super::stall::{StallWatch, without_coordinator};
use super::template::Template;
use super::{ClusterFlags, CommandResult, Failure, Format, record_json};
use crate::exit::Exit;
use crate::output;

mod assignment;
mod key_order;
mod last_offsets;
mod query;

pub(super) use assignment::{is_at_end, partitions};
use key_order::KeyOrder;
use query::{QueryFlags, QueryPass, RecordQuery};

/// `ottla consume ...`
#[derive(Debug, Args)]
pub struct Consume {
    /// Topics to read.
    #[arg(required = true)]
    topics: Vec<String>,
    /// Read only this partition; repeat the flag for more.
    #[arg(short, long, conflicts_with = "group")]
    partition: Vec<i32>,
    /// Where to begin: beginning, end, an offset, -N (N before the end), @time (ms, 2026-11-22T18:00Z or -1h). A group
    /// starts there only if it has no committed offsets.
    #[arg(long, value_name = "PLACE", default_value = "beginning", allow_hyphen_values = true)]
    from: Position,
    /// Read as a member of this group, and commit the offsets of written records.
    #[arg(short, long)]
    group: Option<String>,
    /// Lets a member of the group assign its partitions, or the cluster (KIP-848).
    #[arg(long, value_enum, default_value_t, requires = "group")]
    protocol: GroupProtocolFlag,
    /// Stop at the current end of the topics instead of waiting for more records. Open transactions before it are awaited.
    #[arg(short, long)]
    exit: bool,
    /// Stop before this place in each partition, written as for --from, or at the current end if that comes first. With a
    /// time, read to the current end and take each earlier record, because timestamps may be out of order.
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
    until: Option<Position>,
    /// Stop after this many records.
    #[arg(short, long, value_name = "N", alias = "max-messages")]
    num: Option<u64>,
    /// Format of a record, with the tokens of kcat and rpk: '%t/%p@%o %k=%v\n'.
    #[arg(short, long, value_name = "TEMPLATE", conflicts_with = "output", value_parser = Template::parse)]
    format: Option<Template>,
    #[arg(short, long, value_enum, default_value_t)]
    output: RecordOutput,
    #[command(flatten)]
    query: QueryFlags,
    /// Records of transactions to read.
    #[arg(long, value_enum, default_value_t)]
    isolation: IsolationFlag,
    /// Show keys and values that name a schema of the registry as JSON. On a terminal, without -f and -o, this is the
    /// default.
    #[arg(long)]
    decode: bool,
    /// Ask no registry, also on a terminal.
    #[arg(long, conflicts_with = "decode")]
    raw: bool,
    /// The look of decoded keys and values.
    #[arg(long, value_enum, value_name = "STYLE", default_value_t)]
    json_style: JsonStyleFlag,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
enum RecordOutput {
    /// For people.
    #[default]
    Text,
    /// One JSON document.
    Json,
    /// One JSON document per line.
    Jsonl,
    /// A table with a column for each field.
    Csv,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
enum IsolationFlag {
    /// Only committed records.
    #[default]
    Committed,
    /// All records.
    Uncommitted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
enum GroupProtocolFlag {
    /// A member, by the protocol that every Kafka cluster knows.
    #[default]
    Classic,
    /// The cluster. The others keep reading while a member comes or goes.
    Consumer,
}

pub fn run(flags: Consume) -> Exit {
    crate::warnings::show_consumer_warnings();
    let connection = flags.connection.clone();
    connection.run(|client| async move { consume(client, &flags).await })
}

async fn consume(client: Client<OsEnv>, flags: &Consume) -> CommandResult {
    let mut signals = shutdown_signal()?;
    let is_csv = flags.output == RecordOutput::Csv;
    let mut query = RecordQuery::new(&flags.query, is_csv, flags.topics.len() > 1)?;
    if flags.group.is_some() && query.needs_end() {
        let text = "a group reads each record once, so -o csv needs --columns";
        return Err(Failure::Input(text.to_owned()));
    }
    let decoder = decoder(&client, flags)?;
    let topics: Vec<Str> = flags.topics.iter().map(Str::from).collect();
    client.topics(&topics, false).await?;
    let isolation = match flags.isolation {
        IsolationFlag::Committed => Isolation::ReadCommitted,
        IsolationFlag::Uncommitted => Isolation::ReadUncommitted,
    };
    let admin = Admin::new(client.clone());
    let partitions = partitions(&client, &topics, &flags.partition)?;
    query.expect_partitions(&partitions);
    let now_ms = client.env().wall_ms();
    let times = time_window(flags, now_ms);
    let (starts, ends) =
        bounds(&admin, &partitions, flags, isolation, query.needs_end(), now_ms).await?;

    let protocol = match flags.protocol {
        GroupProtocolFlag::Classic => GroupProtocol::Classic,
        GroupProtocolFlag::Consumer => GroupProtocol::Consumer { assignor: None },
    };
    let open = || {
        let consumer = Consumer::new(client.clone(), options(flags, isolation, now_ms)?);
        let mut consumer = consumer.with_protocol(protocol.clone());
        if flags.group.is_some() {
            consumer.subscribe(topics.clone())?;
        } else {
            consumer.assign(partitions.iter().cloned());
            for (partition, offset) in &starts {
                consumer.seek(partition, *offset)?;
            }
        }
        Ok(consumer)
    };
    let is_export = matches!(flags.output, RecordOutput::Csv | RecordOutput::Jsonl);
    let may_revive =
        is_export && ends.is_some() && partitions.len() > 1 && !flags.query.last_by_key;
    let key_order = if may_revive { Some(KeyOrder::new(&admin, &topics).await?) } else { None };
    let mut writing = ConsumeLoop {
        flags,
        admin,
        decoder,
        failure: None,
        written: 0,
        undecoded: 0,
        ends,
        times,
        key_order,
        query,
    };
    let exit = writing.run_passes(open, &mut signals).await;
    writing.query.print_notes();
    if matches!(exit, Ok(Exit::Done)) {
        writing.check_whole()?;
    } else if writing.ends.is_some() {
        writing.mark_export(record_json::EXPORT_ERROR, "the export has stopped before its end");
    }
    exit
}

type Offsets = BTreeMap<TopicPartition, i64>;

/// The offsets at which the command begins, and those at which it stops, if it does.
async fn bounds(
    admin: &Admin<OsEnv>,
    partitions: &[TopicPartition],
    flags: &Consume,
    isolation: Isolation,
    needs_end: bool,
    now_ms: i64,
) -> CommandResult<(Offsets, Option<Offsets>)> {
    let until =
        if time_window(flags, now_ms).is_some() { Some(Position::End) } else { flags.until };
    let until = until.or((flags.exit || needs_end).then_some(Position::End));
    // The last stable offset would hide the records after an open transaction. So the command takes the high watermark as the end, and
    // its consumer waits for the transactions below it.
    let find = |at, isolation| position::find(admin, partitions, at, isolation, now_ms);
    let follows_end = flags.from == Position::End && until.is_none();
    let starts =
        find(flags.from, if follows_end { isolation } else { Isolation::ReadUncommitted }).await?;
    // With an end, it is right to read nothing from the partitions that are too short, if others have the offset.
    if until.is_none() || starts.values().all(|start| flags.from.is_beyond(*start)) {
        flags.from.refuse_beyond(&starts, "-p")?;
    }
    let ends = match until {
        Some(until) => Some(find(until, Isolation::ReadUncommitted).await?),
        None => None,
    };

    // An offset beyond the end is allowed here, but one as large as a time since 1970 lacks its @.
    if let (Some(until @ Position::Offset(1_000_000_000..)), Some(ends)) = (until, &ends)
        && ends.values().all(|end| until.is_beyond(*end))
    {
        until.refuse_beyond(ends, "-p")?;
    }
    Ok((starts, ends))
}

/// Returns the range of timestamps between `--from` and `--until`, if `--until` is a time.
///
/// Producers choose timestamps, so a record may have an earlier timestamp than the record before it. Stopping at the first record
/// after `--until` would miss such records. A member of a group does stop there, because it would otherwise commit the offsets of
/// records that it has skipped.
fn time_window(flags: &Consume, now_ms: i64) -> Option<Range<i64>> {
    let time = |position| match position {
        Position::Time(ms) => Some(ms),
        Position::Ago(ms) => Some(now_ms - ms),
        _ => None,
    };
    let until = flags.until.filter(|_| flags.group.is_none()).and_then(time)?;
    Some(time(flags.from).unwrap_or(i64::MIN)..until)
}

impl Consume {
    fn is_interactive(&self) -> bool {
        *output::IS_TERMINAL
            && self.format.is_none()
            && self.output == RecordOutput::Text
            && !self.query.count
    }

    /// Whether records are printed decoded. A script gets their raw bytes unless it asks for decoding.
    fn wants_decoded_output(&self) -> bool {
        !self.raw && (self.decode || self.is_interactive() || self.output == RecordOutput::Csv)
    }
}

fn decoder(client: &Client<OsEnv>, flags: &Consume) -> CommandResult<Option<RecordDecoder>> {
    let is_read = flags.query.filter.as_ref().is_some_and(|filter| filter.reads().contains(&true));
    let is_needed = flags.decode || is_read || flags.output == RecordOutput::Csv;
    if flags.raw || !is_needed && !flags.is_interactive() {
        return Ok(None);
    }
    match RegistryFinder::new(client.env().clone(), &flags.registry, &flags.connection) {
        Ok(registry) => {
            Ok(Some(RecordDecoder::new(registry, client.clone(), flags.json_style, is_needed)))
        }
        Err(failure) if is_needed => Err(failure),
        Err(failure) => {
            output::eprint_line(&format!("warning: records stay as they are: {}", failure.text()));
            Ok(None)
        }
    }
}

fn options(flags: &Consume, isolation: Isolation, now_ms: i64) -> CommandResult<ConsumerOptions> {
    Ok(ConsumerOptions {
        group: flags.group.as_ref().map(Str::from),
        reset: Some(reset(flags.from, flags.group.is_some(), now_ms)?),
        isolation,
        // Each poll commits only records of earlier polls, which are already written.
        auto_commit: flags.group.is_some().then_some(Duration::from_secs(1)),
        ..ConsumerOptions::default()
    })
}

/// The offset reset policy: where a group without committed offsets starts, and where a consumer continues if its offset is out of
/// range.
pub(super) fn reset(from: Position, is_group: bool, now_ms: i64) -> CommandResult<OffsetSpec> {
    Ok(match from {
        Position::End => OffsetSpec::Latest,
        Position::Time(ms) => OffsetSpec::Timestamp(ms),
        Position::Ago(ms) => OffsetSpec::Timestamp(0.max(now_ms - ms)),
        Position::Offset(1..) | Position::BeforeEnd(_) if is_group => {
            let text = "a group starts at the beginning, the end or a time; `ottla group seek` moves it to an offset";
            return Err(Failure::Input(text.to_owned()));
        }
        _ => OffsetSpec::Earliest,
    })
}

/// Whether the consumer has all partitions that the coordinator has assigned to it. If not, it gets them in its next poll.
fn has_all_assigned(consumer: &Consumer<OsEnv>, group: &GroupDescription) -> bool {
    let (member_id, _) = consumer.membership();
    let own = group.members.iter().find(|member| member.member_id == member_id);
    own.is_some_and(|own| {
        own.assignment.iter().collect_set() == consumer.assignment().collect_set()
    })
}

/// The loop: poll, write, check whether to stop.
struct ConsumeLoop<'a> {
    flags: &'a Consume,
    admin: Admin<OsEnv>,
    decoder: Option<RecordDecoder>,
    /// The error of the schema registry or the cluster that ends the loop. It is kept until the consumer has left its group,
    /// because the next member would otherwise wait for this one.
    failure: Option<Failure>,
    written: u64,
    /// The values that `--decode` has left as they are, although they name a schema.
    undecoded: u64,
    /// Offset to stop at, for each partition.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// The timestamps of the wanted records.
    times: Option<Range<i64>>,
    key_order: Option<KeyOrder>,
    query: RecordQuery<'a>,
}

impl ConsumeLoop<'_> {
    /// Reads the same offsets once for each pass that the query needs.
    async fn run_passes(
        &mut self,
        open: impl Fn() -> CommandResult<Consumer<OsEnv>>,
        signals: &mut ShutdownSignals,
    ) -> CommandResult {
        for pass in self.query.passes() {
            let mut consumer = open()?;
            self.query.begin(pass);
            self.written = 0;
            let exit = self.run(&mut consumer, signals).await?;
            let is_limited = self.flags.num.is_some_and(|limit| self.written >= limit);
            let is_complete =
                is_limited || self.ends.as_ref().is_some_and(|ends| is_at_end(&consumer, ends));
            // Partitions are fetched in no fixed order, so with --num the next pass could select different records. Make the next
            // pass stop at the offsets where this pass has stopped.
            for (partition, end) in
                self.ends.iter_mut().flatten().filter(|_| pass == QueryPass::Columns)
            {
                *end = consumer.position(partition).map_or(*end, |reached| reached.min(*end));
            }
            consumer.close().await?;
            self.failure.take().map_or(Ok(()), Err)?;
            if exit != Exit::Done || !is_complete {
                return Ok(exit);
            }
            self.query.end(self.written, is_limited)?;
        }
        Ok(Exit::Done)
    }

    async fn run(
        &mut self,
        consumer: &mut Consumer<OsEnv>,
        signals: &mut ShutdownSignals,
    ) -> CommandResult {
        const POLL: Duration = Duration::from_millis(500);
        let mut stdout_closed = pin!(output_closed());
        let mut stall =
            StallWatch::new(self.admin.client().clone(), self.flags.connection.time_limit());
        let mut coordinator_lost =
            pin!(without_coordinator(self.admin.client(), self.flags.group.as_deref()));
        while !self.is_done(consumer).await? {
            let records = tokio::select! {
                biased;
                signal = signals.next() => {
                    return Ok(match signal {
                        Signal::Interrupt => Exit::Interrupted,
                        Signal::Terminate if self.ends.is_some() => Exit::Interrupted,
                        Signal::Terminate => Exit::Done,
                    });
                }
                () = &mut stdout_closed => break,
                failure = &mut coordinator_lost => return Err(failure),
                records = consumer.poll(POLL) => records?,
            };
            let has_records = !records.is_empty();
            if !self.write(consumer, records).await? {
                break;
            }
            let expects_records = self.ends.as_ref().is_some_and(|ends| !is_at_end(consumer, ends));
            if let Err(failure) = stall.check(consumer, expects_records && !has_records) {
                self.failure.get_or_insert(failure);
            }
        }
        Ok(Exit::Done)
    }

    /// Fails if the output is not what the user takes it for. A command without an end only stops, so it promises nothing.
    fn check_whole(&self) -> CommandResult<()> {
        if self.ends.is_none() && self.flags.num.is_none() {
            return Ok(());
        }
        if self.undecoded > 0 {
            let count = self.undecoded;
            return Err(Failure::Other(format!(
                "{count} of the values could not be decoded, and are written as they are"
            )));
        }
        if self.ends.is_some() {
            self.query.check_judged()?;
        }
        let order = self.key_order.as_ref().map_or(Ok(()), KeyOrder::check);
        order.inspect_err(|failure| self.mark_export(record_json::ORDER_ERROR, &failure.text()))
    }

    /// A pipe has the exit code of its last command. A last line with this field makes `ottla produce` fail too, also for a saved file.
    fn mark_export(&self, field: &str, text: &str) {
        if self.flags.output == RecordOutput::Jsonl && !*output::IS_TERMINAL {
            output::print(&format!("{}\n", serde_json::json!({ field: text })));
        }
    }

    /// Whether all requested records are written.
    async fn is_done(&self, consumer: &Consumer<OsEnv>) -> CommandResult<bool> {
        if self.failure.is_some() || self.flags.num.is_some_and(|limit| self.written >= limit) {
            return Ok(true);
        }
        let at_end = self.ends.as_ref().is_some_and(|ends| is_at_end(consumer, ends));
        match (&self.flags.group, self.flags.protocol) {
            // The cluster may assign more partitions to this member in a moment.
            (Some(group), GroupProtocolFlag::Consumer) if at_end => {
                let described = self.admin.describe_group(&Str::from(group)).await?;
                Ok(described.state == "Stable" && has_all_assigned(consumer, &described))
            }
            _ => Ok(at_end),
        }
    }

    /// Writes records. Returns false if standard output can no longer be written.
    async fn write(
        &mut self,
        consumer: &mut Consumer<OsEnv>,
        records: Vec<ConsumedRecord>,
    ) -> CommandResult<bool> {
        let mut out = Vec::new();
        let mut skipped = BTreeSet::new();
        let prints_decoded = self.flags.wants_decoded_output();
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            let partition = TopicPartition::new(run[0].topic.clone(), run[0].partition);
            let end = self.ends.as_ref().and_then(|ends| ends.get(&partition)).copied();
            for record in run {
                let is_limit_reached = self.flags.num.is_some_and(|limit| self.written >= limit);
                let is_wanted = !is_limit_reached && end.is_none_or(|end| record.offset < end);
                if is_wanted && self.failure.is_none() {
                    self.failure =
                        self.take((&partition, record), prints_decoded, &mut out).await.err();
                }
                // This record is not written, so its offset must not be committed. Seek back to the partition's first skipped record,
                // and pause the partition.
                if (!is_wanted || self.failure.is_some()) && skipped.insert(partition.clone()) {
                    consumer.seek(&partition, record.offset)?;
                    consumer.pause(&partition)?;
                }
            }
        }
        let mut stdout = std::io::stdout().lock();
        match stdout.write_all(&out).and_then(|()| stdout.flush()) {
            Ok(()) => Ok(true),
            Err(error) => {
                // Some of these records were not written, so none may be committed. Seek back to the first record of each
                // partition.
                for record in records.iter().rev() {
                    let partition = TopicPartition::new(record.topic.clone(), record.partition);
                    consumer.seek(&partition, record.offset)?;
                }
                if error.kind() != std::io::ErrorKind::BrokenPipe {
                    self.failure = Some(error.into());
                }
                Ok(false)
            }
        }
    }

    /// Appends the record to `out` if the query selects it. If `prints_decoded` is set, the key and the value are decoded for the
    /// output. Otherwise only the parts that the filter reads are decoded.
    async fn take(
        &mut self,
        (partition, record): (&TopicPartition, &ConsumedRecord),
        prints_decoded: bool,
        out: &mut Vec<u8>,
    ) -> CommandResult<()> {
        let is_outside =
            self.times.as_ref().is_some_and(|times| !times.contains(&record.timestamp));
        if is_outside || !self.query.is_candidate(partition, record)? {
            return Ok(());
        }
        let mut parts = [None, None];
        if let Some(decoder) = &mut self.decoder
            && RecordDecoder::may_name_schema(record)
        {
            let filter = self.flags.query.filter.as_ref().filter(|_| !prints_decoded);
            parts =
                decoder.decode(record, filter.map_or([true; 2], |filter| filter.reads())).await?;
            let is_printed = self.flags.decode && self.query.pass == QueryPass::Output;
            self.undecoded += u64::from(decoder.take_value_fault().is_some() && is_printed);
        }
        if !self.query.matches(record, &parts)? {
            return Ok(());
        }
        self.written += 1;
        if let (Some(keys), QueryPass::Output) = (&mut self.key_order, self.query.pass) {
            keys.add(record);
        }
        if !self.query.take(record, &parts, out)? {
            self.write_one(record, if prints_decoded { &parts } else { &[None, None] }, out)?;
        }
        Ok(())
    }

    fn write_one(
        &self,
        record: &ConsumedRecord,
        parts: &[Option<DecodedPart>; 2],
        out: &mut Vec<u8>,
    ) -> std::io::Result<()> {
        let [key, value] =
            [(&parts[0], &record.key), (&parts[1], &record.value)].map(|(part, bytes)| {
                part.as_ref()
                    .map_or(bytes.as_deref().unwrap_or_default(), |part| part.json.text.as_bytes())
            });
        if let Some(template) = &self.flags.format {
            template.write_with(record, [key, value], self.written, out);
            return Ok(());
        }
        let format = match self.flags.output {
            RecordOutput::Text | RecordOutput::Csv => Format::Text,
            RecordOutput::Json => Format::Json,
            RecordOutput::Jsonl => Format::Jsonl,
        };
        match format {
            Format::Text => out.extend_from_slice(value),
            format if parts.iter().any(Option::is_some) => {
                out.extend_from_slice(record_json::with_decoded(record, parts, format)?.as_bytes());
            }
            Format::Json => serde_json::to_writer_pretty(&mut *out, &record_json::to_json(record))?,
            Format::Jsonl => serde_json::to_writer(&mut *out, &record_json::to_json(record))?,
        }
        out.push(b'\n');
        Ok(())
    }
}
