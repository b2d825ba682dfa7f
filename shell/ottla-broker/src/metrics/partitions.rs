//! Metrics of the topics and partitions on this broker, and of their replication.

use ottla_env::Env;
use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::{Str, Uuid};
use ottla_replica_manager::HostedPartition;
use ottla_trees::IndirectSort;

use super::Monitor;
use super::catalogue as m;
use super::page::MetricsPage;
use crate::log::Offsets;
use crate::meters::{Counter, TopicMeters};

type TopicColumn = (&'static m::Metric, fn(&TopicMeters) -> &Counter);

const OF_TOPICS: [TopicColumn; 9] = [
    (m::RECORDS_IN, |topic| &topic.records_in),
    (m::BYTES_IN, |topic| &topic.bytes_in),
    (m::BYTES_OUT, |topic| &topic.bytes_out),
    (m::BYTES_REJECTED, |topic| &topic.bytes_rejected),
    (m::PRODUCES, |topic| &topic.produces),
    (m::FAILED_PRODUCES, |topic| &topic.failed_produces),
    (m::FETCHES, |topic| &topic.fetches),
    (m::FAILED_FETCHES, |topic| &topic.failed_fetches),
    (m::PRODUCE_CONVERSIONS, |topic| &topic.converted),
];

/// The metric of each replica, the metric of their sum, and the value.
type ReplicaColumn = (
    Option<&'static m::Metric>,
    Option<&'static m::Metric>,
    fn(&ReplicaReading<'_>) -> Option<i64>,
);

#[rustfmt::skip]
const OF_REPLICAS: [ReplicaColumn; 13] = [
    (Some(m::LOG_SIZE), None, |one| Some(one.bytes.cast_signed())),
    (Some(m::LOG_START), None, |one| Some(one.offsets.log_start_offset)),
    (Some(m::LOG_END), None, |one| Some(one.offsets.log_end)),
    (Some(m::LOG_SEGMENTS), None, |one| Some(one.segments as i64)),
    (Some(m::REPLICAS), None, |one| Some(one.led?.replicas.len() as i64)),
    (Some(m::IN_SYNC), None, |one| Some(one.led?.isr.len() as i64)),
    (Some(m::UNSTABLE), None, |one| one.led.map(|_| one.offsets.high_watermark - one.offsets.last_stable)),
    (Some(m::IS_UNDER_REPLICATED), Some(m::UNDER_REPLICATED), |one| Some(is_under_replicated(one.led?).into())),
    (Some(m::IS_UNDER_MIN_ISR), Some(m::UNDER_MIN_ISR), |one| Some((one.led?.isr.len() < one.min_isr).into())),
    (Some(m::IS_AT_MIN_ISR), Some(m::AT_MIN_ISR), |one| Some((one.led?.isr.len() == one.min_isr).into())),
    (None, Some(m::REASSIGNING), |one| Some(one.led?.is_reassigning().into())),
    (None, Some(m::LEADER_COUNT), |one| one.led.map(|_| 1)),
    (None, Some(m::OFFLINE_REPLICAS), |one| Some(one.is_offline.into())),
];

pub(super) fn write<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    write_replication(monitor, page);
    let image = monitor.node.metadata.image();
    let mut topics = monitor.node.partitions.topics();
    // For a moment a deleted topic may be here beside a new one of the same name.
    topics.retain(|topic| image.topics.by_id(topic.id).is_some());
    topics.indirect_sort_by(|one, other| one.name.cmp(&other.name));
    for (metric, counter) in OF_TOPICS {
        page.family(metric, |page| {
            topics.iter().for_each(|topic| page.row(&[&topic.name], counter(&topic.meters).get()));
        });
    }
    page.single(m::FETCH_CONVERSIONS, 0);
    let replicas = topics.iter().flat_map(|topic| topic.partitions()).filter_map(|partition| {
        Some(ReplicaReading::of(
            partition,
            image.topics.partition(partition.topic_id(), partition.index())?,
        ))
    });
    let replicas: Vec<_> = replicas.collect();
    page.single(m::PARTITION_COUNT, replicas.len());
    page.single(m::PRODUCER_IDS, monitor.node.producer_count());
    for (each, sum, value) in OF_REPLICAS {
        if let Some(metric) = sum {
            page.single(metric, replicas.iter().filter_map(value).sum::<i64>());
        }
        let Some(metric) = each else { continue };
        page.family(metric, |page| {
            for replica in &replicas {
                if let Some(value) = value(replica) {
                    page.row(&[replica.topic, &replica.index], value);
                }
            }
        });
    }
}

fn write_replication<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let Monitor { node, recent, .. } = monitor;
    page.single(m::ISR_SHRINKS, node.meters.isr_shrinks.get());
    page.single(m::ISR_EXPANDS, node.meters.isr_expands.get());
    let node_wide = node.partitions.node_wide();
    let catch_up_delay_ms = node_wide.catch_up_delay_ms.get();
    page.single(m::CATCH_UP_DELAY, catch_up_delay_ms as f64 / 1000.0);
    page.single(m::TRUNCATED, node_wide.truncated_records.get());
    page.single(m::TRUNCATED_ACKNOWLEDGED, node_wide.truncated_acknowledged_records.get());
    page.single(m::REPLICATED_IN, node.meters.replication.bytes_in.get());
    page.single(m::REPLICATED_OUT, node.meters.replicated_out.get());
    let fetchers = node.meters.replication.fetchers();
    let now = node.env.now();
    let lag = fetchers.iter().map(|(_, fetcher)| fetcher.lag.get()).fold(0, i64::max);
    page.family(m::FETCHER_LAG, |page| page.row(&[&"Replica"], lag));
    let rates = fetchers.iter().map(|(number, fetcher)| {
        recent.rate(now, m::FETCHER_RATE, &number.to_string(), fetcher.fetches.get())
    });
    let slowest = rates.reduce(f64::min).unwrap_or(0.0);
    page.family(m::FETCHER_RATE, |page| page.row(&[&"Replica"], slowest));
    let mut strays = node.data_dirs.partitions();
    let image = node.metadata.image();
    strays.retain(|log| {
        log.id().topic_id != Uuid::ONE && image.topics.by_id(log.id().topic_id).is_none()
    });
    page.single(m::STRAYS, strays.len());
    page.single(m::STRAY_BYTES, strays.iter().map(|log| log.size_in_bytes()).sum::<u64>());
}

/// The state of one replica. It is read once, and used for all of the replica's metrics.
struct ReplicaReading<'a> {
    topic: &'a Str,
    index: i32,
    offsets: Offsets,
    bytes: u64,
    segments: usize,
    min_isr: usize,
    is_offline: bool,
    /// `None` on a follower.
    led: Option<&'a PartitionRegistration>,
}

impl<'a> ReplicaReading<'a> {
    fn of<E: Env>(partition: &'a HostedPartition<E>, state: &'a PartitionRegistration) -> Self {
        let log = &partition.log;
        let min_isr = usize::try_from(log.config().min_insync_replicas).unwrap_or(1);
        Self {
            topic: partition.topic(),
            index: partition.index(),
            offsets: log.offsets(),
            bytes: log.size_in_bytes(),
            segments: log.segments_count(),
            min_isr: min_isr.min(state.replicas.len()),
            is_offline: log.is_offline(),
            led: partition.is_leader().then_some(state),
        }
    }
}

/// The new replicas of a reassignment do not count (KIP-352).
fn is_under_replicated(state: &PartitionRegistration) -> bool {
    state.isr.len() + state.adding_replicas.len() < state.replicas.len()
}
