//! Writes the audit log to its file and its topic. A failed write is retried, so a line may appear twice.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{BrokerConfig, ConfigError};
use ottla_env::{Disk as _, Env, File as _, OpenOptions, Task, WarningPause};
use ottla_metadata::controller::NewInternalTopic;
use ottla_metadata::topic_name;
use ottla_protocol::Str;
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_replica_manager::PartitionRegistry;

use super::NodeHandles;
use super::channel::ControllerChannel;
use super::metadata::MetadataDriver;
use super::producer::NodeProducer;
use crate::security::audit::{AuditDestination, AuditLog, AuditQueue};

/// Pause between two writes. It gathers lines, so that a busy log costs few syncs.
const PAUSE: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The number of consecutive failed writes before a warning. Some are normal, because the topic has no leader while a cluster
/// starts.
const QUIET_FAILURES: u32 = 10;
/// A write ends with the first line that takes it over this size, which is far below the default `max.message.bytes`.
const WRITE_BYTES: usize = 128 << 10;
/// The replication factor of the topic, if the cluster has enough brokers.
const REPLICAS: i16 = 3;

/// Checks that the audit log's destinations can be written, before the node accepts connections.
pub(crate) fn check<E: Env>(env: &E, config: &BrokerConfig) -> Result<(), Vec<ConfigError>> {
    check_by(config, |path| append(env, path, ""))
}

/// Like [`check`], but does not create the file: it would belong to the user who checks.
pub(crate) fn check_only<E: Env>(env: &E, config: &BrokerConfig) -> Result<(), Vec<ConfigError>> {
    check_by(config, |path| match env.disk().open(Path::new(path), &OpenOptions::read_write()) {
        Ok(file) => file.sync_data(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let probe = format!("{path}.check-{}", env.wall_ms());
            let options = OpenOptions { create_new: true, ..OpenOptions::read_write() };
            env.disk().open(Path::new(&probe), &options)?;
            env.disk().remove_file(Path::new(&probe))
        }
        Err(error) => Err(error),
    })
}

fn check_by(
    config: &BrokerConfig,
    open: impl Fn(&str) -> io::Result<()>,
) -> Result<(), Vec<ConfigError>> {
    let fault = |key: &str, message: String| {
        let message = format!("{key}: {message}");
        vec![ConfigError { key: key.into(), origin: None, message, expected: None }]
    };
    if let Some(path) = &config.ottla.audit_file {
        open(path).map_err(|error| {
            let advice = "name a regular file in a folder that this user may write";
            fault("ottla.audit.file", format!("cannot write {path}: {error}; {advice}"))
        })?;
    }
    let topic = config.ottla.audit_topic.as_deref();
    topic.map_or(Ok(()), check_topic).map_err(|error| fault("ottla.audit.topic", error))
}

/// Rejects internal topics as a destination, because a coordinator cannot load a partition that contains foreign records.
fn check_topic(name: &str) -> Result<(), String> {
    if topic_name::is_internal(name)
        || [topic_name::SCHEMAS, topic_name::CLUSTER_METADATA].contains(&name)
    {
        return Err(format!("{name} holds the cluster's own state; name another topic"));
    }
    topic_name::validate(name)
}

/// Starts a task for each destination.
pub(crate) fn start<E: Env>(
    audit: &AuditLog,
    handles: &NodeHandles<E>,
    metadata: &Arc<MetadataDriver<E>>,
    channel: &Arc<ControllerChannel<E>>,
    registry: &Arc<PartitionRegistry<E>>,
) -> Vec<Task> {
    let env = &handles.env;
    let start = |queue: &Arc<AuditQueue>| {
        let writer = AuditWriter {
            env: env.clone(),
            metadata: Arc::clone(metadata),
            channel: Arc::clone(channel),
            producer: NodeProducer::new(handles, registry, metadata),
            warnings: WarningPause::new(),
        };
        env.spawn_lasting("audit", writer.run(Arc::clone(queue)))
    };
    audit.queues.iter().map(start).collect()
}

struct AuditWriter<E: Env> {
    env: E,
    metadata: Arc<MetadataDriver<E>>,
    channel: Arc<ControllerChannel<E>>,
    producer: NodeProducer<E>,
    warnings: WarningPause,
}

impl<E: Env> AuditWriter<E> {
    async fn run(self, queue: Arc<AuditQueue>) {
        loop {
            let taken = queue.take().await;
            let mut rest = taken.as_str();
            while !rest.is_empty() {
                let end = rest.bytes().skip(WRITE_BYTES).position(|byte| byte == b'\n');
                let lines;
                (lines, rest) = rest.split_at(end.map_or(rest.len(), |at| WRITE_BYTES + at + 1));
                self.insist(&queue.destination, lines).await;
                queue.done(lines);
            }
            self.env.sleep(PAUSE).await;
        }
    }

    async fn insist(&self, destination: &AuditDestination, lines: &str) {
        let mut failures = 0_u32;
        while let Err(error) = self.write(destination, lines).await {
            failures = failures.saturating_add(1);
            if failures > QUIET_FAILURES && self.warnings.is_over(&self.env) {
                tracing::warn!(
                    ?destination,
                    error,
                    "cannot write the audit log; the node tries again"
                );
            }
            self.env.sleep(RETRY_PAUSE).await;
        }
    }

    async fn write(&self, destination: &AuditDestination, lines: &str) -> Result<(), String> {
        match destination {
            AuditDestination::Topic(name) => self.produce(Str::copy_from(name), lines).await,
            AuditDestination::File(path) => {
                let env = self.env.clone();
                let path = path.clone();
                let lines = lines.to_owned();
                let written = self.env.run_blocking(move || append(&env, &path, &lines)).await;
                written.map_err(|_| "the node stops")?.map_err(|error| error.to_string())
            }
        }
    }

    /// Writes to the first partition, so that the lines of a node stay in order.
    async fn produce(&self, name: Str, lines: &str) -> Result<(), String> {
        if !self.metadata.image().topics.contains(&name) {
            let auto = NewInternalTopic::auto(name.clone());
            let topic =
                NewInternalTopic { num_partitions: 1, replication_factor: REPLICAS, ..auto };
            let created = self.channel.ensure_topics(vec![topic]).await;
            created
                .into_iter()
                .collect::<Result<(), _>>()
                .map_err(|refusal| refusal.code.name())?;
        }
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let now_ms = self.env.wall_ms();
        for line in lines.lines() {
            batch.push(now_ms, None, Some(line.as_bytes()), &[]);
        }
        self.producer.produce(name, 0, batch.build()).await
    }
}

/// Opens the file for each write, so that a rotation only has to rename it.
fn append<E: Env>(env: &E, path: &str, lines: &str) -> io::Result<()> {
    let path = Path::new(path);
    let file = env.disk().open(path, &OpenOptions::read_write_create())?;
    let length = file.len()?;
    let mut last = *b"\n";
    if length > 0 {
        file.read_exact_at(&mut last, length - 1)?;
    } else {
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        env.disk().sync_dir(folder.unwrap_or(Path::new(".")))?;
    }
    // A crash or a full disk may have left half a line, which must not spoil the next.
    let separator = if last == *b"\n" { "" } else { "\n" };
    file.write_all_at([separator, lines].concat().as_bytes(), length)?;
    file.sync_data()
}
