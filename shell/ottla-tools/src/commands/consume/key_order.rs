//! Finds the keys that would get an outdated value if the export of a compacted topic were produced to a topic again.
//!
//! A key can be in several partitions after partitions were added, or if two clients hash it differently. The output has the
//! partitions in any order, and `ottla produce` sends all records of a key to one partition. So an old record can end up after a
//! newer one, or after the key's tombstone.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use ottla_client::admin::Resource;
use ottla_client::admin::queue_setup::value_in;
use ottla_client::{Admin, ConsumedRecord};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use crate::commands::{CommandResult, Failure};

#[derive(Default)]
pub(super) struct KeyOrder {
    /// The topics that may be compacted, each with whether that is known. If the user may not read a topic's settings, only a
    /// tombstone shows it.
    topics: BTreeMap<Str, bool>,
    /// The newest record of each key, indexed by a hash of the topic and the key.
    keys: BTreeMap<u64, NewestRecord>,
    is_incomplete: bool,
}

struct NewestRecord {
    partition: i32,
    timestamp: i64,
    /// Whether the key's last record in the output is not its newest one, but an older record from another partition.
    is_overwritten: bool,
}

impl KeyOrder {
    pub(super) async fn new(admin: &Admin<OsEnv>, topics: &[Str]) -> CommandResult<KeyOrder> {
        let mut order = KeyOrder::default();
        for topic in topics {
            let settings = match admin.describe_configs(&Resource::Topic(topic.clone())).await {
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => None,
                settings => Some(settings?),
            };
            let policy =
                settings.as_ref().and_then(|settings| value_in(settings, "cleanup.policy"));
            if policy.is_none_or(|policy| policy.contains("compact")) {
                order.topics.insert(topic.clone(), policy.is_some());
            }
        }
        Ok(order)
    }

    pub(super) fn add(&mut self, record: &ConsumedRecord) {
        let (Some(key), Some(is_compacted)) = (&record.key, self.topics.get_mut(&record.topic))
        else {
            return;
        };
        *is_compacted |= record.value.is_none();
        let mut hasher = DefaultHasher::new();
        (record.topic.as_str(), key).hash(&mut hasher);
        let &ConsumedRecord { partition, timestamp, .. } = record;
        let newest = NewestRecord { partition, timestamp, is_overwritten: false };
        let has_room = self.keys.len() < KEYS_MAX;
        match self.keys.get_mut(&hasher.finish()) {
            Some(known) if known.partition != partition && known.timestamp > timestamp => {
                known.is_overwritten = true;
            }
            Some(known) => *known = newest,
            None if has_room => drop(self.keys.insert(hasher.finish(), newest)),
            None => self.is_incomplete = true,
        }
    }

    pub(super) fn check(&self) -> CommandResult<()> {
        let fault = match self.keys.values().filter(|newest| newest.is_overwritten).count() {
            _ if !self.topics.values().any(|is_compacted| *is_compacted) => return Ok(()),
            0 if !self.is_incomplete => return Ok(()),
            0 => format!(
                "only {KEYS_MAX} keys were checked for outdated records from other partitions"
            ),
            count => format!(
                "for {count} of the keys, the output ends with an outdated record from another partition"
            ),
        };
        Err(Failure::Other(format!(
            "{fault}, so loading it may bring back old values and deleted keys; --last-by-key gives the current ones, and -p one \
             partition in its order"
        )))
    }
}

/// So many keys take about 1 GiB.
const KEYS_MAX: usize = 25_000_000;
