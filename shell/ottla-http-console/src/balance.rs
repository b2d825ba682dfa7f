//! The console's page that shows the last plan of the active controller's partition balancer.

use std::sync::Arc;

use ottla_balance::{BalanceProblem, BalanceReport};
use ottla_client::{Error, Target};
use ottla_console::pages::balance::{BalanceMoveLine, BalancePage};
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::acl::AclOperation::Describe;
use ottla_protocol::acl::AclResourceType::Topic;
use ottla_protocol::messages::ListPartitionReassignmentsRequest;

use super::frame;

pub(super) fn route() -> HttpRoute {
    let summary = "The balancer's moves and their reasons";
    frame::page("/console/cluster/balance", RouteRight::Cluster(Describe), summary, page)
}

async fn page(call: Arc<HttpCall>) -> HttpResult<BalancePage> {
    let request = ListPartitionReassignmentsRequest {
        topics: Some(Vec::new()),
        unknown_tagged_fields: vec![BalanceReport::question()],
        ..Default::default()
    };
    let client = call.client()?;
    let answer = client.retry(Target::Controller, &request, |answer| {
        let message = answer.error_message.as_deref();
        Error::check(answer.error_code, || "ask the balancer".to_owned(), message)
    });
    let report = BalanceReport::among(&answer.await?.unknown_tagged_fields).unwrap_or_default();
    let moves = report.moves.into_iter().filter(|one| call.may(Describe, Topic, &one.topic));
    let moves = moves.map(|one| BalanceMoveLine {
        directories: one.directories.iter().map(|(id, path)| format!("{id}:{path}")).collect(),
        bytes: one.bytes.unsigned_abs().into(),
        topic: one.topic,
        partition: one.partition,
        is_under_way: one.is_under_way,
        from: one.from,
        to: one.to,
        reason: one.reason,
    });
    let is_visible = |one: &&BalanceProblem| {
        one.partition.as_ref().is_none_or(|(topic, _)| call.may(Describe, Topic, topic))
    };
    Ok(BalancePage {
        mode: report.mode,
        has_planned: report.has_planned,
        waits: report.waits,
        moves: moves.collect(),
        moves_total: report.moves_total,
        hindrances: report.hindrances.iter().filter(is_visible).map(ToString::to_string).collect(),
        hindrances_total: report.hindrances_total,
    })
}
