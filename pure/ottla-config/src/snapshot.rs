//! `BrokerConfig`: a typed, immutable snapshot of a node's configuration. It is built from `Layers`, which holds the raw settings
//! from flags, the environment, files and the cluster's metadata. When a dynamic setting changes, a new snapshot is built.

mod dynamic;
mod first_voters;
mod remarks;
mod rules;

use std::fmt;
use std::path::{Component, Path};

pub use remarks::{Remark, remarks};

use crate::address::{HostPort, is_loopback, is_wildcard};
use crate::concealed::without_url_secrets;
use crate::definition::{ConfigSourceCode, Scope};
use crate::invalid::Invalid;
use crate::keys;
use crate::keys::group::GroupCoordinatorConfig;
use crate::keys::group_level::GroupConfig;
use crate::keys::listener::ListenerConfig;
use crate::keys::log::LogConfig;
use crate::keys::node::NodeConfig;
use crate::keys::ottla::OttlaConfig;
use crate::keys::quorum::QuorumConfig;
use crate::keys::quota::QuotaConfig;
use crate::keys::remote::RemoteConfig;
use crate::keys::replication::ReplicationConfig;
use crate::keys::sasl::SaslConfig;
use crate::keys::security::SecurityConfig;
use crate::keys::share::ShareConfig;
use crate::keys::streams::StreamsConfig;
use crate::keys::topic::TopicDefaults;
use crate::keys::topic_level::TopicConfig;
use crate::keys::transaction::TransactionConfig;
use crate::layers::Layers;
use crate::list;
use crate::listener::{self, Advertised, ListenerTexts, NodeListener};
use crate::reader::KeyReader;
use crate::resolve::{self, Overrides};
use crate::secured::{self, listener_prefix};
use crate::setting::{Setting, SettingOrigin};
use crate::value::{self, ConfigValue, Password};

/// Configuration of a broker or controller.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfig {
    /// `node.id`, or `broker.id` if only that is set.
    pub node_id: i32,
    /// Directory of the metadata log: `metadata.log.dir`, or else the first of `log.dirs`, or of `log.dir` if only that
    /// is set.
    pub data_dir: String,
    /// The other directories of `log.dirs`.
    pub more_data_dirs: Vec<String>,
    /// True if `metadata.log.dir` is not one of `log.dirs`, so that it holds no topic partitions.
    pub is_data_dir_apart: bool,
    pub listeners: Vec<NodeListener>,
    pub node: NodeConfig,
    pub listener: ListenerConfig,
    pub log: LogConfig,
    pub topic: TopicDefaults,
    pub group: GroupCoordinatorConfig,
    pub share: ShareConfig,
    pub transaction: TransactionConfig,
    pub streams: StreamsConfig,
    pub quorum: QuorumConfig,
    pub replication: ReplicationConfig,
    pub security: SecurityConfig,
    pub quota: QuotaConfig,
    pub remote: RemoteConfig,
    pub sasl: SaslConfig,
    pub ottla: OttlaConfig,
    /// Settings of a topic that has none of its own.
    pub topic_defaults: TopicConfig,
    /// Settings of a group that has none of its own.
    pub group_defaults: GroupConfig,
    /// The raw settings from which this snapshot was built.
    pub layers: Layers,
}

pub(crate) const LISTENERS_ARE_FIXED: &str = "Listeners cannot be changed while a node runs. Set listeners and \
    listener.security.protocol.map in the node's configuration, and restart it.";

/// An error that prevents a start, and its source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError {
    pub key: String,
    /// `None` if no single setting causes the error.
    pub origin: Option<SettingOrigin>,
    pub message: String,
    /// Valid values of the key, if the message does not have them.
    pub expected: Option<String>,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        f.write_str(&self.message)?;
        match &self.expected {
            Some(expected) => write!(f, " ({} takes {expected})", self.key),
            None => Ok(()),
        }
    }
}

impl std::error::Error for ConfigError {}

impl BrokerConfig {
    /// Builds a snapshot, or returns all errors in the settings.
    pub fn build(layers: Layers) -> Result<Self, Vec<ConfigError>> {
        let concealing = layers.clone();
        let conceal = |error| concealed(&concealing, error);
        Self::checked(layers).map_err(|errors| errors.into_iter().map(conceal).collect())
    }

    fn checked(layers: Layers) -> Result<Self, Vec<ConfigError>> {
        let mut errors = bad_values(&layers);
        if !errors.is_empty() {
            return Err(errors);
        }
        let read = read_groups(layers);
        match read {
            Ok(config) => {
                errors.extend(config.rules());
                if errors.is_empty() { Ok(config) } else { Err(errors) }
            }
            Err(found) => Err(found),
        }
    }

    /// The configuration without any settings: a single node at localhost:9092.
    pub fn defaults() -> Self {
        Self::build(Layers::default()).expect("the defaults are valid, as a test shows")
    }

    /// A snapshot of the same node with other dynamic values: those of this broker, and those of all brokers. They must not change
    /// its listeners, because a node binds them only at startup, and would send clients to addresses that nobody serves.
    pub fn with_dynamic(
        &self,
        broker: Overrides,
        default: Overrides,
    ) -> Result<Self, Vec<ConfigError>> {
        let next = Self::build(self.layers.with_dynamic(broker, default))?;
        let bound =
            |one: &NodeListener| (one.name.clone(), one.host.clone(), one.port, one.protocol);
        if !next.listeners.iter().map(bound).eq(self.listeners.iter().map(bound)) {
            let key = "listeners".to_owned();
            let message = LISTENERS_ARE_FIXED.to_owned();
            return Err(vec![ConfigError { key, origin: None, message, expected: None }]);
        }
        Ok(next)
    }

    /// Effective settings of a topic with these overrides. An invalid override is ignored, and the others still apply.
    pub fn topic_config(&self, overrides: &Overrides) -> TopicConfig {
        let text = |name: &str| resolve::scoped_text(Scope::Topic, &self.layers, overrides, name);
        let default = |name: &str| {
            resolve::scoped_text(Scope::Topic, &self.layers, &Overrides::default(), name)
        };
        let read = TopicConfig::read(&mut KeyReader::with_defaults(&text, &default));
        read.unwrap_or_else(|| self.topic_defaults.clone())
    }

    /// Effective settings of a group with these overrides, within the broker's limits for groups.
    pub fn group_config(&self, overrides: &Overrides) -> GroupConfig {
        let text = |name: &str| resolve::scoped_text(Scope::Group, &self.layers, overrides, name);
        let default = |name: &str| {
            resolve::scoped_text(Scope::Group, &self.layers, &Overrides::default(), name)
        };
        let read = GroupConfig::read(&mut KeyReader::with_defaults(&text, &default));
        let read = read.map(|own| own.within_streams_limits(&self.streams, &self.group_defaults));
        read.map_or_else(|| self.group_defaults.clone(), |own| own.within(&self.group))
            .within_share_limits(&self.share)
    }

    /// Delay of the first rebalance of an empty group. With a single broker there is no delay, unless the user sets
    /// one.
    pub fn initial_rebalance_delay_ms(&self, live_brokers: usize) -> i32 {
        let set = self.layers.is_set("group.initial.rebalance.delay.ms");
        if live_brokers <= 1 && !set { 0 } else { self.group.initial_rebalance_delay_ms }
    }

    /// Number of replicas of an internal topic. A node without configured peers uses at most the number of live
    /// brokers. In a cluster the topic waits for enough brokers: if the first one created it alone, the topic would be
    /// lost with that broker.
    pub fn clamp_replicas(&self, configured: i16, live_brokers: usize) -> i16 {
        let there = i16::try_from(live_brokers).unwrap_or(i16::MAX);
        if self.has_peers() { configured } else { configured.min(there).max(1) }
    }

    /// Whether this node stores records and serves clients.
    pub fn is_broker(&self) -> bool {
        self.node.process_roles.iter().any(|role| role == "broker")
    }

    /// Whether this node may lead the metadata quorum.
    pub fn is_controller(&self) -> bool {
        self.node.process_roles.iter().any(|role| role == "controller")
    }

    /// Whether the configuration names other nodes, as voters or as bootstrap servers.
    pub fn has_peers(&self) -> bool {
        let other_voter = self.quorum.voters.iter().any(|voter| voter.id != self.node_id);
        other_voter || self.quorum.bootstrap_servers.iter().any(|server| !self.is_own(server))
    }

    /// Whether `controller.quorum.voters` names this node and no other.
    pub fn lists_only_itself(&self) -> bool {
        matches!(&self.quorum.voters[..], [only] if only.id == self.node_id)
    }

    /// Whether an empty node bootstraps a quorum of its own, which others may join. This is a controller without a list of voters;
    /// if there are bootstrap servers, it must be the first of them.
    pub fn founds_quorum(&self) -> bool {
        let is_first = self.quorum.bootstrap_servers.first().is_none_or(|first| self.is_own(first));
        self.is_controller() && self.quorum.voters.is_empty() && is_first
    }

    /// Whether the address belongs to a controller listener of this node.
    pub fn is_own(&self, address: &HostPort) -> bool {
        if self.as_initial_controller().is_some_and(|own| own.address() == *address) {
            return true;
        }
        let is_local = matches!(address.host.as_str(), "localhost" | "127.0.0.1" | "::1");
        self.controller_listeners().any(|listener| {
            let is_advertised = match &listener.advertised {
                Advertised::At { host, port } => *host == address.host && *port == address.port,
                Advertised::Auto => false,
            };
            let is_here = is_wildcard(&listener.host) || listener.host == "localhost";
            let is_bound = listener.host == address.host || (is_local && is_here);
            is_advertised || (listener.port == address.port && is_bound)
        })
    }

    /// Listeners for the quorum, in the order of `controller.listener.names`.
    pub fn controller_listeners(&self) -> impl Iterator<Item = &NodeListener> {
        let names = self.listener.controller_listener_names.iter();
        names.filter_map(|name| {
            self.listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(name))
        })
    }

    /// Sets the advertised address of listeners on all interfaces, whose own address is useless for other nodes. The
    /// list of voters has the address of the first controller listener, and its host also serves for the others.
    fn advertise_as_voter(&mut self) {
        let own = self.quorum.voters.iter().find(|voter| voter.id == self.node_id);
        let Some(own) = own.or(self.as_initial_controller()).cloned() else { return };
        let first = self.controller_listeners().next().map(|listener| listener.name.clone());
        let has_peers = self.has_peers();
        for listener in &mut self.listeners {
            let port = match &listener.advertised {
                Advertised::Auto if listener.port != 0 => listener.port,
                Advertised::At { host, port } if host.is_empty() => *port,
                _ => continue,
            };
            if Some(&listener.name) == first.as_ref() {
                listener.advertised = Advertised::At { host: own.host.clone(), port: own.port };
            } else if has_peers {
                listener.advertised = Advertised::At { host: own.host.clone(), port };
            }
        }
    }

    /// Whether all nodes that the configuration names are on this machine.
    pub fn has_only_local_peers(&self) -> bool {
        let voters = self.quorum.voters.iter().filter(|voter| voter.id != self.node_id);
        let servers = self.quorum.bootstrap_servers.iter().filter(|server| !self.is_own(server));
        voters
            .map(|voter| &voter.host)
            .chain(servers.map(|server| &server.host))
            .all(|host| is_loopback(host))
    }

    /// Host at which other nodes reach a listener. `None` if the configuration only has hosts that mean the local
    /// machine, and there are or may be nodes on other machines.
    pub fn host_for_peers<'a>(&'a self, listener: &'a NodeListener) -> Option<&'a str> {
        let is_advertised = self.listener.advertised_listeners.iter().any(|entry| {
            let entry = entry.split_once("://").filter(|(_, address)| !address.starts_with(':'));
            entry.is_some_and(|(name, _)| name.trim().eq_ignore_ascii_case(&listener.name))
        });
        let own_voter = self.quorum.voters.iter().find(|voter| voter.id == self.node_id);
        let host = match &listener.advertised {
            Advertised::At { host, .. } if is_advertised => return Some(host),
            Advertised::At { host, .. } if !host.is_empty() => host,
            _ if !is_wildcard(&listener.host) => &listener.host,
            _ => own_voter.map_or("localhost", |own| &own.host),
        };
        // Other brokers can join a node only through a controller listener that they can reach.
        let is_open = |controller: &NodeListener| !is_loopback(&controller.host);
        let may_be_joined = !self.has_peers() && self.controller_listeners().any(is_open);
        let is_alone = self.has_only_local_peers() && !may_be_joined;
        (is_alone || !is_loopback(host)).then_some(host)
    }

    /// The SASL mechanisms that a listener offers, in upper case.
    pub fn sasl_mechanisms(&self, listener: &str) -> Vec<String> {
        let name = format!("{}sasl.enabled.mechanisms", listener_prefix(listener));
        let text = resolve::broker_text(&self.layers, &name).unwrap_or_default();
        list::elements(&text).into_iter().map(str::to_ascii_uppercase).collect()
    }

    /// Java's login configuration for a mechanism of a listener, with its users. The most specific key wins.
    pub fn sasl_login(&self, listener: &str, mechanism: &str) -> Option<Password> {
        secured::sasl_login(&self.layers, listener, mechanism)
    }

    /// A limit that is set for one listener. It applies in addition to the node's limit with the same key.
    pub fn listener_limit(&self, listener: &str, key: &str) -> Option<i32> {
        let name = format!("{}{key}", listener_prefix(listener));
        self.layers.set_value(&name)?.trim().parse().ok()
    }

    /// The listeners that this node's roles need.
    pub fn served_listeners(&self) -> impl Iterator<Item = &NodeListener> {
        self.listeners.iter().filter(|listener| match listener.is_controller {
            true => self.is_controller(),
            false => self.is_broker(),
        })
    }

    /// Source of a broker key's value.
    pub fn source_of(&self, name: &str) -> ConfigSourceCode {
        resolve::broker_key(&self.layers, name).source
    }

    /// The listener that other brokers connect to.
    pub fn inter_broker_listener(&self) -> Option<&NodeListener> {
        let named = self.listener.inter_broker_listener_name.as_deref();
        let protocol = self.listener.security_inter_broker_protocol.as_str();
        let wanted = |listener: &&NodeListener| match named {
            Some(name) => listener.name.eq_ignore_ascii_case(name),
            None => listener.protocol.name() == protocol && !listener.is_controller,
        };
        self.listeners.iter().find(wanted)
    }
}

fn read_groups(layers: Layers) -> Result<BrokerConfig, Vec<ConfigError>> {
    let data_dirs = data_dirs(&layers);
    let text = |name: &str| resolve::broker_text(&layers, name);
    let no_overrides = Overrides::new();
    let topic_text = |name: &str| resolve::scoped_text(Scope::Topic, &layers, &no_overrides, name);
    let group_text = |name: &str| resolve::scoped_text(Scope::Group, &layers, &no_overrides, name);
    let mut reader = KeyReader::new(&text);
    let mut topic_reader = KeyReader::new(&topic_text);
    let mut group_reader = KeyReader::new(&group_text);
    let groups = (|| {
        let listener = ListenerConfig::read(&mut reader);
        let listeners = listener.as_ref().map(|listener| read_listeners(&layers, listener));
        let log = LogConfig::read(&mut reader)?;
        let node = NodeConfig::read(&mut reader)?;
        Some((
            BrokerConfig {
                node_id: node_id(&layers, &node),
                data_dir: data_dirs.main,
                more_data_dirs: data_dirs.others,
                is_data_dir_apart: data_dirs.is_apart,
                listeners: Vec::new(),
                node,
                listener: listener?,
                log,
                topic: TopicDefaults::read(&mut reader)?,
                group: GroupCoordinatorConfig::read(&mut reader)?,
                share: ShareConfig::read(&mut reader)?,
                transaction: TransactionConfig::read(&mut reader)?,
                quorum: QuorumConfig::read(&mut reader)?,
                replication: ReplicationConfig::read(&mut reader)?,
                security: SecurityConfig::read(&mut reader)?,
                quota: QuotaConfig::read(&mut reader)?,
                remote: RemoteConfig::read(&mut reader)?,
                sasl: SaslConfig::read(&mut reader)?,
                ottla: OttlaConfig::read(&mut reader)?,
                topic_defaults: TopicConfig::read(&mut topic_reader)?,
                streams: StreamsConfig::read(&mut reader)?,
                group_defaults: GroupConfig::read(&mut group_reader)?,
                layers: layers.clone(),
            },
            listeners?,
        ))
    })();
    let invalid = [reader.errors, topic_reader.errors, group_reader.errors].concat();
    match groups {
        Some((config, Ok(listeners))) => {
            let mut config = BrokerConfig { listeners, ..config };
            config.add_initial_controllers();
            config.advertise_as_voter();
            Ok(config)
        }
        Some((_, Err(errors))) => Err(errors),
        None => Err(invalid.iter().map(|invalid| located(&layers, invalid)).collect()),
    }
}

/// Removes values that config providers have returned from an error message. Such messages quote values or parts of them, and a
/// placeholder under the wrong key may resolve to a password.
fn concealed(layers: &Layers, error: ConfigError) -> ConfigError {
    let secret = layers.provided_keys().find(|(key, provided)| {
        let def = keys::find_broker(key).filter(|def| !def.sensitive());
        let def = def.filter(|def| *key == error.key || def.name == error.key);
        def.is_some_and(|def| {
            !provided.is_public(key) || value::verify(def, key, Some(&provided.value)).is_err()
        })
    });
    let message = secret.map_or(error.message.clone(), |(key, provided)| {
        format!("{key}: the value of {} is invalid", provided.written)
    });
    ConfigError { message: without_url_secrets(&message), ..error }
}

fn located(layers: &Layers, invalid: &Invalid) -> ConfigError {
    ConfigError {
        key: invalid.key.clone(),
        origin: layers.fixed(&invalid.key).map(|setting| setting.origin.clone()),
        message: invalid.to_string(),
        expected: None,
    }
}

fn node_id(layers: &Layers, node: &NodeConfig) -> i32 {
    let only_broker_id = !layers.is_set("node.id") && node.broker_id >= 0;
    if only_broker_id { node.broker_id } else { node.node_id }
}

/// Directory of the metadata log and of the node's other state. Empty if no directory is set.
pub fn data_dir(layers: &Layers) -> String {
    data_dirs(layers).main
}

/// The directories among which the metadata log may be: those of `log.dirs`, unless `metadata.log.dir` is set.
pub fn metadata_dir_choices(layers: &Layers) -> Vec<String> {
    let is_chosen = layers.set_value("metadata.log.dir").is_some_and(|dir| !dir.trim().is_empty());
    let ConfiguredDirs { main, others, .. } = data_dirs(layers);
    if is_chosen { vec![main] } else { std::iter::once(main).chain(others).collect() }
}

/// Data directories of a node.
struct ConfiguredDirs {
    /// Directory of the metadata log.
    main: String,
    others: Vec<String>,
    /// True if `main` holds only the metadata log, and no topic partitions.
    is_apart: bool,
}

fn data_dirs(layers: &Layers) -> ConfiguredDirs {
    let only_log_dir = !layers.is_set("log.dirs") && layers.is_set("log.dir");
    let key = if only_log_dir { "log.dir" } else { "log.dirs" };
    let text = resolve::broker_text(layers, key).unwrap_or_default();
    let mut others: Vec<String> = list::elements(&text).into_iter().map(str::to_owned).collect();
    let metadata_dir = resolve::broker_text(layers, "metadata.log.dir").unwrap_or_default();
    let metadata_dir = metadata_dir.trim();
    let at = if metadata_dir.is_empty() {
        Some(0)
    } else {
        others.iter().position(|dir| parts(dir).eq(parts(metadata_dir)))
    };
    match at {
        Some(at) if at < others.len() => {
            let main = others.remove(at);
            ConfiguredDirs { main, others, is_apart: false }
        }
        _ => ConfiguredDirs {
            main: metadata_dir.to_owned(),
            is_apart: !metadata_dir.is_empty(),
            others,
        },
    }
}

/// The components of a path, which are the same for `data`, `./data` and `data/`.
fn parts(path: &str) -> impl Iterator<Item = Component<'_>> {
    Path::new(path).components().filter(|part| *part != Component::CurDir)
}

fn read_listeners(
    layers: &Layers,
    config: &ListenerConfig,
) -> Result<Vec<NodeListener>, Vec<ConfigError>> {
    let advertised = config.advertised_listeners.as_slice();
    let is_auto = advertised.is_empty() || matches!(advertised, [word] if word == "auto");
    let protocol_map: Vec<String> = ConfigValue::from_text(&config.listener_security_protocol_map)
        .expect("every text is a list");
    let names = config.controller_listener_names.iter();
    let controller_names: Vec<String> = names.map(|name| name.to_ascii_uppercase()).collect();
    let texts = ListenerTexts {
        listeners: &config.listeners,
        advertised: (!is_auto).then_some(advertised),
        protocol_map: &protocol_map,
        protocol_map_set: layers.is_set("listener.security.protocol.map"),
        controller_names: &controller_names,
    };
    listener::listeners(&texts).map_err(|faults| {
        let error = |(key, message): (&'static str, String)| ConfigError {
            key: key.to_owned(),
            origin: layers.fixed(key).map(|setting| setting.origin.clone()),
            message: format!("{key}: {message}"),
            expected: None,
        };
        faults.into_iter().map(error).collect()
    })
}

/// All startup settings whose value is invalid.
fn bad_values(layers: &Layers) -> Vec<ConfigError> {
    layers.fixed_settings().filter_map(|setting| bad_value(setting).err()).collect()
}

fn bad_value(setting: &Setting) -> Result<(), ConfigError> {
    let Some(def) = keys::find_broker(&setting.key) else { return Ok(()) };
    value::verify(def, &setting.key, Some(&setting.value)).map_err(|invalid| {
        let valid = def.check.describe();
        let expected = if valid.is_empty() {
            def.value_type.name().to_owned()
        } else {
            format!("{} {valid}", def.value_type.name())
        };
        ConfigError {
            key: setting.key.clone(),
            origin: Some(setting.origin.clone()),
            message: invalid.to_string(),
            expected: Some(expected),
        }
    })
}

#[cfg(test)]
mod tests;
