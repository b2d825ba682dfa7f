//! `Authorizer`: decides whether a client may perform an operation, by the rules of Kafka's `StandardAuthorizer`. The
//! first rule that applies decides:
//!
//! 1. A super user may do everything.
//! 2. Before the metadata is loaded, nobody else may do anything.
//! 3. An ACL denies it.
//! 4. An ACL allows it.
//! 5. The resource has no ACL for any client: `allow.everyone.if.no.acl.found` decides.
//! 6. It is denied.
//!
//! A user's groups count in the rules 1 and 4, so they can only add rights (ADR 65).

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;

use ottla_config::BrokerConfig;
use ottla_protocol::acl::{AclOperation, AclPermission, AclResourceType, GROUP_PREFIX};
use ottla_trees::CollectTree;
use smallvec::SmallVec;

use crate::image::{Acl, AclSubject, MetadataImage, UserGroups};

/// Message of SECURITY_DISABLED.
pub const NO_AUTHORIZER: &str =
    "No Authorizer is configured; set authorizer.class.name on every node.";

/// Type and name of the principal that a node uses for requests to itself. It is a super user. No client can get it, because every
/// login yields the type `User`.
pub const NODE_PRINCIPAL: (&str, &str) = ("Ottla", "node");

/// The settings of a node that enforces ACLs.
#[derive(Debug, Clone)]
pub struct Authorizer {
    super_users: BTreeSet<Box<[u8]>>,
    allows_without_acl: bool,
}

impl Authorizer {
    /// `None` if the node enforces no ACLs.
    pub fn of(config: &BrokerConfig) -> Option<Authorizer> {
        let allows_without_acl = config.security.allow_everyone_if_no_acl_found;
        config.has_authorizer().then(|| Authorizer::new(config.super_users(), allows_without_acl))
    }

    pub fn new<'a>(
        super_users: impl IntoIterator<Item = &'a str>,
        allows_without_acl: bool,
    ) -> Self {
        let super_users = super_users.into_iter().map(|user| user.as_bytes().into()).collect_set();
        Authorizer { super_users, allows_without_acl }
    }

    /// The client with the principal `kind:name` that connects from `host`.
    pub fn requester(&self, kind: &str, name: &str, host: IpAddr) -> Requester {
        let mut principal = SmallVec::from(kind.as_bytes());
        principal.push(b':');
        principal.extend(name.as_bytes());
        Requester {
            is_super_user: self.super_users.contains(&principal[..])
                || (kind, name) == NODE_PRINCIPAL,
            allows_without_acl: self.allows_without_acl,
            principal,
            groups: UserGroups::default(),
            host: host.to_canonical(),
        }
    }

    /// Like [`Self::requester`], for a member of `groups`.
    pub fn member(&self, kind: &str, name: &str, groups: &UserGroups, host: IpAddr) -> Requester {
        let mut requester = self.requester(kind, name, host);
        if !groups.is_empty() {
            requester.is_super_user |=
                self.super_users.iter().any(|principal| groups.has_principal(principal));
            requester.groups = groups.clone();
        }
        requester
    }

    /// The groups of which each alone gives the requester a right that the user would otherwise lack.
    pub fn granting_groups<'a>(
        &self,
        requester: &'a Requester,
        has_right: impl Fn(&Requester) -> bool,
    ) -> Vec<&'a str> {
        let principal = requester.principal();
        let (kind, name) = principal.split_once(':').unwrap_or_default();
        let has_right_with = |group: Option<&str>| {
            has_right(&self.member(kind, name, &UserGroups::new(group), requester.host))
        };
        if requester.groups.is_empty() || has_right_with(None) {
            return Vec::new();
        }
        requester.groups.names().filter(|group| has_right_with(Some(group))).collect()
    }

    /// The groups that an ACL or `super.users` names. Scans every ACL.
    pub fn named_groups<'a>(&'a self, image: &'a MetadataImage) -> BTreeSet<&'a str> {
        let super_users =
            self.super_users.iter().filter_map(|principal| str::from_utf8(principal).ok());
        let principals =
            image.acls.iter().map(|(_, acl)| acl.principal.as_str()).chain(super_users);
        principals.filter_map(|principal| principal.strip_prefix(GROUP_PREFIX)).collect_set()
    }
}

/// A client whose rights can be looked up in an image.
#[derive(Debug, Clone)]
pub struct Requester {
    principal: SmallVec<u8, 64>,
    groups: UserGroups,
    host: IpAddr,
    is_super_user: bool,
    allows_without_acl: bool,
}

/// The rule that decides about an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DecidingRule {
    SuperUser,
    /// These ACLs deny the operation.
    Denied(Vec<Acl>),
    /// These ACLs allow the operation, and no ACL denies it.
    Allowed(Vec<Acl>),
    /// The resource has no ACL, so `allow.everyone.if.no.acl.found` decides.
    NoAcl,
    /// The resource has ACLs, and none of them allows the operation.
    NotAllowed,
}

impl Requester {
    /// The principal with its type, such as `User:ann`.
    pub fn principal(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.principal)
    }

    pub fn host(&self) -> IpAddr {
        self.host
    }

    pub fn is_super_user(&self) -> bool {
        self.is_super_user
    }

    pub fn may(
        &self,
        image: &MetadataImage,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: &str,
    ) -> bool {
        self.granted(image, resource_type, name) & operation.bit() != 0
    }

    /// Explains the result of [`Requester::may`] in a loaded image.
    pub fn deciding_rule(
        &self,
        image: &MetadataImage,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: &str,
    ) -> DecidingRule {
        let subject = self.subject();
        let name = name.as_bytes();
        let mut acls = image.acls.deciding(subject, operation, (resource_type, name));
        acls.sort_unstable();
        let (allowing, denying): (Vec<_>, Vec<_>) =
            acls.into_iter().partition(|acl| acl.permission_type == AclPermission::Allow.code());
        match image.acls.index().operations(subject, resource_type, name) {
            _ if self.is_super_user => DecidingRule::SuperUser,
            None => DecidingRule::NoAcl,
            Some(_) if !denying.is_empty() => DecidingRule::Denied(denying),
            Some(_) if !allowing.is_empty() => DecidingRule::Allowed(allowing),
            Some(_) => DecidingRule::NotAllowed,
        }
    }

    /// The operations that the client may perform on a resource, as bits (KIP-430).
    pub fn operations(
        &self,
        image: &MetadataImage,
        resource_type: AclResourceType,
        name: &str,
    ) -> i32 {
        self.granted(image, resource_type, name) & resource_type.operations()
    }

    /// The operations that the client may perform on the resource, as bits. Includes operations that responses do not list for the
    /// resource type, such as DELETE on the cluster.
    fn granted(&self, image: &MetadataImage, resource_type: AclResourceType, name: &str) -> i32 {
        let all = !0;
        if self.is_super_user {
            return all;
        }
        match image.acls.index().operations(self.subject(), resource_type, name.as_bytes()) {
            _ if !image.is_loaded() => 0,
            Some(granted) => granted,
            None if self.allows_without_acl => all,
            None => 0,
        }
    }

    /// Whether the client may perform the operation on at least one resource of the type. The resource need not exist (KIP-679).
    pub fn may_on_some(
        &self,
        image: &MetadataImage,
        operation: AclOperation,
        resource_type: AclResourceType,
    ) -> bool {
        if self.is_super_user || !image.is_loaded() {
            return self.is_super_user;
        }
        let index = image.acls.index();
        let subject = self.subject();
        let all_have_acls = index.operations_under(subject, resource_type, &[]).is_some();
        (self.allows_without_acl && !all_have_acls)
            || index.allows_some(subject, resource_type, operation)
    }

    fn subject(&self) -> AclSubject<'_> {
        AclSubject { principal: &self.principal, groups: self.groups.principals(), host: self.host }
    }
}
