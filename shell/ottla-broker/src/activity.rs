//! The numbers that the console shows (ADR 41). A node reports its own in a tagged field of DescribeLogDirs, which
//! Apache Kafka ignores. It sends the field only if the request has it.

use std::collections::VecDeque;

use ottla_env::{BucketCounts, MonoTime};
use ottla_protocol::json_field;
use serde::{Deserialize, Serialize};

/// The time between two samples. They are taken at multiples of this time, so that the samples of all nodes can be added up.
pub const SAMPLE_EVERY_MS: i64 = 5000;
/// The number of samples that are kept. They cover one hour.
const SAMPLES_MAX: usize = 720;

/// The report of one node.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeActivity {
    /// The time on the node's clock when it made the report.
    pub now_ms: i64,
    /// The recent samples, the oldest first.
    pub history: Vec<ActivitySample>,
    pub topics: Vec<(String, TopicActivity)>,
}

/// One node's activity in the interval that ends at `at_ms`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActivitySample {
    pub at_ms: i64,
    /// This and the next two fields are rates per second.
    pub records_in: f32,
    pub bytes_in: f32,
    pub bytes_out: f32,
    /// The median and the 99th percentile of the latency of produce requests. Both are 0 if there were no requests.
    pub produce_ms: [f32; 2],
    /// The largest lag, when it was last measured, of the groups that this node coordinates.
    pub worst_lag_ms: f32,
}

/// The size and the traffic of those partitions of a topic that a node leads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicActivity {
    pub bytes: u64,
    /// The high watermark minus the log start offset, summed over the partitions.
    pub records: i64,
    /// This and the next two fields are rates per second, from the last sample.
    pub records_in: f32,
    pub bytes_in: f32,
    pub bytes_out: f32,
}

json_field!(NodeActivity in ActivityJson);

/// This node's samples of the last hour, and the values from which the next sample is computed.
#[derive(Default)]
pub(crate) struct ActivityHistory {
    pub(crate) samples: VecDeque<ActivitySample>,
    pub(crate) sampled_at: MonoTime,
    pub(crate) produce_times: BucketCounts,
    pub(crate) worst_lag_ms: i64,
}

impl ActivityHistory {
    pub(crate) fn add(&mut self, sample: ActivitySample) {
        // If the clock was set back, drop the samples that are not older than the new one.
        while self.samples.back().is_some_and(|last| last.at_ms >= sample.at_ms) {
            self.samples.pop_back();
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_keeps_one_hour_in_the_order_of_time() {
        let mut history = ActivityHistory::default();
        for at_ms in (0..2000).chain([1990]) {
            history.add(ActivitySample { at_ms, ..Default::default() });
            assert!(history.samples.len() <= SAMPLES_MAX);
        }
        assert!(history.samples.iter().map(|sample| sample.at_ms).eq(1280..=1990));
    }
}
