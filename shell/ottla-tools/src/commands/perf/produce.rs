//! `ottla perf produce`: sends records, and measures how long each takes to be acknowledged.

use std::sync::Arc;
use std::time::Duration;

use crate::scripts::properties::{acks, compression};
use clap::Args;
use ottla_client::{Acks, Client, Producer, ProducerOptions};
use ottla_env::Env;
use ottla_env::os::{OsEnv, shutdown_signal};
use ottla_protocol::Str;
use ottla_protocol::records::Compression;

use super::load::{self, LoadPlan};
use super::meter::Meter;
use super::schedule::{Payload, SendSchedule};
use crate::commands::{ClusterFlags, CommandResult, Format};
use crate::exit::Exit;

/// `ottla perf produce ...`
#[derive(Debug, Args)]
pub struct PerfProduce {
    /// Topic to write to; created on first use if the broker allows that.
    topic: String,
    /// Stop after this many records.
    #[arg(short = 'n', long, value_name = "N", alias = "num-records", conflicts_with = "seconds")]
    records: Option<u64>,
    /// Stop after this many seconds; 10 without --records.
    #[arg(short, long, value_name = "S", value_parser = super::seconds)]
    seconds: Option<Duration>,
    /// Size of a record's value.
    #[arg(long, value_name = "BYTES", alias = "record-size", default_value_t = 1024,
        value_parser = |text: &str| record_bytes(text, 1))]
    record_bytes: u32,
    /// Records per second, evenly spaced; as fast as possible by default. Latency begins when a record was due.
    #[arg(short, long, value_name = "RECORDS/S", alias = "throughput", value_parser = super::rate)]
    rate: Option<f64>,
    /// Replicas that must acknowledge a record: 0, 1 or all.
    #[arg(short, long, default_value = "all", value_parser = acks)]
    acks: Acks,
    /// Compression of batches: none, gzip, snappy, lz4, zstd.
    #[arg(short = 'z', long, default_value = "none", value_parser = compression)]
    compression: Compression,
    /// How long a batch waits for more records.
    #[arg(long, value_name = "MS", alias = "linger-ms", default_value = "5", value_parser = crate::units::millis)]
    linger: Duration,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

/// The maximum record size. Topics accept larger records only with unusual settings.
const RECORD_BYTES_MAX: u32 = 16 << 20;

/// Parses the size of a record.
pub(super) fn record_bytes(text: &str, least: u32) -> Result<u32, String> {
    let bytes = u32::try_from(crate::units::bytes(text)?).ok();
    let bytes = bytes.filter(|bytes| (least..=RECORD_BYTES_MAX).contains(bytes));
    bytes.ok_or_else(|| format!("a record has from {least} to {RECORD_BYTES_MAX} bytes"))
}

pub(super) fn run(flags: PerfProduce) -> Exit {
    let connection = flags.connection.clone();
    connection.run(|client| async move { produce(client, &flags).await })
}

async fn produce(client: Client<OsEnv>, flags: &PerfProduce) -> CommandResult {
    const SECONDS: Duration = Duration::from_secs(10);
    let mut signals = shutdown_signal()?;
    let topic = Str::from(&flags.topic);
    client.topics(std::slice::from_ref(&topic), true).await?;
    let env = client.env().clone();
    let producer = Arc::new(Producer::new(client, options(flags))?);
    let schedule = flags.rate.map(|rate| SendSchedule { rate });
    let seconds = flags.seconds.or(flags.records.is_none().then_some(SECONDS));
    // With a rate, the number of records is known, and a sender that falls behind still sends all of them.
    let due = schedule.zip(seconds).map(|(schedule, seconds)| schedule.count(seconds));
    let grace = due.map_or(Duration::ZERO, |_| flags.connection.timeout);
    let payload = payload(&env, flags.record_bytes as usize);
    let begin = env.now();
    let meter = Arc::new(Meter::new(begin));
    let plan = LoadPlan {
        topic,
        payload,
        schedule,
        records: flags.records.or(due),
        limit: seconds.map(|seconds| seconds + grace),
        stamp: None,
        begin,
    };
    let stopped = load::send(&env, producer, plan, &meter, &meter, &mut signals).await?;
    Ok(super::report(&meter, flags.output, stopped))
}

fn options(flags: &PerfProduce) -> ProducerOptions {
    const OVERHEAD: usize = 1024;
    let defaults = ProducerOptions::default();
    ProducerOptions {
        acks: flags.acks,
        idempotent: flags.acks == Acks::All,
        compression: flags.compression,
        linger: flags.linger,
        delivery_timeout: flags.connection.time_limit(),
        // Leave it to the broker to reject records that are too large for the topic.
        request_bytes_max: defaults.request_bytes_max.max(flags.record_bytes as usize + OVERHEAD),
        ..defaults
    }
}

/// Random letters for records of this size.
pub(super) fn payload(env: &OsEnv, record_bytes: usize) -> Payload {
    let mut random = vec![0; Payload::random_bytes(record_bytes)];
    env.fill_random(&mut random);
    Payload::new(random, record_bytes)
}
