//! Measures a broker from outside. This is a tool and not part of the product, so it may use the operating system
//! directly.

mod batches;
mod capacity;
mod fault;
mod fetch;
mod flags;
mod latency;
mod process;
mod produce;
mod report;
mod topic;
mod verify;
mod window;
mod wire;

use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use fault::BenchResult;
use flags::{Course, LoadFlags, TargetFlags};

/// Measures a Kafka broker: CPU, memory, throughput, latency.
#[derive(Debug, Parser)]
#[command(name = "ottla-bench", version)]
struct BenchCli {
    #[command(subcommand)]
    command: BenchCommand,
}

#[derive(Debug, Subcommand)]
enum BenchCommand {
    /// Produce as fast as possible, with prepared batches.
    Produce(ProduceFlags),
    /// Fetch as fast as possible: at the tail behind a producer, or from the beginning.
    Fetch(FetchFlags),
    /// Measure latency at a fixed rate, from the time a record was due.
    Latency(Latency),
    /// Run a named load of one kind of request, from one thread, as fast as the broker answers.
    Capacity(capacity::CapacityFlags),
}

#[derive(Debug, Args)]
struct ProduceFlags {
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    load: LoadFlags,
    #[command(flatten)]
    course: Course,
}

#[derive(Debug, Args)]
struct FetchFlags {
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    load: LoadFlags,
    #[command(flatten)]
    course: Course,
    /// Where to read.
    #[arg(long, value_enum, default_value = "beginning")]
    from: fetch::From,
    #[arg(long, default_value_t = 1)]
    consumers: usize,
    /// Megabytes of batches to produce before the measurement.
    #[arg(long, value_name = "MB", default_value_t = 1_000)]
    preload_mb: u64,
    /// Like max.partition.fetch.bytes of a consumer.
    #[arg(long, default_value_t = 1 << 20)]
    partition_max_bytes: i32,
}

#[derive(Debug, Args)]
struct Latency {
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    course: Course,
    #[arg(long, default_value = "latency")]
    topic: String,
    #[arg(long, default_value_t = 1_024)]
    record_bytes: usize,
    /// Records per second.
    #[arg(long, default_value_t = 100.0)]
    rate: f64,
    /// If more than one record is due in this time, they are sent together.
    #[arg(long, value_name = "US", default_value_t = 1_000)]
    tick_us: u64,
    /// 1 or all.
    #[arg(long, default_value = "all", value_parser = flags::acks)]
    acks: i16,
    /// Also measure the time until a consumer has the record.
    #[arg(long)]
    end_to_end: bool,
}

fn main() -> ExitCode {
    let done = match BenchCli::parse().command {
        BenchCommand::Produce(flags) => run_produce(&flags),
        BenchCommand::Fetch(flags) => run_fetch(&flags),
        BenchCommand::Latency(flags) => run_latency(&flags),
        BenchCommand::Capacity(flags) => capacity::run(&flags),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(fault) => {
            eprintln!("error: {fault}");
            ExitCode::FAILURE
        }
    }
}

fn run_produce(flags: &ProduceFlags) -> BenchResult<()> {
    flags.load.check()?;
    let broker = flags.target.open()?;
    let course = &flags.course;
    let produced = produce::produce(
        &broker.address,
        broker.pid,
        &flags.load,
        course.warm_up(),
        course.length(),
    )?;
    let measured = &produced.measured;
    let verified = Some(&produced.verified);
    let rows = report::rows(measured, verified);
    report::show(course.output, &rows, &report::document(measured, verified));
    Ok(())
}

fn run_fetch(flags: &FetchFlags) -> BenchResult<()> {
    flags.load.check()?;
    let broker = flags.target.open()?;
    let course = &flags.course;
    let plan = fetch::FetchPlan {
        from: flags.from,
        consumers: flags.consumers,
        preload_bytes: match flags.from {
            fetch::From::Tail => 0,
            fetch::From::Beginning => flags.preload_mb * 1_000_000,
        },
        partition_max_bytes: flags.partition_max_bytes,
        warm_up: course.warm_up(),
        length: course.length(),
    };
    let fetched = fetch::fetch(&broker.address, broker.pid, &flags.load, &plan)?;
    let mut rows = report::rows(&fetched.measured, None);
    let mut document = report::document(&fetched.measured, None);
    if flags.from == fetch::From::Tail {
        let produced = fetched.produced_bytes as f64 / 1e6;
        let produced = produced / (course.seconds + course.warm_up);
        rows.push(("produced meanwhile, MB/s", format!("{produced:.1}")));
        document["produced_mb_per_s"] = produced.into();
    }
    report::show(course.output, &rows, &document);
    Ok(())
}

fn run_latency(flags: &Latency) -> BenchResult<()> {
    if !(flags.rate > 0.0 && flags.rate <= 10_000_000.0) {
        return Err(fault::BenchError::new("--rate must be above 0 and at most 10000000"));
    }
    let broker = flags.target.open()?;
    let course = &flags.course;
    let plan = latency::LatencyPlan {
        topic: flags.topic.clone(),
        record_bytes: flags.record_bytes,
        rate: flags.rate,
        acks: flags.acks,
        tick: std::time::Duration::from_micros(flags.tick_us),
        end_to_end: flags.end_to_end,
        warm_up: course.warm_up(),
        length: course.length(),
    };
    let found = latency::latency(&broker.address, broker.pid, &plan)?;
    let mut rows = report::rows(&found.measured, None);
    let mut document = report::document(&found.measured, None);
    let mut add = |what, name: &str, histogram: &hdrhistogram::Histogram<u64>| {
        rows.push((what, latency::row(histogram)));
        document[name] = latency::document(histogram);
    };
    add("acknowledged after, ms", "acknowledged", &found.acknowledged);
    if let Some(consumed) = &found.consumed {
        add("at the consumer after, ms", "consumed", consumed);
    }
    add("client late by, ms", "lateness", &found.lateness);
    report::show(course.output, &rows, &document);
    Ok(())
}
