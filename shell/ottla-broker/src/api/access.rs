//! Checks the ACLs for the client of one request. Callers name the resource. The required operation and the error code come from
//! the API's row in the table of rights (`ottla_metadata::rights`).
//!
//! A *right* is an ACL operation on a type of resource, such as Read on a topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_env::Env;
use ottla_metadata::authorizer::{Authorizer, Requester};
use ottla_metadata::image::MetadataImage;
use ottla_metadata::rights::{self, Right, RightCase};
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME, WILDCARD};
use ottla_protocol::{ApiKey, ErrorCode, Str};

use super::context::RequestContext;
use super::named_topic::NamedTopic;
use super::operations::NOT_ASKED;
use crate::node::Node;
use crate::security::audit::AuditEvent;

/// Checks one request against the ACLs that were in force when it arrived. Methods named `check` log a denial.
pub(super) struct RequestAccess {
    pub(super) requester: Requester,
    pub(super) image: Arc<MetadataImage>,
    pub(super) version: i16,
    pub(super) is_controller: bool,
    key: ApiKey,
    denials: AtomicUsize,
    report: ReportDenial,
}

/// Logs a denial with the resource's name and the cause.
type ReportDenial = Box<dyn Fn(ApiKey, &Right, &str, &str) + Send + Sync>;

impl RequestAccess {
    /// `None` if the client may do everything: the node has no authorizer, or the client is a super user.
    #[inline]
    pub(super) fn of<E: Env>(
        node: &Node<E>,
        context: &RequestContext,
        key: ApiKey,
    ) -> Option<Box<Self>> {
        Self::under(node.security.authorizer.as_ref()?, node, context, key)
    }

    #[inline(never)]
    fn under<E: Env>(
        authorizer: &Authorizer,
        node: &Node<E>,
        context: &RequestContext,
        key: ApiKey,
    ) -> Option<Box<Self>> {
        let &RequestContext { ref principal, peer, version, is_controller, .. } = context;
        let requester =
            authorizer.member(&principal.kind, &principal.name, &principal.groups, peer.ip());
        if requester.is_super_user() {
            return None;
        }
        let image = node.metadata.image();
        let denials = AtomicUsize::new(0);
        Some(Box::new(Self {
            requester,
            image,
            version,
            is_controller,
            key,
            denials,
            report: reporter(node, context),
        }))
    }

    /// Checks the right that this API needs on this type of resource. If its row lists several, the first is checked.
    pub(super) fn check(
        &self,
        resource_type: AclResourceType,
        name: &str,
    ) -> Result<(), ErrorCode> {
        self.require(self.right(|right| right.resource_type == resource_type)?, name)
    }

    /// Checks a right that only some requests of this API need, such as transactional ones. `case` selects that right.
    pub(super) fn check_case(&self, case: RightCase, name: &str) -> Result<(), ErrorCode> {
        self.require(self.right(|right| right.case == Some(case))?, name)
    }

    pub(super) fn check_cluster(&self) -> Result<(), ErrorCode> {
        self.check(AclResourceType::Cluster, CLUSTER_NAME)
    }

    /// Checks the right on a topic. An unknown topic id fails here, because the handler might have a newer image and find the
    /// topic.
    pub(super) fn check_topic(&self, topic: NamedTopic<'_>) -> Result<(), ErrorCode> {
        let name = match topic {
            NamedTopic::Name(name) => name,
            NamedTopic::Id(_) => &topic.in_cluster(&self.image)?.name,
        };
        self.check(AclResourceType::Topic, name)
    }

    /// Checks that the client has the right on at least one resource of the type.
    pub(super) fn check_some(&self, resource_type: AclResourceType) -> Result<(), ErrorCode> {
        let right = self.right(|right| right.resource_type == resource_type)?;
        let is_allowed = self.has_on_cluster(right)
            || self.requester.may_on_some(&self.image, right.operation, resource_type);
        if is_allowed { Ok(()) } else { Err(self.deny(right, WILDCARD)) }
    }

    /// Like [`Self::check`], but logs no denial. Use it for a resource that the client did not name.
    pub(super) fn allows(&self, resource_type: AclResourceType, name: &str) -> bool {
        let right = self.right(|right| right.resource_type == resource_type);
        right.is_ok_and(|right| self.has(right, name))
    }

    /// Like [`Self::check_case`], but logs no denial. Use it for a detail that the client did not ask for.
    pub(super) fn allows_case(&self, case: RightCase, name: &str) -> bool {
        self.right(|right| right.case == Some(case)).is_ok_and(|right| self.has(right, name))
    }

    /// Replaces the authorized operations in a response (KIP-430) by those that this client may perform, if it has asked for them.
    pub(super) fn limit(&self, operations: &mut i32, resource_type: AclResourceType, name: &str) {
        if *operations != NOT_ASKED {
            *operations = self.requester.operations(&self.image, resource_type, name);
            let describes = *operations & AclOperation::Describe.bit() != 0;
            if resource_type == AclResourceType::Cluster && !describes {
                *operations = 0;
            }
        }
    }

    /// Finds a right in this API's row. If the row lacks it, that is a bug, and access is denied.
    fn right(&self, fits: impl Fn(&&Right) -> bool) -> Result<&'static Right, ErrorCode> {
        let row = rights::of(self.key).unwrap_or_default();
        row.iter().find(fits).ok_or(ErrorCode::UnknownServerError)
    }

    fn require(&self, right: &Right, name: &str) -> Result<(), ErrorCode> {
        if self.has(right, name) { Ok(()) } else { Err(self.deny(right, name)) }
    }

    fn has(&self, right: &Right, name: &str) -> bool {
        self.requester.may(&self.image, right.operation, right.resource_type, name)
            || self.has_on_cluster(right)
    }

    fn has_on_cluster(&self, right: &Right) -> bool {
        right.or_cluster.is_some_and(|operation| {
            self.requester.may(&self.image, operation, AclResourceType::Cluster, CLUSTER_NAME)
        })
    }

    fn deny(&self, right: &Right, name: &str) -> ErrorCode {
        if self.denials.fetch_add(1, Ordering::Relaxed) < LOGGED_DENIALS_MAX {
            let cause = match self.image.is_loaded() {
                true => "the ACLs do not allow it",
                false => "the ACLs are not loaded yet; nodes must be listed in super.users",
            };
            (self.report)(
                self.key,
                right,
                &name[..name.floor_char_boundary(LOGGED_NAME_BYTES_MAX)],
                cause,
            );
        }
        right.error
    }
}

fn reporter<E: Env>(node: &Node<E>, context: &RequestContext) -> ReportDenial {
    let env = node.env.clone();
    let audit = Arc::clone(&node.security.audit);
    let context = context.clone();
    Box::new(move |key, Right { operation, resource_type, .. }, name, cause| {
        let resource = format!("{resource_type}:{name}");
        let operation = operation.to_string();
        let details = [("api", key.name()), ("operation", &operation), ("resource", &resource)];
        audit.record(AuditEvent::Denied, &context.audit_source(&env), &details);
        if audit.may_warn(env.now()) {
            tracing::info!(
                principal = format!("{}:{}", context.principal.kind, context.principal.name),
                host = %context.peer.ip().to_canonical(),
                api = key.name(),
                resource = name,
                "denied {operation} on {resource_type}: {cause}",
            );
        }
    })
}

/// Limits for the log lines that one request causes.
const LOGGED_DENIALS_MAX: usize = 10;
const LOGGED_NAME_BYTES_MAX: usize = 255;

/// Kafka's message for a denial.
pub(super) fn message(error: ErrorCode) -> Option<Str> {
    Some(Str::from_static(match error {
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id authorization failed.",
        _ => return None,
    }))
}
