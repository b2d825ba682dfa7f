//! CreateAcls and DeleteAcls. An error of one ACL or filter does not affect the others.

use std::collections::BTreeSet;

use ottla_config::secured;
use ottla_protocol::acl::{
    AclOperation, AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME, GROUP_PREFIX,
    GROUPS_ONLY_GRANT,
};
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use ottla_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    RemoveAccessControlEntryRecord,
};
use ottla_protocol::{ErrorCode, Uuid};

use super::refusal::Refusal;
use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX};
use crate::authorizer::NO_AUTHORIZER;
use crate::image::{Acl, AclSelector, HostPattern, METADATA_VERSION, MetadataImage};

/// First `metadata.version` at which all nodes accept a network (CIDR) as the host of an ACL: 4.4-IV1.
const NETWORKS_SINCE: i16 = 32;
/// Limit for the names, principals and hosts in one request, in bytes, so that its records fit into one batch.
const TEXT_BYTES_MAX: usize = 4 << 20;
/// The maximum number of ACLs in one DeleteAcls response. Several filters can match the same ACL.
const MATCHES_MAX: usize = 10 * RECORDS_MAX;

/// An ACL that exists already counts as created.
pub(super) fn create(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    request: &CreateAclsRequest,
) -> ControllerDecision {
    if !soft.config.has_authorizer() {
        return ControllerDecision::refuse(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }
    let text = |one: &AclCreation| one.resource_name.len() + one.principal.len() + one.host.len();
    let text_bytes: usize = request.creations.iter().map(text).sum();
    if request.creations.len() > RECORDS_MAX || text_bytes > TEXT_BYTES_MAX {
        let message = format!(
            "A request can create {RECORDS_MAX} ACLs with {TEXT_BYTES_MAX} bytes of text at most."
        );
        return ControllerDecision::refuse(ErrorCode::PolicyViolation, message);
    }
    let has_groups = secured::has_groups(&soft.config.layers);
    let mut new = BTreeSet::new();
    let mut results = Vec::new();
    for creation in &request.creations {
        let checked = check(image, creation, has_groups);
        if checked.is_ok() {
            new.extend(Some(acl_of(creation)).filter(|acl| !image.acls.contains(acl)));
        }
        let refusal = checked.err().unwrap_or(Refusal::bare(ErrorCode::None));
        let error_code = refusal.code.code();
        let error_message = refusal.message;
        results.push(AclCreationResult { error_code, error_message, ..Default::default() });
    }
    let ids = std::iter::repeat_with(|| soft.entropy.topic_id());
    let ids = ids.filter(|id| !image.acls.has_id(*id));
    let records = new.iter().zip(ids).map(|(acl, id)| acl.to_record(id).into()).collect();
    let response = CreateAclsResponse { results, ..Default::default() };
    ControllerDecision { records, reply: ControllerReply::CreateAcls(response) }
}

/// Like Kafka, does not check whether the operation has a meaning for the resource type.
fn check(image: &MetadataImage, asked: &AclCreation, has_groups: bool) -> Result<(), Refusal> {
    let is_cluster = asked.resource_type == AclResourceType::Cluster.code();
    let is_network = asked.host.contains('/');
    let faults = [
        (
            AclResourceType::from_code(asked.resource_type).is_none(),
            "The resource type is not valid in an ACL.",
        ),
        (
            AclPatternType::from_code(asked.resource_pattern_type).is_none(),
            "The pattern type must be LITERAL or PREFIXED.",
        ),
        (
            AclOperation::from_code(asked.operation).is_none(),
            "The operation is not valid in an ACL.",
        ),
        (
            AclPermission::from_code(asked.permission_type).is_none(),
            "The permission must be ALLOW or DENY.",
        ),
        (asked.resource_name.is_empty(), "The name of the resource is empty."),
        (
            is_cluster && asked.resource_name != CLUSTER_NAME,
            "The name of the cluster must be kafka-cluster.",
        ),
        (!asked.principal.contains(':'), "The principal needs a type and a name, like User:ann."),
        (
            has_groups
                && asked.principal.starts_with(GROUP_PREFIX)
                && asked.permission_type == AclPermission::Deny.code(),
            GROUPS_ONLY_GRANT,
        ),
        (asked.host.is_empty(), "The host is empty; * stands for all hosts."),
        (
            is_network && HostPattern::parse(&asked.host) == HostPattern::Nobody,
            "The host is not a network like 10.0.0.0/8 or 2001:db8::/32.",
        ),
    ];
    if let Some((_, message)) = faults.into_iter().find(|(applies, _)| *applies) {
        return Err(Refusal::invalid_request(message));
    }
    if is_network && image.features.level(METADATA_VERSION) < NETWORKS_SINCE {
        let message =
            format!("A network as host needs metadata.version {NETWORKS_SINCE} or higher.");
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
    }
    Ok(())
}

fn acl_of(asked: &AclCreation) -> Acl {
    Acl {
        resource_type: asked.resource_type,
        resource_name: asked.resource_name.clone(),
        pattern_type: asked.resource_pattern_type,
        principal: asked.principal.clone(),
        host: asked.host.clone(),
        operation: asked.operation,
        permission_type: asked.permission_type,
    }
}

/// A request that exceeds a limit deletes nothing.
pub(super) fn delete(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    request: &DeleteAclsRequest,
) -> ControllerDecision {
    if !soft.config.has_authorizer() {
        return ControllerDecision::refuse(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }
    let excessive = || {
        let message = format!(
            "A request can delete {RECORDS_MAX} ACLs at most; use fewer or narrower filters."
        );
        ControllerDecision::refuse(ErrorCode::InvalidRequest, message)
    };
    if request.filters.len() > RECORDS_MAX {
        return excessive();
    }
    let mut ids = BTreeSet::<Uuid>::new();
    let mut matches = 0;
    let mut filter_results = Vec::with_capacity(request.filters.len());
    for selector in request.filters.iter().map(selector) {
        let mut result = DeleteAclsFilterResult { error_message: None, ..Default::default() };
        if let Err(message) = selector.check() {
            result.error_code = ErrorCode::InvalidRequest.code();
            result.error_message = Some(message.into());
        } else {
            for (id, acl) in image.acls.select(selector) {
                ids.insert(*id);
                result.matching_acls.push(deleted(acl));
            }
        }
        matches += result.matching_acls.len();
        if ids.len() > RECORDS_MAX || matches > MATCHES_MAX {
            return excessive();
        }
        filter_results.push(result);
    }
    let record = |id| RemoveAccessControlEntryRecord { id, ..Default::default() }.into();
    let response = DeleteAclsResponse { filter_results, ..Default::default() };
    let records = ids.into_iter().map(record).collect();
    ControllerDecision { records, reply: ControllerReply::DeleteAcls(response) }
}

fn selector(filter: &DeleteAclsFilter) -> AclSelector<'_> {
    AclSelector {
        resource_type: filter.resource_type_filter,
        resource_name: filter.resource_name_filter.as_ref(),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_ref(),
        host: filter.host_filter.as_ref(),
        operation: filter.operation,
        permission_type: filter.permission_type,
    }
}

fn deleted(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    }
}
