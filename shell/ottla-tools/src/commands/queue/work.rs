//! `ottla queue work`: runs a command for each record, and acknowledges the record by the command's exit code.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use ottla_client::{
    AckOutcome, Admin, LockedRecord, ShareAck, ShareAcquireMode, ShareConsumer,
    ShareConsumerOptions,
};
use ottla_env::os::{OsEnv, ShutdownSignals, Signal, run_job, shutdown_signal};
use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::Str;
use tokio::sync::mpsc;

use super::super::position::Position;
use super::super::{ClusterFlags, CommandResult, Failure, record_json};
use super::start;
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
    /// Kill a command after this time, and give its record back.
    #[arg(long, value_name = "SECONDS", value_parser = units::seconds)]
    time_limit: Option<Duration>,
    /// Stop when the group has finished all records instead of waiting for more.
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

pub(super) async fn run(admin: Admin<OsEnv>, flags: &WorkFlags) -> CommandResult {
    let topic = Str::from(&flags.topic);
    let group = Str::from(flags.group.clone().unwrap_or_else(|| format!("{topic}-workers")));
    start::set_missing(&admin, (&group, &topic), flags.from).await?;
    let mut signals = shutdown_signal()?;
    let mut options = ShareConsumerOptions::new(&group);
    options.acquire_mode = ShareAcquireMode::RecordLimit;
    let mut consumer = ShareConsumer::new(admin.client().clone(), options);
    consumer.subscribe([&topic]);
    let (end_sender, mut ends) = mpsc::unbounded_channel();
    let env = admin.client().env().clone();
    let mut worker = CommandWorker {
        flags,
        renew_at: env.now(),
        env,
        admin,
        group,
        topic,
        consumer,
        running: BTreeMap::new(),
        end_sender,
        started: 0,
        must_commit: false,
        tally: AckTally::default(),
        ending: None,
    };
    worker.work(&mut signals, &mut ends).await;
    let CommandWorker { consumer, mut tally, ending, .. } = worker;
    tokio::select! {
        biased;
        outcomes = consumer.close() => tally.count(&outcomes),
        _ = signals.next() => return Ok(Exit::Interrupted),
    }
    let AckTally { accepted, released, rejected, unconfirmed } = tally;
    output::complain(&format!(
        "{accepted} accepted, {released} released, {rejected} rejected, {unconfirmed} not confirmed"
    ));
    ending.unwrap_or(Ok(Exit::Done))
}

/// The number of a job, and how its command ended: `None` at the time limit.
type CommandEnd = (usize, Option<io::Result<ExitStatus>>);

struct CommandWorker<'a> {
    flags: &'a WorkFlags,
    env: OsEnv,
    admin: Admin<OsEnv>,
    group: Str,
    topic: Str,
    consumer: ShareConsumer<OsEnv>,
    running: BTreeMap<usize, (LockedRecord, Task)>,
    /// Each running job sends one message.
    end_sender: mpsc::UnboundedSender<CommandEnd>,
    started: usize,
    renew_at: MonoTime,
    must_commit: bool,
    tally: AckTally,
    /// Set when no further record may be taken.
    ending: Option<CommandResult>,
}

#[derive(Default)]
struct AckTally {
    accepted: u64,
    released: u64,
    rejected: u64,
    unconfirmed: u64,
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
                Some(end) = ends.recv() => self.settle(end),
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
        if self.must_commit {
            self.tally.count(&self.consumer.commit().await);
            self.must_commit = false;
        }
        let (free, is_idle) = (self.free_places(), self.running.is_empty());
        if free == 0 {
            return std::future::pending().await;
        }
        let wait = if is_idle && !self.flags.exit { IDLE_POLL } else { BUSY_POLL };
        let records = self.consumer.poll_up_to(free, wait).await?;
        if is_idle
            && records.is_empty()
            && self.flags.exit
            && start::is_finished(&self.admin, &self.group, &self.topic).await?
        {
            self.ending = Some(Ok(Exit::Done));
        }
        if is_idle {
            self.plan_renewal();
        }
        records.into_iter().for_each(|record| self.begin(record));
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
        let (command, limit) = (self.flags.command.clone(), self.flags.time_limit);
        let (env, ends, number) = (self.env.clone(), self.end_sender.clone(), self.started);
        let task = self.env.spawn("queue-job", async move {
            let job = run_job(&command[0], &command[1..], &variables, &input);
            let ended = match limit {
                Some(limit) => env.timeout(limit, job).await.ok(),
                None => Some(job.await),
            };
            let _ = ends.send((number, ended));
        });
        self.started += 1;
        self.running.insert(number, (record, task));
    }

    fn settle(&mut self, (number, ended): CommandEnd) {
        let Some((record, _)) = self.running.remove(&number) else { return };
        self.must_commit = true;
        let program = self.flags.command[0].to_string_lossy();
        let code = ended.as_ref().and_then(|ended| ended.as_ref().ok()?.code());
        let cause = match &ended {
            Some(Ok(status)) if status.success() => return self.consumer.accept(record),
            Some(Ok(status)) => status.to_string(),
            Some(Err(error)) => error.to_string(),
            None => "killed at the time limit".to_owned(),
        };
        let place = format!(
            "{}-{} offset {}, delivery {}",
            record.topic,
            record.partition,
            record.offset,
            record.delivery_count()
        );
        if code.is_some_and(|code| self.flags.reject_on.contains(&code)) {
            output::complain(&format!("{place}: {cause}; rejected"));
            return self.consumer.reject(record);
        }
        output::complain(&format!("{place}: {cause}; released"));
        self.consumer.release(record);
        if matches!(ended, Some(Err(_))) || code.is_some_and(|code| CANNOT_RUN.contains(&code)) {
            self.ending = Some(Err(Failure::Other(format!("cannot run {program}: {cause}"))));
        }
    }

    fn renew(&mut self) {
        self.running.values_mut().for_each(|(record, _)| self.consumer.renew(record));
        self.must_commit = true;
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
            self.consumer.release(record);
        }
        self.ending = Some(Ok(Exit::Interrupted));
    }
}

impl AckTally {
    fn count(&mut self, outcomes: &[AckOutcome]) {
        for AckOutcome { partition, offset, ack, result, .. } in outcomes {
            match (result, ack) {
                (Ok(()), ShareAck::Accept) => self.accepted += 1,
                (Ok(()), ShareAck::Release) => self.released += 1,
                (Ok(()), ShareAck::Reject) => self.rejected += 1,
                (Ok(()), _) => {}
                (Err(error), _) => {
                    self.unconfirmed += u64::from(*ack != ShareAck::Renew);
                    let error = error.to_string();
                    output::complain(&format!(
                        "warning: {partition} offset {offset} may be delivered again: {}",
                        shown(&error)
                    ));
                }
            }
        }
    }
}
