//! Refuses a plan after which its caller could no longer change ACLs, and so could neither finish the plan nor take it back. It also
//! refuses one that may lock out the nodes.

use ottla_client::Admin;
use ottla_client::admin::{AclBinding, Resource};
use ottla_env::os::OsEnv;
use ottla_protocol::ErrorCode;
use ottla_protocol::acl::{ALL_USERS, AclOperation, AclPermission, AclResourceType, WILDCARD};

use super::change::{Change, PlanStep};
use super::cluster_state::ClusterState;
use crate::commands::CommandResult;

pub(super) async fn check(
    admin: &Admin<OsEnv>,
    state: &ClusterState,
    changes: &[PlanStep],
) -> CommandResult<Option<String>> {
    let security = admin.client().security();
    // Only the broker knows the name for a certificate or a token.
    let caller = match &security.login {
        Some(login) => Some(format!("User:{}", login.user)),
        None => (security.tls.is_none() && security.token.is_none())
            .then(|| "User:ANONYMOUS".to_owned()),
    };
    let deletes_caller = |step: &PlanStep| matches!(&step.change, Change::DeleteUser(user) if caller == Some(format!("User:{}", user.name)));
    if changes.iter().any(deletes_caller) {
        return Ok(Some(
            "the plan deletes your own user; declare it, or add --allow-lockout".to_owned(),
        ));
    }
    let added = Vec::from_iter(changes.iter().filter_map(|step| match &step.change {
        Change::CreateAcl(acl) if acl.resource_type == AclResourceType::Cluster => {
            Some((acl, step))
        }
        _ => None,
    }));
    let Some((_, first)) = added.first() else { return Ok(None) };
    let names_caller =
        |acl: &AclBinding| acl.principal == ALL_USERS || caller.as_deref() == Some(&*acl.principal);
    let is_alter =
        |acl: &AclBinding| matches!(acl.operation, AclOperation::Alter | AclOperation::All);
    let denial = added.iter().find(|(acl, _)| {
        acl.permission == AclPermission::Deny
            && (is_alter(acl) || acl.operation == AclOperation::Describe)
            && (names_caller(acl) || caller.is_none())
    });
    let is_allowed = added.iter().any(|(acl, _)| {
        acl.permission == AclPermission::Allow
            && is_alter(acl)
            && names_caller(acl)
            && acl.host == WILDCARD
    });
    let had_acls =
        state.acls.iter().flatten().any(|acl| acl.resource_type == AclResourceType::Cluster);
    let of_nodes =
        if admin.client().cluster().brokers.len() > 1 { check_nodes(state, changes) } else { None };
    if denial.is_none() && of_nodes.is_none() && (had_acls || is_allowed) {
        return Ok(None);
    }
    let broker = Resource::Broker(admin.client().cluster().brokers.keys().next().copied());
    let settings = match admin.describe_configs(&broker).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Vec::new(),
        settings => settings?,
    };
    // Apache Kafka lists these two keys only if they are set, and hides their values.
    let setting = |key: &str| {
        settings
            .iter()
            .find(|entry| entry.name == key)
            .map(|entry| entry.value.as_deref().unwrap_or_default())
    };
    let is_super_user = setting("super.users")
        .is_some_and(|users| users.split(';').any(|user| Some(user.trim()) == caller.as_deref()));
    let may_be_open = setting("allow.everyone.if.no.acl.found")
        .is_some_and(|value| !value.eq_ignore_ascii_case("false"));
    if may_be_open && of_nodes.is_some() {
        return Ok(of_nodes);
    }
    let advice = "Add --allow-lockout if you are a super user";
    Ok(match denial {
        _ if is_super_user => None,
        Some((_, step)) => Some(step.error(format_args!("this ACL may keep you from changing ACLs. {advice}"))),
        None => may_be_open.then(|| first.error(format_args!("the first ACL on the cluster closes it to all others, so allow yourself alter on it too. {advice}"))),
    })
}

/// With `allow.everyone.if.no.acl.found`, nodes that are no super users work until the cluster gets its first ACL. Then they are fenced.
pub(super) fn check_nodes(state: &ClusterState, changes: &[PlanStep]) -> Option<String> {
    let is_on_cluster = |acl: &AclBinding| acl.resource_type == AclResourceType::Cluster;
    let mut added = changes.iter().filter_map(|step| match &step.change {
        Change::CreateAcl(acl) if is_on_cluster(acl) => Some((acl, step)),
        _ => None,
    });
    let (_, first) = added.clone().next()?;
    let is_for_nodes = |acl: &AclBinding| {
        acl.permission == AclPermission::Allow
            && (acl.operation == AclOperation::ClusterAction
                || acl.operation == AclOperation::All && acl.principal == ALL_USERS)
    };
    let is_safe =
        state.acls.iter().flatten().any(is_on_cluster) || added.any(|(acl, _)| is_for_nodes(acl));
    (!is_safe).then(|| first.error("the first ACL on the cluster closes it to nodes that are not in super.users; allow them cluster-action, or check that and use `ottla apply --allow-lockout`"))
}
