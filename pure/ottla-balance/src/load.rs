//! The load of a broker: the sizes of its disks and replicas, and its traffic. The broker reports it in its DescribeLogDirs
//! response, partly in a tagged field that Apache Kafka ignores.

use std::collections::BTreeMap;

use ottla_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use ottla_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use ottla_protocol::private_fields::LoadJson;
use ottla_protocol::{ErrorCode, json_field};
use serde::{Deserialize, Serialize};

/// First version of DescribeLogDirs with tagged fields.
const VERSION_WITH_TAGS: i16 = 2;

/// The report of one broker.
#[derive(Debug, Clone, Default)]
pub struct BrokerLoad {
    /// The directories that are online.
    pub dirs: Vec<DescribeLogDirsResult>,
    /// Empty for a broker of Apache Kafka.
    pub notes: LoadNotes,
}

/// The part of the report that Kafka's message has no fields for.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadNotes {
    /// The time of the report on the broker's monotonic clock.
    pub clock_ms: u64,
    /// Replicas that are damaged: they lack records, or have records that the other replicas lack.
    pub damaged: Vec<(String, i32)>,
    pub led: BTreeMap<String, LedTopic>,
    /// For each directory, the bytes by which its write-ahead log may still grow.
    pub wal_growth_bytes: BTreeMap<String, u64>,
    /// For each topic, a checksum of its id and of the settings that limit its size on this broker.
    pub size_settings: BTreeMap<String, u32>,
}

/// The partitions of a topic that a broker leads.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LedTopic {
    /// Bytes from producers and to consumers since the broker's start.
    pub bytes: u64,
    /// The log end offset of each partition.
    pub ends: BTreeMap<i32, i64>,
}

/// Bytes per second from and to clients, by topic and partition.
pub type TrafficByPartition = BTreeMap<String, BTreeMap<i32, u64>>;

impl BrokerLoad {
    /// The DescribeLogDirs request that asks a broker for its load, in this version of the API.
    pub fn question(version: i16) -> DescribeLogDirsRequest {
        let unknown_tagged_fields =
            Vec::from_iter((version >= VERSION_WITH_TAGS).then(LoadJson::question));
        DescribeLogDirsRequest { topics: None, unknown_tagged_fields }
    }

    /// Reads the broker's DescribeLogDirs response.
    ///
    /// # Errors
    /// The response has an error, or its tagged field cannot be read. The field cannot be ignored, because it may list damaged
    /// replicas.
    pub fn of(answer: DescribeLogDirsResponse) -> Result<BrokerLoad, String> {
        if answer.error_code != 0 {
            let code = ErrorCode::from_code_or_unknown(answer.error_code);
            return Err(code.name().to_owned());
        }
        let notes =
            LoadJson::among(&answer.unknown_tagged_fields).map(serde_json::from_slice).transpose();
        let notes = notes.map_err(|error| format!("its report is unreadable: {error}"))?;
        let dirs = answer.results.into_iter().filter(|dir| dir.error_code == 0).collect();
        Ok(BrokerLoad { dirs, notes: notes.unwrap_or_default() })
    }
}

json_field!(LoadNotes in LoadJson);

/// The traffic between two reports of the brokers. Brokers count bytes per topic, so each partition gets a part in proportion to
/// its new records.
pub fn traffic_between(
    earlier: &BTreeMap<i32, LoadNotes>,
    later: &BTreeMap<i32, LoadNotes>,
) -> TrafficByPartition {
    let mut traffic = TrafficByPartition::new();
    for (broker, now) in later {
        let Some(then) = earlier.get(broker).filter(|then| then.clock_ms < now.clock_ms) else {
            continue;
        };
        let seconds = (now.clock_ms - then.clock_ms) as f64 / 1e3;
        for (name, topic) in &now.led {
            let Some(before) = then.led.get(name).filter(|before| before.bytes < topic.bytes)
            else {
                continue;
            };
            let rate = (topic.bytes - before.bytes) as f64 / seconds;
            let growth = |(index, end): (&i32, &i64)| {
                before.ends.get(index).map_or(0.0, |was| end.saturating_sub(*was).max(0) as f64)
            };
            let sum: f64 = topic.ends.iter().map(growth).sum();
            let rates = traffic.entry(name.clone()).or_default();
            for end in &topic.ends {
                let share =
                    if sum > 0.0 { growth(end) / sum } else { 1.0 / topic.ends.len() as f64 };
                rates.insert(*end.0, (rate * share) as u64);
            }
        }
    }
    traffic
}
