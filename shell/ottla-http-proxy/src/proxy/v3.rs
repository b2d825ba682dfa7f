//! The routes of the REST proxy's API v3: administration, and streaming produce.

use std::sync::Arc;

use hyper::Method;
use ottla_http::answer::JSON;
use ottla_http::route::RouteRight::{Cluster, Each, Group, Topic};
use ottla_http::route::{HttpRoute, with};
use ottla_protocol::acl::AclOperation::{
    Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Write,
};

use super::state::ProxyState;

mod links;

mod cluster;

mod topics;

mod partitions;

mod configs;

mod acls;

mod groups;

mod objects;

mod record;

mod answers;

mod produce;

mod batch;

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

/// The routes for the settings below a path.
macro_rules! settings {
    ($list:literal $one:literal $alter:literal, $right:path) => {
        [
            below!(GET $list, $right(DescribeConfigs), "The settings", configs::list),
            below!(GET $one, $right(DescribeConfigs), "A setting", configs::get),
            below!(PUT $one, $right(AlterConfigs), "Sets a setting", configs::set)
                .takes(&[JSON], configs::value_schema)
                .answers(204, JSON),
            below!(DELETE $one, $right(AlterConfigs), "Resets a setting", configs::reset).answers(204, JSON),
            below!(POST $alter, $right(AlterConfigs), "Changes settings", configs::alter)
                .takes(&[JSON], configs::changes_schema)
                .answers(204, JSON),
        ]
    };
}

pub(super) fn routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let records = (Method::POST, "/v3/clusters/{cluster}/topics/{topic}/records");
    let summary =
        "Writes a record, or a stream of them; each gets an answer with its own error_code";
    let produce = HttpRoute::new(records, Topic(Write), summary, with(state, produce::serve));
    let batch = (Method::POST, "/v3/clusters/{cluster}/topics/{topic}/records:batch");
    let summary = "Writes a list of records; the answer has successes and failures";
    let batch = HttpRoute::new(batch, Topic(Write), summary, with(state, batch::serve));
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
        below!(POST "/acls:batch", Cluster(Alter), "Adds ACLs", acls::create_all)
            .takes(&[JSON], acls::list_schema)
            .answers(204, JSON),
        below!(DELETE "/acls", Cluster(Alter), "Deletes the ACLs that match", acls::delete)
            .query(acls::FILTER),
        HttpRoute { takes_stream: true, ..produce.takes(&[JSON], record::schema) },
        batch.takes(&[JSON], batch::schema).answers(207, JSON),
    ];
    routes.extend([topic_routes(), config_routes(), group_routes()].into_iter().flatten());
    routes
}

/// In a path, `-` means all topics. Such a route must come before the route with a topic name in the same position.
fn topic_routes() -> Vec<HttpRoute> {
    let creating = Each("CREATE on the topic or on the cluster");
    let listed = Each("the answer has the topics that the caller may DESCRIBE");
    vec![
        below!(GET "/topics", listed, "The topics", topics::list).query(topics::QUERY),
        below!(POST "/topics", creating, "Creates a topic", topics::create).takes(&[JSON], topics::schema).answers(201, JSON),
        below!(GET "/topics/{topic}", Topic(Describe), "A topic", topics::get).query(topics::QUERY),
        below!(PATCH "/topics/{topic}", Topic(Alter), "Adds partitions", topics::grow).takes(&[JSON], topics::add_partitions_schema),
        below!(DELETE "/topics/{topic}", Topic(Delete), "Deletes a topic", topics::delete).answers(204, JSON),
        below!(GET "/topics/{topic}/partitions", Topic(Describe), "The partitions of a topic", partitions::list),
        below!(GET "/topics/{topic}/partitions/{partition}", Topic(Describe), "A partition", partitions::get),
        below!(GET "/topics/{topic}/partitions/{partition}/offset", Topic(Describe), "The ends of a partition", partitions::offsets)
            .query(partitions::OFFSET_QUERY),
        below!(GET "/topics/{topic}/partitions/{partition}/replicas", Topic(Describe), "The replicas of a partition", partitions::replicas),
        below!(GET "/topics/{topic}/partitions/{partition}/replicas/{broker}", Topic(Describe), "A replica", partitions::replica),
        below!(GET "/brokers/{broker}/partition-replicas", listed, "The replicas on a broker", partitions::of_broker),
        below!(GET "/topics/-/partitions/-/reassignment", Cluster(Describe), "All moves of replicas", partitions::reassignments),
        below!(GET "/topics/{topic}/partitions/-/reassignment", Cluster(Describe), "The moves in a topic", partitions::reassignments),
        below!(GET "/topics/{topic}/partitions/{partition}/reassignment", Cluster(Describe), "The move of a partition", partitions::reassignment),
    ]
}

fn config_routes() -> Vec<HttpRoute> {
    let listed =
        Each("the answer has the topics that the caller may DESCRIBE and DESCRIBE_CONFIGS");
    let mut routes = vec![
        below!(GET "/topics/-/configs", listed, "The settings of all topics", configs::of_all_topics),
        below!(POST "/topics/-/configs:alter", Each("ALTER_CONFIGS on each topic"), "Changes settings of several topics", configs::alter_topics)
            .takes(&[JSON], configs::topics_changes_schema)
            .answers(204, JSON),
        below!(GET "/brokers/-/configs", Cluster(DescribeConfigs), "The settings of all brokers", configs::of_all_brokers),
    ];
    routes.extend(settings!("/topics/{topic}/configs" "/topics/{topic}/configs/{name}" "/topics/{topic}/configs:alter", Topic));
    routes.extend(settings!("/brokers/{broker}/configs" "/brokers/{broker}/configs/{name}" "/brokers/{broker}/configs:alter", Cluster));
    routes.extend(
        settings!("/broker-configs" "/broker-configs/{name}" "/broker-configs:alter", Cluster),
    );
    routes
}

fn group_routes() -> Vec<HttpRoute> {
    vec![
        below!(GET "/consumer-groups", Each("the answer has the groups that the caller may DESCRIBE"), "The groups", groups::list),
        below!(GET "/consumer-groups/{group}", Group(Describe), "A group", groups::get),
        below!(GET "/consumer-groups/{group}/consumers", Group(Describe), "The members of a group", groups::consumers),
        below!(GET "/consumer-groups/{group}/consumers/{consumer}", Group(Describe), "A member", groups::consumer),
        below!(GET "/consumer-groups/{group}/consumers/{consumer}/assignments", Group(Describe), "The partitions of a member", groups::assignments),
        below!(GET "/consumer-groups/{group}/consumers/{consumer}/assignments/{topic}/partitions/{partition}", Group(Describe), "A partition of a member", groups::assignment),
        below!(GET "/consumer-groups/{group}/lags", Group(Describe), "The lag in each partition", groups::lags),
        below!(GET "/consumer-groups/{group}/lags/{topic}/partitions/{partition}", Group(Describe), "The lag in one partition", groups::lag),
        below!(GET "/consumer-groups/{group}/lag-summary", Group(Describe), "The largest and the total lag", groups::lag_summary),
    ]
}
