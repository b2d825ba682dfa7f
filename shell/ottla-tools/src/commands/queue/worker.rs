//! The loop of `queue work` and `queue push`: acquires records of a share group, runs a job for each, renews their locks, and
//! acknowledges them. A job is one run of the user's command, or one HTTP request.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use ottla_client::{Admin, LockedRecord, ShareAcquireMode, ShareConsumer, ShareConsumerOptions};
use ottla_env::os::{OsEnv, ShutdownSignals, shutdown_signal};
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::{Str, Uuid};
use ottla_webhook::{Dispatcher, JobOutcome};
use tokio::sync::mpsc;

use super::setup::{GroupFlags, WorkerSettings};
use super::start;
use super::tally::AckTally;
use crate::commands::position::Position;
use crate::commands::{CommandResult, Failure};
use crate::exit::Exit;
use crate::output::{self, escape_control};

mod acknowledging;
mod pausing;
mod ending;

#[derive(Debug, Args)]
pub(super) struct WorkerFlags {
    /// The first position of a group that has never read the topic: beginning, end, an offset, -N, @time. The default
    /// is the group's share.auto.offset.reset if that is set, and otherwise the beginning.
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Records to work on at the same time.
    #[arg(short = 'j', long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=500))]
    jobs: u16,
    #[command(flatten)]
    pub(super) group_flags: GroupFlags,
    /// Stop when the group has finished all records instead of waiting for more. The exit code is 1 if the group has
    /// given up a record, and keeps no dead letters. It also fails if the topic is deleted, or if a signal stops it.
    #[arg(short, long)]
    exit: bool,
    /// Stop after this many deliveries.
    #[arg(short, long, value_name = "N")]
    num: Option<usize>,
}

/// The work on one record: a command for `queue work`, and a request for `queue push`.
pub(super) trait JobKind {
    /// The plural noun by which messages to the user call these jobs.
    const NAME: &'static str;

    /// The worker runs the future as a task of its own, and renews the record's lock meanwhile. Dropping it must stop the work.
    fn start(&self, record: &LockedRecord) -> impl Future<Output = JobOutcome> + Send + 'static;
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
        active_at: env.now(),
        hand_over_at: env.now(),
        report_postponed_at: env.now(),
        env,
        admin,
        group,
        topic,
        topic_id,
        settings,
        consumer,
        running: BTreeMap::new(),
        dispatcher: Dispatcher::default(),
        outcome_sender,
        taken: 0,
        has_left: false,
        invalid_in_a_row: 0,
        invalid_run: None,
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
    /// Holds the other locked records.
    dispatcher: Dispatcher<LockedRecord>,
    /// Each running job sends one message, with its number.
    outcome_sender: mpsc::UnboundedSender<(usize, JobOutcome)>,
    /// The last time at which a job has started or ended.
    active_at: MonoTime,
    /// The earliest time at which a paused worker looks for other members again.
    hand_over_at: MonoTime,
    /// The earliest time of the next warning about postponed records.
    report_postponed_at: MonoTime,
    /// The records that the service has called invalid since it last accepted one.
    invalid_in_a_row: usize,
    /// The report of a long run of such records.
    invalid_run: Option<String>,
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
        !self.running.is_empty() || self.dispatcher.records().next().is_some()
    }

    /// The number of records that the worker may still take before it stops.
    fn records_left(&self) -> usize {
        match self.ending {
            Some(_) => 0,
            None => self.flags.num.map_or(usize::MAX, |most| most.saturating_sub(self.taken)),
        }
    }

    fn free_slots(&self) -> usize {
        usize::from(self.flags.jobs).saturating_sub(self.running.len())
    }

    fn start_waiting(&mut self) {
        if self.ending.is_some() {
            return self.give_back_waiting();
        }
        while self.free_slots() > 0
            && let Some((number, record)) =
                self.dispatcher.start_next(self.env.now(), self.free_slots())
        {
            let job = self.jobs.start(&record);
            let sender = self.outcome_sender.clone();
            let task = self.env.spawn("queue-job", async move {
                let _ = sender.send((number, job.await));
            });
            self.active_at = self.env.now();
            self.running.insert(number, (record, task));
        }
    }

    /// Runs one step of the loop: sends acknowledgements, or polls for records. It is safe to cancel at any moment.
    async fn step(&mut self) -> CommandResult<()> {
        let outcomes = self.consumer.take_ack_outcomes();
        self.count(&outcomes);
        self.watch_outage();
        self.hand_over().await;
        let now = self.env.now();
        let wanted = self.dispatcher.wanted(now, self.free_slots()).min(self.records_left());
        let suspected_for = self.dispatcher.suspected_for(now).filter(|_| self.running.is_empty());
        if suspected_for.is_some_and(|time| wanted == 0 || time >= COMPARISON_MAX) {
            self.decide_without_comparison();
            return Ok(());
        }
        if self.records_left() == 0 && (self.ending.is_some() || self.dispatcher.outage.is_none()) {
            return self.drain().await;
        }
        if wanted == 0 {
            self.wait_for_jobs().await;
            return Ok(());
        }
        if self.has_left {
            self.has_left = false;
            self.consumer.subscribe([&self.topic]);
        }
        if suspected_for.is_some() {
            return self.poll_for_comparison(wanted).await;
        }
        if !self.running.is_empty()
            && self.settings.as_ref().is_some_and(WorkerSettings::orders_by_key)
        {
            return self.poll_briefly(wanted).await;
        }
        // The poll also sends the acknowledgements. A separate commit would block if one leader hangs.
        let is_idle = !self.has_records();
        let wait = if is_idle && !self.flags.exit { IDLE_POLL } else { BUSY_POLL };
        let polled = self.consumer.poll_up_to(wanted, wait).await;
        let may_end =
            is_idle && self.flags.exit && !polled.as_ref().is_ok_and(|all| !all.is_empty());
        if may_end {
            start::require_topic(&self.admin, &self.topic, self.topic_id).await?;
        }
        let records = polled?;
        if records.is_empty() && self.running.is_empty() {
            self.dispatcher.note_idle();
        }
        if may_end && start::is_finished(&self.admin, &self.group, &self.topic).await? {
            self.ending = Some(Ok(Exit::Done));
        }
        self.take(records);
        Ok(())
    }

    /// Polls for a record with which a failed one can be compared, and decides without one if there is none.
    ///
    /// A poll is also empty if the leader is slow, and taking that for an empty queue would blame an innocent record. A session
    /// has one request in flight. So the first commit lets the fetch start at once, and the second returns after its response.
    async fn poll_for_comparison(&mut self, wanted: usize) -> CommandResult<()> {
        self.commit_within_limit().await;
        let mut records = self.consumer.poll_up_to(wanted, BUSY_POLL).await?;
        if records.is_empty() {
            self.renew();
            self.commit_within_limit().await;
            records = self.consumer.poll_up_to(wanted, Duration::ZERO).await?;
        }
        if records.is_empty() {
            self.decide_without_comparison();
        }
        self.take(records);
        Ok(())
    }

    async fn commit_within_limit(&mut self) {
        let committed = self.env.timeout(OPTIONAL_REQUEST_MAX, self.consumer.commit()).await;
        self.count(&committed.unwrap_or_default());
    }

    /// Polls while jobs run in a group that orders by key. The next record of a key is free once the last one is acknowledged, and
    /// an acknowledgement waits for the fetch in flight. So the worker waits between its fetches, and not in them.
    async fn poll_briefly(&mut self, wanted: usize) -> CommandResult<()> {
        let records = self.consumer.poll_up_to(wanted, BRIEF_POLL).await?;
        if records.is_empty() {
            self.env.sleep(self.env.now().since(self.active_at).min(BUSY_POLL / 2)).await;
        }
        self.take(records);
        Ok(())
    }

    /// Sends the acknowledgements, and asks for no record.
    async fn wait_for_jobs(&mut self) {
        let outcomes = self.consumer.commit().await;
        self.count(&outcomes);
        if self.dispatcher.outage.is_none() {
            return match self.dispatcher.postponed() {
                Some(_) => self.env.sleep(BUSY_POLL).await,
                None => std::future::pending().await,
            };
        }
        // Do not leave between the probes of one round.
        if self.env.now().since(self.active_at) >= IDLE_POLL {
            self.leave();
        }
        // A fetch may have been in flight when the outage began. The locks of its records must be renewed too, or each of them
        // would lose a delivery attempt.
        let mut arrived = self.consumer.take_arrived();
        for record in arrived.split_off(self.records_left().min(arrived.len())) {
            self.consumer.give_back(record);
        }
        self.take(arrived);
        self.env.sleep(BUSY_POLL).await;
    }

    fn take(&mut self, records: Vec<LockedRecord>) {
        if !self.has_records() {
            self.plan_renewal();
        }
        self.taken += records.len();
        self.dispatcher.add(records);
    }

    /// Leaves the partitions to the other workers, and keeps the locks.
    fn leave(&mut self) {
        if !std::mem::replace(&mut self.has_left, true) {
            self.consumer.unsubscribe();
        }
    }

    /// Keeps the locks of the records in progress, and leaves all other records to the other workers.
    async fn drain(&mut self) -> CommandResult<()> {
        self.leave();
        // Give back the records of a fetch that was still in flight. Errors are ignored, because the worker does not want those
        // records.
        for record in self.consumer.poll(IDLE_POLL).await.unwrap_or_default() {
            self.consumer.give_back(record);
        }
        Ok(())
    }

    fn renew(&mut self) {
        let running = self.running.values_mut().map(|(record, _)| (record, None));
        for (record, cause) in running.chain(self.dispatcher.records_mut()) {
            match cause {
                Some(cause) => self.consumer.renew_with_reason(record, cause),
                None => self.consumer.renew(record),
            }
        }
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
const BRIEF_POLL: Duration = Duration::from_millis(1);
/// The longest time for which a failed record waits while the filter skips all others.
const COMPARISON_MAX: Duration = Duration::from_secs(5);
/// The time limit of a request without which the worker can go on.
const OPTIONAL_REQUEST_MAX: Duration = Duration::from_secs(2);
