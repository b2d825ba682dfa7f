//! DescribeAcls (key 29): v1-3. Returns the ACLs that match a filter, grouped by resource. SECURITY_DISABLED if this
//! node has no authorizer.

use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::authorizer::NO_AUTHORIZER;
use ottla_metadata::image::{Acl, AclSelector};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use ottla_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    if node.security.authorizer.is_none() {
        return failed(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }
    let selector = AclSelector {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_ref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_ref(),
        host: request.host_filter.as_ref(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    if let Err(message) = selector.check() {
        return failed(ErrorCode::InvalidRequest, message);
    }
    let image = node.metadata.image();
    let mut found: Vec<&Acl> = image.acls.select(selector).map(|(_, acl)| acl).collect();
    found.sort_unstable();
    let resources = found.chunk_by(|a, b| {
        a.resource_type == b.resource_type
            && a.resource_name == b.resource_name
            && a.pattern_type == b.pattern_type
    });
    let resources = resources.map(resource).collect();
    DescribeAclsResponse { resources, error_message: None, ..Default::default() }
}

/// `acls` is not empty, and all have the same resource.
fn resource(acls: &[&Acl]) -> DescribeAclsResource {
    let described = acls.iter().map(|acl| AclDescription {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    });
    DescribeAclsResource {
        resource_type: acls[0].resource_type,
        resource_name: acls[0].resource_name.clone(),
        pattern_type: acls[0].pattern_type,
        acls: described.collect(),
        ..Default::default()
    }
}

fn failed(error: ErrorCode, message: &'static str) -> DescribeAclsResponse {
    DescribeAclsResponse {
        error_code: error.code(),
        error_message: Some(message.into()),
        ..Default::default()
    }
}
