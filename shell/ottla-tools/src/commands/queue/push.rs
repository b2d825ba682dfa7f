//! `ottla queue push`: posts each committed record to a URL, and acknowledges the record according to the HTTP response.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ottla_client::admin::queue_setup::{ISOLATION_LEVEL, QueueSetup};
use ottla_client::{Admin, ConsumedRecord, LockedRecord};
use ottla_env::os::{OsEnv, end_with_parent};
use ottla_protocol::Str;
use ottla_table::filter::RecordFilter;
use ottla_webhook::{JobOutcome, Receiver, ReceiverOptions};

use super::setup::{self, DELIVERY_LIMIT_KEY, ORDER_KEY};
use super::start;
use super::worker::{self, JobKind, PreparedQueue, WorkerFlags};
use crate::commands::filtering::FilterParser;
use crate::commands::registry::RegistryFlags;
use crate::commands::{ClusterFlags, CommandResult, Failure};
use crate::{output, units};

mod payload;
mod receiver_claim;

use payload::{PayloadBuilder, PayloadForm};

#[derive(Debug, Args)]
pub struct PushFlags {
    /// Topic with the records.
    topic: String,
    /// The receiver's http or https address. @FILE reads it from a file, which keeps a token out of the list of processes.
    url: String,
    /// The share group. By default TOPIC-push. Each receiver of a topic needs its own, so the default group refuses a second URL.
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
    let payloads = PayloadBuilder::new(admin.client(), flags)?;
    let queue = prepare(&admin, flags, receiver.url_hash()).await?;
    let jobs = RequestJobs { receiver: Arc::new(receiver), payloads: Arc::new(payloads) };
    let result = worker::run(admin, queue, &flags.worker, &jobs).await;
    jobs.payloads.report_filtered();
    result
}

/// Gives the share group `read_committed` and dead letters. A new group also gets a back-off, ten deliveries, which is the most that
/// brokers allow by default, and the order of each key, without which a retry would arrive after its successors.
async fn prepare(
    admin: &Admin<OsEnv>,
    flags: &PushFlags,
    url_hash: &str,
) -> CommandResult<PreparedQueue> {
    let topic = Str::from(&flags.topic);
    let usual_group = format!("{topic}-push");
    let group = Str::from(flags.group.as_ref().unwrap_or(&usual_group));
    start::partitions(admin, &topic).await?;
    let mut setup = QueueSetup::usual();
    match setup::is_new(admin, &group).await? {
        true => {
            setup.settings.extend([(ORDER_KEY, "true".into()), (DELIVERY_LIMIT_KEY, "10".into())])
        }
        false => setup.settings.retain(|(key, _)| *key == ISOLATION_LEVEL),
    }
    if *group == *usual_group {
        receiver_claim::claim(admin, &group, url_hash, flags.group.is_some()).await?;
    }
    let settings = flags.worker.group_flags.apply(admin, (&group, &topic), Some(setup)).await?;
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
