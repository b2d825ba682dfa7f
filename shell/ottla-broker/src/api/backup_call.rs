//! Answers the calls of a running backup, such as a request to pause transaction commits. They come in a tagged field of
//! DescribeCluster.

use bytes::Bytes;
use ottla_client::backup_call::{BackupCall, BrokerProcess, BrokerProcesses};
use ottla_env::Env;
use ottla_metadata::image::{MetadataImage, ResourceType};
use ottla_metadata::{MetadataRecord, snapshot};
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};
use ottla_protocol::private_fields::SnapshotLineage;
use ottla_protocol::{ApiKey, ErrorCode, RawTaggedField};

use super::access::RequestAccess;
use super::context::RequestContext;
use crate::node::Node;

/// The tagged field for the response, if the request has a call.
pub(super) async fn answer<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    fields: &[RawTaggedField],
) -> Result<Option<RawTaggedField>, ErrorCode> {
    let Some(call) = BackupCall::among(fields) else { return Ok(None) };
    let is_allowed =
        RequestAccess::of(node, context, ApiKey::DescribeCluster).is_none_or(|access| {
            let operation = AclOperation::ClusterAction;
            let resource = AclResourceType::Cluster;
            access.requester.may(&access.image, operation, resource, CLUSTER_NAME)
        });
    if !is_allowed {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let answer = match call {
        BackupCall::Hold(time) => {
            node.backups.hold(&node.env, time).await;
            Bytes::new()
        }
        BackupCall::Settings => {
            let image = node.metadata.image();
            let encoded = node.env.run_blocking(move || settings(&image)).await;
            encoded.ok().flatten().ok_or(ErrorCode::UnknownServerError)?
        }
        BackupCall::Report(report) => match node.backups.note(report, node.env.now()) {
            Some(status) => status.encode(),
            None => Bytes::from_static(&[0]),
        },
        BackupCall::Directories => {
            let image = node.metadata.image();
            let ids = image.brokers.iter().flat_map(|broker| &broker.log_dirs);
            ids.flat_map(|id| id.0).collect()
        }
        BackupCall::Processes => {
            let image = node.metadata.image();
            let all = image.brokers.iter().map(|broker| BrokerProcess {
                incarnation_id: broker.incarnation_id,
                epoch: broker.epoch,
                is_fenced: broker.fenced,
            });
            BrokerProcesses { next_offset: image.next_offset, all: all.collect() }.encode()
        }
        BackupCall::Lineage(end) => {
            let lineage = node.raft.lineage(end.min(node.metadata.image().next_offset)).await;
            SnapshotLineage::field(&lineage).data
        }
        BackupCall::PurgedEnd { topic_id, partition } => {
            let topic = node.partitions.topic_by_id(topic_id);
            let end = topic.and_then(|topic| topic.partition(partition)?.log.purged_end());
            end.into_iter().flat_map(i64::to_be_bytes).collect()
        }
        BackupCall::HasGap { topic_id, partition } => {
            let topic = node.partitions.topic_by_id(topic_id);
            let facts = topic.and_then(|topic| {
                let log = &topic.partition(partition)?.log;
                let gaps = log.gaps();
                let has_gap = gaps.iter().any(|gap| !gap.is_accepted);
                // A compaction must not explain the holes of an accepted loss.
                let cleaning = log.last_cleaning().filter(|_| gaps.is_empty());
                let cleaning = cleaning.into_iter().flat_map(<[i64; 2]>::from);
                Some([u8::from(has_gap)].into_iter().chain(cleaning.flat_map(i64::to_be_bytes)))
            });
            facts.into_iter().flatten().collect()
        }
        BackupCall::FullPoint { url, after } => {
            node.backups.request_full_point(&url, after, node.env.now()).encode()
        }
    };
    Ok(Some(BackupCall::answer_field(answer)))
}

fn settings(image: &MetadataImage) -> Option<Bytes> {
    let mut all = Vec::new();
    for mut record in snapshot::records(image) {
        match &mut record {
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::RegisterController(_)
            | MetadataRecord::Partition(_) => continue,
            // Leave out the settings of individual brokers: they contain passwords, and a restore never applies them.
            MetadataRecord::Config(setting)
                if setting.resource_type == ResourceType::Broker.code()
                    && !setting.resource_name.is_empty() =>
            {
                setting.value = None;
            }
            _ => {}
        }
        let bytes = record.encode().ok()?;
        all.extend(i32::try_from(bytes.len()).ok()?.to_be_bytes());
        all.extend_from_slice(&bytes);
    }
    Some(all.into())
}
