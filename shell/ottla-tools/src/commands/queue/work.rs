//! `ottla queue work`: runs a command for each record, and acknowledges the record by the command's exit code.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use ottla_client::admin::queue_setup::QueueSetup;
use ottla_client::{Admin, ConsumedRecord, LockedRecord};
use ottla_env::os::{JobRunner, JobTimeLimit, OsEnv};
use ottla_protocol::Str;
use ottla_webhook::JobOutcome;

use super::decoder::{DecodedJob, JobDecoder};
use super::setup;
use super::start;
use super::worker::{self, JobKind, PreparedQueue, WorkerFlags};
use crate::commands::registry::RegistryFlags;
use crate::commands::{ClusterFlags, CommandResult, Failure, Format, record_json};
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
    /// Ask no schema registry: pass keys and values as they are.
    #[arg(long)]
    raw: bool,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
    /// The program and its arguments. No shell reads them.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
enum JobInput {
    /// The record's value: as JSON if it has a schema, and otherwise byte for byte.
    #[default]
    Value,
    /// A line of JSON with key, value and headers, as `ottla consume --decode -o jsonl` writes it.
    Jsonl,
}

pub(super) async fn run(admin: Admin<OsEnv>, flags: &WorkFlags) -> CommandResult {
    let decoder = || JobDecoder::new(admin.client(), &flags.registry, &flags.connection);
    let decoder = (!flags.raw).then(decoder).transpose()?.map(Arc::new);
    let topic = Str::from(&flags.topic);
    let group = Str::from(flags.group.clone().unwrap_or_else(|| format!("{topic}-workers")));
    start::partitions(&admin, &topic).await?;
    let setup = setup::is_new(&admin, &group).await?.then(QueueSetup::usual);
    let settings = flags.worker.group_flags.apply(&admin, (&group, &topic), setup).await?;
    let runner = Arc::new(JobRunner::start());
    let jobs = CommandJobs { flags, group: group.clone(), decoder, runner };
    worker::run(admin, PreparedQueue { group, topic, settings }, &flags.worker, &jobs).await
}

impl JobInput {
    /// A value that only seems to name a schema is passed as it is, because many binary files begin with a zero byte.
    async fn of(
        self,
        record: &ConsumedRecord,
        decoder: Option<&JobDecoder>,
    ) -> Result<Bytes, JobOutcome> {
        let (parts, _) = match decoder {
            Some(decoder) => decoder.decode_if_used(record, self == JobInput::Jsonl).await?,
            None => DecodedJob::default(),
        };
        match (self, parts) {
            (JobInput::Value, [_, Some(value)]) => Ok(value.json.text.into()),
            (JobInput::Value, _) => Ok(record.value.clone().unwrap_or_default()),
            (JobInput::Jsonl, parts) => {
                match record_json::with_decoded(record, &parts, Format::Jsonl) {
                    Ok(line) => Ok(format!("{}\n", line.trim_end()).into()),
                    Err(error) => Err(JobOutcome::Reject(error.to_string())),
                }
            }
        }
    }
}

struct CommandJobs<'a> {
    flags: &'a WorkFlags,
    group: Str,
    /// `None` with `--raw`.
    decoder: Option<Arc<JobDecoder>>,
    runner: Arc<JobRunner>,
}

impl JobKind for CommandJobs<'_> {
    const NAME: &'static str = "commands";

    fn start(&self, record: &LockedRecord) -> impl Future<Output = JobOutcome> + Send + 'static {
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
        let form = self.flags.input;
        let decoder = self.decoder.clone();
        let record = ConsumedRecord::clone(record);
        async move {
            let input = match form.of(&record, decoder.as_deref()).await {
                Ok(input) => input,
                Err(outcome) => return outcome,
            };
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
