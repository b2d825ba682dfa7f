//! The pages of one broker, and the action that changes its dynamic settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::client::Target;
use ottla_client::{Admin, Error};
use ottla_console::command::ShellCommand;
use ottla_console::pages::broker::{
    BrokerPage, BrokerSettingLine, BrokerSettingsPage, ListenerLine, ReplicaLine,
};
use ottla_console::table::TablePage;
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_metadata::image::{BrokerRegistration, ListenerEndpoint};
use ottla_protocol::Str;
use ottla_protocol::acl::AclOperation::{AlterConfigs, Describe, DescribeConfigs};
use ottla_protocol::acl::AclResourceType::{Cluster, Topic};
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};

use super::change::{ActionForm, ChangeDone, ConsoleChange};
use super::watched::ConsoleWatches;
use super::{cluster, frame, topic, topics};

pub(super) fn routes(watches: &Arc<ConsoleWatches>) -> [HttpRoute; 3] {
    let watches = Arc::clone(watches);
    let on = RouteRight::Cluster;
    [
        frame::page("/console/brokers/{broker}", on(Describe), "A broker", move |call| {
            page(Arc::clone(&watches), call)
        }),
        frame::page(
            "/console/brokers/{broker}/settings",
            on(DescribeConfigs),
            "A broker's settings",
            settings,
        ),
        frame::action(
            "/console/brokers/{broker}/settings",
            on(AlterConfigs),
            "Changes a setting",
            change_setting,
        ),
    ]
}

fn registration(call: &HttpCall) -> HttpResult<BrokerRegistration> {
    let id = call.parameter("broker");
    let image = call.node()?.gateway.image();
    let found = id.parse().ok().and_then(|id| image.brokers.get(id).cloned());
    found.ok_or_else(|| HttpError::new(404, format!("the cluster has no broker {id:?}")))
}

/// Waits briefly for a broker's own answer. A fenced broker is not asked.
async fn ask<T>(
    call: &HttpCall,
    broker: &BrokerRegistration,
    asking: impl Future<Output = ottla_client::Result<T>> + Send,
) -> HttpResult<T> {
    let silent = || HttpError::new(503, format!("broker {} does not answer", broker.id));
    if broker.fenced {
        return Err(silent());
    }
    Ok(call.env.timeout(ANSWER_MAX, asking).await.map_err(|_| silent())??)
}

async fn page(watches: Arc<ConsoleWatches>, call: Arc<HttpCall>) -> HttpResult<BrokerPage> {
    let broker = registration(&call)?;
    let id = broker.id;
    let client = call.client()?;
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let check = |response: &DescribeLogDirsResponse| {
        Error::check(response.error_code, || format!("describe the logs of broker {id}"), None)
    };
    let asking = ask(&call, &broker, client.retry(Target::Broker(id), &request, check));
    let (measure, logs) = tokio::join!(biased; watches.cluster.get(&call), asking);
    let measure = measure?;
    let status = measure.as_ref().map(|measure| &measure.status);
    Ok(BrokerPage {
        id,
        node: status
            .and_then(|status| status.nodes.iter().find(|node| node.id == id))
            .map(cluster::node_line),
        listeners: broker.endpoints.iter().map(listener_line).collect(),
        disks: status.into_iter().flat_map(cluster::disks).filter(|disk| disk.node == id).collect(),
        gaps: Vec::from_iter(
            logs.as_ref()
                .err()
                .map(|error| format!("Sizes and directories are missing: {}.", error.message)),
        ),
        table: replicas(&call, id, &logs.unwrap_or_default())?,
    })
}

fn listener_line(endpoint: &ListenerEndpoint) -> ListenerLine {
    let ListenerEndpoint { name, host, port, security_protocol } = endpoint;
    let protocols = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
    ListenerLine {
        name: name.to_string(),
        address: if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        },
        protocol: protocols.get(*security_protocol as usize).unwrap_or(&"unknown"),
    }
}

fn replicas(
    call: &HttpCall,
    id: i32,
    logs: &DescribeLogDirsResponse,
) -> HttpResult<TablePage<ReplicaLine>> {
    let mut stored = BTreeMap::new();
    for (dir, topic) in
        logs.results.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic)))
    {
        let current = topic.partitions.iter().filter(|one| !one.is_future_key);
        stored.extend(
            current.map(|one| {
                ((&topic.name, one.partition_index), (one.partition_size, &dir.log_dir))
            }),
        );
    }
    let query = frame::table_query(call, "-size");
    let image = call.node()?.gateway.image();
    let mut rows = Vec::new();
    for topic in image.topics.iter().filter(|topic| call.may(Describe, Topic, &topic.name)) {
        for (index, partition) in
            topic.partitions.iter().filter(|(_, one)| one.replicas.contains(&id))
        {
            let role = match partition.leader {
                ..0 => "offline",
                leader if leader == id => "leader",
                _ if partition.isr.contains(&id) => "follower",
                _ => "out of sync",
            };
            let at = (&topic.name, *index);
            rows.extend(
                query
                    .matches(&format!("{} {role}", topic.name))
                    .then(|| (at, role, stored.get(&at).copied())),
            );
        }
    }
    rows.sort_unstable();
    query.order(&mut rows, |one, other| match query.sort_key() {
        "role" => one.1.cmp(other.1),
        "size" => one.2.cmp(&other.2),
        _ => one.0.cmp(&other.0),
    });
    Ok(query.page_of(rows, |((topic, partition), role, log)| ReplicaLine {
        topic: topic.to_string(),
        partition,
        role,
        directory: log.map(|(_, path)| path.to_string()),
        bytes: log.map(|(bytes, _)| bytes.unsigned_abs()).into(),
    }))
}

async fn settings(call: Arc<HttpCall>) -> HttpResult<BrokerSettingsPage> {
    let broker = registration(&call)?;
    let admin = Admin::new(call.client()?);
    let entries =
        ask(&call, &broker, admin.describe_configs(&Resource::Broker(Some(broker.id)))).await?;
    let query = frame::table_query(&call, "");
    let mut lines =
        Vec::from_iter(entries.into_iter().filter(|entry| query.matches(&entry.name)).map(
            |entry| BrokerSettingLine {
                is_secret: entry.sensitive,
                is_read_only: entry.read_only,
                setting: topic::setting_line(entry),
            },
        ));
    lines.sort_by_cached_key(|line| {
        (!line.is_dynamic(), line.setting.source == "default", line.setting.name.clone())
    });
    let may_alter = frame::may_change(&call, AlterConfigs, Cluster, CLUSTER_NAME);
    Ok(BrokerSettingsPage { id: broker.id, table: query.page_of(lines, |line| line), may_alter })
}

async fn change_setting(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let id = (form.text("scope") != "cluster").then_some(registration(&call)?.id);
    let scope = id.map_or("all brokers".to_owned(), |id| format!("broker {id}"));
    let key = form.required("name")?;
    let line = format!("{key}={}", form.text("value").trim());
    let (command, change, done) = if form.is_checked("unset") {
        (
            ShellCommand::ottla("config unset").arg(key),
            ConfigChange::Delete(Str::copy_from(key)),
            format!("Reset {key} for {scope}."),
        )
    } else {
        let (key, value) = topics::setting(&line)?;
        (
            ShellCommand::ottla("config set").arg(&line),
            ConfigChange::Set(key, value),
            format!("Set {line} for {scope}."),
        )
    };
    Ok(ConsoleChange::new(command.options("--broker", id), async move {
        Admin::new(call.client()?).alter_configs(&Resource::Broker(id), &[change], false).await?;
        Ok(ChangeDone::new(done))
    }))
}

const ANSWER_MAX: Duration = Duration::from_secs(5);
