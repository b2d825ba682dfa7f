//! DescribeLogDirs (key 35): v1-5. Returns the data directories with the size of each partition in them, and the free
//! space of the file system (v4+). If a replica is moving to another directory, its new copy is marked as future, with
//! its lag in offsets (KIP-113).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_balance::LoadNotes;
use ottla_client::NodeBuild;
use ottla_env::Env;
use ottla_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use ottla_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use ottla_protocol::private_fields::{
    BuildName, ControllerBuild, NodeFinding, ScrubCounts, WaitCounts,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica_manager::{HostedPartition, HostedTopic};

use crate::activity::NodeActivity;
use crate::api::context::RequestContext;
use crate::api::findings::findings;
use crate::api::{activity, controller_builds};
use crate::log::{self, DataDir};
use crate::node::Node;

mod load_notes;

/// The file system did not report its size.
const UNKNOWN_BYTES: i64 = -1;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let mut spaces = Vec::new();
    for dir in node.data_dirs.of_partitions() {
        spaces.push(space(node, dir.clone()).await);
    }
    // One snapshot for all directories: otherwise a replica that moves meanwhile could be in two of them.
    let here = node.partitions.topics();
    let mut results = Vec::new();
    let is_asked = NodeFinding::is_asked(&request.unknown_tagged_fields);
    for (dir, (usable_bytes, total_bytes)) in node.data_dirs.of_partitions().zip(spaces) {
        let offline = dir.failed().map(|_| ErrorCode::KafkaStorageError);
        let topics = match offline {
            Some(_) => Vec::new(),
            None => topics(&here, dir, request.topics.as_deref()),
        };
        results.push(DescribeLogDirsResult {
            error_code: offline.map_or(0, ErrorCode::code),
            log_dir: Str::from(dir.path().display().to_string()),
            topics,
            total_bytes,
            usable_bytes,
            unknown_tagged_fields: is_asked.then(|| scrub_field(node, dir)).into_iter().collect(),
            ..DescribeLogDirsResult::default()
        });
    }
    let field = is_asked.then(|| NodeFinding::field(&findings(node)));
    let mut unknown_tagged_fields: Vec<_> = field.into_iter().collect();
    if NodeActivity::is_asked(&request.unknown_tagged_fields) {
        unknown_tagged_fields.extend(activity::field(node).await);
    }
    if WaitCounts::is_asked(&request.unknown_tagged_fields) {
        unknown_tagged_fields.extend(activity::waits_field(node).await);
    }
    if BuildName::is_asked(&request.unknown_tagged_fields) {
        unknown_tagged_fields.push(NodeBuild::own().name().field());
    }
    if LoadNotes::is_asked(&request.unknown_tagged_fields) {
        unknown_tagged_fields.push(load_notes::of(node, &here).field());
    }
    if ControllerBuild::is_asked(&request.unknown_tagged_fields) {
        let (builds, findings) = controller_builds::ask_all(node).await;
        if !is_asked {
            unknown_tagged_fields.insert(0, NodeFinding::field(&findings));
        }
        unknown_tagged_fields.push(ControllerBuild::field(&builds));
    }
    DescribeLogDirsResponse { results, unknown_tagged_fields, ..Default::default() }
}

fn scrub_field<E: Env>(node: &Node<E>, dir: &DataDir<E>) -> ottla_protocol::RawTaggedField {
    let age_ms =
        dir.scrub_place().finished_ms.map_or(-1, |at| node.env.wall_ms().saturating_sub(at).max(0));
    let repairs = dir.repair_counts().repairs.load(std::sync::atomic::Ordering::Relaxed);
    ScrubCounts { damaged: dir.damage().len() as u64, repairs, age_ms }.field()
}

/// Free and total bytes of a directory's file system. While the directory rejects records, it reports no free space.
async fn space<E: Env>(node: &Node<E>, dir: DataDir<E>) -> (i64, i64) {
    let bytes = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    let rejects_records = dir.takes_no_records();
    match node.env.run_blocking(move || dir.space()).await {
        Ok(Ok((_, total))) if rejects_records => (0, bytes(total)),
        Ok(Ok((free, total))) => (bytes(free), bytes(total)),
        _ => (UNKNOWN_BYTES, UNKNOWN_BYTES),
    }
}

/// The requested partitions that are in a directory. Without `wanted`, all partitions in it.
fn topics<E: Env>(
    here: &[Arc<HostedTopic<E>>],
    dir: &DataDir<E>,
    wanted: Option<&[DescribableLogDirTopic]>,
) -> Vec<DescribeLogDirsTopic> {
    let in_dir = |partition: &Arc<HostedPartition<E>>| match dir.directory_id() {
        directory if partition.log.directory_id() == directory => Some(described(partition)),
        _ => {
            let copy = dir.copy(partition.topic_id(), partition.index());
            copy.map(|copy| described_copy(&copy, partition))
        }
    };
    let described =
        |topic: &HostedTopic<E>, found: &mut dyn Iterator<Item = &Arc<HostedPartition<E>>>| {
            let partitions = found.filter_map(in_dir).collect();
            DescribeLogDirsTopic { name: topic.name.clone(), partitions, ..Default::default() }
        };
    match wanted {
        None => {
            let all = here.iter().map(|topic| described(topic, &mut topic.partitions()));
            all.filter(|topic| !topic.partitions.is_empty()).collect()
        }
        Some(wanted) => {
            let by_name: BTreeMap<&str, _> =
                here.iter().map(|topic| (&*topic.name, topic)).collect();
            let found = wanted.iter().filter_map(|wanted| {
                let topic = by_name.get(&*wanted.topic)?;
                let mut named =
                    wanted.partitions.iter().filter_map(|index| topic.partition(*index));
                Some(described(topic, &mut named))
            });
            found.filter(|topic| !topic.partitions.is_empty()).collect()
        }
    }
}

/// The new copy of a replica that moves to another directory.
fn described_copy<E: Env>(
    copy: &log::PartitionLog<E>,
    replica: &HostedPartition<E>,
) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: replica.index(),
        partition_size: i64::try_from(copy.size_in_bytes()).unwrap_or(i64::MAX),
        offset_lag: replica.log.offsets().log_end - copy.offsets().log_end,
        is_future_key: true,
        ..DescribeLogDirsPartition::default()
    }
}

fn described<E: Env>(partition: &HostedPartition<E>) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: partition.index(),
        partition_size: i64::try_from(partition.log.size_in_bytes()).unwrap_or(i64::MAX),
        ..DescribeLogDirsPartition::default()
    }
}
