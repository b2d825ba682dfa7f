//! Defines every configuration key once, and computes effective values from layers of settings. Reads no file and no
//! environment: callers pass in the texts, and get values or errors with their position.
//!
//! - [`keys`]: the definitions, one row per key. Parsing, DescribeConfigs, AlterConfigs, CreateTopics,
//!   `ottla config explain` and `docs/reference/configs.md` are based on them.
//! - [`parse`]: turns `.properties`, TOML, environment variables and `key=value` arguments into [`Setting`]s.
//! - [`providers`]: replaces placeholders like `${env:NAME}`, by calls that the caller supplies.
//! - [`review`]: finds valid settings that do not do what their author meant.
//! - [`client_keys`]: finds misspelt keys in the settings of a client.
//! - [`implied`]: derives `listeners` from old keys and from variables of container images.
//! - [`Layers`]: settings and their sources: flags > environment > file > default, and the dynamic layers.
//! - [`BrokerConfig`], [`TopicConfig`], [`GroupConfig`]: typed snapshots, built from the layers.
//!   A field has the name of its key, with underscores instead of dots, and without the name of its group:
//!   `num.partitions` is `config.topic.num_partitions`, `log.dirs` is `config.log.dirs`,
//!   `group.max.size` is `config.group.max_size`.
//! - [`resolve`]: value, source and synonyms of a key, as DescribeConfigs returns them.
//! - [`alter`]: checks changes of configuration, with Kafka's error messages.

pub mod list;
pub mod units;

mod invalid;

mod check;
mod usage;
mod definition;
mod edit_distance;
mod outside;
mod placeholder;
mod setting;
mod value;

mod address;
mod connection_overrides;
mod gateway;
mod replication;

mod reader;

#[macro_use]
mod declare;

pub mod keys;

mod concealed;
mod layers;
mod listener;
pub mod resolve;
pub mod secured;
mod overridden;

pub mod parse;
pub mod providers;
pub mod review;
pub mod client_keys;

mod streams_limits;

mod group_limits;
mod share_settings;
mod snapshot;

mod tier_settings;
pub mod alter;
pub mod explain;
pub mod implied;
pub mod reference;

pub use address::{HostPort, InitialController, VoterAddress, is_loopback, is_wildcard};
pub use check::{Check, HttpAddress, http_addresses, listen_address};
pub use concealed::without_url_secrets;
pub use connection_overrides::ConnectionOverrides;
pub use definition::{
    ConfigSourceCode, ConfigType, Importance, KeyDef, KeyEffect, Scope, Synonym, UpdateMode,
};
pub use gateway::PublishedPort;
pub use invalid::Invalid;
pub use keys::group::GroupCoordinatorConfig;
pub use keys::group_level::GroupConfig;
pub use keys::listener::ListenerConfig;
pub use keys::log::LogConfig;
pub use keys::node::NodeConfig;
pub use keys::ottla::OttlaConfig;
pub use keys::quorum::QuorumConfig;
pub use keys::quota::QuotaConfig;
pub use keys::replication::ReplicationConfig;
pub use keys::sasl::SaslConfig;
pub use keys::security::SecurityConfig;
pub use keys::share::ShareConfig;
pub use keys::topic::TopicDefaults;
pub use keys::topic_level::TopicConfig;
pub use layers::Layers;
pub use listener::{Advertised, NodeListener, SecurityProtocol};
pub use overridden::{OverriddenSetting, overridden_settings};
pub use replication::{ReplicaSelector, ThrottledReplicas};
pub use setting::{Setting, SettingOrigin};
pub use share_settings::ShareOffsetReset;
pub use snapshot::{BrokerConfig, ConfigError, Remark, data_dir, metadata_dir_choices, remarks};
pub use usage::KeyUsage;
pub use value::{
    BalanceMode, ClassName, CleanupPolicy, CompressionType, ConfigValue, FlushMode, Password,
    TimestampType,
};
