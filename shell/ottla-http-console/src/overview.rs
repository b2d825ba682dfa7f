//! The console's overview page, which is the first one that a user sees.

use std::cmp::Reverse;
use std::sync::Arc;

use ottla_broker::activity::ActivitySample;
use ottla_client::admin::UnreadRecords;
use ottla_config::{Advertised, HostPort, SecurityProtocol};
use ottla_console::name::DisplayName;
use ottla_console::pages::overview::{BusyTopic, FirstSteps, OverviewPage, SlowGroup};
use ottla_console::plot::{PlotUnit, ShareBar, TimePlot};
use ottla_console::shown::DisplayCount;
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_protocol::acl::AclOperation::Describe;
use ottla_protocol::acl::AclResourceType::{Cluster, Group, Topic};
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_trees::IndirectSort;

use super::{frame, health, topics};
use crate::stats::{self, ClusterStats};

/// The maximum number of rows in the list of busiest topics, and in the list of slowest groups.
const LISTED_MAX: usize = 5;

pub(super) fn routes() -> Vec<HttpRoute> {
    let right = RouteRight::Each(
        "DESCRIBE on the cluster for health and plots, and on each topic and group",
    );
    vec![frame::page("/console/", right, "The overview", overview)]
}

async fn overview(call: Arc<HttpCall>) -> HttpResult<OverviewPage> {
    let node = call.node()?;
    let stats = stats::of(node).await;
    let image = node.gateway.image();
    let sees_cluster = call.may(Describe, Cluster, CLUSTER_NAME);
    let topics: Vec<_> =
        topics::visible(&call, &image).filter(|topic| !topics::is_internal(topic)).collect();
    let activities = || topics.iter().filter_map(|topic| stats.topics.get(&topic.name));
    let records = activities().map(|one| one.records).fold(0, i64::saturating_add);
    let bytes = activities().map(|one| one.bytes).fold(0, u64::saturating_add);
    let mut groups = groups(&call, &stats);
    let group_count = i64::try_from(groups.len()).ok().filter(|_| stats.has_groups);
    groups.retain(|group| !group.lag.is_zero());
    groups.indirect_sort_by_key(|group| Reverse((group.lag_ms.0, group.lag.0)));
    groups.truncate(LISTED_MAX);
    let is_new = topics.len() <= LISTED_MAX
        && records == 0
        && group_count == Some(0)
        && stats.silent.is_empty();
    Ok(OverviewPage {
        cluster_id: node.gateway.cluster_id().to_owned(),
        health: sees_cluster
            .then(|| health::verdict(&image, &node.gateway.config().layers, &stats)),
        plots: if sees_cluster { plots(&stats) } else { Vec::new() },
        topics: DisplayCount::of(topics.len()),
        partitions: DisplayCount::of(topics.iter().map(|topic| topic.partitions.len()).sum()),
        groups: group_count.into(),
        records: stats.is_measured().then_some(records).into(),
        bytes: stats.is_measured().then_some(bytes).into(),
        busiest: busiest(&topics, &stats),
        slowest: groups,
        first_steps: (is_new && sees_cluster).then(|| first_steps(&call, &image)).flatten(),
    })
}

fn plots(stats: &ClusterStats) -> Vec<TimePlot> {
    let history = stats.history();
    let now_ms = history.last().map_or(stats.at_ms, |last| last.at_ms);
    let line = |value: fn(&ActivitySample) -> f32| {
        history.iter().map(|sample| (sample.at_ms, f64::from(value(sample)))).collect()
    };
    vec![
        TimePlot::new("Bytes", PlotUnit::ByteRate, now_ms)
            .line("in", line(|one| one.bytes_in))
            .line("out", line(|one| one.bytes_out)),
        TimePlot::new("Records", PlotUnit::Rate, now_ms).line("in", line(|one| one.records_in)),
        TimePlot::new("Produce latency", PlotUnit::Millis, now_ms)
            .line("median", line(|one| one.produce_ms[0]))
            .line("99th percentile", line(|one| one.produce_ms[1])),
        TimePlot::new("Furthest behind", PlotUnit::Millis, now_ms)
            .line("of all groups", line(|one| one.worst_lag_ms)),
    ]
}

fn busiest(topics: &[&TopicImage], stats: &ClusterStats) -> Vec<BusyTopic> {
    let known = topics.iter().filter_map(|topic| stats.topics.get_key_value(&topic.name));
    let mut busy: Vec<_> = known.filter(|(_, one)| one.bytes_in > 0.0).collect();
    busy.indirect_sort_by(|(_, one), (_, other)| other.bytes_in.total_cmp(&one.bytes_in));
    let lines = busy.iter().take(LISTED_MAX).map(|(name, one)| BusyTopic {
        name: name.to_string(),
        records_in: f64::from(one.records_in).into(),
        bytes_in: f64::from(one.bytes_in).into(),
        share: ShareBar((one.bytes_in / busy[0].1.bytes_in).into()),
    });
    lines.collect()
}

fn groups(call: &HttpCall, stats: &ClusterStats) -> Vec<SlowGroup> {
    let visible = stats.groups.iter().filter(|(id, _)| call.may(Describe, Group, id));
    let lines = visible.map(|(id, group)| {
        let topics: Vec<_> =
            group.topics.iter().filter(|read| call.may(Describe, Topic, &read.topic)).collect();
        SlowGroup {
            id: DisplayName::of(id),
            members: DisplayCount::of(group.members),
            lag: UnreadRecords::total(topics.iter().map(|read| read.records)).into(),
            lag_ms: UnreadRecords::oldest(topics.iter().map(|read| read.millis)).into(),
        }
    });
    lines.collect()
}

/// Returns the bootstrap address that the page suggests to new users. It prefers a listener other than the inter-broker one. If
/// that has no advertised host, it uses the host from the browser's request.
fn first_steps(call: &HttpCall, image: &MetadataImage) -> Option<FirstSteps> {
    let config = call.started.as_ref()?.gateway.config();
    let listeners = config.served_listeners().filter(|one| !one.is_controller);
    let listener = listeners.min_by_key(|one| Some(*one) == config.inter_broker_listener())?;
    let host = match &listener.advertised {
        Advertised::At { host, .. } if !host.is_empty() => host.clone(),
        _ => {
            let asked: hyper::http::uri::Authority = call.header("host")?.parse().ok()?;
            asked.host().trim_matches(['[', ']']).to_owned()
        }
    };
    let port = image.brokers.get(config.node_id)?.endpoint(&listener.name)?.port;
    Some(FirstSteps {
        bootstrap: HostPort { host, port }.to_string(),
        protocol: (listener.protocol != SecurityProtocol::Plaintext)
            .then(|| listener.protocol.name()),
    })
}
