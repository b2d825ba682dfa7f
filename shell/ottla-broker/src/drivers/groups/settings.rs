//! Converts the broker's settings to those of the group coordinator's state machine.

use ottla_config::{BrokerConfig, GroupConfig};
use ottla_coordinator::assignor::ServerAssignor;
use ottla_coordinator::{ConsumerGroupTimes, GroupSettings, ShareGroupSettings, StreamsSettings};
use ottla_metadata::image::{MetadataImage, ResourceType};
use ottla_protocol::Str;
use ottla_trees::CollectTree;

pub(super) fn group_settings(config: &BrokerConfig, image: &MetadataImage) -> GroupSettings {
    let live_brokers = image.live_brokers().count();
    let own = image.configs.iter().filter(|(of, _)| of.resource_type == ResourceType::Group);
    let own: Vec<_> = own
        .map(|(of, overrides)| (Str::copy_from(&of.name), config.group_config(overrides)))
        .collect();
    let own_ms = |pick: fn(&GroupConfig) -> i32| {
        own.iter().map(|(id, own)| (id.clone(), pick(own))).collect_map()
    };
    let group = &config.group;
    let named = group.consumer_assignors.iter().filter_map(|name| ServerAssignor::named(name));
    let policy = group.consumer_migration_policy.to_ascii_lowercase();
    let defaults = GroupSettings::default();
    GroupSettings {
        min_session_timeout_ms: group.min_session_timeout_ms,
        max_session_timeout_ms: group.max_session_timeout_ms,
        max_size: usize::try_from(group.max_size).unwrap_or(1),
        initial_rebalance_delay_ms: config.initial_rebalance_delay_ms(live_brokers),
        offset_metadata_max: usize::try_from(group.offset_metadata_max_bytes).unwrap_or(0),
        offsets_retention_ms: match config.ottla.retention_paused {
            true => i64::MAX,
            false => i64::from(group.offsets_retention_minutes) * 60_000,
        },
        offsets_retention_check_interval_ms: group.offsets_retention_check_interval_ms,
        streams: streams_settings(config, image),
        consumer_max_size: usize::try_from(group.consumer_max_size).unwrap_or(1),
        consumer_assignors: Some(named.collect::<Vec<_>>())
            .filter(|assignors| !assignors.is_empty())
            .unwrap_or(defaults.consumer_assignors),
        may_upgrade: matches!(&*policy, "upgrade" | "bidirectional"),
        may_downgrade: matches!(&*policy, "downgrade" | "bidirectional"),
        consumer_times: ConsumerGroupTimes {
            session_timeout_ms: group.consumer_session_timeout_ms,
            heartbeat_interval_ms: group.consumer_heartbeat_interval_ms,
            assignment_interval_ms: group.consumer_assignment_interval_ms,
        },
        own_session_timeouts_ms: own_ms(|own| own.consumer_session_timeout_ms),
        share: ShareGroupSettings {
            max_size: usize::try_from(config.share.max_size).unwrap_or(1),
            job_limit_ms: config.share.initialize_retry_interval_ms,
            session_timeout_ms: config.group_config(&Default::default()).share_session_timeout_ms,
            own_session_timeouts_ms: own_ms(|own| own.share_session_timeout_ms),
        },
        new_member_join_timeout_ms: defaults.new_member_join_timeout_ms,
        pending_members_max: defaults.pending_members_max,
    }
}

fn streams_settings(config: &BrokerConfig, image: &MetadataImage) -> StreamsSettings {
    let own = image.configs.iter().filter(|(of, _)| of.resource_type == ResourceType::Group);
    let own = own.map(|(of, overrides)| {
        (Str::copy_from(&of.name), config.group_config(overrides).streams_session_timeout_ms)
    });
    StreamsSettings {
        max_size: usize::try_from(config.streams.max_size).unwrap_or(1),
        session_timeout_ms: config.streams.session_timeout_ms,
        own_session_timeouts_ms: own.collect_map(),
    }
}
