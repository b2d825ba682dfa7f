//! The named loads, which `loads.toml` lists.

use serde::Deserialize;

use crate::fault::{BenchError, BenchResult};

/// The shape of a load.
#[derive(Debug, Clone, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Load {
    pub(super) name: String,
    pub(super) work: Work,
    pub(super) tls: bool,
    /// Each connection is a client of its own, which does the work again and again.
    pub(super) connections: i32,
    /// Requests in flight on a connection.
    pub(super) in_flight: usize,
    /// Partitions of the load's topic.
    pub(super) partitions: i32,
    /// Batches in a produce request.
    pub(super) partitions_per_request: i32,
    /// Records in a batch.
    pub(super) records: i32,
    /// Bytes in the value of a record. Its key has nine more.
    pub(super) record_bytes: usize,
    pub(super) codec: Option<String>,
    /// Batches that each partition gets in advance, if the load reads stored batches.
    pub(super) batches: i32,
    /// Like `max.partition.fetch.bytes` of a consumer.
    pub(super) fetch_bytes: i32,
    /// Consumers that wait for each record of [`Work::FanOut`].
    pub(super) consumers: i32,
    /// The plain program that `bench/measure` runs beside the brokers.
    #[serde(rename = "limit")]
    _limit: Option<String>,
}

/// What a client does. A load counts records if it produces or fetches, and otherwise requests or whole cycles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Work {
    Produce,
    IdempotentProduce,
    Transaction,
    Replay,
    FanOut,
    Commit,
    FetchOffsets,
    Heartbeat,
    JoinAndLeave,
    Metadata,
    EndOffsets,
    OffsetsByTime,
    DescribeConfigs,
    CreateAndDelete,
    Connect,
}

#[derive(Deserialize)]
struct LoadFile {
    loads: Vec<Load>,
}

impl Load {
    pub(super) fn all() -> BenchResult<Vec<Load>> {
        let file = toml::from_str::<LoadFile>(include_str!("../../loads.toml"));
        Ok(file.map_err(|error| BenchError::new(format!("loads.toml: {error}")))?.loads)
    }

    pub(super) fn named(name: &str) -> BenchResult<Load> {
        Load::all()?.into_iter().find(|load| load.name == name).ok_or_else(|| {
            BenchError::new(format!(
                "no load is named \"{name}\"; `ottla-bench capacity` lists them"
            ))
        })
    }

    /// The same requests with a share of the connections, partitions and stored batches. Several of a kind stay at least two.
    pub(super) fn scaled(self, scale: f64) -> BenchResult<Load> {
        if !(scale > 0.0 && scale <= 1.0) {
            return Err(BenchError::new("--scale must be above 0 and at most 1"));
        }
        let share = |full: i32| ((f64::from(full) * scale) as i32).max(full.min(2));
        Ok(Load {
            connections: share(self.connections),
            partitions: share(self.partitions),
            partitions_per_request: share(self.partitions_per_request),
            batches: share(self.batches),
            consumers: share(self.consumers),
            ..self
        })
    }

    pub(super) fn reads_stored_batches(&self) -> bool {
        matches!(self.work, Work::Replay | Work::EndOffsets | Work::OffsetsByTime)
    }

    /// The records by which the load's topic must grow for each unit that the load counts.
    pub(super) fn appended_per_unit(&self) -> i64 {
        match self.work {
            Work::Produce | Work::IdempotentProduce => 1,
            Work::Transaction | Work::Connect => self.records.into(),
            _ => 0,
        }
    }
}

impl Default for Load {
    fn default() -> Load {
        Load {
            name: String::new(),
            work: Work::Produce,
            tls: false,
            connections: 1,
            in_flight: 1,
            partitions: 1,
            partitions_per_request: 1,
            records: 1,
            record_bytes: 1,
            codec: None,
            batches: 1,
            fetch_bytes: 1,
            consumers: 1,
            _limit: None,
        }
    }
}
