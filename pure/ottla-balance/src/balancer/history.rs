//! Statistics that are computed from several successive reports of the brokers: the peak size of each partition, and its traffic.
//! `crate::history` explains when a peak ends early.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;

use super::BalancerSettings;
use crate::history::{has_new_settings, has_shrunk};
use crate::load::{LoadNotes, TrafficByPartition, traffic_between};
use crate::view::{BalanceView, PartitionView};

/// Peak sizes are kept per period, which lasts this many of the balancer's intervals. A peak is remembered during its own period
/// and the next one.
const PEAK_INTERVALS: i64 = 720;
/// The settings of a topic may have changed just before this controller first sees it, as in a rolling restart with a lower default
/// for retention. For this many intervals, the topic is treated as if they had.
const FIRST_INTERVALS: i64 = 10;

#[derive(Debug, Default)]
pub(super) struct LoadHistory {
    topics: BTreeMap<Str, TopicPeaks>,
    period_ms: Option<i64>,
    /// The last reading of the traffic counters, and its time.
    reading: Option<(i64, BTreeMap<i32, LoadNotes>)>,
    traffic: TrafficByPartition,
}

#[derive(Debug, Default)]
struct TopicPeaks {
    size_settings: BTreeSet<u32>,
    /// Until this time, the partitions may still be deleting records that earlier settings allowed.
    shrinks_until_ms: i64,
    partitions: Vec<PartitionPeaks>,
}

#[derive(Debug, Clone, Copy, Default)]
struct PartitionPeaks {
    /// The peaks of this period and of the last one.
    bytes: [i64; 2],
    /// The lowest size since the settings changed. `None` before the first report, and after `shrinks_until_ms`.
    low_bytes: Option<i64>,
}

impl LoadHistory {
    /// Records the reports of a round, and sets the peak sizes and the traffic in the view.
    pub(super) fn apply(
        &mut self,
        now_ms: i64,
        pace: BalancerSettings,
        view: &mut BalanceView,
        notes: BTreeMap<i32, LoadNotes>,
    ) {
        let period_ms = self.period_ms.get_or_insert(now_ms);
        if now_ms - *period_ms >= pace.intervals(PEAK_INTERVALS) {
            *period_ms = now_ms;
            let all = self.topics.values_mut().flat_map(|topic| &mut topic.partitions);
            all.for_each(|peaks| peaks.bytes = [0, peaks.bytes[0]]);
        }
        self.topics.retain(|topic, _| view.topics.contains_key(topic));
        for (name, partitions) in &mut view.topics {
            let settings = view.size_settings.get(name).cloned().unwrap_or_default();
            let begin = |intervals| TopicPeaks {
                size_settings: settings.clone(),
                shrinks_until_ms: now_ms.saturating_add(pace.intervals(intervals)),
                partitions: Vec::new(),
            };
            let topic = self.topics.entry(name.clone()).or_insert_with(|| begin(FIRST_INTERVALS));
            if has_new_settings(&topic.size_settings, &settings) {
                *topic = begin(PEAK_INTERVALS);
            }
            topic.size_settings = settings;
            topic.partitions.resize(partitions.len(), PartitionPeaks::default());
            for (partition, peaks) in partitions.iter_mut().zip(&mut topic.partitions) {
                partition.peak_bytes = peaks.record(partition, now_ms < topic.shrinks_until_ms);
            }
        }
        // Rounds follow each other closely while replicas move, and a short time gives no reliable rate.
        if self.reading.as_ref().is_none_or(|(at_ms, _)| now_ms - at_ms >= pace.interval_ms) {
            let earlier = self.reading.take().unwrap_or_default().1;
            self.traffic = traffic_between(&earlier, &notes);
            self.reading = Some((now_ms, notes));
        }
        view.add_traffic(&self.traffic);
    }

    /// The size below which the peak of a partition ends. `at` is the partition's position in its topic.
    pub(super) fn low_bytes(&self, topic: &str, at: usize) -> i64 {
        self.topics.get(topic).and_then(|topic| topic.partitions.get(at)?.low_bytes).unwrap_or(0)
    }
}

impl PartitionPeaks {
    /// Records the partition's size, and returns its peak.
    fn record(&mut self, partition: &PartitionView, is_shrinking: bool) -> i64 {
        if is_shrinking {
            if has_shrunk(partition, self.low_bytes.unwrap_or(i64::MAX)) {
                *self = PartitionPeaks { bytes: [0; 2], low_bytes: partition.smallest_bytes() };
            }
        } else {
            self.low_bytes = None;
        }
        // Replicas delete at different times. The size of one that has not done so yet must not become the peak.
        let bytes = if is_shrinking { partition.smallest_bytes() } else { Some(partition.bytes()) };
        self.bytes[0] = self.bytes[0].max(bytes.unwrap_or(0));
        self.bytes[0].max(self.bytes[1])
    }
}
