//! The traffic of topics and their writers. Brokers report counters, and two readings give rates (ADR 42).

use std::collections::BTreeMap;

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_trees::CollectTree;

use super::Admin;
use super::round::FailedBrokers;
use crate::error::{Error, Result};
use crate::extensions::{TopicCounts, TrafficReport, WriterCounts};

/// A reading of the counters of all brokers.
#[derive(Debug, Clone, Default)]
pub struct ClusterTraffic {
    reports: BTreeMap<i32, TrafficReport>,
    /// Brokers that did not answer, or that report no traffic, such as those of Apache Kafka.
    pub failed: FailedBrokers,
}

/// The rates of the topics that have had traffic since their brokers started.
pub type TrafficRates = BTreeMap<Str, TopicRates>;

/// The traffic of a topic per second. Replication does not count.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct TopicRates {
    /// What all producers write to the topic.
    pub written: WriteRate,
    /// Bytes per second that consumers fetch.
    pub bytes_out: f64,
    /// The write rates by user and client id. Empty if the caller may neither read the topic nor describe the cluster. A broker
    /// reports a limited number of writers, so their sum may be less than `written`.
    pub writers: BTreeMap<(Str, Str), WriteRate>,
}

/// Records and bytes in a second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct WriteRate {
    /// Records per second.
    pub records: f64,
    /// Bytes per second.
    pub bytes: f64,
}

impl std::ops::AddAssign for WriteRate {
    fn add_assign(&mut self, other: WriteRate) {
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

impl<E: Env> Admin<E> {
    /// Reads the counters of the topics that the caller may describe, with one request to each broker. Brokers count
    /// writers for ten minutes after each call.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn traffic(&self) -> Result<ClusterTraffic> {
        let unknown_tagged_fields = vec![TrafficReport::question()];
        let request =
            ListOffsetsRequest { replica_id: -1, unknown_tagged_fields, ..Default::default() };
        let requests = self.for_all(request).await?;
        let mut traffic = ClusterTraffic::default();
        for (broker, answer) in self.round(requests, &mut traffic.failed).await {
            match TrafficReport::among(&answer.unknown_tagged_fields) {
                Some(report) => drop(traffic.reports.insert(broker, report)),
                None => {
                    let text = format!("broker {broker} does not report its traffic");
                    traffic.failed.insert(broker, Error::Invalid(text));
                }
            }
        }
        Ok(traffic)
    }
}

impl ClusterTraffic {
    /// The rates between an earlier reading and this one. A broker that is missing in one of them adds zero.
    pub fn rates_since(&self, earlier: &ClusterTraffic) -> TrafficRates {
        let mut rates = TrafficRates::new();
        for (broker, report) in &self.reports {
            // Clock readings from before and after a restart of the broker cannot be compared.
            let before = earlier.reports.get(broker).filter(|one| one.clock_ms < report.clock_ms);
            let per_second =
                before.map_or(0.0, |one| 1e3 / (report.clock_ms - one.clock_ms) as f64);
            let before = before.iter().flat_map(|one| &one.topics);
            let before = before.map(|one| (&one.topic, one)).collect_map();
            for topic in &report.topics {
                let zero = TopicCounts::default();
                let before = before.get(&topic.topic).copied().unwrap_or(&zero);
                rates.entry(topic.topic.clone()).or_default().add(topic, before, per_second);
            }
        }
        rates
    }
}

impl TopicRates {
    fn add(&mut self, now: &TopicCounts, before: &TopicCounts, per_second: f64) {
        // A counter that has decreased was reset to zero.
        let rate =
            |now: u64, before: u64| now.checked_sub(before).unwrap_or(now) as f64 * per_second;
        self.written += WriteRate {
            records: rate(now.records_in, before.records_in),
            bytes: rate(now.bytes_in, before.bytes_in),
        };
        self.bytes_out += rate(now.bytes_out, before.bytes_out);
        let key = |writer: &WriterCounts| (writer.user.clone(), writer.client_id.clone());
        let known = before.writers.iter().map(|one| (key(one), (one.records, one.bytes)));
        let known = known.collect_map();
        for writer in &now.writers {
            let (records, bytes) = known.get(&key(writer)).copied().unwrap_or_default();
            *self.writers.entry(key(writer)).or_default() += WriteRate {
                records: rate(writer.records, records),
                bytes: rate(writer.bytes, bytes),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(brokers: &[(i32, u64, u64)]) -> ClusterTraffic {
        let reports = brokers.iter().map(|&(broker, clock_ms, records_in)| {
            let topic = TopicCounts { topic: "t".into(), records_in, ..Default::default() };
            (broker, TrafficReport { clock_ms, topics: vec![topic] })
        });
        ClusterTraffic { reports: reports.collect(), ..Default::default() }
    }

    #[test]
    fn brokers_that_come_go_or_restart_cause_no_spike() {
        let earlier = reading(&[(1, 1000, 100), (2, 9000, 500), (3, 1000, 900), (4, 0, 7)]);
        let later = reading(&[(1, 3000, 120), (2, 50, 9), (3, 2000, 4), (5, 1000, 1 << 40)]);
        assert_eq!(later.rates_since(&earlier)["t"].written.records, 10.0 + 4.0);
    }
}
