//! Statistics that are computed from several successive reports of the brokers: the peak size of each partition, and its traffic.

use std::collections::BTreeMap;

use ottla_protocol::Str;

use super::BalancerSettings;
use crate::load::{LoadNotes, TrafficByPartition, traffic_between};
use crate::view::BalanceView;

/// Peak sizes are kept per period, which lasts this many of the balancer's intervals. A peak is remembered during its own period
/// and the next one.
const PEAK_INTERVALS: i64 = 720;

#[derive(Debug, Default)]
pub(super) struct LoadHistory {
    /// For each partition the peaks of this period and of the last one.
    peaks: BTreeMap<Str, Vec<[i64; 2]>>,
    period_ms: Option<i64>,
    /// The last reading of the traffic counters, and its time.
    reading: Option<(i64, BTreeMap<i32, LoadNotes>)>,
    traffic: TrafficByPartition,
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
            self.peaks.values_mut().flatten().for_each(|peaks| *peaks = [0, peaks[0]]);
        }
        self.peaks.retain(|topic, _| view.topics.contains_key(topic));
        for (topic, partitions) in &mut view.topics {
            let all = self.peaks.entry(topic.clone()).or_default();
            all.resize(partitions.len(), [0; 2]);
            for (partition, peaks) in partitions.iter_mut().zip(all) {
                peaks[0] = peaks[0].max(partition.bytes());
                partition.peak_bytes = peaks[0].max(peaks[1]);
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
}
