//! `ottla queue push`: posts each committed record to a URL, and acknowledges the record according to the HTTP response.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ottla_client::{Admin, ConsumedRecord, LockedRecord};
use ottla_env::os::{OsEnv, end_with_parent};
use ottla_protocol::Str;
use ottla_table::filter::RecordFilter;
use ottla_webhook::{JobOutcome, Receiver, ReceiverOptions};

use super::setup::{self, WorkerSettings};
use super::start;
use super::worker::{self, JobKind, PreparedQueue, WorkerFlags};
use crate::commands::filtering::FilterParser;
use crate::commands::registry::RegistryFlags;
use crate::commands::{ClusterFlags, CommandResult, Failure};
use crate::{output, units};

mod payload;

use payload::{PayloadBuilder, PayloadForm};

#[derive(Debug, Args)]
pub struct PushFlags {
    /// Topic with the records.
    topic: String,
    /// The receiver's http or https address. @FILE reads it from a file, which keeps a token out of the list of processes.
    url: String,
    /// The share group. By default TOPIC-push. Each receiver of a topic needs its own.
    #[arg(short, long)]
    group: Option<String>,
    #[command(flatten)]
    worker: WorkerFlags,
    /// The body of a request.
    #[arg(short, long, value_enum, default_value_t)]
    input: PayloadForm,
    /// Send only records for which this CEL expression is true: 'value.level == "high"'. The others are accepted unsent. A
    /// record that it cannot judge becomes a dead letter.
    #[arg(long = "where", value_name = "FILTER", value_parser = FilterParser, allow_hyphen_values = true)]
    filter: Option<RecordFilter>,
    /// Sign requests as Standard Webhooks prescribes, with each secret of this file: whsec_ and base64, one in a line.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Add this header to each request. NAME=@FILE reads the value from a file.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    headers: Vec<String>,
    /// Send these headers of the record as HTTP headers. A name may end with *. For CloudEvents: 'ce_*,content-type'.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    forward_headers: Vec<String>,
    /// The method of the requests.
    #[arg(long, default_value = "POST", value_parser = ["POST", "PUT", "PATCH"], ignore_case = true)]
    method: String,
    /// Trust the CAs of this PEM file, besides those of the system.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// A request has failed if it has no answer after this time.
    #[arg(long, value_name = "SECONDS", default_value = "30s", value_parser = units::seconds)]
    time_limit: Duration,
    /// The topic for the records that the group gives up, which is created if it is missing. By default dlq.TOPIC.
    #[arg(long, value_name = "TOPIC", require_equals = true)]
    dead_letters: Option<Option<String>>,
    /// Ask no schema registry: send keys and values as they are.
    #[arg(long)]
    raw: bool,
    /// Stop when the process with this id ends. It must be the parent.
    #[arg(long, value_name = "PID")]
    with_parent: Option<u32>,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

pub(super) async fn run(env: OsEnv, flags: &PushFlags) -> CommandResult {
    if let Some(parent) = flags.with_parent
        && !end_with_parent(parent)?
    {
        return Err(Failure::Input(format!("process {parent} is not the parent of this process")));
    }
    // Check the flags first, so that a mistake in them does not leave a newly configured group behind.
    let options = ReceiverOptions {
        url: &flags.url,
        method: &flags.method,
        headers: &flags.headers,
        forward_headers: &flags.forward_headers,
        secret_file: flags.secret_file.as_deref(),
        ca_file: flags.ca_file.as_deref(),
        time_limit: flags.time_limit,
    };
    let warn = |text: &str| output::eprint_line(&format!("warning: {text}"));
    let receiver = Receiver::new(env.clone(), &options, warn)?;
    let admin = Admin::new(flags.connection.connect(env).await?);
    let payloads = PayloadBuilder::new(admin.client().clone(), flags)?;
    let jobs = RequestJobs { receiver: Arc::new(receiver), payloads: Arc::new(payloads) };
    let queue = prepare(&admin, flags).await?;
    let result = worker::run(admin, queue, &flags.worker, &jobs).await;
    jobs.payloads.report_filtered();
    result
}

/// Configures the share group with `read_committed`, a dead-letter topic, a back-off, the order of each key and a limit of ten
/// delivery attempts. Settings that the group already has are kept.
async fn prepare(admin: &Admin<OsEnv>, flags: &PushFlags) -> CommandResult<PreparedQueue> {
    let topic = Str::from(&flags.topic);
    let group = Str::from(flags.group.clone().unwrap_or_else(|| format!("{topic}-push")));
    start::partitions(admin, &topic).await?;
    let settings = WorkerSettings::read(admin, &group).await?;
    let named = flags.dead_letters.as_ref().and_then(Option::as_deref);
    setup::set_dead_letters(admin, (&group, &topic), settings.as_ref(), named).await?;
    setup::set_usual_isolation(admin, &group, settings.as_ref()).await?;
    let is_new = admin.share_group_offsets(&group).await?.is_empty();
    if is_new {
        setup::set_order_by_key(admin, &group, settings.as_ref()).await?;
        setup::set_ten_deliveries(admin, &group, settings.as_ref()).await?;
    }
    setup::choose_backoff(admin, &group, settings.as_ref(), flags.worker.backoff, is_new).await?;
    let settings = WorkerSettings::read(admin, &group).await?;
    Ok(PreparedQueue { group, topic, settings })
}

struct RequestJobs {
    receiver: Arc<Receiver>,
    payloads: Arc<PayloadBuilder>,
}

impl JobKind for RequestJobs {
    const NAME: &'static str = "requests";

    fn start(&self, record: &LockedRecord) -> impl Future<Output = JobOutcome> + Send + 'static {
        // Receivers drop an id that they know. So it must be the same for each retry of a record, and differ for any other record.
        let id = format!(
            "msg_{}_{}_{}_{}",
            record.topic_id(),
            record.partition,
            record.offset,
            record.fingerprint()
        );
        let record = ConsumedRecord::clone(record);
        let receiver = Arc::clone(&self.receiver);
        let payloads = Arc::clone(&self.payloads);
        async move {
            match payloads.build(&record).await {
                Ok(payload) => receiver.send(&id, &record, payload).await,
                Err(outcome) => outcome,
            }
        }
    }
}
