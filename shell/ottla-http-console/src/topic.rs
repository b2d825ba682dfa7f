//! The console's pages of one topic (their shared heading, partitions, settings and groups), and the actions that empty or delete
//! it.

use std::sync::Arc;

use ottla_broker::callers::HttpCaller;
use ottla_client::Admin;
use ottla_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use ottla_console::command::ShellCommand;
use ottla_console::name::DisplayName;
use ottla_console::pages::topic::{
    PartitionLine, ReaderLine, SettingLine, TopicGroupsPage, TopicHead, TopicPartitionsPage,
    TopicSettingsPage,
};
use ottla_console::plot::ShareBar;
use ottla_console::shown::{DisplayCount, counted};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::Str;
use ottla_protocol::acl::AclOperation::{
    Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Write,
};
use ottla_protocol::acl::AclResourceType::{Group, Topic};

use super::change::{ActionForm, ChangeDone, ConsoleChange};
use super::leaders::{self, TopicLeaders};
use super::{frame, topics};
use crate::stats;

pub(super) fn routes() -> Vec<HttpRoute> {
    let on = RouteRight::Topic;
    vec![
        frame::page(
            "/console/topics/{topic}/partitions",
            on(Describe),
            "A topic's partitions",
            partitions,
        ),
        frame::page(
            "/console/topics/{topic}/settings",
            on(Describe),
            "A topic's settings",
            settings,
        ),
        frame::page(
            "/console/topics/{topic}/groups",
            on(Describe),
            "The groups that read a topic",
            groups,
        ),
        frame::action(
            "/console/topics/{topic}/partitions",
            on(Alter),
            "Adds partitions",
            add_partitions,
        ),
        frame::action(
            "/console/topics/{topic}/settings",
            on(AlterConfigs),
            "Changes a setting",
            change_setting,
        ),
        frame::action("/console/topics/{topic}/empty", on(Delete), "Deletes all records", empty),
        frame::action("/console/topics/{topic}/delete", on(Delete), "Deletes a topic", delete),
    ]
}

/// `tab` is the end of the page's path.
pub(super) async fn head(call: &HttpCall, tab: &'static str) -> HttpResult<TopicHead> {
    let node = call.node()?;
    let topic = leaders::topic_of(call)?;
    let activity = stats::of(node).await.topics.get(&topic.name).copied();
    Ok(TopicHead {
        name: topic.name.to_string(),
        id: topic.id.to_string(),
        partitions: DisplayCount::of(topic.partitions.len()),
        replicas: topic.replication_factor(),
        records: activity.map(|one| one.records).into(),
        bytes: activity.map(|one| one.bytes).into(),
        records_in: activity.map(|one| f64::from(one.records_in)).into(),
        bytes_in: activity.map(|one| f64::from(one.bytes_in)).into(),
        bytes_out: activity.map(|one| f64::from(one.bytes_out)).into(),
        marks: topics::marks(call, &node.gateway.image(), &topic),
        tab,
        may_send: frame::may_change(call, Write, Topic, &topic.name) && !topic.is_internal(),
        may_delete: frame::may_change(call, Delete, Topic, &topic.name)
            && !topics::is_internal(&topic),
    })
}

async fn partitions(call: Arc<HttpCall>) -> HttpResult<TopicPartitionsPage> {
    // The caller may describe the topic, but the sizes of logs need a permission on the cluster. So ask as the node itself.
    let leaders = TopicLeaders {
        client: call.node()?.client(&HttpCaller::node()),
        ..TopicLeaders::of(&call, true)?
    };
    let all = leaders.topic.partitions.iter().collect();
    let mut table = frame::table_query(&call, "").page_of(all, |(index, state)| PartitionLine {
        partition: *index,
        leader: state.has_leader().then_some(state.leader),
        replicas: state.replicas.to_vec(),
        in_sync: if state.has_leader() { state.isr.to_vec() } else { Vec::new() },
        ..PartitionLine::default()
    });
    let shown: Vec<i32> = table.rows.iter().map(|row| row.partition).collect();
    let (bounds, sizes, topic) = tokio::join!(biased; leaders.bounds(&shown), leaders.sizes(&shown), head(&call, "/partitions"));
    let most = bounds.values().map(|(start, end)| end - start).fold(1, i64::max);
    for row in &mut table.rows {
        row.bytes = sizes.get(&row.partition).map(|bytes| bytes.unsigned_abs()).into();
        if let Some(&(start, end)) = bounds.get(&row.partition) {
            (row.start, row.end, row.records) = (start.into(), end.into(), (end - start).into());
            row.share = ShareBar((end - start) as f64 / most as f64);
        }
    }
    let may_add = frame::may_change(&call, Alter, Topic, &leaders.topic.name)
        && !topics::is_internal(&leaders.topic);
    Ok(TopicPartitionsPage { topic: topic?, table, may_add })
}

async fn settings(call: Arc<HttpCall>) -> HttpResult<TopicSettingsPage> {
    let topic = head(&call, "/settings").await?;
    let mut table = None;
    if call.may(DescribeConfigs, Topic, &topic.name) {
        let entries =
            Admin::new(call.client()?).describe_configs(&Resource::Topic(name_of(&call))).await?;
        let lines = entries.into_iter().map(setting_line);
        let lines = table.insert(lines.collect::<Vec<_>>());
        lines.sort_by_cached_key(|line| {
            (!line.is_changed(), line.source == "default", line.name.clone())
        });
    }
    let may_alter = frame::may_change(&call, AlterConfigs, Topic, &topic.name);
    Ok(TopicSettingsPage { topic, table, may_alter, may_create: topics::may_create(&call) })
}

pub(super) fn setting_line(entry: ConfigEntry) -> SettingLine {
    SettingLine {
        name: entry.name.to_string(),
        value: entry.value.unwrap_or_default().to_string(),
        source: match entry.source {
            ConfigSource::Topic => "topic",
            ConfigSource::DynamicBroker => "broker",
            ConfigSource::DynamicDefaultBroker => "cluster",
            ConfigSource::StaticBroker => "set at start",
            _ => "default",
        },
        documentation: entry.documentation.unwrap_or_default().to_string(),
    }
}

async fn groups(call: Arc<HttpCall>) -> HttpResult<TopicGroupsPage> {
    let topic = head(&call, "/groups").await?;
    let stats = stats::of(call.node()?).await;
    let readers = stats.groups.iter().filter_map(|(id, group)| {
        let read = group.topics.iter().find(|read| *read.topic == topic.name)?;
        call.may(Describe, Group, id).then_some((id, group.members, read))
    });
    let query = frame::table_query(&call, "-lag");
    let mut rows = readers.collect::<Vec<_>>();
    query.order(&mut rows, |one, other| match query.sort_key() {
        "members" => one.1.cmp(&other.1),
        "records" => one.2.records.cmp(&other.2.records),
        "lag" => (one.2.millis, one.2.records).cmp(&(other.2.millis, other.2.records)),
        _ => one.0.cmp(other.0),
    });
    let table = query.page_of(rows, |(id, members, read)| ReaderLine {
        group: DisplayName::of(id),
        members: DisplayCount::of(members),
        lag: read.records.into(),
        lag_ms: read.millis.into(),
    });
    Ok(TopicGroupsPage { topic, table, is_complete: stats.has_groups && stats.silent.is_empty() })
}

fn name_of(call: &HttpCall) -> Str {
    Str::copy_from(call.parameter("topic"))
}

async fn add_partitions(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let topic = leaders::topic_of(&call)?;
    let missing = || {
        HttpError::new(
            422,
            format!("the topic has {}", counted(topic.partitions.len(), "partition")),
        )
    };
    let count: i32 = form.number("partitions")?.ok_or_else(missing)?;
    let command = ShellCommand::ottla("topic alter").arg(&topic.name).option("--partitions", count);
    Ok(ConsoleChange::new(command, async move {
        Admin::new(call.client()?).create_partitions(&topic.name, count, false).await?;
        Ok(ChangeDone::new(format!("The topic {} has {count} partitions.", topic.name)))
    }))
}

async fn change_setting(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let name = name_of(&call);
    let key = form.required("name")?;
    let command = ShellCommand::ottla("topic alter").arg(&name);
    let line = format!("{key}={}", form.text("value").trim());
    let (command, change, done) = if form.is_checked("unset") {
        (
            command.option("--unset", key),
            ConfigChange::Delete(Str::copy_from(key)),
            format!("Reset {key}."),
        )
    } else {
        let (key, value) = topics::setting(&line)?;
        (command.option("--config", &line), ConfigChange::Set(key, value), format!("Set {line}."))
    };
    Ok(ConsoleChange::new(command, async move {
        Admin::new(call.client()?).alter_configs(&Resource::Topic(name), &[change], false).await?;
        Ok(ChangeDone::new(done))
    }))
}

async fn empty(call: Arc<HttpCall>, _: ActionForm) -> HttpResult<ConsoleChange> {
    let name = name_of(&call);
    let command = ShellCommand::ottla("topic empty").arg(&name);
    let confirmation = name.clone();
    let change = ConsoleChange::new(command, async move {
        Admin::new(call.client()?).empty_topic(&name, false).await?;
        let done = ChangeDone::new(format!("Deleted all records of {name}."));
        Ok(done.go_to(ottla_console::link::topic(&name)))
    });
    Ok(change.confirmed_by(&confirmation))
}

async fn delete(call: Arc<HttpCall>, _: ActionForm) -> HttpResult<ConsoleChange> {
    let name = name_of(&call);
    let command = ShellCommand::ottla("topic delete").arg(&name);
    let confirmation = name.clone();
    let change = ConsoleChange::new(command, async move {
        Admin::new(call.client()?).delete_topic(&name).await?;
        Ok(ChangeDone::new(format!("Deleted the topic {name}.")).go_to("/console/topics"))
    });
    Ok(change.confirmed_by(&confirmation))
}
