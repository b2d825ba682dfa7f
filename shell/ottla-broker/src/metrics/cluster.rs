//! Writes the cluster-wide metrics (offsets and lags) under the names of kafka_exporter. A value that is not known has no series.

use ottla_config::HostPort;
use ottla_protocol::Str;

use super::catalogue as m;
use super::page::{MetricsPage, PageText};
use super::survey::{ClusterSurvey, SurveyedPartition};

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
    let lags = lags(survey);
    let seconds = |millis: i64| millis as f64 / 1e3;
    page.single(m::UNTIMED, lags.iter().filter(|lag| lag.millis.is_none()).count());
    by_partition(page, m::COMMITTED, &lags, |lag| Some(lag.committed));
    by_partition(page, m::LAG, &lags, |lag| lag.records);
    by_partition(page, m::LAG_SECONDS, &lags, |lag| lag.millis.map(seconds));
    by_partition(page, m::LAG_MILLIS, &lags, |lag| lag.millis);
    // Clients may commit any number as an offset, so the sums saturate instead of overflowing.
    by_topic(page, m::COMMITTED_SUM, &lags, |lags| {
        lags.iter().map(|lag| lag.committed).reduce(i64::saturating_add)
    });
    by_topic(page, m::LAG_SUM, &lags, |lags| {
        lags.iter().filter_map(|lag| lag.records).reduce(i64::saturating_add)
    });
    by_topic(page, m::LAG_SECONDS_MAX, &lags, |lags| {
        lags.iter().filter_map(|lag| lag.millis).max().map(seconds)
    });
}

/// One group in one partition.
struct ConsumerLag<'a> {
    group: &'a Str,
    partition: &'a SurveyedPartition,
    committed: i64,
    records: Option<i64>,
    millis: Option<i64>,
}

fn lags(survey: &ClusterSurvey) -> Vec<ConsumerLag<'_>> {
    let mut lags = Vec::new();
    for (group, found) in &survey.groups {
        for (&place, &committed) in &found.offsets {
            let partition = &survey.partitions[place];
            let (records, millis) = survey.lag(place, committed);
            lags.push(ConsumerLag { group, partition, committed, records, millis });
        }
    }
    lags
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
