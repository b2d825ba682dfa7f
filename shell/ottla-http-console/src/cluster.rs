//! The cluster page, and its actions: electing preferred leaders and aborting a transaction.

use std::sync::Arc;

use ottla_client::Admin;
use ottla_client::admin::{ClusterStatus, Election, NodeStatus};
use ottla_console::command::ShellCommand;
use ottla_console::name::DisplayName;
use ottla_console::pages::cluster::{
    ClusterNodeLine, ClusterPage, DiskLine, MoveLine, OpenTransactionLine, QuorumSummary,
    UnhealthyPartitionLine,
};
use ottla_console::shown::{DisplayCount, counted};
use ottla_console::table::TablePage;
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::HttpResult;
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::Str;
use ottla_protocol::acl::AclOperation::{Alter, Describe, Write};
use ottla_protocol::acl::AclResourceType::{Cluster, Topic, TransactionalId};
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_trees::IndirectSort;

use super::change::{ActionForm, ChangeDone, ConsoleChange};
use super::frame;
use super::watched::{ConsoleWatches, gaps};

/// The maximum number of rows in tables without pagination.
const ROWS_MAX: usize = 200;
/// The maximum number of nodes or directories that the sentence about a problem names.
const PLACES_MAX: usize = 5;

pub(super) fn routes(watches: &Arc<ConsoleWatches>) -> Vec<HttpRoute> {
    let [of_page, of_elect, of_abort] = [(); 3].map(|()| Arc::clone(watches));
    let aborts = RouteRight::Each("WRITE on the transactional id");
    vec![
        frame::page(
            "/console/cluster",
            RouteRight::Cluster(Describe),
            "The cluster",
            move |call| page(Arc::clone(&of_page), call),
        ),
        frame::action(
            "/console/cluster/elect",
            RouteRight::Cluster(Alter),
            "Elects preferred leaders",
            move |call, _| elect(Arc::clone(&of_elect), call),
        ),
        frame::action(
            "/console/cluster/abort",
            aborts,
            "Aborts a transaction",
            move |call, form| abort(Arc::clone(&of_abort), call, form),
        ),
    ]
}

async fn page(watches: Arc<ConsoleWatches>, call: Arc<HttpCall>) -> HttpResult<ClusterPage> {
    let mut page = ClusterPage {
        cluster_id: call.node()?.gateway.cluster_id().to_owned(),
        may_elect: frame::may_change(&call, Alter, Cluster, CLUSTER_NAME),
        may_abort_any: !frame::is_read_only(&call),
        ..ClusterPage::default()
    };
    let Some(measure) = watches.cluster.get(&call).await? else { return Ok(page) };
    let status = &measure.status;
    let now_ms = call.env.wall_ms();
    let moves = || status.moves.iter().filter(|(at, _)| call.may(Describe, Topic, &at.topic));
    page.moves.extend(moves().take(ROWS_MAX).map(|(at, one)| MoveLine {
        topic: at.topic.to_string(),
        partition: at.partition,
        staying: without(&without(&one.replicas, &one.adding), &one.removing),
        adding: one.adding.clone(),
        removing: one.removing.clone(),
    }));
    let open = || {
        measure
            .transactions
            .iter()
            .filter(|one| call.may(Describe, TransactionalId, &one.transactional_id))
    };
    page.transactions.extend(open().take(ROWS_MAX).map(|one| OpenTransactionLine {
        id: DisplayName::of(&one.transactional_id),
        state: one.state.to_string(),
        open_ms: (one.start_ms >= 0).then(|| now_ms.saturating_sub(one.start_ms).max(0)).into(),
        timeout_ms: i64::from(one.timeout_ms).into(),
        partitions: one.partitions.len(),
        may_abort: frame::may_change(&call, Write, TransactionalId, &one.transactional_id),
    }));
    Ok(ClusterPage {
        is_measured: true,
        problems: problems(status),
        gaps: gaps("transactions", &measure.failed),
        partitions: status.partitions.total,
        not_preferred: status.partitions.not_preferred,
        nodes: status.nodes.iter().map(node_line).collect(),
        disks: disks(status),
        quorum: status.quorum.as_ref().map(|quorum| QuorumSummary {
            leader: quorum.leader_id,
            epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark.into(),
        }),
        table: Some(ailing(&call, status)),
        moves_total: moves().count(),
        transactions_total: open().count(),
        ..page
    })
}

/// Describes each problem of the cluster in a sentence. Affected partitions are only counted, because the table names those that
/// the user may see.
fn problems(status: &ClusterStatus) -> Vec<String> {
    let sentences = status.problems().into_iter().map(|one| match one.places.len() {
        count if count > PLACES_MAX || one.problem.starts_with("partitions") => {
            format!("{} ({})", one.problem, DisplayCount::of(count))
        }
        _ => format!("{}: {}", one.problem, one.places.join(", ")),
    });
    sentences.collect()
}

pub(super) fn node_line(node: &NodeStatus) -> ClusterNodeLine {
    ClusterNodeLine {
        id: node.id,
        address: node.address.clone(),
        rack: node.rack.clone(),
        version: node.build.as_ref().map(ToString::to_string),
        is_broker: node.broker.is_some(),
        is_voter: node.is_voter,
        is_quorum_leader: node.is_quorum_leader,
        state: node.state(),
        leaders: DisplayCount::of(node.leaders),
        replicas: DisplayCount::of(node.replicas),
        metadata_lag: node.metadata_lag.into(),
        metadata_age_ms: node.metadata_age_ms.into(),
    }
}

pub(super) fn disks(status: &ClusterStatus) -> Vec<DiskLine> {
    let mut disks = Vec::new();
    for node in &status.nodes {
        disks.extend(node.broker.iter().flat_map(|broker| &broker.log_dirs).map(|dir| DiskLine {
            node: node.id,
            path: dir.path.clone(),
            is_offline: dir.is_offline,
            free: dir.space.map(|(free, _)| free).into(),
            total: dir.space.map(|(_, total)| total).into(),
            damaged: dir.scrub.map_or(0, |scrub| scrub.damaged),
            repairs: dir.scrub.map_or(0, |scrub| scrub.repairs),
            scrub_age_ms: dir.scrub.and_then(|scrub| scrub.age_ms).into(),
        }));
    }
    disks
}

/// The partitions with a problem. Those without a leader come first.
fn ailing(call: &HttpCall, status: &ClusterStatus) -> TablePage<UnhealthyPartitionLine> {
    let mut rows: Vec<_> =
        status.ailing.iter().filter(|(topic, _)| call.may(Describe, Topic, topic)).collect();
    rows.indirect_sort_by_key(|(_, partition)| (partition.leader >= 0, partition.isr.len()));
    frame::table_query(call, "").page_of(rows, |(topic, partition)| UnhealthyPartitionLine {
        topic: topic.to_string(),
        partition: partition.index,
        leader: Some(partition.leader).filter(|id| *id >= 0),
        in_sync: partition.isr.clone(),
        out_of_sync: without(&partition.replicas, &partition.isr),
    })
}

fn without(all: &[i32], some: &[i32]) -> Vec<i32> {
    all.iter().copied().filter(|id| !some.contains(id)).collect()
}

async fn elect(watches: Arc<ConsoleWatches>, call: Arc<HttpCall>) -> HttpResult<ConsoleChange> {
    let admin = Admin::new(call.client()?);
    Ok(ConsoleChange::new(ShellCommand::ottla("cluster elect"), async move {
        let fates = admin.elect_leaders(Election::Preferred, None).await?;
        watches.cluster.invalidate();
        let elected = fates.values().filter(|fate| fate.is_ok()).count();
        let mut message = format!("Elected {}.", counted(elected, "leader"));
        if elected < fates.len() {
            message += &format!(
                " The preferred replica of {} is not available.",
                counted(fates.len() - elected, "partition")
            );
        }
        Ok(ChangeDone::new(message))
    }))
}

async fn abort(
    watches: Arc<ConsoleWatches>,
    call: Arc<HttpCall>,
    form: ActionForm,
) -> HttpResult<ConsoleChange> {
    let admin = Admin::new(call.client()?);
    let name = form.name("id");
    let id = Str::from(&name.0);
    let shown = name.to_string();
    let change = ConsoleChange::new(ShellCommand::ottla("txn abort").arg(&id), async move {
        // Check that the id exists, because the abort request would create it.
        admin.describe_transaction(&id).await?;
        admin.abort_transaction(&id).await?;
        watches.cluster.invalidate();
        Ok(ChangeDone::new(format!("Aborted the transaction of {name}.")))
    });
    Ok(change.confirmed_by(&shown))
}
