//! `ottla cluster status`: shows the nodes, the metadata quorum, and partitions by state.

use ottla_client::Admin;
use ottla_client::admin::{ClusterStatus, NodeContact, NodeStatus};
use ottla_env::os::OsEnv;
use serde_json::{Value, json};

use super::{CommandResult, Format, table};
use crate::exit::Exit;
use crate::output;

pub(super) async fn status(admin: &Admin<OsEnv>, format: Format) -> CommandResult {
    let view = admin.cluster_status().await?;
    output::print(&match format {
        Format::Text => text(&view),
        Format::Json => format!("{:#}\n", json(&view)),
        Format::Jsonl => format!("{}\n", json(&view)),
    });
    Ok(Exit::Done)
}

fn text(view: &ClusterStatus) -> String {
    let mut text = format!("cluster {}\n", view.cluster_id);
    match &view.quorum {
        Some(quorum) => text.push_str(&format!(
            "metadata quorum: leader {}, epoch {}, high watermark {}\n",
            quorum.leader_id, quorum.leader_epoch, quorum.high_watermark
        )),
        None => text.push_str("metadata quorum: no leader that answers\n"),
    }
    let partitions = &view.partitions;
    text.push_str(&format!(
        "partitions: {}, without a leader {}, under-replicated {}, not led by the preferred replica {}\n",
        partitions.total,
        partitions.without_leader.len() + partitions.leader_away.len(),
        partitions.under_replicated.len(),
        partitions.not_preferred
    ));
    let more = [
        (
            partitions.below_min_insync.len(),
            "refuse acks=all, because too few replicas are in sync",
        ),
        (partitions.moving.len(), "are being moved to other replicas, as requested"),
    ];
    for (count, state) in more.iter().filter(|(count, _)| *count > 0) {
        text.push_str(&format!("  {count} {state}\n"));
    }
    text.push('\n');
    let header = [
        "NODE",
        "ADDRESS",
        "ROLE",
        "STATE",
        "RACK",
        "LEADERS",
        "REPLICAS",
        "METADATA-LAG",
        "VERSION",
    ];
    let mut table = table::table(&header);
    let known = |word: Option<String>| word.unwrap_or_else(|| "-".to_owned());
    for node in &view.nodes {
        table.add_row([
            node.id.to_string(),
            known(node.address.clone()),
            node.role(),
            node.state().to_owned(),
            known(node.rack.clone()),
            node.leaders.to_string(),
            node.replicas.to_string(),
            known(node.metadata_lag.map(|lag| lag.to_string())),
            known(node.build.as_ref().map(ToString::to_string)),
        ]);
    }
    text.push_str(&table::text(&table));
    text
}

fn json(view: &ClusterStatus) -> Value {
    let quorum = view.quorum.as_ref().map(|quorum| {
        json!({
            "leader": quorum.leader_id,
            "epoch": quorum.leader_epoch,
            "high_watermark": quorum.high_watermark,
            "voters": quorum.voters.iter().map(|voter| voter.id).collect::<Vec<_>>(),
        })
    });
    let nodes: Vec<Value> = view.nodes.iter().map(node_json).collect();
    json!({
        "cluster": view.cluster_id,
        "quorum": quorum,
        "nodes": nodes,
        "partitions": {
            "total": view.partitions.total,
            "without_leader": view.partitions.without_leader,
            "leader_away": view.partitions.leader_away,
            "under_replicated": view.partitions.under_replicated,
            "below_min_insync": view.partitions.below_min_insync,
            "moving": view.partitions.moving,
            "not_preferred": view.partitions.not_preferred,
        },
    })
}

fn node_json(node: &NodeStatus) -> Value {
    let answers = node.broker.as_ref().map(|broker| broker.contact == NodeContact::Answers);
    let serves = node.broker.as_ref().map(|broker| broker.is_unfenced);
    json!({
        "id": node.id,
        "address": node.address,
        "rack": node.rack,
        "broker": node.broker.is_some(),
        "up": answers.zip(serves).map(|(answers, serves)| answers && serves),
        "state": node.state(),
        "takes_replicas": node.broker.as_ref().map(|broker| !broker.is_closed),
        "voter": node.is_voter,
        "quorum_leader": node.is_quorum_leader,
        "leaders": node.leaders,
        "replicas": node.replicas,
        "metadata_lag": node.metadata_lag,
        "version": node.build.as_ref().map(|build| &build.version),
        "commit": node.build.as_ref().and_then(|build| build.commit.as_ref()),
    })
}
