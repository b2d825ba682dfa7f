//! The routes of version 3: administration, and produce as a stream.

use std::sync::Arc;

use hyper::Method;
use ottla_protocol::acl::AclOperation::{
    Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Write,
};

use super::state::ProxyState;
use crate::answer::JSON;
use crate::route::RouteRight::{Cluster, Each, Group, Topic};
use crate::route::{HttpRoute, with};

mod links;

mod cluster;

mod topics;

mod configs;

mod acls;

mod groups;

mod objects;

mod produce;

use links::ClusterCall;

/// A route below a cluster.
macro_rules! below {
    ($method:ident $path:literal, $right:expr, $summary:literal, $handler:path) => {
        HttpRoute::new(
            (Method::$method, concat!("/v3/clusters/{cluster}", $path)),
            $right,
            $summary,
            async |call| $handler(ClusterCall::new(call)?).await,
        )
    };
}

pub(super) fn routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let records = (Method::POST, "/v3/clusters/{cluster}/topics/{topic}/records");
    let summary =
        "Writes a record, or a stream of them; each gets an answer with its own error_code";
    let produce = HttpRoute::new(records, Topic(Write), summary, with(state, produce::serve));
    let mut routes = vec![
        HttpRoute::new(
            (Method::GET, "/v3/clusters"),
            Each("none"),
            "The one cluster",
            cluster::list,
        ),
        below!(GET "", Each("none"), "The cluster", cluster::get),
        below!(GET "/brokers", Each("none"), "The brokers", cluster::brokers),
        below!(GET "/brokers/{broker}", Each("none"), "A broker", cluster::broker),
        below!(GET "/acls", Cluster(Describe), "The ACLs that match", acls::list)
            .query(acls::FILTER),
        below!(POST "/acls", Cluster(Alter), "Adds an ACL", acls::create)
            .takes(&[JSON], acls::schema)
            .answers(201, JSON),
        below!(DELETE "/acls", Cluster(Alter), "Deletes the ACLs that match", acls::delete)
            .query(acls::FILTER),
        below!(GET "/consumer-groups", Each("the answer has the groups that the caller may DESCRIBE"), "The groups", groups::list),
        below!(GET "/consumer-groups/{group}", Group(Describe), "A group", groups::get),
        below!(GET "/consumer-groups/{group}/consumers", Group(Describe), "The members of a group", groups::consumers),
        below!(GET "/consumer-groups/{group}/consumers/{consumer}", Group(Describe), "A member", groups::consumer),
        below!(GET "/consumer-groups/{group}/lags", Group(Describe), "The lag in each partition", groups::lags),
        below!(GET "/consumer-groups/{group}/lags/{topic}/partitions/{partition}", Group(Describe), "The lag in one partition", groups::lag),
        below!(GET "/consumer-groups/{group}/lag-summary", Group(Describe), "The largest and the total lag", groups::lag_summary),
        HttpRoute { takes_stream: true, ..produce.takes(&[JSON], produce::schema) },
    ];
    routes.extend(topic_routes());
    routes
}

fn topic_routes() -> Vec<HttpRoute> {
    let creating = Each("CREATE on the topic or on the cluster");
    vec![
        below!(GET "/topics", Each("the answer has the topics that the caller may DESCRIBE"), "The topics", topics::list),
        below!(POST "/topics", creating, "Creates a topic", topics::create).takes(&[JSON], topics::schema).answers(201, JSON),
        below!(GET "/topics/{topic}", Topic(Describe), "A topic", topics::get),
        below!(PATCH "/topics/{topic}", Topic(Alter), "Adds partitions", topics::grow).takes(&[JSON], topics::growth_schema),
        below!(DELETE "/topics/{topic}", Topic(Delete), "Deletes a topic", topics::delete).answers(204, JSON),
        below!(GET "/topics/{topic}/partitions", Topic(Describe), "The partitions of a topic", topics::partitions),
        below!(GET "/topics/{topic}/partitions/{partition}", Topic(Describe), "A partition", topics::partition),
        below!(GET "/topics/{topic}/configs", Topic(DescribeConfigs), "The settings of a topic", configs::list),
        below!(GET "/topics/{topic}/configs/{name}", Topic(DescribeConfigs), "A setting", configs::get),
        below!(PUT "/topics/{topic}/configs/{name}", Topic(AlterConfigs), "Sets a setting", configs::set)
            .takes(&[JSON], configs::value_schema)
            .answers(204, JSON),
        below!(DELETE "/topics/{topic}/configs/{name}", Topic(AlterConfigs), "Resets a setting", configs::reset)
            .answers(204, JSON),
        below!(POST "/topics/{topic}/configs:alter", Topic(AlterConfigs), "Changes settings", configs::alter)
            .takes(&[JSON], configs::changes_schema)
            .answers(204, JSON),
    ]
}
