//! Metrics of the metadata quorum and of the controller.

use ottla_env::Env;

use super::Monitor;
use super::catalogue as m;
use super::page::MetricsPage;

pub(super) fn write<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let Monitor { node, recent, .. } = monitor;
    let meters = &node.meters.quorum;
    let now = node.env.now();
    let view = node.raft.watch().borrow().clone();
    let (role, is_voter, vote) = node.raft.part();
    let state = if is_voter { format!("{role:?}").to_lowercase() } else { "observer".to_owned() };
    page.family(m::RAFT_STATE, |page| page.row(&[&state], 1));
    page.single(m::RAFT_LEADER, view.leader.unwrap_or(-1));
    page.single(m::RAFT_VOTE, vote.unwrap_or(-1));
    page.single(m::RAFT_EPOCH, view.epoch);
    page.single(m::RAFT_VOTERS, node.raft.voters().len());
    page.single(m::RAFT_HIGH_WATERMARK, view.high_watermark);
    page.single(m::RAFT_LOG_END, view.log_end);
    page.single(m::RAFT_REQUESTS, meters.requests.get());
    page.single(m::RAFT_RESPONSES, meters.responses.get());
    page.single(m::RAFT_BYTES_OUT, meters.bytes_out.get());
    page.single(m::RAFT_BYTES_IN, meters.bytes_in.get());
    for (metric, records) in [
        (m::RAFT_APPEND_RATE, &meters.appended_records),
        (m::RAFT_FETCH_RATE, &meters.fetched_records),
    ] {
        page.single(metric, recent.rate(now, metric, "", records.get()));
    }
    for (mean, max, times) in [
        (m::RAFT_COMMIT_MEAN, m::RAFT_COMMIT_MAX, &meters.commits),
        (m::RAFT_ELECTION_MEAN, m::RAFT_ELECTION_MAX, &meters.elections),
    ] {
        let times = recent.values(now, mean, "", times);
        page.single(mean, times.sum as f64 / times.count().max(1) as f64 / 1e3);
        page.single(max, times.quantile(1000) as f64 / 1e3);
    }
    if node.config.get().is_controller() {
        write_controller(monitor, page);
    }
}

/// As in Kafka, the controllers that stand by report the cluster's counts too.
fn write_controller<E: Env>(monitor: &Monitor<E>, page: &mut MetricsPage<'_>) {
    let node = &monitor.node;
    let image = node.metadata.image();
    let meters = &node.meters;
    let fenced = image.brokers.iter().filter(|broker| broker.fenced).count();
    page.single(m::ACTIVE_CONTROLLER, node.controller.is_active());
    page.single(m::ACTIVE_BROKERS, image.brokers.len() - fenced);
    page.single(m::FENCED_BROKERS, fenced);
    page.single(m::ALL_TOPICS, image.topics.len());
    page.single(m::ALL_PARTITIONS, image.topics.partition_count());
    page.single(m::OFFLINE_PARTITIONS, image.topics.without_leader().count());
    page.single(m::IMBALANCE, image.topics.not_preferred().count());
    page.single(m::METADATA_ERRORS, node.metadata.failed().is_some());
    page.single(m::APPLIED_OFFSET, image.next_offset - 1);
    page.single(m::APPLIED_LAG, meters.metadata_lag_ms.get());
    page.single(m::UNCLEAN_ELECTIONS, meters.unclean_elections.get());
    for (metric, times) in
        [(m::EVENT_QUEUE_TIME, &meters.controller_queue), (m::EVENT_TIME, &meters.controller_work)]
    {
        let recent = monitor.recent.values(node.env.now(), metric, "", times);
        page.family(metric, |page| page.quantiles(&[], &recent, times.read().count()));
    }
}
