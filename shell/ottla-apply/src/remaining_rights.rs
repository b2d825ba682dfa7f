//! Warns of the rights that grow although the files seem to take them away.

use std::collections::BTreeSet;

use ottla_admin::CommandResult;
use ottla_client::Admin;
use ottla_env::os::OsEnv;
use ottla_trees::CollectTree;

use crate::change::{Change, PlanStep};
use crate::cluster_state::ClusterState;
use crate::lockout;
use crate::next_run::covers;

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
