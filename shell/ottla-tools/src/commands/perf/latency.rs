//! `ottla perf latency`: measures the time from the moment a record is due until a consumer has it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::Args;
use ottla_client::{
    Admin, Client, Consumer, ConsumerOptions, Error, Isolation, Producer, ProducerOptions,
};
use ottla_env::os::{OsEnv, ShutdownSignals, shutdown_signal};
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;
use tokio::sync::oneshot;

use super::load::{self, LoadPlan};
use super::meter::{Meter, WatchedEnd, watch};
use super::produce::{payload, record_bytes};
use super::schedule::{self, SendSchedule};
use crate::commands::consume::partitions;
use crate::commands::position::{self, Position};
use crate::commands::{ClusterFlags, CommandResult, Format};
use crate::exit::Exit;

/// `ottla perf latency ...`
#[derive(Debug, Args)]
pub struct PerfLatency {
    /// Topic to use; created on first use if the broker allows that.
    topic: String,
    /// Records per second, evenly spaced.
    #[arg(short, long, value_name = "RECORDS/S", default_value = "200", value_parser = super::rate)]
    rate: f64,
    /// Length of the run in seconds.
    #[arg(short, long, value_name = "S", default_value = "10", value_parser = super::seconds)]
    seconds: Duration,
    /// Size of a record's value. At least 16 bytes, which hold the run's number and the time when the record was due.
    #[arg(long, value_name = "BYTES", alias = "record-size", default_value_t = 100,
        value_parser = |text: &str| record_bytes(text, schedule::STAMP_BYTES as u32))]
    record_bytes: u32,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(super) fn run(flags: PerfLatency) -> Exit {
    let connection = flags.connection.clone();
    connection.run(|client| async move { latency(client, &flags).await })
}

async fn latency(client: Client<OsEnv>, flags: &PerfLatency) -> CommandResult {
    let mut signals = shutdown_signal()?;
    let topic = Str::from(&flags.topic);
    client.topics(std::slice::from_ref(&topic), true).await?;
    let env = client.env().clone();
    let time_limit = flags.connection.time_limit();
    let consumer = at_the_end(&client, &topic).await?;
    let producer = Arc::new(Producer::new(client, options(flags, time_limit))?);
    let schedule = SendSchedule { rate: flags.rate };
    let payload = payload(&env, flags.record_bytes as usize);
    let run = env.random_u64();
    let begin = env.now();
    let plan = LoadPlan {
        topic,
        payload,
        schedule: Some(schedule),
        records: Some(schedule.count(flags.seconds)),
        limit: Some(flags.seconds + time_limit),
        stamp: Some(run),
        begin,
    };
    let received = Arc::new(Meter::new(begin));
    // The number of acknowledged records is known only after the last one was sent.
    let expected = Arc::new(AtomicU64::new(u64::MAX));
    let (done, read) = oneshot::channel();
    let reader = {
        let env = env.clone();
        let expected = expected.clone();
        let received = received.clone();
        async move {
            let ended = read_back(&env, consumer, run, &expected, &received).await;
            let _ = done.send(ended);
        }
    };
    let reader = env.spawn("perf-read", reader);
    let acknowledged = Arc::new(Meter::new(begin));
    let stopped = load::send(&env, producer, plan, &acknowledged, &received, &mut signals).await?;
    let sent = acknowledged.summary();
    received.failed(sent.failures, || acknowledged.first_failure().unwrap_or_default());
    expected.store(sent.records, Ordering::Relaxed);
    let stopped = match stopped {
        None => drain(&env, &received, &mut signals, time_limit, read).await?,
        stopped => stopped,
    };
    reader.abort();
    if stopped.is_none() {
        let missing = sent.records.saturating_sub(received.records());
        received.failed(missing, || "acknowledged, but never read back".to_owned());
    }
    Ok(super::report(&received, flags.output, stopped))
}

/// Returns producer options that send every record at once, because waiting for a fuller batch would count as latency.
fn options(flags: &PerfLatency, time_limit: Duration) -> ProducerOptions {
    const OVERHEAD: usize = 1024;
    let defaults = ProducerOptions::default();
    let record_bytes = flags.record_bytes as usize + OVERHEAD;
    ProducerOptions {
        linger: Duration::ZERO,
        delivery_timeout: time_limit,
        request_bytes_max: defaults.request_bytes_max.max(record_bytes),
        ..defaults
    }
}

/// A consumer of all partitions, positioned at their ends.
async fn at_the_end(client: &Client<OsEnv>, topic: &Str) -> CommandResult<Consumer<OsEnv>> {
    let admin = Admin::new(client.clone());
    let partitions = partitions(client, std::slice::from_ref(topic), &[])?;
    let isolation = Isolation::ReadUncommitted;
    let ends = position::find(&admin, &partitions, Position::End, isolation, 0).await?;
    let options = ConsumerOptions { isolation, auto_commit: None, ..ConsumerOptions::default() };
    let mut consumer = Consumer::new(client.clone(), options);
    consumer.assign(partitions);
    for (partition, offset) in &ends {
        consumer.seek(partition, *offset)?;
    }
    consumer.poll(Duration::ZERO).await?;
    Ok(consumer)
}

/// Reads until all expected records have arrived.
async fn read_back(
    env: &OsEnv,
    mut consumer: Consumer<OsEnv>,
    run: u64,
    expected: &AtomicU64,
    received: &Meter,
) -> Result<(), Error> {
    const POLL: Duration = Duration::from_millis(100);
    while received.records() < expected.load(Ordering::Relaxed) {
        let records = consumer.poll(POLL).await?;
        let now = env.now();
        for value in records.iter().filter_map(|record| record.value.as_ref()) {
            if let Some(due_ns) = schedule::due_ns(value, run) {
                received.done_since(MonoTime(due_ns), value.len() as u64, now);
            }
        }
    }
    Ok(())
}

/// Waits for records that were sent and not yet read back.
async fn drain(
    env: &OsEnv,
    received: &Meter,
    signals: &mut ShutdownSignals,
    time_limit: Duration,
    read: oneshot::Receiver<Result<(), Error>>,
) -> CommandResult<Option<Exit>> {
    match watch(env, received, signals, Some(time_limit), read).await {
        WatchedEnd::Done(ended) => {
            ended.unwrap_or(Err(Error::Closed))?;
            Ok(None)
        }
        // Records that have not arrived by this time count as missing.
        WatchedEnd::TimeUp => Ok(None),
        WatchedEnd::Stopped(exit) => Ok(Some(exit)),
    }
}
