//! The sending side of `ottla perf`: sends records as fast as possible or on a schedule, and counts the results.
//!
//! The send loop has its own thread, because a thread can wait more precisely than an async task, and does not occupy a worker
//! thread of the client that is being measured.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_client::{Delivery, Error, Producer, ProducerRecord};
use ottla_env::os::{OsEnv, ShutdownSignals};
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::Str;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{mpsc, oneshot};

use super::meter::{Meter, WatchedEnd, watch};
use super::schedule::{Payload, SendSchedule};
use crate::commands::CommandResult;
use crate::exit::Exit;

/// Records to send, and when to stop.
pub(super) struct LoadPlan {
    pub(super) topic: Str,
    pub(super) payload: Payload,
    /// When each record is due. With `None`, records are sent as fast as possible.
    pub(super) schedule: Option<SendSchedule>,
    /// Stop after this many records.
    pub(super) records: Option<u64>,
    /// Stop after this time. Records that were due and not sent by then have failed.
    pub(super) limit: Option<Duration>,
    /// Number of the run. If set, every record carries it together with the time when the record was due.
    pub(super) stamp: Option<u64>,
    pub(super) begin: MonoTime,
}

/// The maximum number of records that are sent and not yet acknowledged.
const IN_FLIGHT_MAX: usize = 100_000;

/// A record that is not yet acknowledged.
struct RecordInFlight {
    due: MonoTime,
    bytes: u64,
    delivery: Delivery,
}

/// State shared by the loop and the task that waits for it.
#[derive(Default)]
struct LoadShared {
    stop: AtomicBool,
    sent: AtomicU64,
}

/// Sends the records and waits for their acknowledgements, all of which `meter` counts. `progress` is the meter for the
/// lines that are shown meanwhile. Returns the exit code of a signal that ended the run early.
///
/// # Errors
/// Errors that keep a record from being sent at all.
pub(super) async fn send(
    env: &OsEnv,
    producer: Arc<Producer<OsEnv>>,
    plan: LoadPlan,
    meter: &Arc<Meter>,
    progress: &Meter,
    signals: &mut ShutdownSignals,
) -> CommandResult<Option<Exit>> {
    let limit = plan.limit;
    let records = plan.records;
    let shared = Arc::new(LoadShared::default());
    let (in_flight, arriving) = mpsc::channel(IN_FLIGHT_MAX);
    let (done, ended) = oneshot::channel();
    let settling = env.spawn("perf-settle", await_acks(arriving, meter.clone()));
    let sending = {
        let clock = env.clone();
        let producer = producer.clone();
        let own = shared.clone();
        let work = async move {
            let sent = send_all(&clock, &producer, plan, &own, in_flight).await;
            let _ = done.send(sent);
        };
        StopOnDrop(env.spawn_dedicated("perf-send", work), shared.clone())
    };
    let ending = watch(env, progress, signals, limit, ended).await;
    drop(sending);
    let (stopped, sent) = match ending {
        // A loop that was stopped sends no result.
        WatchedEnd::Done(sent) => (None, sent.unwrap_or(Ok(()))),
        WatchedEnd::TimeUp => (None, Ok(())),
        WatchedEnd::Stopped(exit) => (Some(exit), Ok(())),
    };
    let settled = async {
        producer.flush().await;
        // This task ends with the loop, because the loop drops its end of the channel.
        let _ = settling.await;
    };
    let stopped = match watch(env, progress, signals, None, settled).await {
        WatchedEnd::Stopped(exit) => Some(exit),
        _ => stopped,
    };
    sent?;
    if let (None, Some(records)) = (stopped, records) {
        let missing = records.saturating_sub(shared.sent.load(Ordering::Relaxed));
        meter.failed(missing, || "due, but not sent in time".to_owned());
    }
    Ok(stopped)
}

/// Stops the loop when dropped.
struct StopOnDrop(Task, Arc<LoadShared>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.1.stop.store(true, Ordering::Relaxed);
        self.0.abort();
    }
}

async fn send_all(
    env: &OsEnv,
    producer: &Producer<OsEnv>,
    plan: LoadPlan,
    shared: &LoadShared,
    in_flight: mpsc::Sender<RecordInFlight>,
) -> Result<(), Error> {
    let until = plan.limit.map(|limit| plan.begin + limit);
    for number in 0..plan.records.unwrap_or(u64::MAX) {
        let mut due = env.now();
        if let Some(schedule) = plan.schedule {
            due = plan.begin + schedule.due(number);
            wait_until(env, due).await;
        }
        if shared.stop.load(Ordering::Relaxed) || until.is_some_and(|until| env.now() >= until) {
            break;
        }
        // Reserve a place in the queue first, so that no record is sent without being counted.
        let Ok(place) = in_flight.reserve().await else { break };
        let value = match plan.stamp {
            Some(run) => plan.payload.stamped(number, run, due.0),
            None => plan.payload.value(number),
        };
        let bytes = value.len() as u64;
        let delivery = producer.send(ProducerRecord::new(plan.topic.clone(), value)).await?;
        shared.sent.fetch_add(1, Ordering::Relaxed);
        place.send(RecordInFlight { due, bytes, delivery });
    }
    Ok(())
}

/// Waits for the acknowledgements in the order of sending. Each one carries the time at which it arrived, so this order does not
/// distort the measured latency.
async fn await_acks(mut arriving: mpsc::Receiver<RecordInFlight>, meter: Arc<Meter>) {
    while let Some(RecordInFlight { due, bytes, delivery }) = arriving.recv().await {
        match delivery.timed().await {
            Ok((_, at)) => meter.done_since(due, bytes, at),
            Err(error) => meter.failed(1, || error.to_string()),
        }
    }
}

/// Waits until the time `at`. Async timers are only precise to a millisecond, so the last part of the wait blocks the thread.
async fn wait_until(env: &OsEnv, at: MonoTime) {
    const EXACT: Duration = Duration::from_millis(3);
    let left = at - env.now();
    if left > EXACT {
        env.sleep(left - EXACT).await;
    }
    // Condition variables may wake up early.
    loop {
        let left = at - env.now();
        if left.is_zero() {
            break;
        }
        Condvar::new().wait_for(&mut Mutex::new(()).lock(), left);
    }
}
