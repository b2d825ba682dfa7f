//! The records of a share group by their state. Only the leaders of its partitions know them.

use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::admin::{GroupOverview, UnreadRecords};
use ottla_client::{Admin, Lane, Target};
use ottla_console::pages::groups::ShareGroupTotals;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_protocol::messages::DescribeGroupsRequest;
use ottla_queue::QueueCounts;
use ottla_trees::CollectTree;

const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Adds up the share group's record counts from all brokers, for the topics in `group` only. All numbers are unknown if a broker
/// does not report its counts.
pub(super) async fn totals(
    call: &HttpCall,
    admin: &Admin<OsEnv>,
    group: &GroupOverview,
) -> HttpResult<ShareGroupTotals> {
    let image = call.node()?.gateway.image();
    let topics =
        group.topics().filter_map(|(name, _)| Some(image.topics.get(name)?.id)).collect_set();
    let request = DescribeGroupsRequest {
        groups: vec![group.listing.group.clone()],
        unknown_tagged_fields: vec![QueueCounts::field(&[])],
        ..Default::default()
    };
    let asking: Vec<_> =
        image.live_brokers().map(|broker| counts_of(admin, broker.id, &request)).collect();
    let reports: Option<Vec<_>> = join_all(asking).await.into_iter().collect();
    let sum = |count: fn(&QueueCounts) -> u64| {
        let shown = reports.as_ref()?.iter().flatten().filter(|one| topics.contains(&one.topic_id));
        i64::try_from(shown.map(count).fold(0, u64::saturating_add)).ok()
    };
    // The partition leaders forget a share group that has no members, so ask the share coordinators, which keep this count.
    let offsets =
        call.env.timeout(ANSWER_MAX, admin.share_group_offsets(&group.listing.group)).await;
    let given_up = offsets.ok().and_then(Result::ok).and_then(|offsets| {
        UnreadRecords::total(offsets.values().map(|one| i64::try_from(one.given_up?).ok()))
    });
    Ok(ShareGroupTotals {
        waiting: sum(QueueCounts::waiting).into(),
        held: sum(|one| one.held).into(),
        retried: sum(|one| one.retried).into(),
        dead: given_up.into(),
    })
}

async fn counts_of(
    admin: &Admin<OsEnv>,
    broker: i32,
    request: &DescribeGroupsRequest,
) -> Option<Vec<QueueCounts>> {
    let asking =
        admin.client().call(Target::Broker(broker), Lane::default(), request, Duration::ZERO);
    let answer = admin.client().env().timeout(ANSWER_MAX, asking).await.ok()?.ok()?;
    QueueCounts::among(&answer.unknown_tagged_fields)
}
