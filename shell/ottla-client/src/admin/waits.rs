//! Breaks the latency of produce and fetch requests down by what they waited for. Brokers report counters, and the difference of
//! two readings gives the waits in between (ADR 52).

use std::collections::BTreeMap;

use ottla_env::Env;
use ottla_protocol::messages::DescribeLogDirsRequest;
use ottla_protocol::private_fields::WaitCounts;
use ottla_trees::IndirectSort;

use super::Admin;
use super::round::FailedBrokers;
use crate::error::{Error, Result};
use crate::wait_report::{WaitCause, WaitReport, WaitSide};

/// A wait with a smaller share of the total time is not listed.
const SHARE_MIN: f64 = 0.005;

/// A reading of the counters of all brokers.
#[derive(Debug, Clone, Default)]
pub struct ClusterWaits {
    reports: BTreeMap<i32, WaitReport>,
    /// Brokers that did not answer, or that report no waits, such as those of Apache Kafka.
    pub failed: FailedBrokers,
}

/// The waits between two readings.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct WaitSplit {
    /// The time between the readings.
    pub seconds: f64,
    /// The waits of produce requests.
    pub produce: RequestWaits,
    /// The waits of consumers' fetches. Time spent waiting for new records does not count.
    pub fetch: RequestWaits,
    /// The waits on these brokers are missing.
    pub failed: FailedBrokers,
}

/// The waits of one kind of request.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct RequestWaits {
    /// The number of requests between the two readings, on all brokers.
    pub requests: u64,
    /// The waits, longest first. Those below half a percent of the total are left out.
    pub waits: Vec<WaitShare>,
}

/// The time that requests spent waiting for one cause on one node.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct WaitShare {
    /// "quota", "memory", "disk", "replica", "catch-up", "socket", "consumer" or "processor".
    pub wait: &'static str,
    /// The broker on which the requests waited; for "replica" and "catch-up" the follower for which they waited, if that is known.
    pub node: Option<i32>,
    /// The time spent waiting, summed over all connections.
    pub seconds: f64,
    /// Its part of all waits of these requests, from 0 to 1.
    pub share: f64,
    /// The mean wait per request, in milliseconds. `None` if there was no request.
    pub request_ms: Option<f64>,
    /// What the wait means, and how to reduce it.
    pub cure: String,
}

impl<E: Env> Admin<E> {
    /// Reads the counters, with one request to each broker. Brokers time all acknowledgements for two minutes after
    /// each call, so two readings must not be further apart.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn waits(&self) -> Result<ClusterWaits> {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            unknown_tagged_fields: vec![WaitCounts::question()],
        };
        let requests = self.for_all(request).await?;
        let mut waits = ClusterWaits::default();
        for (broker, answer) in self.round(requests, &mut waits.failed).await {
            let error = match WaitReport::among(&answer.unknown_tagged_fields) {
                Some(report) => {
                    waits.reports.insert(broker, report);
                    continue;
                }
                None if answer.error_code != 0 => {
                    Error::answer(answer.error_code, "describe the cluster", None)
                }
                None => Error::Invalid(format!("broker {broker} does not report its waits")),
            };
            waits.failed.insert(broker, error);
        }
        Ok(waits)
    }
}

impl ClusterWaits {
    /// False if no broker has reported.
    pub fn has_reports(&self) -> bool {
        !self.reports.is_empty()
    }

    /// The waits between an earlier reading and this one.
    pub fn since(&self, earlier: &ClusterWaits) -> WaitSplit {
        let mut failed = earlier.failed.clone();
        let mut grown = BTreeMap::new();
        failed.extend(self.failed.clone());
        for &broker in self.reports.keys().chain(earlier.reports.keys()) {
            let both = self.reports.get(&broker).zip(earlier.reports.get(&broker));
            if let Some(growth) = both.and_then(|(now, before)| growth(now, before)) {
                grown.insert(broker, growth);
            } else {
                let text = format!("broker {broker} has started or stopped meanwhile");
                failed.entry(broker).or_insert(Error::Invalid(text));
            }
        }
        let micros = grown.values().map(|growth| growth.clock_micros).max().unwrap_or(0);
        let [produce, fetch] = WaitSide::ALL.map(|side| of_side(&grown, side));
        WaitSplit { seconds: micros as f64 / 1e6, produce, fetch, failed }
    }
}

/// The difference between two reports of a broker. `None` if a counter has decreased, which means that the broker has restarted.
fn growth(now: &WaitReport, before: &WaitReport) -> Option<WaitReport> {
    let mut growth = now.clone();
    growth.clock_micros = now.clock_micros.checked_sub(before.clock_micros)?;
    for (count, earlier) in
        growth.requests.iter_mut().flatten().zip(before.requests.iter().flatten())
    {
        *count = count.checked_sub(*earlier)?;
    }
    for (key, earlier) in &before.waits {
        let micros = growth.waits.get_mut(key)?;
        *micros = micros.checked_sub(*earlier)?;
    }
    Some(growth)
}

fn of_side(grown: &BTreeMap<i32, WaitReport>, side: WaitSide) -> RequestWaits {
    let mut requests = 0u64;
    let mut sums = BTreeMap::<(WaitCause, i32), f64>::new();
    for (&broker, growth) in grown {
        let [count, timed, worked] = growth.requests[side as usize];
        requests = requests.saturating_add(count);
        sums.insert(
            (WaitCause::Processor, broker),
            worked as f64 * count as f64 / timed.max(1) as f64,
        );
        for (&(_, cause), &micros) in growth.waits.iter().filter(|((own, _), _)| *own == side) {
            let node = cause.follower().unwrap_or(broker);
            *sums.entry((cause, node)).or_default() += micros as f64;
        }
    }
    let all = sums.values().sum::<f64>().max(1.0);
    let listed = sums.into_iter().filter(|(_, micros)| micros / all >= SHARE_MIN);
    let waits = listed.map(|((cause, node), micros)| WaitShare {
        wait: name(cause),
        node: (node >= 0).then_some(node),
        seconds: micros / 1e6,
        share: micros / all,
        request_ms: (requests > 0).then(|| micros / 1e3 / requests as f64),
        cure: cure(side, cause, node),
    });
    let mut waits: Vec<_> = waits.collect();
    waits.indirect_sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    RequestWaits { requests, waits }
}

fn name(cause: WaitCause) -> &'static str {
    match cause {
        WaitCause::Processor => "processor",
        WaitCause::Quota => "quota",
        WaitCause::Memory => "memory",
        WaitCause::Disk => "disk",
        WaitCause::Replica(_) => "replica",
        WaitCause::CatchUp(_) => "catch-up",
        WaitCause::Socket => "socket",
        WaitCause::Consumer => "consumer",
    }
}

fn cure(side: WaitSide, cause: WaitCause, node: i32) -> String {
    match (cause, side) {
        (WaitCause::Processor, _) => format!(
            "Node {node} works on the requests. Use larger batches, or give it more processors."
        ),
        (WaitCause::Quota, _) => {
            "A client is beyond its quota. Find it with `ottla quota list`, and raise the quota.".into()
        }
        (WaitCause::Memory, _) => {
            format!("Node {node} has no memory for more requests. Raise ottla.memory.budget.")
        }
        (WaitCause::Disk, WaitSide::Produce) => format!(
            "Node {node} writes and syncs the records. Give it a faster disk, or send more records at a time."
        ),
        (WaitCause::Disk, WaitSide::Fetch) => format!(
            "Node {node} reads old records from its disk. Give it a faster disk, or more memory for the page cache."
        ),
        (WaitCause::Replica(0..), _) => format!(
            "Node {node} is the last replica to have the records. Check its disk and its network, or raise num.replica.fetchers."
        ),
        (WaitCause::Replica(_), _) => {
            "A leader or its in-sync replicas have changed. Look at `ottla cluster health`.".into()
        }
        (WaitCause::CatchUp(_), _) => format!(
            "Producers are slowed so that node {node} can catch up after a stall. That ends within replica.lag.time.max.ms. Check that node's disk and its network."
        ),
        (WaitCause::Socket, _) => {
            "A client does not read its answers fast enough. Check its network and its processor.".into()
        }
        (WaitCause::Consumer, _) => {
            "A consumer is behind and does not ask for more. Make its work faster, or add members to its group.".into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each tuple has a broker's id, its clock, its number of produce requests, and its waits for its disk and for node 3.
    fn reading(brokers: &[(i32, u64, u64, u64, u64)]) -> ClusterWaits {
        let reports = brokers.iter().map(|&(broker, clock_micros, requests, disk, replica)| {
            let waits = [(WaitCause::Disk, disk), (WaitCause::Replica(3), replica)];
            let waits = waits.map(|(cause, micros)| ((WaitSide::Produce, cause), micros)).into();
            let report = WaitReport { clock_micros, requests: [[requests, 0, 0], [0; 3]], waits };
            (broker, WaitReport::among(&[report.field()]).unwrap())
        });
        ClusterWaits { reports: reports.collect(), ..Default::default() }
    }

    #[test]
    fn a_follower_is_summed_over_its_leaders_and_a_restart_is_named() {
        let earlier =
            reading(&[(1, 0, 5, 9, 9), (2, 0, 0, 0, 0), (4, 0, 70, 0, 0), (5, 0, 0, 0, 0)]);
        let later = reading(&[(1, 9, 6, 2009, 4009), (2, 9, 1, 0, 2000), (4, 9, 1, 9999, 0)]);
        let split = later.since(&earlier);
        let rows =
            split.produce.waits.iter().map(|one| (one.wait, one.node, one.share, one.request_ms));
        assert_eq!(
            Vec::from_iter(rows),
            [("replica", Some(3), 0.75, Some(3.0)), ("disk", Some(1), 0.25, Some(1.0))]
        );
        assert_eq!(Vec::from_iter(split.failed.into_keys()), [4, 5]);
    }
}
