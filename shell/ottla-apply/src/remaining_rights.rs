//! Warns of the rights that grow although the files seem to take them away.

use std::collections::BTreeSet;

use ottla_admin::CommandResult;
use ottla_client::Admin;
use ottla_client::admin::AclBinding;
use ottla_env::os::OsEnv;
use ottla_protocol::acl::{AclPatternType, AclResourceType, WILDCARD};
use ottla_trees::CollectTree;

use crate::change::{Change, PlanStep};
use crate::cluster_state::ClusterState;
use crate::lockout;

/// With `allow.everyone.if.no.acl.found`, a resource that loses its last ACL is open to all.
pub async fn of_last_acls(
    admin: &Admin<OsEnv>,
    state: &ClusterState,
    changes: &[PlanStep],
) -> CommandResult<Vec<String>> {
    let mut deleted = BTreeSet::new();
    let mut left = state.acls.iter().flatten().collect_set();
    for step in changes {
        match &step.change {
            Change::CreateAcl(acl) => _ = left.insert(acl),
            Change::DeleteAcl(acl) => {
                left.remove(acl);
                deleted.insert((acl.resource_type, &*acl.name));
            }
            _ => {}
        }
    }
    if deleted.is_empty() || !lockout::may_be_open(&lockout::broker_settings(admin).await?) {
        return Ok(Vec::new());
    }
    let covered = CoveredResources::of(left);
    deleted.retain(|(kind, name)| !covered.contains(*kind, name));
    let warning = |(kind, name)| {
        format!(
            "{kind} {name} loses its last ACL, and allow.everyone.if.no.acl.found then opens it to everybody"
        )
    };
    Ok(deleted.into_iter().map(warning).collect())
}

/// The resources that have an ACL. A lookup does not visit all ACLs.
#[derive(Default)]
struct CoveredResources<'a> {
    names: BTreeSet<(AclResourceType, &'a str)>,
    prefixes: BTreeSet<(AclResourceType, &'a str)>,
}

impl<'a> CoveredResources<'a> {
    fn of(acls: impl IntoIterator<Item = &'a AclBinding>) -> Self {
        let mut covered = Self::default();
        for acl in acls {
            let set = match acl.pattern_type {
                AclPatternType::Prefixed => &mut covered.prefixes,
                _ => &mut covered.names,
            };
            set.insert((acl.resource_type, &*acl.name));
        }
        covered
    }

    fn contains(&self, kind: AclResourceType, name: &'a str) -> bool {
        let mut prefixes = (0..=name.len()).filter_map(|end| name.get(..end));
        self.names.contains(&(kind, name))
            || self.names.contains(&(kind, WILDCARD))
            || prefixes.any(|prefix| self.prefixes.contains(&(kind, prefix)))
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Str;
    use ottla_protocol::acl::{AclOperation, AclPermission};

    use super::{AclBinding, AclPatternType, AclResourceType, CoveredResources};
    use crate::next_run::covers;

    #[test]
    fn a_lookup_finds_the_resources_that_an_acl_covers() {
        let names = ["*", "a", "aä", "aäb", "b"];
        for pattern_type in [AclPatternType::Literal, AclPatternType::Prefixed] {
            for pattern in names {
                let acl = AclBinding {
                    resource_type: AclResourceType::Topic,
                    name: Str::from_static(pattern),
                    pattern_type,
                    principal: Str::from_static("User:ann"),
                    host: Str::from_static("*"),
                    operation: AclOperation::Read,
                    permission: AclPermission::Allow,
                };
                let covered = CoveredResources::of([&acl]);
                for kind in [AclResourceType::Topic, AclResourceType::Group] {
                    let found = names.map(|name| covered.contains(kind, name));
                    assert_eq!(found, names.map(|name| covers(&acl, kind, name)), "{acl:?}");
                }
            }
        }
    }
}
