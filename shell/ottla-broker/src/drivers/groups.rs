//! The group coordinator: groups and committed offsets in `__consumer_offsets`.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::Connection;
use ottla_config::BrokerConfig;
use ottla_coordinator::{GroupSettings, GroupShard};
use ottla_env::Env;
use ottla_metadata::controller::NewInternalTopic;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_protocol::messages::DescribeGroupsRequest;
use ottla_protocol::records::Compression;

use crate::drivers::coordinator::{CoordinatedTopic, CoordinatorDriver, LiveShard};

mod settings;

mod deleted_topics;

mod rebalances;

pub(crate) use rebalances::RebalanceLog;

/// The group coordinator of this node.
pub(crate) type GroupCoordinator<E> = CoordinatorDriver<E, Groups>;

/// Consumer groups and their offsets.
pub(crate) struct Groups;

impl CoordinatedTopic for Groups {
    type Machine = GroupShard;

    const TOPIC: &'static str = "__consumer_offsets";
    const SUBJECT: &'static str = "consumer groups";
    const REPLICATION_KEY: &'static str = "offsets.topic.replication.factor";

    fn new_topic(config: &BrokerConfig) -> NewInternalTopic {
        NewInternalTopic {
            name: Str::from(Self::TOPIC),
            num_partitions: config.group.offsets_topic_num_partitions,
            replication_factor: config.group.offsets_topic_replication_factor,
            configs: vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", config.group.offsets_topic_segment_bytes.to_string()),
            ],
        }
    }

    fn settings(config: &BrokerConfig, image: &MetadataImage) -> GroupSettings {
        settings::group_settings(config, image)
    }

    /// An unknown codec number means no compression.
    fn compression(config: &BrokerConfig) -> Compression {
        let code = u8::try_from(config.group.offsets_topic_compression_codec).ok();
        code.and_then(|code| Compression::from_code(code).ok()).unwrap_or(Compression::None)
    }

    fn commit_limit(config: &BrokerConfig) -> Duration {
        let limit_ms = config.group.offsets_commit_timeout_ms;
        Duration::from_millis(limit_ms.try_into().unwrap_or(0))
    }

    async fn probe<E: Env>(connection: &Connection<E>, key: &Str) -> Option<i16> {
        let request = DescribeGroupsRequest { groups: vec![key.clone()], ..Default::default() };
        let response = connection.call(&request, Duration::ZERO).await.ok()?;
        response.groups.first().map(|group| group.error_code)
    }

    async fn forget_deleted<E: Env>(
        driver: &GroupCoordinator<E>,
        live: &Arc<LiveShard<E, GroupShard>>,
        earlier: &MetadataImage,
    ) {
        deleted_topics::forget_deleted(driver, live, earlier).await;
    }
}
