//! The loop of `queue work` and `queue push`: acquires records of a share group, runs a job for each, renews their locks, and
//! acknowledges them. A job is one run of the user's command, or one HTTP request.
//!
//! Releasing a record uses up one of its delivery attempts. If the worker released records during an outage of the service that the
//! jobs need, a short outage would use up all attempts of all records. So the worker keeps those records locked, acquires no new
//! ones, and retries one job from time to time. That job is called the probe.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use clap::Args;
use ottla_client::{Admin, LockedRecord, ShareAcquireMode, ShareConsumer, ShareConsumerOptions};
use ottla_env::os::{OsEnv, ShutdownSignals, shutdown_signal};
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::{Str, Uuid};
use tokio::sync::mpsc;

use super::setup::WorkerSettings;
use super::start;
use super::tally::AckTally;
use crate::commands::position::Position;
use crate::commands::{CommandResult, Failure};
use crate::exit::Exit;
use crate::output::{self, escape_control};
use crate::units;

mod job;
mod outage;
mod acknowledging;
mod ending;

pub(super) use job::{JobKind, JobOutcome};
use outage::Outage;

#[derive(Debug, Args)]
pub(super) struct WorkerFlags {
    /// The first position of a group that has never read the topic: beginning, end, an offset, -N, @time. The default
    /// is the group's share.auto.offset.reset if that is set, and otherwise the beginning.
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Records to work on at the same time.
    #[arg(short = 'j', long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=500))]
    jobs: u16,
    /// Set the group's pause after a record's first failure; each further pause is twice as long. A new group gets 1s.
    #[arg(long, value_name = "SECONDS", value_parser = units::seconds)]
    pub(super) backoff: Option<Duration>,
    /// Stop when the group has finished all records instead of waiting for more. The exit code is 1 if a record failed at
    /// its last delivery, and the group keeps no dead letters. It also fails if the topic is deleted.
    #[arg(short, long)]
    exit: bool,
    /// Stop after this many deliveries.
    #[arg(short, long, value_name = "N")]
    num: Option<usize>,
}

/// A share group and its topic, after the worker has configured the group.
pub(super) struct PreparedQueue {
    pub(super) group: Str,
    pub(super) topic: Str,
    /// The group's settings, or `None` if the worker is not authorized to read them.
    pub(super) settings: Option<WorkerSettings>,
}

pub(super) async fn run(
    admin: Admin<OsEnv>,
    queue: PreparedQueue,
    flags: &WorkerFlags,
    jobs: &impl JobKind,
) -> CommandResult {
    let PreparedQueue { group, topic, settings } = queue;
    let cluster = admin.client().topics(std::slice::from_ref(&topic), false).await?;
    let topic_id = cluster.topic(&topic).map(|found| found.id).unwrap_or_default();
    let mut options = ShareConsumerOptions::new(&group);
    options.acquire_mode = ShareAcquireMode::RecordLimit;
    options.starts_at_beginning =
        start::set_missing(&admin, (&group, &topic), flags.from, settings.as_ref()).await?;
    let given_up_before = ending::given_up(&admin, &group, &topic).await;
    let mut signals = shutdown_signal()?;
    let mut consumer = ShareConsumer::new(admin.client().clone(), options);
    consumer.subscribe([&topic]);
    let (outcome_sender, mut outcomes) = mpsc::unbounded_channel();
    let env = admin.client().env().clone();
    let mut worker = Worker {
        flags,
        jobs,
        renew_at: env.now(),
        settings_at: env.now(),
        env,
        admin,
        group,
        topic,
        topic_id,
        settings,
        consumer,
        running: BTreeMap::new(),
        waiting: VecDeque::new(),
        outage: None,
        probe: None,
        outcome_sender,
        next_number: 0,
        taken: 0,
        has_left: false,
        tally: AckTally::default(),
        ending: None,
    };
    worker.work(&mut signals, &mut outcomes).await;
    tokio::select! {
        biased;
        ending = worker.finish(given_up_before) => ending,
        _ = signals.next() => Ok(Exit::Interrupted),
    }
}

struct Worker<'a, J> {
    flags: &'a WorkerFlags,
    jobs: &'a J,
    env: OsEnv,
    admin: Admin<OsEnv>,
    group: Str,
    topic: Str,
    /// The id that the topic had when the worker started.
    topic_id: Uuid,
    /// The group's settings, or `None` if the worker is not authorized to read them.
    settings: Option<WorkerSettings>,
    settings_at: MonoTime,
    consumer: ShareConsumer<OsEnv>,
    /// The running jobs by their numbers.
    running: BTreeMap<usize, (LockedRecord, Task)>,
    /// Locked records whose jobs wait for the end of an outage, or for their start.
    waiting: VecDeque<LockedRecord>,
    outage: Option<Outage>,
    /// The number of the job that tests whether the outage is over.
    probe: Option<usize>,
    /// Each running job sends one message, with its number.
    outcome_sender: mpsc::UnboundedSender<(usize, JobOutcome)>,
    next_number: usize,
    /// The deliveries that count towards `-n`.
    taken: usize,
    renew_at: MonoTime,
    /// Whether the worker has unsubscribed, so that it gets no more records and the other members take over its partitions.
    has_left: bool,
    tally: AckTally,
    /// The result of the command. Once it is set, no job starts.
    ending: Option<CommandResult>,
}

impl<J: JobKind> Worker<'_, J> {
    async fn work(
        &mut self,
        signals: &mut ShutdownSignals,
        outcomes: &mut mpsc::UnboundedReceiver<(usize, JobOutcome)>,
    ) {
        let env = self.env.clone();
        let mut was_signalled = false;
        loop {
            self.start_waiting();
            if !self.has_records() && self.records_left() == 0 {
                return;
            }
            tokio::select! {
                biased;
                signal = signals.next() => {
                    if std::mem::replace(&mut was_signalled, true) {
                        return self.kill_all().await;
                    }
                    self.stop(signal);
                }
                Some((number, outcome)) = outcomes.recv() => self.complete(number, outcome).await,
                () = env.sleep_until(self.renew_at), if self.has_records() => self.renew(),
                stepped = self.step() => match stepped {
                    Err(Failure::Client(error)) if error.is_retriable() => {
                        output::eprint_line(&format!("warning: {}", escape_control(&error.to_string())));
                    }
                    Err(failure) => self.ending = Some(Err(failure)),
                    Ok(()) => {}
                },
            }
        }
    }

    fn has_records(&self) -> bool {
        !self.running.is_empty() || !self.waiting.is_empty()
    }

    /// The number of records that the worker may still take before it stops.
    fn records_left(&self) -> usize {
        match self.ending {
            Some(_) => 0,
            None => self.flags.num.map_or(usize::MAX, |most| most.saturating_sub(self.taken)),
        }
    }

    /// The number of jobs that may start now. During an outage, only the one job that probes the service may start.
    fn free_slots(&self) -> usize {
        let free = usize::from(self.flags.jobs).saturating_sub(self.running.len());
        match &self.outage {
            None => free,
            Some(outage) if self.probe.is_none() && self.env.now() >= outage.retry_at => {
                free.min(1)
            }
            Some(_) => 0,
        }
    }

    fn start_waiting(&mut self) {
        if self.ending.is_some() {
            return self.release_waiting();
        }
        while self.free_slots() > 0
            && let Some(record) = self.waiting.pop_front()
        {
            let number = self.next_number;
            let job = self.jobs.start(&record);
            let sender = self.outcome_sender.clone();
            let task = self.env.spawn("queue-job", async move {
                let _ = sender.send((number, job.await));
            });
            self.next_number += 1;
            self.running.insert(number, (record, task));
            if self.outage.is_some() {
                self.probe = Some(number);
            }
        }
    }

    /// Runs one step of the loop: sends acknowledgements, or polls for records. It is safe to cancel at any moment.
    async fn step(&mut self) -> CommandResult<()> {
        let outcomes = self.consumer.take_ack_outcomes();
        self.count(&outcomes);
        self.watch_outage();
        if self.records_left() == 0 && (self.ending.is_some() || self.outage.is_none()) {
            return self.drain().await;
        }
        let free = self.free_slots().saturating_sub(self.waiting.len()).min(self.records_left());
        if free == 0 {
            self.wait_for_jobs().await;
            return Ok(());
        }
        if self.has_left {
            self.has_left = false;
            self.consumer.subscribe([&self.topic]);
        }
        // The poll also sends the acknowledgements. A separate commit would block if one leader hangs.
        let is_idle = !self.has_records();
        let wait = if is_idle && !self.flags.exit { IDLE_POLL } else { BUSY_POLL };
        let polled = self.consumer.poll_up_to(free, wait).await;
        let may_end =
            is_idle && self.flags.exit && !polled.as_ref().is_ok_and(|all| !all.is_empty());
        if may_end {
            start::require_topic(&self.admin, &self.topic, self.topic_id).await?;
        }
        let records = polled?;
        if may_end && start::is_finished(&self.admin, &self.group, &self.topic).await? {
            self.ending = Some(Ok(Exit::Done));
        }
        self.take(records);
        Ok(())
    }

    /// Sends the acknowledgements, and asks for no record.
    async fn wait_for_jobs(&mut self) {
        let outcomes = self.consumer.commit().await;
        self.count(&outcomes);
        if self.outage.is_none() {
            return std::future::pending().await;
        }
        // A fetch may have been in flight when the outage began. The locks of its records must be renewed too, or each of them
        // would lose a delivery attempt.
        let mut arrived = self.consumer.take_arrived();
        for record in arrived.split_off(self.records_left().min(arrived.len())) {
            self.release(record, "this worker stops");
        }
        self.take(arrived);
        self.env.sleep(BUSY_POLL).await;
    }

    fn take(&mut self, records: Vec<LockedRecord>) {
        if !self.has_records() {
            self.plan_renewal();
        }
        self.taken += records.len();
        self.waiting.extend(records);
    }

    /// Keeps the locks of the records in progress, and leaves all other records to the other workers.
    async fn drain(&mut self) -> CommandResult<()> {
        if !std::mem::replace(&mut self.has_left, true) {
            self.consumer.unsubscribe();
        }
        // Release the records of a fetch that was still in flight. Errors are ignored, because the worker does not want those
        // records.
        for record in self.consumer.poll(IDLE_POLL).await.unwrap_or_default() {
            self.release(record, "this worker stops");
        }
        Ok(())
    }

    /// Reports an outage when that is due, and ends a run with `--exit` if the outage lasts too long.
    fn watch_outage(&mut self) {
        let now = self.env.now();
        let Some(outage) = &mut self.outage else { return };
        let seconds = outage.duration(now).as_secs();
        if self.flags.exit && outage.is_too_long(now) {
            let text = format!("gave up after {seconds} s: {}", outage.cause);
            self.ending.get_or_insert(Err(Failure::Other(text)));
        } else if outage.take_report(now) {
            let since = if seconds == 0 { String::new() } else { format!(" for {seconds} s") };
            output::eprint_line(&format!(
                "warning: paused{since}: {}; while this worker runs, the records wait and lose no delivery",
                outage.cause
            ));
        }
    }

    fn end_outage(&mut self) {
        if let Some(outage) = self.outage.take() {
            let seconds = outage.duration(self.env.now()).as_secs();
            output::eprint_line(&format!("resumed after {seconds} s"));
        }
    }

    fn renew(&mut self) {
        let running = self.running.values_mut().map(|(record, _)| record);
        running.chain(&mut self.waiting).for_each(|record| self.consumer.renew(record));
        self.plan_renewal();
    }

    /// Schedules the next renewal of the locks after a third of the lock duration, which leaves time for one slow renewal.
    fn plan_renewal(&mut self) {
        const USUAL_LOCK: Duration = Duration::from_secs(30);
        self.renew_at = self.env.now() + self.consumer.lock_duration().unwrap_or(USUAL_LOCK) / 3;
    }
}

/// The poll timeout while no job runs. It is shorter while jobs run, because an acknowledgement has to wait for the fetch that is
/// in flight.
const IDLE_POLL: Duration = Duration::from_millis(500);
const BUSY_POLL: Duration = Duration::from_millis(100);
/// The time limit of a request that only improves a message.
const OPTIONAL_REQUEST_MAX: Duration = Duration::from_secs(2);
