//! Finalized feature levels of the cluster, and the levels that this node supports.

use std::collections::BTreeMap;

use ottla_protocol::Str;
use ottla_protocol::messages::FeatureLevelRecord;

pub const METADATA_VERSION: &str = "metadata.version";
/// Feature that moves the voters from the configuration into the log (KIP-853). The quorum stores its level
/// itself.
pub const KRAFT_VERSION: &str = "kraft.version";
/// Feature that records replicas which may lead although they left the ISR (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";
/// Feature of share groups (KIP-932). Level 2 adds dead-letter topics (KIP-1191).
pub const SHARE_VERSION: &str = "share.version";
/// Lowest `metadata.version` at which a new cluster gets dead-letter topics: 4.4-IV0.
const DEAD_LETTERS_SINCE: i16 = 31;

/// A feature and its levels that this node supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Supported {
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
    /// The feature's level in a new cluster. 0 means that the feature is off, and no record is written for it.
    pub initial: i16,
    /// Lowest `metadata.version` at which the feature can be on.
    pub since: i16,
}

impl Supported {
    /// Level in a new cluster that has this `metadata.version`.
    pub fn initial_at(&self, metadata_version: i16) -> i16 {
        match self.name {
            _ if metadata_version < self.since => 0,
            SHARE_VERSION if metadata_version < DEAD_LETTERS_SINCE => 1,
            _ => self.initial,
        }
    }
}

/// All features that this node supports. `metadata.version` is first, as in Kafka's bootstrap records.
pub const SUPPORTED: [Supported; 7] = [
    Supported { name: METADATA_VERSION, min: 7, max: 33, initial: 33, since: 7 },
    Supported { name: ELIGIBLE_LEADER_REPLICAS, min: 0, max: 1, initial: 1, since: 26 },
    Supported { name: "group.version", min: 0, max: 1, initial: 1, since: 22 },
    Supported { name: SHARE_VERSION, min: 0, max: 2, initial: 2, since: 28 },
    Supported { name: "streams.version", min: 0, max: 1, initial: 1, since: 29 },
    Supported { name: "transaction.version", min: 0, max: 2, initial: 2, since: 24 },
    Supported { name: KRAFT_VERSION, min: 0, max: 1, initial: 0, since: 21 },
];

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Features {
    finalized: BTreeMap<Str, i16>,
}

impl Features {
    /// Finalized level, or 0 if the feature is off or unknown.
    pub fn level(&self, name: &str) -> i16 {
        self.finalized.get(name).copied().unwrap_or(0)
    }

    /// All finalized levels in the order of names.
    pub fn finalized(&self) -> impl Iterator<Item = (&Str, i16)> {
        self.finalized.iter().map(|(name, level)| (name, *level))
    }

    /// Finalized levels that clients may see: those that this node supports.
    pub fn served(&self) -> impl Iterator<Item = (&Str, i16)> {
        self.finalized().filter(|(name, level)| {
            SUPPORTED.iter().any(|known| name.as_str() == known.name && *level <= known.max)
        })
    }

    pub fn is_empty(&self) -> bool {
        self.finalized.is_empty()
    }

    pub fn metadata_version(&self) -> i16 {
        self.level(METADATA_VERSION)
    }

    /// Whether the ISR can shrink without a new leader epoch, which it can since `metadata.version` 3.6-IV0 (KAFKA-15021).
    pub fn keeps_epoch_on_isr_shrink(&self) -> bool {
        self.metadata_version() >= 12
    }

    /// Whether the cluster supports delegation tokens, which it does since `metadata.version` 3.6-IV2.
    pub fn has_delegation_tokens(&self) -> bool {
        self.metadata_version() >= 14
    }

    /// Whether controllers can register (KIP-919), which they can since `metadata.version` 3.7-IV0.
    pub fn has_controller_registration(&self) -> bool {
        self.metadata_version() >= 15
    }

    /// Whether controllers can be unregistered, which they can since `metadata.version` 4.4-IV2.
    pub fn has_controller_unregistration(&self) -> bool {
        self.metadata_version() >= 33
    }

    /// Since 3.7-IV2: partitions have the log directories of their replicas (KIP-858).
    pub fn has_directories(&self) -> bool {
        self.metadata_version() >= 17
    }

    /// Whether eligible leader replicas (KIP-966) are enabled. They have a feature level of their own, and need `metadata.version`
    /// 4.0-IV1.
    pub fn has_eligible_leader_replicas(&self) -> bool {
        self.metadata_version() >= 23 && self.level(ELIGIBLE_LEADER_REPLICAS) >= 1
    }

    /// Since 4.3-IV0: log directories can be closed to new replicas (KIP-1066).
    pub fn has_cordoned_directories(&self) -> bool {
        self.metadata_version() >= 30
    }

    /// Share groups (KIP-932).
    pub fn has_share_groups(&self) -> bool {
        self.level(SHARE_VERSION) >= 1
    }

    /// Dead-letter topics of share groups (KIP-1191).
    pub fn has_dead_letters(&self) -> bool {
        self.level(SHARE_VERSION) >= 2
    }

    pub(super) fn apply(&mut self, record: &FeatureLevelRecord) {
        match record.feature_level {
            0 => self.finalized.remove(record.name.as_str()),
            level => self.finalized.insert(record.name.detach(), level),
        };
    }
}
