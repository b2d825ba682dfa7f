//! Finds a change of ACLs after which the caller could not read what the files declare, so that the next run would fail.

use std::collections::BTreeSet;

use ottla_client::admin::AclBinding;
use ottla_protocol::Str;
use ottla_protocol::acl::{
    ALL_USERS, AclOperation, AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME, WILDCARD,
};

use crate::change::{Change, PlanStep};
use crate::cluster_state::ClusterState;
use crate::declaration::Declaration;

/// The first such step, and the right that it takes. `is_open` says that a resource without any ACL is open to all.
pub(crate) fn breaking_step<'a>(
    declared: &Declaration,
    state: &'a ClusterState,
    changes: &'a [PlanStep],
    caller: &[Str],
    is_open: bool,
) -> Option<(&'a PlanStep, String)> {
    let is_callers =
        |acl: &AclBinding| acl.principal == ALL_USERS || caller.contains(&acl.principal);
    // The ACLs of others only matter because the first of them closes an open resource.
    let matters = |acl: &&AclBinding| is_open || is_callers(acl);
    let mut acls = AclChanges {
        kept: state.acls.iter().flatten().filter(matters).collect(),
        added: Vec::new(),
        deleted: Vec::new(),
    };
    for step in changes {
        match &step.change {
            Change::CreateAcl(acl) if matters(&acl) => acls.added.push((acl, step)),
            Change::DeleteAcl(acl) if matters(&acl) => {
                acls.kept.remove(acl);
                acls.deleted.push((acl, step));
            }
            _ => {}
        }
    }
    needed_rights(declared).find_map(|(operation, kind, name)| {
        let step = acls.taking(&NeededRight { operation, kind, name }, &is_callers, is_open)?;
        Some((step, format!("{operation} on {kind} {name}")))
    })
}

pub(crate) fn covers(acl: &AclBinding, kind: AclResourceType, name: &str) -> bool {
    acl.resource_type == kind
        && match acl.pattern_type {
            AclPatternType::Prefixed => name.starts_with(&*acl.name),
            _ => acl.name == name || acl.name == WILDCARD,
        }
}

fn needed_rights(
    declared: &Declaration,
) -> impl Iterator<Item = (AclOperation, AclResourceType, &str)> {
    use AclOperation::{Describe, DescribeConfigs};
    use AclResourceType::{Cluster, Group, Topic};
    let topics = declared.topics.iter().flatten();
    let of_topics =
        topics.flat_map(|(name, _)| [Describe, DescribeConfigs].map(|one| (one, Topic, &**name)));
    let of_queues = declared.queues.keys().map(|name| (DescribeConfigs, Group, &**name));
    let has_quotas = declared.quotas.is_some() && !declared.has_bare_quotas;
    let of_cluster = [Describe].into_iter().chain(has_quotas.then_some(DescribeConfigs));
    of_topics.chain(of_queues).chain(of_cluster.map(|one| (one, Cluster, CLUSTER_NAME)))
}

struct NeededRight<'a> {
    operation: AclOperation,
    kind: AclResourceType,
    name: &'a str,
}

impl NeededRight<'_> {
    fn is_covered_by(&self, acl: &AclBinding) -> bool {
        covers(acl, self.kind, self.name)
    }

    fn is_decided_by(&self, acl: &AclBinding, permission: AclPermission) -> bool {
        use AclOperation::{
            All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write,
        };
        let is_implied = matches!(
            (acl.operation, self.operation),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        );
        acl.permission == permission
            && self.is_covered_by(acl)
            && ([All, self.operation].contains(&acl.operation)
                || is_implied && permission == AclPermission::Allow)
    }
}

struct AclChanges<'a> {
    kept: BTreeSet<&'a AclBinding>,
    added: Vec<(&'a AclBinding, &'a PlanStep)>,
    deleted: Vec<(&'a AclBinding, &'a PlanStep)>,
}

impl<'a> AclChanges<'a> {
    /// The caller's address is not known, so only a grant for all hosts, or for the same host, makes up for one that is deleted.
    fn taking(
        &self,
        right: &NeededRight<'_>,
        is_callers: &dyn Fn(&AclBinding) -> bool,
        is_open: bool,
    ) -> Option<&'a PlanStep> {
        let decides =
            |acl: &AclBinding, permission| is_callers(acl) && right.is_decided_by(acl, permission);
        if let Some((_, step)) =
            self.added.iter().find(|(acl, _)| decides(acl, AclPermission::Deny))
        {
            return Some(step);
        }
        let after = || self.kept.iter().chain(self.added.iter().map(|(acl, _)| acl));
        if is_open && !after().any(|acl| right.is_covered_by(acl)) {
            return None;
        }
        let grants = Vec::from_iter(after().filter(|acl| decides(acl, AclPermission::Allow)));
        let deleting = self.deleted.iter().find(|(acl, _)| {
            decides(acl, AclPermission::Allow)
                && !grants.iter().any(|grant| grant.host == WILDCARD || grant.host == acl.host)
        });
        let mut before = self.kept.iter().chain(self.deleted.iter().map(|(acl, _)| acl));
        let closes = is_open && grants.is_empty() && !before.any(|acl| right.is_covered_by(acl));
        let closing = self.added.iter().find(|(acl, _)| closes && right.is_covered_by(acl));
        deleting.or(closing).map(|(_, step)| *step)
    }
}
