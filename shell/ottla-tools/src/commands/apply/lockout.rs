//! Refuses a plan after which its caller could no longer change ACLs, and so could neither finish the plan nor take it back.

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
    if denial.is_none() && (had_acls || is_allowed) {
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
    let advice = "Add --allow-lockout if you are a super user";
    Ok(match denial {
        _ if is_super_user => None,
        Some((_, step)) => Some(step.error(format_args!("this ACL may keep you from changing ACLs. {advice}"))),
        None => may_be_open.then(|| first.error(format_args!("the first ACL on the cluster closes it to all others, so allow yourself alter on it too. {advice}"))),
    })
}
