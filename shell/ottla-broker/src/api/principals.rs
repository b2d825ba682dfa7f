//! Tells `ottla apply` who its caller and this node are, so that it can refuse a change that locks one of them out.

use ottla_env::Env;
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};
use ottla_protocol::private_fields::{CallerPrincipal, NodePrincipal};
use ottla_protocol::{RawTaggedField, Str};

use super::context::RequestContext;
use crate::node::Node;
use crate::security::node_users;

/// The fields that the request has asked for. Only a caller who may describe the cluster learns the node's users.
pub(super) fn answer<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    asked: &[RawTaggedField],
) -> Vec<RawTaggedField> {
    if !CallerPrincipal::is_asked(asked) {
        return Vec::new();
    }
    let principal = &context.principal;
    let requester = node.security.authorizer.as_ref().map(|authorizer| {
        authorizer.member(&principal.kind, &principal.name, &principal.groups, context.peer.ip())
    });
    let is_super_user = requester.as_ref().is_some_and(|requester| requester.is_super_user());
    let groups = principal.groups.names().map(|name| Str::from(format!("Group:{name}")));
    let names = std::iter::once(principal.text()).chain(groups);
    let caller = names.map(|principal| CallerPrincipal { principal, is_super_user });
    let mut fields = vec![CallerPrincipal::field(&Vec::from_iter(caller))];
    let image = node.metadata.image();
    let may_describe = requester.is_none_or(|requester| {
        requester.may(&image, AclOperation::Describe, AclResourceType::Cluster, CLUSTER_NAME)
    });
    if may_describe && NodePrincipal::is_asked(asked) {
        let own = node_users::principals(&node.config.get(), node.config.keyring(), &image);
        fields.push(NodePrincipal::field(&own));
    }
    fields
}
