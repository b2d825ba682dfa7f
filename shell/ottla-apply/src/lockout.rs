//! Refuses a plan after which its caller could no longer log in, change ACLs or apply the same files, and so could neither finish the plan nor take it back.
//! It also refuses one that may lock out the nodes. They notice that only with their next connection, so the cluster would look healthy
//! and lose a replica with each restart.

use ottla_admin::{CommandResult, principals};
use ottla_client::admin::{AclBinding, ConfigEntry, Resource};
use ottla_client::{Admin, Client, ClientSecurity, LoginMechanism};
use ottla_env::os::OsEnv;
use ottla_protocol::acl::{ALL_USERS, AclOperation, AclPermission, AclResourceType, WILDCARD};
use ottla_protocol::private_fields::NodePrincipal;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::change::{Change, PlanStep};
use crate::cluster_state::ClusterState;
use crate::declaration::Declaration;
use crate::passwords::{self, PasswordMatch};
use crate::{files, next_run};

const ADVICE: &str = "Add --allow-lockout if you are a super user, or if you mean it";

/// The errors for the steps that may lock somebody out.
pub async fn check(
    admin: &Admin<OsEnv>,
    declared: &Declaration,
    state: &ClusterState,
    changes: &[PlanStep],
) -> CommandResult<Vec<String>> {
    let acls = ClusterAcls::new(state, changes);
    if !changes.iter().any(|step| user_of(step).is_some() || step.change.is_acl()) {
        return Ok(Vec::new());
    }
    let facts = LockoutFacts::read(admin).await?;
    let mut errors = Vec::new();
    for step in changes {
        errors.extend(check_user(admin.client(), &facts, &acls, step).await);
    }
    let nodes = facts.nodes.as_deref();
    let has_peers = nodes.map_or(admin.client().cluster().brokers.len() > 1, |all| !all.is_empty());
    if has_peers && may_be_open(&facts.settings) {
        let ClientSecurity { tls, login, token, .. } = admin.client().security();
        let uses_certificates = tls.is_some() && login.is_none() && token.is_none();
        errors.extend(check_first_acl(state, changes, nodes, uses_certificates));
    }
    if has_peers {
        errors.extend(check_node_rights(state, changes, nodes));
    }
    if !facts.is_super_user {
        errors.extend(check_caller_rights(&facts, &acls).or_else(|| {
            let is_open = may_be_open(&facts.settings) && !facts.caller.is_empty();
            let (step, right) =
                next_run::breaking_step(declared, state, changes, &facts.caller, is_open)?;
            Some(step.error(format_args!(
                "\"{step}\" takes {right} from you, which the next run needs; give yourself that right in the files. {ADVICE}"
            )))
        }));
    }
    Ok(errors)
}

/// With `allow.everyone.if.no.acl.found`, nodes that are no super users work until the cluster gets its first ACL. Then they are fenced.
/// `uses_certificates` says that the caller logs in by certificate, so that each node is likely to have its own too.
pub(crate) fn check_first_acl(
    state: &ClusterState,
    changes: &[PlanStep],
    nodes: Option<&[NodePrincipal]>,
    uses_certificates: bool,
) -> Option<String> {
    let acls = ClusterAcls::new(state, changes);
    let (_, first) = acls.added.first()?;
    let is_for_nodes = |acl: &AclBinding| {
        acl.permission == AclPermission::Allow
            && (acl.operation == AclOperation::ClusterAction
                || acl.operation == AclOperation::All && acl.principal == ALL_USERS)
    };
    let has_any_holder = acls.added.iter().any(|(acl, _)| is_for_nodes(acl));
    let known = nodes.unwrap_or_default().iter().filter(|node| **node != down_broker());
    let ordinary = Vec::from_iter(known.clone().filter(|node| !node.is_super_user));
    let keeps_access = |node: &NodePrincipal| match &*node.principal {
        "" => has_any_holder,
        _ => acls.added.iter().any(|(acl, _)| {
            applies(
                acl,
                std::slice::from_ref(&node.principal),
                AclOperation::ClusterAction,
                AclPermission::Allow,
            )
        }),
    };
    // A broker that is down is taken to be like the others, unless these have a right each. Then it needs a holder that is none of them.
    // With certificates, that holder may be the caller or a controller, so the broker must be started first.
    let differ = known.clone().any(|node| {
        ordinary.iter().any(|other| uses_certificates || other.principal != node.principal)
    });
    let has_spare_holder = acls.added.iter().any(|(acl, _)| {
        is_for_nodes(acl) && known.clone().all(|node| node.principal != acl.principal)
    });
    let is_for_all =
        acls.added.iter().any(|(acl, _)| is_for_nodes(acl) && acl.principal == ALL_USERS);
    let is_one_unknown = differ
        && !is_for_all
        && nodes.unwrap_or_default().contains(&down_broker())
        && (uses_certificates || !has_spare_holder);
    let closed_to = match ordinary.iter().find(|node| !keeps_access(node)) {
        _ if !acls.before.is_empty() => return None,
        Some(node) if !node.principal.is_empty() => {
            format!("the node with the principal {}", node.principal)
        }
        None if is_one_unknown => {
            "a broker that is down, if it has a principal of its own; start that broker".to_owned()
        }
        None if nodes.is_some() || has_any_holder => return None,
        _ => "nodes that are not in super.users".to_owned(),
    };
    Some(first.error(format_args!(
        "the first ACL on the cluster closes it to {closed_to}; list the nodes in super.users or allow them cluster-action, \
         or check that and use `ottla apply --allow-lockout`"
    )))
}

/// A node that is no super user needs `cluster-action`. If the principal of a node is not known, it may be anybody who has that right.
pub(crate) fn check_node_rights(
    state: &ClusterState,
    changes: &[PlanStep],
    nodes: Option<&[NodePrincipal]>,
) -> Option<String> {
    let acls = ClusterAcls::new(state, changes);
    let known = nodes.unwrap_or_default().iter().filter(|node| !node.is_super_user);
    let mut principals = known.map(|node| node.principal.clone()).collect_set();
    if principals.remove("") || nodes.is_none() {
        principals.extend(acls.holders_of_cluster_action().cloned());
    }
    principals.into_iter().find_map(|principal| {
        let step = acls.revoking(std::slice::from_ref(&principal), AclOperation::ClusterAction)?;
        Some(step.error(format_args!(
            "\"{step}\" takes cluster-action from {principal}, which nodes may need to reach each other; check that, and use `ottla apply --allow-lockout`"
        )))
    })
}

fn check_caller_rights(facts: &LockoutFacts, acls: &ClusterAcls<'_>) -> Option<String> {
    let mut candidates = vec![facts.caller.clone()];
    if facts.caller.is_empty() {
        let named = acls.added.iter().chain(&acls.deleted).map(|(acl, _)| &acl.principal);
        candidates = named.collect_set().into_iter().map(|one| vec![one.clone()]).collect();
    }
    let revoking = candidates.iter().find_map(|principals| {
        acls.revoking(principals, AclOperation::Alter)
            .or_else(|| acls.denying(principals, AclOperation::Describe))
    });
    if let Some(step) = revoking {
        return Some(
            step.error(format_args!("\"{step}\" may keep you from changing ACLs. {ADVICE}")),
        );
    }
    let (_, first) = acls.added.first()?;
    let closes = acls.before.is_empty() && !acls.allows_after(&facts.caller, AclOperation::Alter);
    (closes && may_be_open(&facts.settings)).then(|| first.error(format_args!("the first ACL on the cluster closes it to all others, so allow yourself alter on it too. {ADVICE}")))
}

/// A stored password wins over the one in a node's settings, so even the creation of a user can lock the nodes out.
async fn check_user(
    client: &Client<OsEnv>,
    facts: &LockoutFacts,
    acls: &ClusterAcls<'_>,
    step: &PlanStep,
) -> Option<String> {
    let name = user_of(step)?;
    let login = client.security().login.as_ref();
    let own = login.filter(|own| *own.user == **name && own.mechanism != LoginMechanism::Plain);
    let whose = match own {
        _ if facts.may_be_scram_user_of_nodes(name, acls) => {
            "the user as which the nodes log in to each other"
        }
        Some(_) => "your own user",
        None => return None,
    };
    let Change::SetPassword { user, .. } = &step.change else {
        return Some(format!(
            "the plan deletes {name}, {whose}; declare it, or add --allow-lockout"
        ));
    };
    // The validation reports a missing password.
    let password = files::password(user).ok()?;
    let is_same = match own {
        Some(own) => own.password == password,
        None => {
            let mechanisms = ["SCRAM-SHA-512", "SCRAM-SHA-256"];
            passwords::compare(client, name, &mechanisms, &password).await == PasswordMatch::Same
        }
    };
    (!is_same).then(|| step.error(format_args!(
        "{name} is {whose}, and another password would end that login; give it its present password, or add --allow-lockout"
    )))
}

/// Whether several brokers have told their principals, and all the same.
fn are_shared(nodes: &[NodePrincipal], brokers: usize) -> bool {
    brokers > 1
        && nodes.iter().all(|node| nodes.iter().filter(|other| *other == node).count() >= brokers)
}

/// A broker that is down may have a user of its own, and cannot tell it.
fn down_broker() -> NodePrincipal {
    NodePrincipal { principal: "".into(), is_super_user: false, uses_scram: true }
}

fn user_of(step: &PlanStep) -> Option<&Str> {
    match &step.change {
        Change::SetPassword { name, .. } => Some(name),
        Change::DeleteUser(user) => Some(&user.name),
        _ => None,
    }
}

/// What the cluster tells about the caller and the nodes.
struct LockoutFacts {
    /// The principals of the caller and its groups. Empty if they are not known.
    caller: Vec<Str>,
    is_super_user: bool,
    nodes: Option<Vec<NodePrincipal>>,
    settings: Vec<ConfigEntry>,
}

impl LockoutFacts {
    async fn read(admin: &Admin<OsEnv>) -> CommandResult<LockoutFacts> {
        let client = admin.client();
        let settings = broker_settings(admin).await?;
        let mut nodes = principals::of_nodes(client).await?;
        if let Some(nodes) = &mut nodes
            && !are_shared(nodes, client.cluster().brokers.len())
            && admin.describe_brokers().await?.brokers.iter().any(|broker| broker.fenced)
        {
            nodes.push(down_broker());
        }
        let (caller, is_super_user) = identify_caller(client, &settings).await?;
        Ok(LockoutFacts { caller, is_super_user, nodes, settings })
    }

    fn may_be_scram_user_of_nodes(&self, user: &str, acls: &ClusterAcls<'_>) -> bool {
        let principal = format!("User:{user}");
        if let Some(nodes) = &self.nodes {
            let has =
                |name: &str| nodes.iter().any(|node| node.uses_scram && node.principal == name);
            if has(&principal) || !has("") {
                return has(&principal);
            }
        }
        let mechanism =
            setting(&self.settings, "sasl.mechanism.inter.broker.protocol").unwrap_or_default();
        mechanism.to_ascii_uppercase().starts_with("SCRAM")
            && (is_in_super_users(&self.settings, &principal)
                || acls.holders_of_cluster_action().any(|holder| *holder == *principal))
    }
}

/// The principals of the caller and its groups, if they are known, and whether it is a super user.
pub(crate) async fn identify_caller(
    client: &Client<OsEnv>,
    settings: &[ConfigEntry],
) -> CommandResult<(Vec<Str>, bool)> {
    if let Some(told) = principals::of_caller(client).await? {
        let is_super_user = told.iter().any(|one| one.is_super_user);
        return Ok((told.into_iter().map(|one| one.principal).collect(), is_super_user));
    }
    // Only the broker knows the name for a certificate or a token.
    let security = client.security();
    let is_anonymous = security.tls.is_none() && security.token.is_none();
    let user = security.login.as_ref().map(|login| &*login.user);
    let principal = user.or(is_anonymous.then_some("ANONYMOUS")).map(|user| format!("User:{user}"));
    let is_super_user = principal.as_ref().is_some_and(|one| is_in_super_users(settings, one));
    Ok((principal.into_iter().map(Str::from).collect(), is_super_user))
}

fn is_in_super_users(settings: &[ConfigEntry], principal: &str) -> bool {
    setting(settings, "super.users")
        .is_some_and(|all| all.split(';').any(|one| one.trim() == principal))
}

/// The settings of one broker. Empty if the caller may not read them.
pub(crate) async fn broker_settings(admin: &Admin<OsEnv>) -> CommandResult<Vec<ConfigEntry>> {
    let broker = Resource::Broker(admin.client().cluster().brokers.keys().next().copied());
    match admin.describe_configs(&broker).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(Vec::new()),
        settings => Ok(settings?),
    }
}

pub(crate) fn may_be_open(settings: &[ConfigEntry]) -> bool {
    setting(settings, "allow.everyone.if.no.acl.found")
        .is_some_and(|value| !value.eq_ignore_ascii_case("false"))
}

/// Apache Kafka lists the authorizer's keys only if they are set, and hides their values.
fn setting<'a>(settings: &'a [ConfigEntry], key: &str) -> Option<&'a str> {
    let entry = settings.iter().find(|entry| entry.name == key)?;
    Some(entry.value.as_deref().unwrap_or_default())
}

/// The ACLs on the cluster resource, and the steps that change them.
struct ClusterAcls<'a> {
    before: Vec<&'a AclBinding>,
    added: Vec<(&'a AclBinding, &'a PlanStep)>,
    deleted: Vec<(&'a AclBinding, &'a PlanStep)>,
}

impl<'a> ClusterAcls<'a> {
    fn new(state: &'a ClusterState, changes: &'a [PlanStep]) -> ClusterAcls<'a> {
        let is_on_cluster = |acl: &&AclBinding| acl.resource_type == AclResourceType::Cluster;
        let before = state.acls.iter().flatten().filter(is_on_cluster).collect();
        let mut acls = ClusterAcls { before, added: Vec::new(), deleted: Vec::new() };
        for step in changes {
            match &step.change {
                Change::CreateAcl(acl) if is_on_cluster(&acl) => acls.added.push((acl, step)),
                Change::DeleteAcl(acl) if is_on_cluster(&acl) => acls.deleted.push((acl, step)),
                _ => {}
            }
        }
        acls
    }

    fn holders_of_cluster_action(&self) -> impl Iterator<Item = &'a Str> {
        let allowing = self.before.iter().filter(|acl| {
            acl.permission == AclPermission::Allow
                && matches!(acl.operation, AclOperation::ClusterAction | AclOperation::All)
        });
        allowing.map(|acl| &acl.principal)
    }

    /// A step after which a client with these principals may lack the operation. Its address is not known, so only an ACL for all
    /// hosts makes up for one that is deleted.
    fn revoking(&self, principals: &[Str], operation: AclOperation) -> Option<&'a PlanStep> {
        let deleting = self.deleted.iter().find(|(acl, _)| {
            applies(acl, principals, operation, AclPermission::Allow)
                && !self.allows_after(principals, operation)
        });
        self.denying(principals, operation).or(deleting.map(|(_, step)| *step))
    }

    fn denying(&self, principals: &[Str], operation: AclOperation) -> Option<&'a PlanStep> {
        let mut added = self.added.iter();
        let denial =
            added.find(|(acl, _)| applies(acl, principals, operation, AclPermission::Deny));
        denial.map(|(_, step)| *step)
    }

    fn allows_after(&self, principals: &[Str], operation: AclOperation) -> bool {
        let mut after = self.before.iter().copied().chain(self.added.iter().map(|(acl, _)| *acl));
        after.any(|acl| {
            acl.host == WILDCARD
                && applies(acl, principals, operation, AclPermission::Allow)
                && self.deleted.iter().all(|(deleted, _)| *deleted != acl)
        })
    }
}

fn applies(
    acl: &AclBinding,
    principals: &[Str],
    operation: AclOperation,
    permission: AclPermission,
) -> bool {
    acl.permission == permission
        && (acl.operation == operation || acl.operation == AclOperation::All)
        && (acl.principal == ALL_USERS || principals.contains(&acl.principal))
}
