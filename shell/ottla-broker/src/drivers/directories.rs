//! Reports to the controller in which data directory each replica of this node is, if the metadata names another one
//! (AssignReplicasToDirs, KIP-858). When a directory fails, the controller needs this to know which replicas are
//! offline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, Task};
use ottla_protocol::messages::AssignReplicasToDirsRequest;
use ottla_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_replica_manager::{PartitionKey, ReplicaContext};

use super::channel::ControllerChannel;
use super::metadata::MetadataDriver;

/// Limit for replicas in a request, as in Kafka.
const REPLICAS_MAX: usize = 2250;
/// Time limit for the controller's response.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Pause before a retry, if there was no response or some replicas timed out.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The task that reports replicas' directories.
pub(crate) struct DirectoryDriver<E: Env> {
    env: E,
    node_wide: Arc<ReplicaContext<E>>,
    metadata: Arc<MetadataDriver<E>>,
    channel: Arc<ControllerChannel<E>>,
}

impl<E: Env> DirectoryDriver<E> {
    pub(crate) fn new(
        env: E,
        node_wide: Arc<ReplicaContext<E>>,
        metadata: Arc<MetadataDriver<E>>,
        channel: Arc<ControllerChannel<E>>,
    ) -> Arc<Self> {
        Arc::new(Self { env, node_wide, metadata, channel })
    }

    /// Runs until it is aborted.
    pub(crate) fn start(self: &Arc<Self>) -> Task {
        self.env.spawn_lasting("directories", Arc::clone(self).run())
    }

    async fn run(self: Arc<Self>) {
        let mut images = self.metadata.watch_image();
        loop {
            // Read this before the report: if `metadata.version` is raised meanwhile, `is_raised` completes at once.
            let had_directories = self.metadata.image().features.has_directories();
            while !self.report().await {
                self.env.sleep(RETRY_PAUSE).await;
            }
            let is_raised =
                images.wait_for(|image| image.features.has_directories() != had_directories);
            tokio::select! {
                biased;
                () = self.node_wide.misplaced() => {}
                Ok(_image) = is_raised => {}
            }
        }
    }

    /// Sends one report. Returns whether nothing remains to be reported.
    async fn report(&self) -> bool {
        // A `metadata.version` below 3.7 has no directories. The report is sent when the version is raised.
        if !self.metadata.image().features.has_directories() {
            return true;
        }
        let me = self.node_wide.me();
        // Report even if the image already agrees: it may be older than an earlier report.
        let mut misplaced = self.node_wide.take_misplaced();
        if misplaced.is_empty() {
            return true;
        }
        let mut rest = BTreeMap::new();
        if let Some(at) = misplaced.keys().nth(REPLICAS_MAX).copied() {
            rest = misplaced.split_off(&at);
        }
        let request = request(me.id, me.broker_epoch, &misplaced);
        match self.channel.call(request, ANSWER_MAX).await {
            Ok(answer) if answer.error_code == 0 => {
                let topics = answer.directories.iter().flat_map(|directory| &directory.topics);
                for topic in topics {
                    for one in &topic.partitions {
                        let code = ErrorCode::from_code_or_unknown(one.error_code);
                        // After any other result this replica is done. If the next image still has the wrong
                        // directory, it is reported again.
                        if code != ErrorCode::RequestTimedOut {
                            misplaced.remove(&(topic.topic_id, one.partition_index));
                        }
                    }
                }
            }
            Ok(answer) => {
                let error = ErrorCode::from_code_or_unknown(answer.error_code);
                tracing::debug!(
                    %error,
                    "the controller rejected the report of the replicas' data directories; \
                     retrying"
                );
            }
            Err(error) => {
                tracing::debug!(
                    %error,
                    "cannot report the replicas' data directories to the controller; retrying"
                );
            }
        }
        misplaced.append(&mut rest);
        let is_done = misplaced.is_empty();
        self.node_wide.put_back(misplaced);
        is_done
    }
}

fn request(
    broker_id: i32,
    broker_epoch: i64,
    misplaced: &BTreeMap<PartitionKey, Uuid>,
) -> AssignReplicasToDirsRequest {
    let mut by_directory: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
    for ((topic_id, partition_index), directory) in misplaced {
        let partition =
            PartitionData { partition_index: *partition_index, ..PartitionData::default() };
        let topics = by_directory.entry(*directory).or_default();
        topics.entry(*topic_id).or_default().push(partition);
    }
    let topic = |(topic_id, partitions)| TopicData { topic_id, partitions, ..TopicData::default() };
    let directories = by_directory.into_iter().map(|(id, topics)| DirectoryData {
        id,
        topics: topics.into_iter().map(topic).collect(),
        ..DirectoryData::default()
    });
    AssignReplicasToDirsRequest {
        broker_id,
        broker_epoch,
        directories: directories.collect(),
        ..AssignReplicasToDirsRequest::default()
    }
}
