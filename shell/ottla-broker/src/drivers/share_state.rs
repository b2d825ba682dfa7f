//! The share coordinator: the progress of share groups in `__share_group_state`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::Connection;
use ottla_config::BrokerConfig;
use ottla_coordinator::share_state::wire::{ShareStateRequest, StateAnswers};
use ottla_coordinator::{
    ShareStateCommand, ShareStateKey, ShareStateSettings, ShareStateShard, StateOperation,
    StateRequest,
};
use ottla_env::Env;
use ottla_metadata::controller::{NewInternalTopic, Refusal};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::ReadShareGroupStateSummaryRequest;
use ottla_protocol::records::Compression;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::CollectTree;

use crate::drivers::coordinator::{CoordinatedTopic, CoordinatorDriver, LiveShard};
use crate::log::{LogConfig, TransactionRule};

pub(crate) mod prune;

pub(crate) mod link;

/// The share coordinator of this node.
pub(crate) type ShareCoordinator<E> = CoordinatorDriver<E, ShareStates>;

/// The state of each share group in each of its partitions.
pub(crate) struct ShareStates;

impl CoordinatedTopic for ShareStates {
    type Machine = ShareStateShard;

    const TOPIC: &'static str = "__share_group_state";
    const SUBJECT: &'static str = "share groups";
    const REPLICATION_KEY: &'static str = "share.coordinator.state.topic.replication.factor";

    /// If a small cluster has lowered the replication factor of the older internal topics, this topic follows them, so that share
    /// groups work without more settings.
    fn new_topic(config: &BrokerConfig) -> NewInternalTopic {
        let mut replicas = config.share.state_topic_replication_factor;
        let mut min_isr = i32::from(config.share.state_topic_min_isr);
        if !config.layers.is_set(Self::REPLICATION_KEY) {
            replicas = replicas.min(config.group.offsets_topic_replication_factor);
        }
        if !config.layers.is_set("share.coordinator.state.topic.min.isr") {
            min_isr = min_isr.min(config.transaction.state_log_min_isr);
        }
        NewInternalTopic {
            name: Str::from(Self::TOPIC),
            num_partitions: config.share.state_topic_num_partitions,
            replication_factor: replicas,
            configs: vec![
                ("cleanup.policy", "delete".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("min.insync.replicas", min_isr.to_string()),
                ("retention.bytes", "-1".to_owned()),
                ("retention.ms", "-1".to_owned()),
                ("segment.bytes", config.share.state_topic_segment_bytes.to_string()),
            ],
        }
    }

    fn settings(config: &BrokerConfig, _image: &MetadataImage) -> ShareStateSettings {
        ShareStateSettings {
            updates_per_snapshot: config.share.updates_per_snapshot,
            cold_snapshot_interval_ms: config.share.cold_snapshot_interval_ms,
            prune_interval_ms: config.share.state_topic_prune_interval_ms,
        }
    }

    /// An unknown codec number means no compression.
    fn compression(config: &BrokerConfig) -> Compression {
        let code = u8::try_from(config.share.state_topic_compression_codec).ok();
        code.and_then(|code| Compression::from_code(code).ok()).unwrap_or(Compression::None)
    }

    fn commit_limit(config: &BrokerConfig) -> Duration {
        Duration::from_millis(config.share.write_timeout_ms.try_into().unwrap_or(0))
    }

    async fn probe<E: Env>(connection: &Connection<E>, key: &Str) -> Option<i16> {
        let question = (ShareStateKey::parse(key)?, StateOperation::Summarize);
        let request = ReadShareGroupStateSummaryRequest::asking(&[question]);
        let response = connection.call(&request, Duration::ZERO).await.ok()?;
        Some(response.results.first()?.partitions.first()?.error_code)
    }

    fn safe_settings(log: &LogConfig) -> Option<&'static str> {
        let loses = log.cleanup_policy.compact || log.retention_ms >= 0 || log.retention_bytes >= 0;
        loses.then_some("cleanup.policy=delete, retention.ms=-1 and retention.bytes=-1")
    }

    async fn forget_deleted<E: Env>(
        driver: &ShareCoordinator<E>,
        live: &Arc<LiveShard<E, ShareStateShard>>,
        _earlier: &MetadataImage,
    ) {
        let mut topics: BTreeSet<Uuid> =
            live.read(|shard| shard.keys().map(|key| key.topic_id).collect_set()).await;
        let image = driver.metadata.image();
        topics.retain(|id| image.topics.by_id(*id).is_none());
        // An image from before this node became the shard's leader may lack topics that the previous coordinator knew. Such topics
        // must not be treated as deleted.
        if !topics.is_empty() && live.is_led_in(&image) {
            live.run(ShareStateCommand::TopicsDeleted(topics)).await;
        }
    }
}

impl<E: Env> ShareCoordinator<E> {
    /// Sends requests about keys of one group to this node's shards. A key with several requests gets the first error, or else the
    /// last response.
    pub(crate) async fn answer(self: &Arc<Self>, questions: Vec<StateRequest>) -> StateAnswers {
        let mut by_shard: BTreeMap<Option<i32>, Vec<StateRequest>> = BTreeMap::new();
        for question in questions {
            by_shard.entry(self.partition_of(&question.0.to_string())).or_default().push(question);
        }
        let asks = by_shard.into_iter().map(|(index, questions)| async move {
            let places: Vec<_> =
                questions.iter().map(|(key, _)| (key.topic_id, key.partition)).collect();
            let asked = async {
                let live = self.shard_at(index.ok_or(ErrorCode::NotCoordinator)?).await?;
                let image = self.metadata.image();
                let command = |token| ShareStateCommand::Ask { token, image, questions };
                self.ask_shard(&live, TransactionRule::Any, command).await
            };
            let failed = |code: ErrorCode| {
                let message =
                    format!("The share coordinator cannot serve the partition: {}.", code.name());
                vec![Err(Refusal::new(code, message)); places.len()]
            };
            let answers = asked.await.unwrap_or_else(failed);
            places.into_iter().zip(answers)
        });
        let mut answers = StateAnswers::new();
        for (place, answer) in join_all(asks).await.into_iter().flatten() {
            if answers.get(&place).is_none_or(Result::is_ok) {
                answers.insert(place, answer);
            }
        }
        answers
    }

    /// Creates the topic, once every broker supports share groups. No record of a share group is written before that. An older
    /// release of Ottla cannot load such records, and refuses to register in a cluster that has this topic.
    pub(crate) async fn prepare(&self, own_id: i32) -> Result<(), Refusal> {
        let image = self.metadata.image();
        if image.topics.contains(ShareStates::TOPIC) {
            return Ok(());
        }
        let refuse = |message| Refusal::new(ErrorCode::CoordinatorNotAvailable, message);
        if !image.features.has_share_groups() {
            return Err(refuse("The cluster has share.version 0."));
        }
        if !self.all_serve::<ReadShareGroupStateSummaryRequest>(own_id).await {
            return Err(refuse(
                "A broker cannot be reached or does not support share groups; upgrade all brokers.",
            ));
        }
        self.ensure_topic()
            .await
            .map_err(|_| refuse("The topic __share_group_state cannot be created yet."))
    }
}
