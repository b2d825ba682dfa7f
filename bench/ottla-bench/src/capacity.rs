//! `ottla-bench capacity`: the most that a single broker can do of one kind of request. The client has one thread and encodes its
//! requests in advance, so that the broker is the limit. Any error code in a response ends the measurement, unless a client
//! would retry it in that place.

mod load;
mod encoded;
mod connection;
mod stage;
mod produce;
mod fetch;
mod groups;
mod admin;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::task::{JoinSet, LocalSet};

use crate::batches::now_ms;
use crate::fault::{BenchError, BenchResult};
use crate::flags::{Output, TargetFlags};
use crate::window::{Measured, Moment};
use crate::wire::{ANSWER_MAX, BenchConnection};
use crate::{report, topic};
use connection::{Endpoint, LoadConnection};
use load::{Load, Work};
use stage::Stage;

#[derive(Debug, Args)]
pub(crate) struct CapacityFlags {
    /// The name of the load. Without it, the names are printed.
    load: Option<String>,
    #[command(flatten)]
    target: TargetFlags,
    /// The broker's listener for the loads over TLS.
    #[arg(long, value_name = "HOST:PORT", requires = "ca")]
    tls: Option<String>,
    /// The CA that has signed the certificate of that listener.
    #[arg(long, value_name = "FILE", requires = "tls")]
    ca: Option<PathBuf>,
    /// A new topic, which stays afterwards. By default the load creates a topic and deletes it.
    #[arg(long)]
    topic: Option<String>,
    /// Duration of the measurement.
    #[arg(long, default_value = "2", value_parser = seconds)]
    seconds: Duration,
    /// The share of its connections, partitions and stored batches that the load gets.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// What to measure, and for how long.
struct CapacityPlan {
    load: Load,
    topic: String,
    endpoint: Endpoint,
    /// With the broker's process id, its CPU is measured too.
    pid: Option<u32>,
    length: Duration,
}

struct CapacityFigures {
    /// From the first request to the last response. Its records are the units of the load.
    measured: Measured,
    /// The broker's CPU until `AFTERMATH` after the last response.
    broker_cpu_s: Option<f64>,
}

/// A broker gets this time to finish the work that it does after its responses: that of the set-up before the measurement, and
/// that of the load before its CPU is read.
const AFTERMATH: Duration = Duration::from_millis(300);
/// The longest measurement. The loads that produce keep all their records.
const LENGTH_MAX: Duration = Duration::from_secs(3_600);

pub(crate) fn run(flags: &CapacityFlags) -> BenchResult<()> {
    let Some(name) = &flags.load else {
        Load::all()?.iter().for_each(|load| println!("{}", load.name));
        return Ok(());
    };
    let load = Load::named(name)?.scaled(flags.scale)?;
    let broker = flags.target.open()?;
    let endpoint = match (load.tls, &flags.tls, &flags.ca) {
        (false, _, _) => Endpoint::plain(&broker.address)?,
        (true, Some(address), Some(ca)) => Endpoint::tls(address, ca)?,
        (true, _, _) => return Err(BenchError::new("a load over TLS needs --tls and --ca")),
    };
    let topic = flags.topic.clone().unwrap_or_else(|| format!("capacity-{}", now_ms()));
    let plan = CapacityPlan {
        load,
        topic: topic.clone(),
        endpoint,
        pid: broker.pid,
        length: flags.seconds,
    };
    let mut wire = BenchConnection::connect(&broker.address)?;
    let figures = measure(&mut wire, plan);
    let deleted = if flags.topic.is_none() { topic::delete(&mut wire, &topic) } else { Ok(()) };
    show(flags.output, &figures?);
    deleted
}

/// Creates the topic, runs the load, and checks that the topic has the acknowledged records.
fn measure(wire: &mut BenchConnection, plan: CapacityPlan) -> BenchResult<CapacityFigures> {
    let name = &plan.topic;
    let partitions = plan.load.partitions;
    topic::create(wire, name, partitions, &[])?;
    let mut stored =
        || topic::offsets(wire, name, partitions, -1).map(|ends| ends.iter().sum::<i64>());
    if stored()? != 0 {
        return Err(BenchError::new(format!("topic {name} has records; name a new topic")));
    }
    let appended_per_unit = plan.load.appended_per_unit();
    let stage = Rc::new(Stage::new(plan.load, name, plan.endpoint));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let figures = LocalSet::new().block_on(&runtime, drive(stage, plan.pid, plan.length))?;
    let acknowledged = figures.measured.records as i64 * appended_per_unit;
    let found = stored()?;
    if found < acknowledged {
        let text = format!("{acknowledged} records were acknowledged, but the topic has {found}");
        return Err(BenchError::new(text));
    }
    Ok(figures)
}

async fn drive(
    stage: Rc<Stage>,
    pid: Option<u32>,
    length: Duration,
) -> BenchResult<CapacityFigures> {
    let mut clients = within(ANSWER_MAX, "the set-up", set_up(&stage)).await?;
    if pid.is_some() {
        // Otherwise the kernel would write the records of the set-up during the measurement.
        rustix::fs::sync();
        tokio::time::sleep(AFTERMATH).await;
    }
    let begin = Moment::now(pid, &stage.counters)?;
    stage.start(length).await;
    within(length + ANSWER_MAX, "the load", stage::join_all(&mut clients)).await?;
    let measured = begin.until_now(pid, &stage.counters, 0.0)?;
    if pid.is_some() {
        tokio::time::sleep(AFTERMATH).await;
    }
    let broker = begin.until_now(pid, &stage.counters, 0.0)?.broker;
    Ok(CapacityFigures { measured, broker_cpu_s: broker.map(|broker| broker.cpu_s()) })
}

/// Starts a client for each connection, and returns when all of them wait for the start.
async fn set_up(stage: &Rc<Stage>) -> BenchResult<JoinSet<BenchResult<()>>> {
    if stage.load.reads_stored_batches() {
        produce::fill(stage).await?;
    }
    let mut clients = JoinSet::new();
    // One connection follows the other, because many at once would overflow the backlog of Kafka's listener.
    for index in 0..stage.load.connections {
        let connection = stage.endpoint.connect().await?;
        clients.spawn_local(client(stage.clone(), index, connection));
    }
    tokio::select! {
        biased;
        ended = stage::join_all(&mut clients) => ended?,
        () = stage.wait_for_clients() => {}
    }
    Ok(clients)
}

async fn client(stage: Rc<Stage>, index: i32, mut connection: LoadConnection) -> BenchResult<()> {
    let connection = &mut connection;
    match stage.load.work {
        Work::Produce => produce::plain(&stage, index, connection).await,
        Work::IdempotentProduce => produce::idempotent(&stage, index, connection).await,
        Work::Transaction => produce::transactions(&stage, index, connection).await,
        Work::Replay => fetch::replay(&stage, index, connection).await,
        Work::FanOut => fetch::fan_out(&stage, connection).await,
        Work::Commit => groups::commit(&stage, index, connection).await,
        Work::FetchOffsets => groups::fetch_offsets(&stage, connection).await,
        Work::Heartbeat => groups::heartbeat(&stage, index, connection).await,
        Work::JoinAndLeave => groups::join_and_leave(&stage, index, connection).await,
        Work::Metadata => stage.repeat(connection, admin::metadata(&stage)?, 1).await,
        Work::EndOffsets => stage.repeat(connection, admin::offsets(&stage, -1)?, 1).await,
        Work::OffsetsByTime => admin::offsets_by_time(&stage, index, connection).await,
        Work::DescribeConfigs => stage.repeat(connection, admin::configs(&stage)?, 1).await,
        Work::CreateAndDelete => admin::create_and_delete(&stage, index, connection).await,
        Work::Connect => admin::connect(&stage, index).await,
    }
}

/// One limit covers a whole phase, because a timer for each request would be a large part of the client's cost.
async fn within<T>(
    limit: Duration,
    phase: &str,
    work: impl Future<Output = BenchResult<T>>,
) -> BenchResult<T> {
    let late = |_| BenchError::new(format!("{phase} has not ended within {} s", limit.as_secs()));
    tokio::time::timeout(limit, work).await.map_err(late)?
}

fn show(output: Output, figures: &CapacityFigures) {
    let measured = &figures.measured;
    let units = measured.records as f64;
    let per_s = units / measured.seconds;
    let cpu_us = figures.broker_cpu_s.map(|cpu_s| cpu_s * 1e6 / units);
    let busy = measured.broker.as_ref().map(|broker| broker.cpu_s() / measured.seconds);
    let client_busy = measured.client_cpu_s / measured.seconds;
    let mut rows = vec![("records, requests or cycles a second", format!("{per_s:.0}"))];
    if let (Some(cpu_us), Some(busy)) = (cpu_us, busy) {
        rows.push(("broker CPU-us for each", format!("{cpu_us:.3}")));
        rows.push(("broker CPU, % of one", format!("{:.0}", 100.0 * busy)));
    }
    rows.push(("client CPU, % of one", format!("{:.0}", 100.0 * client_busy)));
    let document =
        json!({"per_s": per_s, "cpu_us": cpu_us, "busy": busy, "client_busy": client_busy});
    report::show(output, &rows, &document);
}

fn seconds(text: &str) -> Result<Duration, String> {
    let length = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    length
        .filter(|length| *length <= LENGTH_MAX)
        .ok_or_else(|| format!("\"{text}\" is not a number from 0 to {}", LENGTH_MAX.as_secs()))
}
