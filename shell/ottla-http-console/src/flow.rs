//! The console's page that shows the traffic from producers to topics to groups as a graph.

use std::sync::Arc;

use ottla_client::admin::WriteRate;
use ottla_console::name::DisplayName;
use ottla_console::pages::flow::{FlowGraph, FlowLink, FlowPage};
use ottla_console::table::TableQuery;
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::acl::AclOperation::{Describe, Read};
use ottla_protocol::acl::AclResourceType::{Cluster, Topic};
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_trees::CollectTree;

use super::frame;
use super::groups::VisibleGroup;
use super::watched::{ConsoleWatches, GroupsMeasurement, TrafficMeasurement, gaps};
use crate::stats::lag_of;

/// A broker reads its counters one after the other, so they do not add up exactly. A remainder below this share of a topic's rate
/// is not shown as an unnamed producer.
const REST_SHARE_MIN: f64 = 0.05;

pub(super) fn routes(watches: &Arc<ConsoleWatches>) -> Vec<HttpRoute> {
    let watches = Arc::clone(watches);
    let right = RouteRight::Each("DESCRIBE on each topic and group; READ for its producers");
    vec![frame::page("/console/flow", right, "The flow of records", move |call| {
        page(Arc::clone(&watches), call)
    })]
}

async fn page(watches: Arc<ConsoleWatches>, call: Arc<HttpCall>) -> HttpResult<FlowPage> {
    let (traffic, groups) = tokio::join!(watches.traffic.get(&call), watches.groups.get(&call));
    let traffic = traffic?;
    let groups = groups?;
    let query = frame::table_query(&call, "-rate");
    let mut links: Vec<_> = traffic.iter().flat_map(|traffic| writes(&call, traffic)).collect();
    links.extend(groups.iter().flat_map(|groups| reads(&call, groups)));
    keep_found(&query, &mut links);
    let graph = FlowGraph::of(&links);
    query.order(&mut links, |one, other| match query.sort_key() {
        "name" => one.name.cmp(&other.name),
        "topic" => one.topic.cmp(&other.topic),
        "behind" => one.lag_ms.0.cmp(&other.lag_ms.0),
        _ => one.records.0.unwrap_or(0.0).total_cmp(&other.records.0.unwrap_or(0.0)),
    });
    let mut failed = groups.as_ref().map(|groups| groups.survey.failed.clone()).unwrap_or_default();
    failed.extend(traffic.iter().flat_map(|traffic| traffic.failed.clone()));
    Ok(FlowPage {
        is_measured: groups.is_some() && traffic.is_some_and(|traffic| traffic.has_rates()),
        gaps: gaps("numbers", &failed),
        graph,
        table: query.page_of(links, |link| link),
    })
}

fn is_internal(topic: &str) -> bool {
    topic.starts_with("__") || topic == "_schemas"
}

/// The producers of each topic. This checks the same permissions that a broker requires for its traffic counters.
fn writes(call: &HttpCall, traffic: &TrafficMeasurement) -> Vec<FlowLink> {
    let mut links = Vec::new();
    let sees_all = call.may(Describe, Cluster, CLUSTER_NAME);
    let topics = traffic
        .rates
        .iter()
        .filter(|(name, _)| !is_internal(name) && call.may(Describe, Topic, name));
    for (name, topic) in topics {
        let link = |rate: WriteRate| FlowLink {
            topic: name.to_string(),
            records: traffic.has_rates().then_some(rate.records).into(),
            bytes: traffic.has_rates().then_some(rate.bytes).into(),
            ..FlowLink::default()
        };
        let mut rest = topic.written;
        let sees_writers = sees_all || call.may(Read, Topic, name);
        for ((user, client_id), rate) in topic.writers.iter().filter(|_| sees_writers) {
            let user = (user != "ANONYMOUS").then(|| DisplayName::of(user));
            links.push(FlowLink { name: Some(DisplayName::of(client_id)), user, ..link(*rate) });
            rest = WriteRate {
                records: rest.records - rate.records,
                bytes: (rest.bytes - rate.bytes).max(0.0),
            };
        }
        if rest.records > topic.written.records * REST_SHARE_MIN {
            links.push(link(rest));
        }
    }
    links
}

fn reads(call: &HttpCall, measure: &GroupsMeasurement) -> Vec<FlowLink> {
    let mut links = Vec::new();
    for visible in measure
        .survey
        .groups
        .iter()
        .filter_map(|group| VisibleGroup::of(call, group, Some(&measure.trends)))
    {
        let mut rates = visible.course.into_iter().flat_map(|course| course.topic_rates());
        links.extend(visible.group.topics().map(|(topic, rows)| {
            let (lag, lag_ms) = lag_of(rows);
            FlowLink {
                is_group: true,
                name: Some(DisplayName::of(&visible.group.listing.group)),
                topic: topic.to_string(),
                records: rates.next().flatten().into(),
                lag: lag.into(),
                lag_ms: lag_ms.into(),
                is_falling_behind: visible.is_falling_behind(),
                ..FlowLink::default()
            }
        }));
    }
    links
}

/// Keeps the graph's edges that match the search. For a matching producer it also keeps the groups that read its topics, and the
/// reverse.
fn keep_found(query: &TableQuery, links: &mut Vec<FlowLink>) {
    let is_found = |link: &FlowLink| {
        query.matches(&link.topic)
            || link.name.iter().chain(&link.user).any(|name| query.matches(&name.0))
    };
    if links.iter().all(is_found) {
        return;
    }
    let found = links.iter().filter(|link| is_found(link));
    let other_sides = found.map(|link| (!link.is_group, link.topic.clone())).collect_set();
    links.retain(|link| {
        is_found(link) || other_sides.contains(&(link.is_group, link.topic.clone()))
    });
}
