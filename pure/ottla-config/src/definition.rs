//! Definition of a configuration key.

use crate::check::Check;
use crate::usage::KeyUsage;

/// Kafka's types of values, with the numbers of DescribeConfigs version 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum ConfigType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

impl ConfigType {
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn name(self) -> &'static str {
        match self {
            ConfigType::Boolean => "BOOLEAN",
            ConfigType::String => "STRING",
            ConfigType::Int => "INT",
            ConfigType::Short => "SHORT",
            ConfigType::Long => "LONG",
            ConfigType::Double => "DOUBLE",
            ConfigType::List => "LIST",
            ConfigType::Class => "CLASS",
            ConfigType::Password => "PASSWORD",
        }
    }
}

/// Kafka's ranking of how important a key is for tuning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Importance {
    High,
    Medium,
    Low,
}

impl Importance {
    pub fn name(self) -> &'static str {
        match self {
            Importance::High => "HIGH",
            Importance::Medium => "MEDIUM",
            Importance::Low => "LOW",
        }
    }
}

/// Whether and where a broker key can change while brokers run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum UpdateMode {
    ReadOnly,
    /// For one broker only.
    PerBroker,
    /// For one broker, or for all of them.
    ClusterWide,
}

impl UpdateMode {
    pub fn name(self) -> &'static str {
        match self {
            UpdateMode::ReadOnly => "read-only",
            UpdateMode::PerBroker => "per-broker",
            UpdateMode::ClusterWide => "cluster-wide",
        }
    }
}

/// Kind of resource that a key belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Broker,
    Topic,
    Group,
    ClientMetrics,
}

/// Whether a key has an effect in this version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyEffect {
    InEffect,
    /// The key is known, validated and described, but has no effect. The text gives the reason.
    Accepted(&'static str),
}

/// Source of a value, with Kafka's codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum ConfigSourceCode {
    Unknown = 0,
    Topic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    DynamicBrokerLogger = 6,
    ClientMetrics = 7,
    Group = 8,
}

impl ConfigSourceCode {
    pub fn code(self) -> i8 {
        self as i8
    }

    /// Description for users.
    pub fn name(self) -> &'static str {
        match self {
            ConfigSourceCode::Unknown => "unknown",
            ConfigSourceCode::Topic => "topic",
            ConfigSourceCode::DynamicBroker => "dynamic, this broker",
            ConfigSourceCode::DynamicDefaultBroker => "dynamic, all brokers",
            ConfigSourceCode::StaticBroker => "set at start",
            ConfigSourceCode::Default => "default",
            ConfigSourceCode::DynamicBrokerLogger => "logger",
            ConfigSourceCode::ClientMetrics => "client metrics",
            ConfigSourceCode::Group => "group",
        }
    }
}

/// A broker key that provides a default. `factor` converts its unit to that of the other key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Synonym {
    pub name: &'static str,
    pub factor: i64,
}

/// Definition of one key.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct KeyDef {
    pub name: &'static str,
    pub value_type: ConfigType,
    /// As text; `None` if the default is null.
    pub default: Option<&'static str>,
    pub check: Check,
    /// The doc comment of the key's row in the `keys!` macro; see [`KeyDef::doc`].
    pub raw_doc: &'static str,
    pub importance: Importance,
    pub update: UpdateMode,
    pub scope: Scope,
    /// For topic and group keys: the broker keys that provide the default. The first one that is set wins. For broker
    /// keys: other keys with the same meaning in another unit.
    pub synonyms: &'static [Synonym],
    /// Kafka does not list internal keys to clients.
    pub internal: bool,
    pub effect: KeyEffect,
    /// For broker keys: the nodes and the prefixes with which the key works.
    pub usage: KeyUsage,
}

impl KeyDef {
    pub fn doc(&self) -> &'static str {
        self.raw_doc.trim()
    }

    /// How the value of a broker key can change in Ottla, for users. `update` is what Kafka allows.
    pub fn update_name(&self) -> &'static str {
        if self.usage == KeyUsage::Startup { UpdateMode::ReadOnly } else { self.update }.name()
    }

    /// A sensitive value never leaves the broker.
    pub fn sensitive(&self) -> bool {
        self.value_type == ConfigType::Password
    }
}
