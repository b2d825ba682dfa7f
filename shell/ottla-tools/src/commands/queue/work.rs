//! `ottla queue work`: runs a command for each record, and acknowledges the record by the command's exit code.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use ottla_client::{Admin, LockedRecord};
use ottla_env::os::{JobRunner, JobTimeLimit, OsEnv};
use ottla_protocol::Str;
use ottla_webhook::JobOutcome;

use super::setup::{self, WorkerSettings};
use super::start;
use super::worker::{self, JobKind, PreparedQueue, WorkerFlags};
use crate::commands::{ClusterFlags, CommandResult, Failure, record_json};
use crate::units;

#[derive(Debug, Args)]
pub struct WorkFlags {
    /// Topic with the records.
    topic: String,
    /// The share group. By default TOPIC-workers.
    #[arg(short, long)]
    group: Option<String>,
    #[command(flatten)]
    worker: WorkerFlags,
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
    /// Keep the records that the group gives up in a topic, which is created if it is missing. By default dlq.TOPIC.
    #[arg(long, value_name = "TOPIC", require_equals = true)]
    dead_letters: Option<Option<String>>,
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

pub(super) async fn run(admin: Admin<OsEnv>, flags: &WorkFlags) -> CommandResult {
    let queue = prepare(&admin, flags).await?;
    let jobs =
        CommandJobs { flags, group: queue.group.clone(), runner: Arc::new(JobRunner::start()) };
    worker::run(admin, queue, &flags.worker, &jobs).await
}

/// Applies the share group settings that the flags ask for.
async fn prepare(admin: &Admin<OsEnv>, flags: &WorkFlags) -> CommandResult<PreparedQueue> {
    let topic = Str::from(&flags.topic);
    let group = Str::from(flags.group.clone().unwrap_or_else(|| format!("{topic}-workers")));
    start::partitions(admin, &topic).await?;
    let mut settings = WorkerSettings::read(admin, &group).await?;
    if let Some(named) = &flags.dead_letters {
        setup::set_dead_letters(admin, (&group, &topic), settings.as_ref(), named.as_deref())
            .await?;
    }
    let is_new = admin.share_group_offsets(&group).await?.is_empty();
    if is_new {
        setup::set_usual_isolation(admin, &group, settings.as_ref()).await?;
    }
    setup::choose_backoff(admin, &group, settings.as_ref(), flags.worker.backoff, is_new).await?;
    if flags.dead_letters.is_some() {
        settings = WorkerSettings::read(admin, &group).await?;
    }
    Ok(PreparedQueue { group, topic, settings })
}

struct CommandJobs<'a> {
    flags: &'a WorkFlags,
    group: Str,
    runner: Arc<JobRunner>,
}

impl JobKind for CommandJobs<'_> {
    const NAME: &'static str = "commands";

    fn start(&self, record: &LockedRecord) -> impl Future<Output = JobOutcome> + Send + 'static {
        let input = match self.flags.input {
            JobInput::Value => record.value.clone().unwrap_or_default(),
            JobInput::Jsonl => Bytes::from(format!("{}\n", record_json::to_json(record))),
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
        let command = self.flags.command.clone();
        let reject_on = self.flags.reject_on.clone();
        let runner = Arc::clone(&self.runner);
        async move {
            let cannot_run = |cause: String| {
                let text = format!("cannot run {}: {cause}", command[0].to_string_lossy());
                JobOutcome::Fatal { cause, failure: Failure::Other(text) }
            };
            let status = match runner.run(&command, &variables, &input, limit).await {
                Ok(Some(status)) => status,
                Ok(None) => return JobOutcome::Release("killed at the time limit".to_owned()),
                Err(error) => return cannot_run(error.to_string()),
            };
            match status.code() {
                Some(0) => JobOutcome::Accept,
                Some(code) if reject_on.contains(&code) => JobOutcome::Reject(status.to_string()),
                Some(code) if CANNOT_RUN.contains(&code) => cannot_run(status.to_string()),
                _ => JobOutcome::Release(status.to_string()),
            }
        }
    }
}

/// Exit codes of a shell that cannot run a program.
const CANNOT_RUN: [i32; 2] = [126, 127];
