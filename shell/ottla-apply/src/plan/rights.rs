//! The part of a plan that concerns users, their ACLs and their quotas.

use std::collections::BTreeSet;

use ottla_client::admin::{AclBinding, check_quota_holder};
use ottla_protocol::acl::{AclOperation, AclPermission, AclResourceType, GROUP_PREFIX};
use ottla_trees::{CollectTree, IndirectSort};

use super::{Plan, PlanOptions};
use crate::change::{Change, acl_text, quota_text};
use crate::cluster_state::ClusterState;
use crate::declaration::Declaration;
use crate::ownership::owns_principal;
use crate::passwords::PasswordMatch;
use crate::yaml::FileLocation;

impl Plan {
    pub(super) fn compare_quotas(
        &mut self,
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let Some(quotas) = &declared.quotas else { return };
        self.notes.extend(state.has_closed_quotas.then(|| {
            "quotas stay as they are, because you lack describe-configs or alter-configs on the cluster".to_owned()
        }));
        for (holder, (limits, location)) in quotas {
            if let Err(fault) = check_quota_holder(holder) {
                if !state.quotas.contains_key(holder) {
                    self.errors.push(location.error(fault));
                    continue;
                }
                self.notes.push(location.error(fault));
            }
            let differing = limits.iter().filter(|(key, limit)| {
                state.quotas.get(holder).and_then(|found| found.get(*key)) != Some(limit)
            });
            let differing =
                Vec::from_iter(differing.map(|(key, limit)| (key.clone(), Some(*limit))));
            if !differing.is_empty() {
                self.add(Change::AlterQuota(holder.clone(), differing), Some(location));
            }
        }
        for (holder, limits) in &state.quotas {
            let owner = holder.get("user").or(holder.values().next()).and_then(Option::as_ref);
            let in_files = quotas.get(holder).map(|(limits, _)| limits);
            let is_pruned = in_files.is_none()
                && !declared.has_bare_quotas
                && owner.is_some_and(|name| options.prunes(name));
            let user = holder.get("user").and_then(Option::as_ref);
            let is_owned = in_files.is_some()
                || user.is_some_and(|name| {
                    owns_principal(declared, options.prune, &format!("User:{name}"))
                });
            let extras =
                limits.iter().filter(|(key, _)| in_files.is_none_or(|own| !own.contains_key(*key)));
            if is_pruned || is_owned && options.is_exact {
                let deleted = Vec::from_iter(extras.map(|(key, _)| (key.clone(), None)));
                if !deleted.is_empty() {
                    self.add(Change::AlterQuota(holder.clone(), deleted), None);
                }
            } else if is_owned {
                self.extras.extend(
                    extras.map(|(key, limit)| format!("{}: {key} {limit}", quota_text(holder))),
                );
            }
        }
    }

    pub(super) fn compare_users(
        &mut self,
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let Some(users) = &declared.users else { return };
        for (name, (user, location)) in users {
            let is_new = !state.users.contains_key(name);
            let given = state.passwords.get(name).copied();
            let may_differ = given.is_some_and(|given| given != PasswordMatch::Same);
            if is_new || options.resets_passwords || may_differ {
                let change = Change::SetPassword { name: name.clone(), user: user.clone(), is_new };
                self.add(change, Some(location));
                self.unproven_changes +=
                    usize::from(!is_new && given != Some(PasswordMatch::Different));
            } else if given.is_none() {
                self.notes.push(match options.is_exact {
                    true => "users whose passwords are not given keep them".to_owned(),
                    false => "users that exist keep their passwords; --exact sets them".to_owned(),
                });
            }
        }
        for user in state
            .users
            .values()
            .filter(|user| !users.contains_key(&user.name) && options.prunes(&user.name))
        {
            self.add(Change::DeleteUser(user.clone()), None);
        }
    }

    pub(super) fn compare_acls(
        &mut self,
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let Some(acls) = &declared.acls else { return };
        let Some(found) = &state.acls else {
            let text = "the cluster has no authorizer, so it takes no ACLs; set authorizer.class.name on its nodes";
            return self.errors.extend(acls.values().next().map(|location| location.error(text)));
        };
        // Denials come first, so that nobody has too many rights in between. ACLs of the cluster come last, in one request.
        let mut in_order = Vec::from_iter(acls);
        in_order.indirect_sort_by_key(|(acl, _)| {
            (acl.resource_type == AclResourceType::Cluster, acl.permission != AclPermission::Deny)
        });
        // An entry gives each of its operations to each of its resources, and it is enough that some of these pairs exist.
        let valid = acls.iter().filter(|(acl, _)| acl.check().is_ok());
        let valid_lines = valid.map(|(_, at)| (&at.file, at.line)).collect_set();
        let is_spare_combination = |acl: &AclBinding, at: &FileLocation| {
            AclBinding { operation: AclOperation::All, ..acl.clone() }.check().is_ok()
                && valid_lines.contains(&(&at.file, at.line))
        };
        let mut undeclared = BTreeSet::new();
        for (acl, location) in in_order {
            match (acl.check(), found.contains(acl)) {
                (Ok(()), true) => {}
                (Ok(()), false) => _ = self.add(Change::CreateAcl(acl.clone()), Some(location)),
                (Err(fault), true) => self.notes.push(location.error(fault)),
                (Err(fault), false) if is_spare_combination(acl, location) => self
                    .notes
                    .push(location.error(format_args!("{fault}, so this pair is left out"))),
                (Err(fault), false) => {
                    self.errors.push(location.error(fault));
                    self.has_invalid_denial |= acl.permission == AclPermission::Deny;
                }
            }
            if options.is_exact
                && would_outlive_its_line(acl, declared, options)
                && undeclared.insert(&acl.principal)
            {
                self.errors.push(location.error(undeclared_holder(&acl.principal)));
            }
        }
        self.errors.dedup();
        self.remove_acls(declared, state, options);
    }

    /// A denial may come from those who guard the resource, so it goes only with the resource's prefix.
    ///
    /// An administrator gives a team's pipeline its rights on the team's prefix. They are not in the team's files, and they stay unless
    /// these declare the pipeline's user.
    fn remove_acls(
        &mut self,
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let Some(acls) = &declared.acls else { return };
        let found = state.acls.iter().flatten();
        let mut undeclared = Vec::from_iter(found.filter(|acl| !acls.contains_key(acl)));
        // The caller may lose its right to delete ACLs with one of the cluster.
        undeclared.indirect_sort_by_key(|acl| acl.resource_type == AclResourceType::Cluster);
        for acl in undeclared {
            let is_denial = acl.permission == AclPermission::Deny;
            let is_pruned = !declared.has_bare_acls && prunes_resource(acl, options);
            let is_owned = owns_principal(declared, options.prune, &acl.principal);
            let is_callers = !is_denial
                && state.caller.contains(&acl.principal)
                && !(options.is_exact && declared.principals.contains(&acl.principal));
            if is_callers && (is_pruned || is_owned && options.is_exact) {
                self.notes.push(format!(
                    "{} stays, because it is your own right; --allow-lockout deletes it",
                    acl_text(acl)
                ));
            } else if is_pruned {
                self.notes.extend(is_denial.then(|| {
                    format!(
                        "a denial is deleted, so {} may get more rights on {}",
                        acl.principal, acl.name
                    )
                }));
                self.add(Change::DeleteAcl(acl.clone()), None);
            } else if !is_owned {
                continue;
            } else if is_denial {
                self.kept.push(format!(
                    "{} is not in the files, and stays; only --prune with its resource, or `ottla acl delete`, removes a denial",
                    acl_text(acl)
                ));
            } else if options.is_exact {
                self.add(Change::DeleteAcl(acl.clone()), None);
            } else {
                self.extras.push(format!("ACL: {}", acl_text(acl)));
            }
        }
    }
}

fn prunes_resource(acl: &AclBinding, options: &PlanOptions<'_>) -> bool {
    acl.resource_type != AclResourceType::Cluster && options.prunes(&acl.name)
}

/// Whether this grant would stay in the cluster after it has left the files. The cluster does not know who has created an ACL, so a
/// later run removes it only if that run owns its principal or its resource.
fn would_outlive_its_line(
    acl: &AclBinding,
    declared: &Declaration,
    options: &PlanOptions<'_>,
) -> bool {
    acl.permission == AclPermission::Allow
        && acl.check().is_ok()
        && !owns_principal(declared, options.prune, &acl.principal)
        && !prunes_resource(acl, options)
}

fn undeclared_holder(principal: &str) -> String {
    let entry = match principal.strip_prefix(GROUP_PREFIX) {
        Some(group) => format!("'{group}': {{type: group}}"),
        None => format!("'{}': {{type: external}}", principal.trim_start_matches("User:")),
    };
    format!(
        "{principal} is not declared, so --exact could never take this right away again; add `{entry}` below users if these files \
         have all its rights, or else give the prefix of the resource to --prune"
    )
}
