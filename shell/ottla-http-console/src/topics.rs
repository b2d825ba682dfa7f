//! The list of topics, and the creation of one.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker::activity::TopicActivity;
use ottla_client::admin::UnreadRecords;
use ottla_client::{Admin, NewTopic};
use ottla_config::units;
use ottla_console::command::ShellCommand;
use ottla_console::link;
use ottla_console::pages::topics::{TopicBadges, TopicLine, TopicsPage};
use ottla_console::shown::{DisplayCount, counted};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_protocol::Str;
use ottla_protocol::acl::AclOperation::{Create, Describe, DescribeConfigs};
use ottla_protocol::acl::AclResourceType::{Cluster, Group, Topic};
use ottla_protocol::acl::CLUSTER_NAME;

use super::change::{ActionForm, ChangeDone, ConsoleChange};
use super::{frame, health};
use crate::stats;

pub(super) fn routes() -> Vec<HttpRoute> {
    vec![
        frame::page(
            "/console/topics",
            RouteRight::Each("DESCRIBE on each topic"),
            "The topics",
            list,
        ),
        frame::action(
            "/console/topics",
            RouteRight::Each("CREATE on the topic"),
            "Creates a topic",
            create,
        ),
    ]
}

/// A topic with the numbers that a list can be sorted by.
struct SortedTopic<'a> {
    topic: &'a TopicImage,
    activity: Option<&'a TopicActivity>,
    /// The number of groups that read the topic, and their worst lag.
    readers: (usize, Option<i64>),
}

async fn list(call: Arc<HttpCall>) -> HttpResult<TopicsPage> {
    let node = call.node()?;
    let stats = stats::of(node).await;
    let image = node.gateway.image();
    let query = frame::table_query(&call, "name");
    let shows_internal = call.query("internal")? == Some(true);
    let mut readers = BTreeMap::<&str, (usize, Option<i64>)>::new();
    for (_, group) in stats.groups.iter().filter(|(id, _)| call.may(Describe, Group, id)) {
        for read in &group.topics {
            let (count, worst) = readers.entry(&read.topic).or_insert((0, Some(0)));
            (*count, *worst) = (*count + 1, UnreadRecords::oldest([read.millis, *worst]));
        }
    }
    let visible: Vec<_> =
        visible(&call, &image).filter(|topic| shows_internal || !is_internal(topic)).collect();
    let partitions = visible.iter().map(|topic| topic.partitions.len()).sum();
    let summary =
        format!("{} with {}", counted(visible.len(), "topic"), counted(partitions, "partition"));
    let found =
        visible.into_iter().filter(|topic| query.matches(&topic.name)).map(|topic| SortedTopic {
            topic,
            activity: stats.topics.get(&topic.name),
            readers: readers.get(&*topic.name).copied().unwrap_or_default(),
        });
    let mut rows: Vec<_> = found.collect();
    match sort_number(query.sort_key()) {
        Some(number) => query.order(&mut rows, |one, other| number(one).total_cmp(&number(other))),
        None => query.order(&mut rows, |one, other| one.topic.name.cmp(&other.topic.name)),
    }
    let table = query.page_of(rows, |SortedTopic { topic, activity, readers }| TopicLine {
        name: topic.name.to_string(),
        partitions: DisplayCount::of(topic.partitions.len()),
        replicas: topic.replication_factor(),
        records: activity.map(|one| one.records).into(),
        bytes: activity.map(|one| one.bytes).into(),
        records_in: activity.map(|one| f64::from(one.records_in)).into(),
        bytes_in: activity.map(|one| f64::from(one.bytes_in)).into(),
        bytes_out: activity.map(|one| f64::from(one.bytes_out)).into(),
        groups: if stats.has_groups { DisplayCount::of(readers.0) } else { DisplayCount(None) },
        lag_ms: readers.1.into(),
        marks: marks(&call, &image, topic),
    });
    Ok(TopicsPage { table, summary, shows_internal, may_create: may_create(&call) })
}

pub(super) fn may_create(call: &HttpCall) -> bool {
    let may_some =
        call.node().is_ok_and(|node| node.gateway.may_on_some(&call.caller, Create, Topic));
    !frame::is_read_only(call) && (may_some || call.may(Create, Cluster, CLUSTER_NAME))
}

fn sort_number(key: &str) -> Option<fn(&SortedTopic<'_>) -> f64> {
    Some(match key {
        "partitions" => |row| row.topic.partitions.len() as f64,
        "replicas" => |row| row.topic.replication_factor() as f64,
        "records" => |row| row.activity.map_or(0.0, |one| one.records as f64),
        "size" => |row| row.activity.map_or(0.0, |one| one.bytes as f64),
        "rate" => |row| row.activity.map_or(0.0, |one| one.records_in.into()),
        "in" => |row| row.activity.map_or(0.0, |one| one.bytes_in.into()),
        "out" => |row| row.activity.map_or(0.0, |one| one.bytes_out.into()),
        "groups" => |row| row.readers.0 as f64,
        "lag" => |row| row.readers.1.unwrap_or(-1) as f64,
        _ => return None,
    })
}

/// The topics that the caller may describe, by name.
pub(super) fn visible<'a>(
    call: &'a HttpCall,
    image: &'a MetadataImage,
) -> impl Iterator<Item = &'a TopicImage> {
    image.topics.iter().map(|topic| &**topic).filter(|topic| call.may(Describe, Topic, &topic.name))
}

/// Kafka's own topics, and that of the schema registry.
pub(super) fn is_internal(topic: &TopicImage) -> bool {
    topic.is_internal() || &*topic.name == "_schemas"
}

pub(super) fn marks(call: &HttpCall, image: &MetadataImage, topic: &TopicImage) -> TopicBadges {
    let node = call.started.as_ref().filter(|_| call.may(DescribeConfigs, Topic, &topic.name));
    let policy = node.map(|node| {
        health::topic_setting(image, &node.gateway.config().layers, topic, "cleanup.policy")
    });
    let led = || topic.partitions.values().filter(|partition| partition.has_leader());
    TopicBadges {
        is_internal: is_internal(topic),
        is_compacted: policy.is_some_and(|policy| policy.contains("compact")),
        offline: topic.partitions.len() - led().count(),
        under_replicated: led().filter(|partition| health::is_under_replicated(partition)).count(),
    }
}

async fn create(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let lines: Vec<&str> =
        form.text("settings").lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let topic = NewTopic {
        partitions: form.number("partitions")?,
        replication_factor: form.number("replicas")?,
        configs: lines.iter().map(|line| setting(line)).collect::<HttpResult<_>>()?,
        ..NewTopic::new(Str::copy_from(form.required("name")?))
    };
    let command = ShellCommand::ottla("topic create")
        .arg(&topic.name)
        .options("--partitions", topic.partitions)
        .options("--replicas", topic.replication_factor)
        .options("--config", lines);
    Ok(ConsoleChange::new(command, async move {
        Admin::new(call.client()?).create_topic(&topic, false).await?;
        let done = ChangeDone::new(format!("Created the topic {}.", topic.name));
        Ok(if call.may(Describe, Topic, &topic.name) {
            done.go_to(link::topic(&topic.name))
        } else {
            done
        })
    }))
}

/// `key=value`, with units as on the command line.
pub(super) fn setting(line: &str) -> HttpResult<(Str, Str)> {
    let wrong = |reason| HttpError::new(422, reason);
    let (key, value) =
        line.split_once('=').ok_or_else(|| wrong(format!("write {line:?} as key=value")))?;
    let value = units::setting(key.trim(), value.trim()).map_err(wrong)?;
    Ok((Str::copy_from(key.trim()), value.into()))
}
