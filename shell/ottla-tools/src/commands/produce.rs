//! `ottla produce`: sends the lines, rows or documents of a file or of standard input as records.

use std::path::PathBuf;
use std::time::Duration;

use crate::scripts::properties::{acks, compression};
use clap::{Args, ValueEnum};
use ottla_client::{Acks, Client, Delivered, Delivery, Producer, ProducerOptions};
use ottla_env::os::OsEnv;
use ottla_protocol::Str;
use ottla_protocol::records::Compression;
use ottla_table::load::{LoadOptions, TableFormat};

use super::topic::key_value;
use super::{ClusterFlags, CommandResult, Failure};
use crate::exit::{self, Exit};
use crate::output;

mod source;

mod documents;
mod stored_subjects;
mod encoding;
mod progress;
mod table;

mod input;
mod loading;
mod transactions;

use encoding::EncodingFlags;
use input::InputRecords;
use table::TableFlags;
use transactions::CommitEvery;

/// `ottla produce ...`
#[derive(Debug, Args)]
pub struct Produce {
    /// Topic to write to; created on first use if the broker allows that.
    topic: String,
    /// File to read. By default standard input.
    file: Option<PathBuf>,
    /// Key of every record.
    #[arg(short, long, help_heading = "Records")]
    key: Option<String>,
    /// Text between key and value in each line, such as : or \t. Empty lines are skipped.
    #[arg(
        short = 'K',
        long,
        value_name = "TEXT",
        conflicts_with = "key",
        help_heading = "Records"
    )]
    key_separator: Option<String>,
    /// A header of every record; repeat the flag for more.
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = key_value, help_heading = "Records")]
    headers: Vec<(String, String)>,
    /// Partition of every record. By default, the key decides, or any partition is used.
    #[arg(short, long, help_heading = "Records")]
    partition: Option<i32>,
    /// The hash that chooses the partition of a key. It must be that of the topic's other producers.
    #[arg(
        long,
        value_enum,
        default_value_t,
        conflicts_with = "partition",
        help_heading = "Records"
    )]
    partitioner: KeyHash,
    /// Compression of batches: none, gzip, snappy, lz4, zstd.
    #[arg(short = 'z', long, default_value = "none", value_parser = compression, help_heading = "Delivery")]
    compression: Compression,
    /// Format of the input. By default text, or csv or json if the name of the file ends in .csv, .tsv or .json.
    #[arg(short = 'i', long = "input", value_name = "INPUT", value_enum)]
    named_input: Option<Input>,
    #[arg(skip)]
    input: Input,
    /// With jsonl or the CSV of an export: use each record's partition.
    #[arg(long, help_heading = "Records")]
    keep_partition: bool,
    /// With jsonl or the CSV of an export: use each record's timestamp.
    #[arg(long, help_heading = "Records")]
    keep_timestamp: bool,
    /// Send a null value for each empty value (a tombstone, if there is a key).
    #[arg(short = 'Z', long, help_heading = "Records")]
    null: bool,
    /// Replicas that must acknowledge a record: 0, 1 or all.
    #[arg(short, long, default_value = "all", value_parser = acks, help_heading = "Delivery")]
    acks: Acks,
    /// Send all input as one transaction of this transactional id: consumers see either all records or none. An earlier
    /// command with the same id is fenced.
    #[arg(long, value_name = "ID", help_heading = "Delivery")]
    transactional_id: Option<String>,
    /// Commit after this many records, or after a time such as 500ms or 10s, and go on with the next transaction.
    #[arg(long, value_name = "N|TIME", requires = "transactional_id", value_parser = CommitEvery::parse, help_heading = "Delivery")]
    commit_every: Option<CommitEvery>,
    /// The cluster aborts a transaction that takes longer.
    #[arg(long, value_name = "SECONDS", requires = "transactional_id", default_value = "60", value_parser = crate::units::seconds, help_heading = "Delivery")]
    transaction_timeout: Duration,
    /// How long a batch waits for more records.
    #[arg(long, value_name = "MS", default_value = "5", value_parser = crate::units::millis, help_heading = "Delivery")]
    linger: Duration,
    /// Print the partition and offset of each record.
    #[arg(short, long)]
    verbose: bool,
    /// Print the first records and check the rest of the input, but send nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten, next_help_heading = "Tables")]
    table: Box<TableFlags>,
    #[command(flatten, next_help_heading = "Schemas")]
    encoding: EncodingFlags,
    #[command(flatten, next_help_heading = "Connection")]
    connection: ClusterFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
enum Input {
    /// Each line is a value.
    #[default]
    Text,
    /// Each line is a record, as `consume -o jsonl`, kcat -J or rpk write it.
    Jsonl,
    /// A table as spreadsheets save it. Each row becomes a JSON object, or a record of the schema.
    Csv,
    /// An array of values, or JSON documents one after another.
    Json,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
enum KeyHash {
    /// As in Java, kafkajs and franz-go.
    #[default]
    #[value(alias = "murmur2_random")]
    Murmur2,
    /// The default of librdkafka, and so of kcat and of Confluent's clients for Python, Go and .NET.
    #[value(alias = "consistent_random")]
    Crc32,
}

impl Produce {
    fn chosen_input(&self) -> Result<Input, String> {
        let ending = self.file.as_ref().and_then(|file| file.extension()?.to_str());
        match (self.named_input, ending.map(str::to_ascii_lowercase).as_deref()) {
            (Some(named), _) => Ok(named),
            (None, Some("csv" | "tsv")) => Ok(Input::Csv),
            (None, Some("json")) => Ok(Input::Json),
            (None, Some("jsonl" | "ndjson")) => Err(
                "add -i json if each line of the file is a value, or -i jsonl if each is a record as `consume` writes it".to_owned(),
            ),
            (None, _) => Ok(Input::Text),
        }
    }

    /// Returns the options for reading CSV or JSON input as a table. `None` if the input is read line by line.
    fn load_options(&self) -> Result<Option<LoadOptions>, String> {
        Ok(self.table.options(self.input.table_format())?.map(|options| LoadOptions {
            keeps_partition: self.keep_partition,
            keeps_timestamp: self.keep_timestamp,
            sends_empty_as_null: self.null,
            ..options
        }))
    }
}

impl Input {
    fn table_format(self) -> Option<TableFormat> {
        match self {
            Input::Text | Input::Jsonl => None,
            Input::Csv => Some(TableFormat::Csv),
            Input::Json => Some(TableFormat::Json),
        }
    }

    /// The word that messages use for one unit of the input, such as "line" or "row".
    fn unit(self) -> &'static str {
        self.table_format().map_or("line", TableFormat::unit)
    }
}

/// The maximum number of pending acknowledgements. When it is reached, the command waits for half of them before it reads more input.
const DELIVERIES_MAX: usize = 10_000;
/// A record above this size may be rejected by the topic. So the command waits for its acknowledgement before it sends later lines.
/// Otherwise a line from the middle of the input could be missing in the topic.
const LARGE_BYTES: usize = 1_000_000;
/// The batch size with acks=0, which is the Java producer's default. Without responses, the producer could not learn that a larger
/// batch was rejected.
const UNANSWERED_BATCH_BYTES: usize = 16 << 10;
const DRY_RUN_WAIT_MAX: Duration = Duration::from_secs(1);

pub fn run(mut flags: Produce) -> Exit {
    flags.input = match flags.chosen_input() {
        Ok(input) => input,
        Err(problem) => return exit::report(Failure::Input(problem)),
    };
    let unused = match flags.input {
        Input::Csv | Input::Json if flags.key_separator.is_some() => {
            return exit::report(Failure::Input(
                "-K needs -i text; --key-field names the key of a table".to_owned(),
            ));
        }
        Input::Text | Input::Json if flags.keep_partition || flags.keep_timestamp => {
            Some("--keep-partition and --keep-timestamp have no effect without -i jsonl")
        }
        Input::Jsonl if flags.key_separator.is_some() => Some("-K has no effect with -i jsonl"),
        _ => None,
    };
    unused.inspect(|text| output::eprint_line(&format!("warning: {text}")));
    if let Err(problem) = flags.load_options() {
        return exit::report(Failure::Input(problem));
    }
    if flags.dry_run {
        return ClusterFlags::run_unconnected(|env| async move { dry_run(&env, &flags).await });
    }
    let connection = flags.connection.clone();
    connection.run(|client| async move { produce(client, &flags).await })
}

async fn dry_run(env: &OsEnv, flags: &Produce) -> CommandResult {
    let topic = Str::from(&flags.topic);
    // A dry run needs the cluster only to show the topic's schema. So it waits briefly, and also works without a cluster.
    let brief = ClusterFlags {
        timeout: DRY_RUN_WAIT_MAX.min(flags.connection.timeout),
        ..flags.connection.clone()
    };
    let client = match flags.encoding.leaves_schema_open() {
        true => brief.connect(env.clone()).await.ok(),
        false => None,
    };
    let mut input = InputRecords::new(env, client, &topic, flags).await?;
    while input.read().await? {
        while input.next().transpose()?.is_some() {}
    }
    input.finish();
    let plural = if input.count() == 1 { "" } else { "s" };
    output::eprint_line(&format!("{} record{plural} would be sent", input.count()));
    Ok(Exit::Done)
}

async fn produce(client: Client<OsEnv>, flags: &Produce) -> CommandResult {
    let topic = Str::from(&flags.topic);
    // Fail before reading any input if the topic does not exist.
    client.topics(std::slice::from_ref(&topic), true).await?;
    let env = client.env().clone();
    let mut options = ProducerOptions {
        acks: flags.acks,
        idempotent: flags.acks == Acks::All,
        compression: flags.compression,
        linger: flags.linger,
        delivery_timeout: flags.connection.time_limit(),
        // Set no limit in the client. Only the broker knows the topic's limit, which applies after compression.
        request_bytes_max: usize::MAX,
        ..ProducerOptions::default()
    };
    if flags.acks == Acks::None {
        options.batch_bytes = UNANSWERED_BATCH_BYTES;
    }
    if let Some(id) = &flags.transactional_id {
        return transactions::produce(client, id, options, &topic, flags).await;
    }
    let input = InputRecords::new(&env, Some(client.clone()), &topic, flags).await?;
    let producer = Producer::new(client, options)?;
    loading::load(&producer, input, flags).await
}

/// Waits for the acknowledgements.
async fn await_acks(deliveries: &mut Vec<Delivery>, verbose: bool) -> CommandResult<()> {
    for delivery in deliveries.drain(..) {
        let delivered = delivery.await?;
        if verbose {
            print_offset(&delivered);
        }
    }
    Ok(())
}

fn print_offset(delivered: &Delivered) {
    let partition = delivered.partition;
    let offset = delivered.offset;
    output::eprint_line(&format!("{} partition {partition} offset {offset}", delivered.topic));
}
