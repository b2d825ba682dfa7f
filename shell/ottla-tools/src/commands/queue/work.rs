//! `ottla queue work`: runs a command for each record, and acknowledges the record by the command's exit code.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use ottla_client::{Admin, LockedRecord, ShareAcquireMode, ShareConsumer, ShareConsumerOptions};
use ottla_env::os::{JobRunner, JobTimeLimit, OsEnv, ShutdownSignals, Signal, shutdown_signal};
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::{Str, Uuid};
use tokio::sync::mpsc;

use super::super::position::Position;
use super::super::{ClusterFlags, CommandResult, Failure, record_json};
use super::setup::{self, WorkerSettings};
use super::start;
use super::tally::AckTally;
use crate::exit::Exit;
use crate::output::{self, shown};
use crate::units;

#[derive(Debug, Args)]
pub struct WorkFlags {
    /// Topic with the records.
    topic: String,
    /// The share group. By default TOPIC-workers.
    #[arg(short, long)]
    group: Option<String>,
    /// The first position of a group that has never read the topic: beginning, end, an offset, -N, @time. The default
    /// is the group's share.auto.offset.reset if that is set, and otherwise the beginning.
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Commands that run at the same time.
    #[arg(short = 'j', long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=500))]
    jobs: u16,
    /// The command's standard input.
    #[arg(short, long, value_enum, default_value_t)]
    input: JobInput,
    /// Exit codes that reject a record, separated by commas.
    #[arg(long, value_name = "CODES", default_value = "65", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(1..=255))]
    reject_on: Vec<i32>,
    /// Send a command SIGTERM after this time, and give its record back.
    #[arg(long, value_name = "SECONDS", value_parser = units::seconds)]
    time_limit: Option<Duration>,
    /// Send SIGKILL so long after the SIGTERM of --time-limit.
    #[arg(long, value_name = "SECONDS", default_value = "10s", value_parser = units::seconds)]
    kill_after: Duration,
    /// Set the group's pause after a record's first failure; each further pause is twice as long. A new group gets 1s.
    #[arg(long, value_name = "SECONDS", value_parser = units::seconds)]
    backoff: Option<Duration>,
    /// Keep the records that the group gives up in a topic, which is created if it is missing. By default dlq.TOPIC.
    #[arg(long, value_name = "TOPIC", require_equals = true)]
    dead_letters: Option<Option<String>>,
    /// Stop when the group has finished all records instead of waiting for more. The exit code is 1 if a record failed at
    /// its last delivery, and the group keeps no dead letters. It also fails if the topic is deleted.
    #[arg(short, long)]
    exit: bool,
    /// Stop after running the command this many times.
    #[arg(short, long, value_name = "N")]
    num: Option<usize>,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
    /// The program and its arguments. No shell reads them.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
enum JobInput {
    /// The record's value, byte for byte.
    #[default]
    Value,
    /// A line of JSON with key, value and headers, as `ottla consume -o jsonl` writes it.
    Jsonl,
}

/// Wait of a poll. An acknowledgement waits for the fetch before it, so it is short while commands run.
const IDLE_POLL: Duration = Duration::from_millis(500);
const BUSY_POLL: Duration = Duration::from_millis(100);
/// Exit codes of a shell that cannot run a program. Going on would use up the tries of every record.
const CANNOT_RUN: [i32; 2] = [126, 127];

/// The worker reads the group's settings again at a failure, if they are older than this.
const SETTINGS_AGE_MAX: Duration = Duration::from_secs(10);
/// Time limit for a request that only improves a message.
const ASIDE_MAX: Duration = Duration::from_secs(2);

pub(super) async fn run(admin: Admin<OsEnv>, flags: &WorkFlags) -> CommandResult {
    let topic = Str::from(&flags.topic);
    let group = Str::from(flags.group.clone().unwrap_or_else(|| format!("{topic}-workers")));
    let settings = prepare(&admin, (&group, &topic), flags).await?;
    let cluster = admin.client().topics(std::slice::from_ref(&topic), false).await?;
    let topic_id = cluster.topic(&topic).map(|found| found.id).unwrap_or_default();
    let mut options = ShareConsumerOptions::new(&group);
    options.acquire_mode = ShareAcquireMode::RecordLimit;
    options.starts_at_beginning =
        start::set_missing(&admin, (&group, &topic), flags.from, settings.as_ref()).await?;
    let given_up_before = given_up(&admin, &group, &topic).await;
    let mut signals = shutdown_signal()?;
    let mut consumer = ShareConsumer::new(admin.client().clone(), options);
    consumer.subscribe([&topic]);
    let (end_sender, mut ends) = mpsc::unbounded_channel();
    let env = admin.client().env().clone();
    let mut worker = CommandWorker {
        flags,
        renew_at: env.now(),
        settings_at: env.now(),
        env,
        admin,
        group,
        topic,
        topic_id,
        settings,
        consumer,
        runner: Arc::new(JobRunner::start()),
        running: BTreeMap::new(),
        end_sender,
        started: 0,
        has_left: false,
        tally: AckTally::default(),
        ending: None,
    };
    worker.work(&mut signals, &mut ends).await;
    tokio::select! {
        biased;
        ending = worker.finish(given_up_before) => ending,
        _ = signals.next() => Ok(Exit::Interrupted),
    }
}

/// Makes the settings that the flags ask for. Returns the group's settings, if the worker may read them.
async fn prepare(
    admin: &Admin<OsEnv>,
    (group, topic): (&Str, &Str),
    flags: &WorkFlags,
) -> CommandResult<Option<WorkerSettings>> {
    start::partitions(admin, topic).await?;
    let settings = WorkerSettings::read(admin, group).await?;
    if let Some(named) = &flags.dead_letters {
        setup::set_dead_letters(admin, (group, topic), settings.as_ref(), named.as_deref()).await?;
    }
    let is_new = admin.share_group_offsets(group).await?.is_empty();
    if is_new {
        setup::set_usual_isolation(admin, group, settings.as_ref()).await?;
    }
    if let Some(pause) = flags.backoff {
        setup::set_backoff(admin, group, settings.as_ref(), pause).await?;
    } else if is_new {
        setup::set_usual_backoff(admin, group, settings.as_ref()).await?;
    }
    if flags.dead_letters.is_some() {
        WorkerSettings::read(admin, group).await
    } else {
        Ok(settings)
    }
}

/// The records of the topic that the group has given up, if the brokers tell that in time.
async fn given_up(admin: &Admin<OsEnv>, group: &Str, topic: &Str) -> Option<u64> {
    let offsets = admin
        .client()
        .env()
        .timeout(ASIDE_MAX, admin.share_group_offsets(group))
        .await
        .ok()?
        .ok()?;
    Some(
        offsets
            .iter()
            .filter(|(one, _)| one.topic == *topic)
            .filter_map(|(_, offset)| offset.given_up)
            .sum(),
    )
}

/// The number of a job, and how its command ended: `None` at the time limit.
type CommandEnd = (usize, io::Result<Option<ExitStatus>>);

struct CommandWorker<'a> {
    flags: &'a WorkFlags,
    env: OsEnv,
    admin: Admin<OsEnv>,
    group: Str,
    topic: Str,
    /// At the worker's start.
    topic_id: Uuid,
    /// `None` if the worker may not read them.
    settings: Option<WorkerSettings>,
    settings_at: MonoTime,
    consumer: ShareConsumer<OsEnv>,
    runner: Arc<JobRunner>,
    running: BTreeMap<usize, (LockedRecord, Task)>,
    /// Each running job sends one message.
    end_sender: mpsc::UnboundedSender<CommandEnd>,
    started: usize,
    renew_at: MonoTime,
    /// The worker takes no more records, and has left its partitions to the others.
    has_left: bool,
    tally: AckTally,
    /// Set when no further record may be taken.
    ending: Option<CommandResult>,
}

impl CommandWorker<'_> {
    async fn work(
        &mut self,
        signals: &mut ShutdownSignals,
        ends: &mut mpsc::UnboundedReceiver<CommandEnd>,
    ) {
        let (env, mut was_signalled) = (self.env.clone(), false);
        while !self.running.is_empty() || self.free_places() > 0 {
            tokio::select! {
                biased;
                signal = signals.next() => {
                    if std::mem::replace(&mut was_signalled, true) {
                        return self.kill_all().await;
                    }
                    self.stop(signal);
                }
                Some(end) = ends.recv() => self.settle(end).await,
                () = env.sleep_until(self.renew_at), if !self.running.is_empty() => self.renew(),
                stepped = self.step() => match stepped {
                    Err(Failure::Client(error)) if error.is_retriable() => {
                        output::complain(&format!("warning: {}", shown(&error.to_string())));
                    }
                    Err(failure) => self.ending = Some(Err(failure)),
                    Ok(()) => {}
                },
            }
        }
    }

    fn free_places(&self) -> usize {
        let left = self.flags.num.map_or(usize::MAX, |most| most.saturating_sub(self.started));
        let free = usize::from(self.flags.jobs).saturating_sub(self.running.len());
        if self.ending.is_some() { 0 } else { free.min(left) }
    }

    /// Commits, or takes records. It may be cancelled at any moment.
    async fn step(&mut self) -> CommandResult<()> {
        self.tally.count(&self.consumer.take_ack_outcomes());
        if self.ending.is_some() || self.flags.num.is_some_and(|most| self.started >= most) {
            return self.drain().await;
        }
        let (free, is_idle) = (self.free_places(), self.running.is_empty());
        if free == 0 {
            self.tally.count(&self.consumer.commit().await);
            return std::future::pending().await;
        }
        // The poll sends the acknowledgements. A commit would wait for a leader that hangs.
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
        if is_idle {
            self.plan_renewal();
        }
        records.into_iter().for_each(|record| self.begin(record));
        Ok(())
    }

    /// Keeps the locks of the running commands, and gives everything else to the other workers.
    async fn drain(&mut self) -> CommandResult<()> {
        if !std::mem::replace(&mut self.has_left, true) {
            self.consumer.unsubscribe();
        }
        // A fetch may have been under way. An error concerns only records that this worker does not want.
        for record in self.consumer.poll(IDLE_POLL).await.unwrap_or_default() {
            self.give_back(record, "this worker stops");
        }
        Ok(())
    }

    fn begin(&mut self, record: LockedRecord) {
        let input = match self.flags.input {
            JobInput::Value => record.value.clone().unwrap_or_default(),
            JobInput::Jsonl => Bytes::from(format!("{}\n", record_json::to_json(&record))),
        };
        let variables = [
            ("OTTLA_QUEUE_GROUP", self.group.to_string()),
            ("OTTLA_QUEUE_TOPIC", record.topic.to_string()),
            ("OTTLA_QUEUE_PARTITION", record.partition.to_string()),
            ("OTTLA_QUEUE_OFFSET", record.offset.to_string()),
            ("OTTLA_QUEUE_DELIVERY", record.delivery_count().to_string()),
        ];
        let limit =
            self.flags.time_limit.map(|run| JobTimeLimit { run, grace: self.flags.kill_after });
        let (command, runner) = (self.flags.command.clone(), Arc::clone(&self.runner));
        let (ends, number) = (self.end_sender.clone(), self.started);
        let task = self.env.spawn("queue-job", async move {
            let _ = ends.send((number, runner.run(&command, &variables, &input, limit).await));
        });
        self.started += 1;
        self.running.insert(number, (record, task));
    }

    async fn settle(&mut self, (number, ended): CommandEnd) {
        let Some((record, _)) = self.running.remove(&number) else { return };
        let code = ended.as_ref().ok().and_then(|status| status.as_ref()?.code());
        let cause = match &ended {
            Ok(Some(status)) if status.success() => return self.consumer.accept(record),
            Ok(Some(status)) => status.to_string(),
            Ok(None) => "killed at the time limit".to_owned(),
            Err(error) => error.to_string(),
        };
        self.refresh_settings().await;
        if code.is_some_and(|code| self.flags.reject_on.contains(&code)) {
            output::complain(&format!("{}: {cause}; rejected{}", place(&record), self.fate()));
            return self.consumer.reject(record);
        }
        self.give_back(record, &cause);
        if ended.is_err() || code.is_some_and(|code| CANNOT_RUN.contains(&code)) {
            let program = self.flags.command[0].to_string_lossy();
            self.ending = Some(Err(Failure::Other(format!("cannot run {program}: {cause}"))));
        }
    }

    /// Releases a record, and says whether it will come again.
    fn give_back(&mut self, record: LockedRecord, cause: &str) {
        let verdict = match self.settings.as_ref().and_then(|settings| settings.delivery_limit) {
            Some(limit) if record.delivery_count() >= limit => {
                self.tally.expect_end(&record);
                &format!("given up after its last delivery{}", self.fate())
            }
            Some(_) => "released",
            None => "released, or given up if this was its last delivery",
        };
        output::complain(&format!("{}: {cause}; {verdict}", place(&record)));
        self.consumer.release(record);
    }

    /// The end of a sentence about a record that is given up.
    fn fate(&self) -> String {
        match self.settings.as_ref().map(WorkerSettings::dead_letter_topic) {
            Some(Some(topic)) => format!(", and kept as a dead letter in {}", shown(&topic)),
            Some(None) => ", and dropped: --dead-letters would keep it".to_owned(),
            None => String::new(),
        }
    }

    async fn refresh_settings(&mut self) {
        if self.settings.is_some() && self.env.now().since(self.settings_at) >= SETTINGS_AGE_MAX {
            if let Ok(Ok(settings)) =
                self.env.timeout(ASIDE_MAX, WorkerSettings::read(&self.admin, &self.group)).await
            {
                self.settings = settings;
            }
            self.settings_at = self.env.now();
        }
    }

    fn renew(&mut self) {
        self.running.values_mut().for_each(|(record, _)| self.consumer.renew(record));
        self.plan_renewal();
    }

    /// A third of the lock's time leaves room for one renewal that is slow.
    fn plan_renewal(&mut self) {
        const USUAL_LOCK: Duration = Duration::from_secs(30);
        self.renew_at = self.env.now() + self.consumer.lock_duration().unwrap_or(USUAL_LOCK) / 3;
    }

    fn stop(&mut self, signal: Signal) {
        if !self.running.is_empty() {
            output::complain("waiting for the running commands; a second signal kills them");
        }
        let exit = if signal == Signal::Interrupt { Exit::Interrupted } else { Exit::Done };
        self.ending.get_or_insert(Ok(exit));
    }

    async fn kill_all(&mut self) {
        for (record, task) in std::mem::take(&mut self.running).into_values() {
            task.abort();
            // The command must be dead before another worker gets its record.
            let _stopped = task.await;
            self.give_back(record, "killed");
        }
        self.ending = Some(Ok(Exit::Interrupted));
    }

    /// Leaves the group, and prints the summary. A run with an end fails if it has dropped a record.
    async fn finish(self, given_up_before: Option<u64>) -> CommandResult {
        let CommandWorker {
            flags, admin, group, topic, settings, consumer, mut tally, ending, ..
        } = self;
        tally.count(&consumer.close().await);
        output::complain(&tally.summary());
        let in_group = given_up(&admin, &group, &topic).await.zip(given_up_before);
        let others = in_group.map_or(0, |(now, before)| {
            now.saturating_sub(before + tally.rejected + tally.given_up)
        });
        if others > 0 {
            output::complain(&format!(
                "warning: group {} has given up {others} further records meanwhile",
                shown(&group)
            ));
        }
        let dropped = match &settings {
            Some(settings) if settings.dead_letter_topic().is_some() => 0,
            Some(settings) if settings.delivery_limit.is_some() => tally.given_up,
            _ => others,
        };
        match ending.unwrap_or(Ok(Exit::Done)) {
            Ok(Exit::Done) if dropped > 0 && (flags.exit || flags.num.is_some()) => {
                Err(Failure::Other(format!("{dropped} records were given up")))
            }
            ending => ending,
        }
    }
}

fn place(record: &LockedRecord) -> String {
    let (topic, partition, offset) = (&record.topic, record.partition, record.offset);
    format!("{topic}-{partition} offset {offset}, delivery {}", record.delivery_count())
}
