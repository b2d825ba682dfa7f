//! Writes the cluster-wide metrics (offsets and lags) under the names of kafka_exporter. A value that is not known has no series.

use ottla_client::admin::UnreadRecords;
use ottla_config::HostPort;
use ottla_protocol::Str;

use super::catalogue as m;
use super::page::{MetricsPage, PageText};
use super::survey::{ClusterSurvey, SurveyedGroups, SurveyedPartition};

type PartitionColumn = (&'static m::Metric, fn(&SurveyedPartition) -> Option<i64>);

const OF_PARTITIONS: [PartitionColumn; 7] = [
    (m::OLDEST, |one| Some(one.bounds?.0)),
    (m::NEWEST, |one| Some(one.bounds?.1)),
    (m::LEADER, |one| Some(one.state.leader.into())),
    (m::IS_PREFERRED, |one| Some(one.state.has_preferred_leader().into())),
    (m::ASSIGNED, |one| Some(one.state.replicas.len() as i64)),
    (m::ASSIGNED_IN_SYNC, |one| Some(one.state.isr.len() as i64)),
    (m::LACKS_REPLICA, |one| Some((one.state.isr.len() < one.state.replicas.len()).into())),
];

pub(super) fn write(survey: &ClusterSurvey, page: &mut MetricsPage<'_>) {
    let image = &survey.image;
    page.single(m::BROKERS, image.live_brokers().count());
    page.family(m::BROKER, |page| {
        for broker in image.live_brokers() {
            let first = broker.endpoints.first();
            let address =
                first.map(|at| HostPort { host: at.host.to_string(), port: at.port }.to_string());
            page.row(&[&broker.id, &address.unwrap_or_default()], 1);
        }
    });
    page.family(m::ANSWERED, |page| {
        image
            .live_brokers()
            .for_each(|broker| page.row(&[&broker.id], !survey.silent.contains(&broker.id)));
    });
    page.family(m::TOPIC_PARTITIONS, |page| {
        image.topics.iter().for_each(|topic| page.row(&[&topic.name], topic.partitions.len()));
    });
    for (metric, value) in OF_PARTITIONS {
        page.family(metric, |page| {
            let known = survey.partitions.iter().filter_map(|one| Some((one, value(one)?)));
            known.for_each(|(one, value)| page.row(&[&one.topic, &one.index], value));
        });
    }
    page.family(m::MEMBERS, |page| {
        let known = survey.groups.iter().filter_map(|(id, group)| Some((id, group.members?)));
        known.for_each(|(id, members)| page.row(&[id], members));
    });
    write_consumers(page, &lags(survey, &survey.groups));
    write_queues(page, &lags(survey, &survey.queues));
}

fn write_consumers(page: &mut MetricsPage<'_>, lags: &[ConsumerLag<'_>]) {
    let untimed = lags.iter().filter(|lag| lag.committed.is_some() && lag.millis.is_none());
    page.single(m::UNTIMED, untimed.count());
    by_partition(page, m::COMMITTED, lags, |lag| lag.committed);
    by_partition(page, m::LAG, lags, |lag| lag.records);
    by_partition(page, m::LAG_SECONDS, lags, |lag| lag.millis.map(seconds));
    by_partition(page, m::LAG_MILLIS, lags, |lag| lag.millis);
    by_partition(page, m::UNCOMMITTED, lags, |lag| lag.uncommitted.filter(|records| *records > 0));
    // Clients may commit any number as an offset, so the sums saturate instead of overflowing.
    by_topic(page, m::COMMITTED_SUM, lags, |lags| {
        lags.iter().filter_map(|lag| lag.committed).reduce(i64::saturating_add)
    });
    by_topic(page, m::LAG_SUM, lags, total(|lag| lag.records));
    by_topic(page, m::LAG_SECONDS_MAX, lags, oldest_seconds);
    by_topic(page, m::UNCOMMITTED_SUM, lags, total(|lag| lag.uncommitted));
    by_topic(page, m::REMOVED_UNREAD, lags, count(|lag| lag.removed_unread));
}

fn write_queues(page: &mut MetricsPage<'_>, lags: &[ConsumerLag<'_>]) {
    by_topic(page, m::QUEUE_BACKLOG, lags, total(|lag| lag.records));
    by_topic(page, m::QUEUE_AGE, lags, oldest_seconds);
    by_topic(page, m::QUEUE_GIVEN_UP_STORED, lags, count(|lag| lag.given_up));
    by_topic(page, m::QUEUE_REMOVED_UNREAD, lags, count(|lag| lag.removed_unread));
}

/// One group in one partition. A value is `None` if it is unknown.
struct ConsumerLag<'a> {
    group: &'a Str,
    partition: &'a SurveyedPartition,
    committed: Option<i64>,
    records: Option<i64>,
    millis: Option<i64>,
    uncommitted: Option<i64>,
    removed_unread: Option<i64>,
    given_up: Option<i64>,
}

fn lags<'a>(survey: &'a ClusterSurvey, groups: &'a SurveyedGroups) -> Vec<ConsumerLag<'a>> {
    let mut lags = Vec::new();
    for (group, found) in groups {
        for (&place, offset) in &found.offsets {
            let partition = &survey.partitions[place];
            let unread = survey.unread(place, offset);
            let held = partition.bounds.map(|(start, end)| end.saturating_sub(start));
            let removed = |(start, _)| {
                let first = offset.committed.unwrap_or(start);
                UnreadRecords::removed(offset.removed_unread, first, offset.finished, start)
            };
            lags.push(ConsumerLag {
                group,
                partition,
                committed: offset.committed,
                records: unread.map(|unread| unread.count),
                millis: unread.and_then(|unread| unread.age_ms),
                uncommitted: if offset.committed.is_some() { Some(0) } else { held },
                removed_unread: partition.bounds.map(removed),
                given_up: offset.given_up.map(u64::cast_signed),
            });
        }
    }
    lags
}

type LagValue = fn(&ConsumerLag<'_>) -> Option<i64>;

fn total(value: LagValue) -> impl Fn(&[ConsumerLag<'_>]) -> Option<i64> {
    move |lags| UnreadRecords::total(lags.iter().map(value))
}

/// The sum for a counter. It is left out if a part is unknown, because Prometheus would take a smaller sum for a reset.
fn count(value: LagValue) -> impl Fn(&[ConsumerLag<'_>]) -> Option<i64> {
    move |lags| lags.iter().try_fold(0_i64, |sum, lag| Some(sum.saturating_add(value(lag)?)))
}

fn oldest_seconds(lags: &[ConsumerLag<'_>]) -> Option<f64> {
    UnreadRecords::oldest(lags.iter().map(|lag| lag.millis)).map(seconds)
}

fn seconds(millis: i64) -> f64 {
    millis as f64 / 1e3
}

fn by_partition<T: PageText>(
    page: &mut MetricsPage<'_>,
    metric: &m::Metric,
    lags: &[ConsumerLag<'_>],
    value: impl Fn(&ConsumerLag<'_>) -> Option<T>,
) {
    page.family(metric, |page| {
        for (lag, value) in lags.iter().filter_map(|lag| Some((lag, value(lag)?))) {
            page.row(&[lag.group, &lag.partition.topic, &lag.partition.index], value);
        }
    });
}

fn by_topic<T: PageText>(
    page: &mut MetricsPage<'_>,
    metric: &m::Metric,
    lags: &[ConsumerLag<'_>],
    value: impl Fn(&[ConsumerLag<'_>]) -> Option<T>,
) {
    page.family(metric, |page| {
        for run in lags.chunk_by(|one, next| {
            one.group == next.group && one.partition.topic == next.partition.topic
        }) {
            if let Some(value) = value(run) {
                page.row(&[run[0].group, &run[0].partition.topic], value);
            }
        }
    });
}
