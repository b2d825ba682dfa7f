//! The requests that change a cluster, and their lines in the audit log. A line names settings without their values,
//! and users and tokens without their secrets.

use std::any::Any;
use std::fmt::Display;

use ottla_env::Env;
use ottla_metadata::authorizer::Requester;
use ottla_metadata::rights::{self, Right};
use ottla_protocol::acl::{
    AclOperation, AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME,
};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, ErrorCode, Request, Str};
use ottla_trees::CollectTree;

use super::context::RequestContext;
use crate::node::Node;
use crate::security::audit::{AuditEvent, AuditSource};

/// A resource, the change to it, and the error code.
type AuditedChange = (String, String, i16);

/// Lists the changes of a request, given its response.
pub(super) type ChangesOf = Box<dyn FnOnce(&dyn Any) -> Vec<AuditedChange> + Send>;

/// Call this before a request is served. If the request changes something, returns a function that lists the changes.
pub(super) fn before(request: &dyn Any) -> Option<ChangesOf> {
    topics(request)
        .or_else(|| groups_and_settings(request))
        .or_else(|| security(request))
        .or_else(|| cluster(request))
}

pub(super) fn record<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    key: ApiKey,
    changes: &[AuditedChange],
) {
    if !node.security.audit.is_on() {
        return;
    }
    let source = context.audit_source(&node.env);
    for (resource, detail, code) in changes {
        let (event, error) = match ErrorCode::from_code_or_unknown(*code) {
            ErrorCode::None => (AuditEvent::Change, ""),
            error => (AuditEvent::ChangeFailed, error.name()),
        };
        let details =
            [("api", key.name()), ("resource", resource), ("detail", detail), ("error", error)];
        let source =
            with_granting_groups(node, context, source.clone(), &needed_rights(key, resource));
        node.security.audit.record(event, &source, &details);
    }
}

/// An operation on a resource.
type NeededRight<'a> = (AclOperation, AclResourceType, &'a str);

/// Adds the field `granted_by`, if the client has one of the `rights` only through its groups.
fn with_granting_groups<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    source: AuditSource,
    rights: &[NeededRight<'_>],
) -> AuditSource {
    let Some(authorizer) = &node.security.authorizer else { return source };
    let principal = &context.principal;
    let requester =
        authorizer.member(&principal.kind, &principal.name, &principal.groups, context.peer.ip());
    let image = node.metadata.image();
    let has_right = |one: &Requester| {
        rights.iter().any(|&(operation, kind, name)| one.may(&image, operation, kind, name))
    };
    source.with_groups("granted_by", authorizer.granting_groups(&requester, has_right).into_iter())
}

/// The rights of which each allows this API to change a resource such as `TOPIC:orders`.
fn needed_rights(key: ApiKey, resource: &str) -> Vec<NeededRight<'_>> {
    let (kind, name) = resource.split_once(':').unwrap_or_default();
    let changes = |right: &&Right| {
        !matches!(right.operation, AclOperation::Describe | AclOperation::DescribeConfigs)
    };
    let mut row = rights::of(key).unwrap_or_default().iter().filter(changes);
    let on_cluster = |operation| (operation, AclResourceType::Cluster, CLUSTER_NAME);
    let is_cluster = |right: &&Right| right.resource_type == AclResourceType::Cluster;
    match row.clone().find(|right| right.resource_type.name() == kind && !is_cluster(right)) {
        Some(right) => right
            .or_cluster
            .map(on_cluster)
            .into_iter()
            .chain([(right.operation, right.resource_type, name)])
            .collect(),
        None => Vec::from_iter(row.find(is_cluster).map(|right| on_cluster(right.operation))),
    }
}

/// Returns from the function if the request has this type. A request that only validates changes nothing.
macro_rules! audit {
    ($any:ident as $type:ty $(, unless $dry:ident)?, |$request:pat_param, $response:ident| $changes:expr) => {
        if let Some(request) = $any.downcast_ref::<$type>()$(.filter(|request| !request.$dry))?.cloned() {
            return Some(Box::new(move |response| {
                let Some($response) = response.downcast_ref::<<$type as Request>::Response>() else {
                    return Vec::new();
                };
                let $request = &request;
                $changes.into_iter().collect()
            }));
        }
    };
}

/// Lists the changes of AlterConfigs and of IncrementalAlterConfigs.
macro_rules! settings {
    ($request:ident, $response:ident) => {{
        let keys = $request.resources.iter().map(|one| {
            let names = joined(one.configs.iter().map(|config| &config.name));
            ((one.resource_type, &one.resource_name), names)
        });
        let mut keys = keys.collect_map();
        $response.responses.iter().map(move |one| {
            let keys = keys.remove(&(one.resource_type, &one.resource_name)).unwrap_or_default();
            change(config_resource(one.resource_type), &one.resource_name, keys, one.error_code)
        })
    }};
}

#[rustfmt::skip]
fn topics(any: &dyn Any) -> Option<ChangesOf> {
    audit!(any as CreateTopicsRequest, unless validate_only, |_, response| {
        response.topics.iter().map(|one| change("TOPIC", &one.name, "", one.error_code))
    });
    audit!(any as CreatePartitionsRequest, unless validate_only, |_, response| {
        response.results.iter().map(|one| change("TOPIC", &one.name, "", one.error_code))
    });
    audit!(any as DeleteTopicsRequest, |_, response| response.responses.iter().map(|one| match &one.name {
        Some(name) => change("TOPIC", name, "", one.error_code),
        None => change("TOPIC", one.topic_id, "", one.error_code),
    }));
    audit!(any as DeleteRecordsRequest, |_, response| response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            let detail = format!("partition {} below offset {}", one.partition_index, one.low_watermark);
            change("TOPIC", &topic.name, detail, one.error_code)
        })
    }));
    audit!(any as AlterPartitionReassignmentsRequest, |_, response| response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| partition(&topic.name, one.partition_index, one.error_code))
    }));
    audit!(any as AlterReplicaLogDirsRequest, |_, response| response.results.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| partition(&topic.topic_name, one.partition_index, one.error_code))
    }));
    audit!(any as ElectLeadersRequest, |_, response| response.replica_election_results.iter().flat_map(|topic| {
        topic.partition_result.iter().map(|one| partition(&topic.topic, one.partition_id, one.error_code))
    }));
    None
}

#[rustfmt::skip]
fn groups_and_settings(any: &dyn Any) -> Option<ChangesOf> {
    audit!(any as AlterConfigsRequest, unless validate_only, |request, response| settings!(request, response));
    audit!(any as IncrementalAlterConfigsRequest, unless validate_only, |request, response| settings!(request, response));
    audit!(any as DeleteGroupsRequest, |_, response| {
        response.results.iter().map(|one| change("GROUP", &one.group_id, "", one.error_code))
    });
    audit!(any as OffsetDeleteRequest, |request, response| response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            change("GROUP", &request.group_id, format!("{}-{}", topic.name, one.partition_index), one.error_code)
        })
    }));
    audit!(any as AlterShareGroupOffsetsRequest, |request, response| response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            change("GROUP", &request.group_id, format!("{}-{}", topic.topic_name, one.partition_index), one.error_code)
        })
    }));
    audit!(any as DeleteShareGroupOffsetsRequest, |request, response| response.responses.iter().map(|topic| {
        change("GROUP", &request.group_id, &topic.topic_name, topic.error_code)
    }));
    None
}

#[rustfmt::skip]
fn security(any: &dyn Any) -> Option<ChangesOf> {
    audit!(any as CreateAclsRequest, |request, response| request.creations.iter().zip(&response.results).map(|(one, result)| {
        let codes = [one.resource_type, one.resource_pattern_type, one.permission_type, one.operation];
        acl(codes, [&one.resource_name, &one.principal, &one.host], result.error_code)
    }));
    audit!(any as DeleteAclsRequest, |_, response| {
        response.filter_results.iter().flat_map(|result| &result.matching_acls).map(|one| {
            let codes = [one.resource_type, one.pattern_type, one.permission_type, one.operation];
            acl(codes, [&one.resource_name, &one.principal, &one.host], one.error_code)
        })
    });
    audit!(any as AlterUserScramCredentialsRequest, |request, response| {
        let deleted = request.deletions.iter().map(|one| (&one.name, "delete")).collect_map();
        response.results.iter().map(move |one| change("USER", &one.user, deleted.get(&one.user).unwrap_or(&"set"), one.error_code))
    });
    audit!(any as AlterClientQuotasRequest, unless validate_only, |_, response| response.entries.iter().map(|one| {
        let parts = one.entity.iter().map(|part| {
            format!("{}={}", part.entity_type, part.entity_name.as_deref().unwrap_or("<default>"))
        });
        change("QUOTA", joined(parts), "", one.error_code)
    }));
    None
}

#[rustfmt::skip]
fn cluster(any: &dyn Any) -> Option<ChangesOf> {
    audit!(any as UpdateFeaturesRequest, unless validate_only, |request, response| request.feature_updates.iter().map(|one| {
        change("FEATURE", &one.feature, format!("level {}", one.max_version_level), response.error_code)
    }));
    audit!(any as UnregisterBrokerRequest, |request, response| [change("BROKER", request.broker_id, "", response.error_code)]);
    audit!(any as UnregisterControllerRequest, |request, response| {
        [change("CONTROLLER", request.controller_id, "", response.error_code)]
    });
    audit!(any as AddRaftVoterRequest, |request, response| [change("CONTROLLER", request.voter_id, "", response.error_code)]);
    audit!(any as RemoveRaftVoterRequest, |request, response| [change("CONTROLLER", request.voter_id, "", response.error_code)]);
    None
}

pub(super) fn change(
    kind: &str,
    name: impl Display,
    detail: impl Display,
    code: i16,
) -> AuditedChange {
    (format!("{kind}:{name}"), detail.to_string(), code)
}

fn partition(topic: &str, index: i32, code: i16) -> AuditedChange {
    change("TOPIC", topic, format!("partition {index}"), code)
}

fn acl(codes: [i8; 4], [name, principal, host]: [&Str; 3], code: i16) -> AuditedChange {
    let resource = joined(AclResourceType::from_code(codes[0]));
    let pattern = joined(AclPatternType::from_code(codes[1]));
    let permission = joined(AclPermission::from_code(codes[2]));
    let operation = joined(AclOperation::from_code(codes[3]));
    let detail = format!("{pattern} {permission} {operation} from {host} for {principal}");
    change(&resource, name, detail, code)
}

fn config_resource(code: i8) -> &'static str {
    match code {
        2 => "TOPIC",
        4 => "BROKER",
        8 => "BROKER_LOGGER",
        16 => "CLIENT_METRICS",
        32 => "GROUP",
        _ => "UNKNOWN",
    }
}

fn joined(words: impl IntoIterator<Item: Display>) -> String {
    words.into_iter().map(|word| word.to_string()).collect::<Vec<_>>().join(",")
}
