//! The authorized operations of a response (KIP-430), as bits of an integer. Handlers respond with all operations, and
//! `authorization.rs` removes those that the client may not perform.

use ottla_protocol::acl::AclResourceType;

/// Value in responses to clients that did not ask for the operations.
pub(crate) const NOT_ASKED: i32 = i32::MIN;

pub(crate) const TOPIC: i32 = AclResourceType::Topic.operations();
pub(crate) const CLUSTER: i32 = AclResourceType::Cluster.operations();
pub(crate) const GROUP: i32 = AclResourceType::Group.operations();
