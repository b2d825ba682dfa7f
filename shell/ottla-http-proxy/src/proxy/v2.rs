//! The routes of the REST proxy's API v2: producing, consumer instances, and a little metadata.

use std::sync::Arc;

use hyper::Method;
use ottla_http::route::RouteRight::{Each, Group, Topic};
use ottla_http::route::{HttpRoute, with};
use ottla_protocol::acl::AclOperation::{Describe, Read, Write};

use super::state::ProxyState;

mod media;

mod metadata;

mod produce;

mod consumers;

mod positions;

mod records;

use media::V2;

pub(super) fn routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let listed = Each("the answer has the topics that the caller may DESCRIBE");
    let mut routes = vec![
        HttpRoute::new(
            (Method::GET, "/brokers"),
            Each("none"),
            "The ids of the brokers",
            metadata::brokers,
        ),
        HttpRoute::new(
            (Method::GET, "/topics"),
            listed,
            "The names of the topics",
            metadata::topics,
        ),
        HttpRoute::new(
            (Method::GET, "/topics/{topic}"),
            Topic(Describe),
            "A topic",
            metadata::topic,
        ),
        HttpRoute::new(
            (Method::GET, PARTITIONS),
            Topic(Describe),
            "The partitions of a topic",
            metadata::partitions,
        ),
        HttpRoute::new(
            (Method::GET, PARTITION),
            Topic(Describe),
            "A partition",
            metadata::partition,
        ),
        HttpRoute::new(
            (Method::GET, ENDS),
            Topic(Describe),
            "The ends of a partition",
            metadata::offsets,
        ),
    ];
    for (path, summary) in
        [("/topics/{topic}", "Writes records"), (PARTITION, "Writes records to a partition")]
    {
        let route = HttpRoute::new(
            (Method::POST, path),
            Topic(Write),
            summary,
            with(state, produce::serve),
        );
        routes.push(route.takes(&media::WITH_RECORDS, produce::schema));
    }
    routes.extend(instance_routes(state));
    routes.extend(position_routes(state));
    let typed = routes.into_iter().map(|route| (route.answers.0, route));
    typed.map(|(status, route)| route.answers(status, V2)).collect()
}

const PARTITIONS: &str = "/topics/{topic}/partitions";
const PARTITION: &str = "/topics/{topic}/partitions/{partition}";
const ENDS: &str = "/topics/{topic}/partitions/{partition}/offsets";

/// A route of a consumer instance.
macro_rules! of_instance {
    ($state:expr, $method:ident $path:literal, $summary:literal, $handler:path) => {
        HttpRoute::new(
            (Method::$method, concat!("/consumers/{group}/instances/{instance}", $path)),
            Group(Read),
            $summary,
            with($state, $handler),
        )
    };
}

fn instance_routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let create = with(state, consumers::create);
    let records = of_instance!(state, GET "/records", "The next records, in the instance's format", records::serve).query(&[
            ("timeout", "integer", "Longest wait for records, in milliseconds"),
            ("max_bytes", "integer", "Most bytes of keys and values; one record always comes"),
        ]);
    vec![
        HttpRoute::new(
            (Method::POST, "/consumers/{group}"),
            Group(Read),
            "Creates a consumer instance",
            create,
        )
        .takes(&[V2], consumers::instance_schema),
        of_instance!(state, DELETE "", "Ends a consumer instance", consumers::delete)
            .answers(204, V2),
        of_instance!(state, POST "/subscription", "Subscribes to topics", consumers::subscribe)
            .takes(&[V2], consumers::subscription_schema)
            .answers(204, V2),
        of_instance!(state, GET "/subscription", "The subscribed topics", consumers::subscription),
        of_instance!(state, DELETE "/subscription", "Unsubscribes", consumers::unsubscribe)
            .answers(204, V2),
        HttpRoute { other_answers: &media::WITH_RECORDS, ..records },
    ]
}

fn position_routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let offsets = positions::offsets_schema;
    let partitions = positions::partitions_schema;
    let changes = [
        of_instance!(state, POST "/assignments", "Assigns partitions", positions::assign).takes(&[V2], partitions),
        of_instance!(state, POST "/positions", "Continues at offsets or times", positions::seek)
            .takes(&[V2], positions::positions_schema),
        of_instance!(state, POST "/positions/beginning", "Continues at the first records", positions::to_beginning)
            .takes(&[V2], partitions),
        of_instance!(state, POST "/positions/end", "Continues after the last records", positions::to_end)
            .takes(&[V2], partitions),
    ];
    let others = [
        of_instance!(state, GET "/assignments", "The assigned partitions", positions::assignment),
        of_instance!(state, POST "/offsets", "Commits records as read; all without a body", positions::commit)
            .query(&[("async", "boolean", "The answer comes after the commit in either case")])
            .takes(&[V2], offsets),
        of_instance!(state, GET "/offsets", "Committed offsets of the partitions in the body", positions::committed),
    ];
    changes.map(|route| route.answers(204, V2)).into_iter().chain(others).collect()
}
