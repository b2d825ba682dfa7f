//! Warns of the rights that stay or grow although the files seem to take them away.

use std::collections::BTreeSet;

use ottla_admin::CommandResult;
use ottla_client::Admin;
use ottla_client::admin::{AclBinding, AclFilter};
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use ottla_protocol::acl::{AclPatternType, AclResourceType, WILDCARD};
use ottla_trees::CollectTree;

use crate::change::{Change, PlanStep};
use crate::cluster_state::ClusterState;
use crate::declaration::Declaration;
use crate::lockout;

/// For `--exact`: a section goes with its last entry, and the declared users then no longer own that kind of rights.
pub async fn of_missing_sections(
    admin: &Admin<OsEnv>,
    declared: &Declaration,
) -> CommandResult<Vec<String>> {
    let mut holders = BTreeSet::new();
    if declared.acls.is_none() && !declared.principals.is_empty() {
        let acls = unless_hidden(admin.list_acls(&AclFilter::default()).await)?;
        holders.extend(acls.into_iter().map(|acl| (acl.principal, "ACLs", "acls")));
    }
    if declared.quotas.is_none() && !declared.principals.is_empty() {
        let quotas = unless_hidden(admin.list_quotas().await)?;
        let users = quotas.iter().filter_map(|quota| quota.holder.get("user")?.as_ref());
        holders.extend(users.map(|user| (format!("User:{user}").into(), "quotas", "quotas")));
    }
    holders.retain(|(principal, ..)| declared.principals.contains(principal));
    let warning = |(principal, kind, section)| {
        format!(
            "{principal} has {kind} that stay, because no file declares any; a document with `{section}: []` removes them"
        )
    };
    Ok(holders.into_iter().map(warning).collect())
}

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
    deleted.retain(|(kind, name)| !left.iter().any(|acl| covers(acl, *kind, name)));
    let warning = |(kind, name)| {
        format!(
            "{kind} {name} loses its last ACL, and allow.everyone.if.no.acl.found then opens it to everybody"
        )
    };
    Ok(deleted.into_iter().map(warning).collect())
}

fn covers(acl: &AclBinding, kind: AclResourceType, name: &str) -> bool {
    acl.resource_type == kind
        && match acl.pattern_type {
            AclPatternType::Prefixed => name.starts_with(&*acl.name),
            _ => acl.name == name || acl.name == WILDCARD,
        }
}

/// The files do not ask for these rights, so the caller need not see them.
fn unless_hidden<T>(listed: Result<Vec<T>, ottla_client::Error>) -> CommandResult<Vec<T>> {
    use ErrorCode::{ClusterAuthorizationFailed, SecurityDisabled};
    match listed {
        Err(error)
            if matches!(error.code(), Some(ClusterAuthorizationFailed | SecurityDisabled)) =>
        {
            Ok(Vec::new())
        }
        listed => Ok(listed?),
    }
}
