//! Copies ACLs and quotas, on request. It removes none from the target.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use ottla_client::Admin;
use ottla_client::admin::{AclBinding, AclFilter, AclPatternType, AclResourceType, ClientQuota};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::acl::WILDCARD;
use ottla_trees::CollectTree;

use crate::context::MirrorContext;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::options::{MirrorOptions, SCHEMAS};
use crate::progress::Obstacle;

/// The ACLs and quotas that the target lacks.
#[derive(Default)]
pub(crate) struct AccessPlan {
    pub(crate) acls: Vec<AclBinding>,
    /// The source's ACLs for topics that are not copied.
    pub(crate) left_out: Vec<AclBinding>,
    pub(crate) quotas: Vec<ClientQuota>,
}

/// Copies ACLs and quotas periodically. A one-off mirror copies them at its end instead, because the first ACL in the target may
/// take away the mirror's own permissions.
pub(crate) async fn watch<E: Env>(context: &MirrorContext<E>) -> Infallible {
    loop {
        context.env.sleep(ACCESS_EVERY).await;
        let is_target_up = context.progress.lock().totals.is_target_up;
        if is_target_up && !context.options.until_caught_up {
            copy(context).await;
        }
    }
}

pub(crate) async fn copy<E: Env>(context: &MirrorContext<E>) {
    let topics =
        context.progress.lock().partitions.keys().map(|one| one.topic.clone()).collect_set();
    let copied = async { AccessPlan::find(context, &topics).await?.carry_out(context).await };
    match copied.await {
        Ok(()) => context.progress.lock().unblock(&Obstacle::Access),
        Err(fault) => {
            context.progress.lock().block(Obstacle::Access, fault.to_string(), context.now())
        }
    }
}

impl AccessPlan {
    pub(crate) async fn find<E: Env>(
        context: &MirrorContext<E>,
        copied: &BTreeSet<Str>,
    ) -> MirrorResult<AccessPlan> {
        let source = Admin::new(context.source.clone());
        let target = Admin::new(context.target.clone());
        let mut plan = AccessPlan::default();
        let all = AclFilter::default();
        if context.options.with_acls {
            let wanted = source.list_acls(&all).await.map_err(Source)?;
            let present = target.list_acls(&all).await.map_err(Target)?.collect_set();
            for acl in wanted {
                match copy_of(&acl, &context.options, copied) {
                    Some(copy) => plan.acls.extend((!present.contains(&copy)).then_some(copy)),
                    None => plan.left_out.push(acl),
                }
            }
        }
        if context.options.with_quotas {
            let present = target.list_quotas().await.map_err(Target)?.into_iter();
            let present = present.map(|one| (one.holder, one.limits)).collect_map();
            for mut quota in source.list_quotas().await.map_err(Source)? {
                let known = present.get(&quota.holder);
                quota.limits.retain(|key, limit| known.and_then(|all| all.get(key)) != Some(limit));
                plan.quotas.extend((!quota.limits.is_empty()).then_some(quota));
            }
        }
        Ok(plan)
    }

    async fn carry_out<E: Env>(self, context: &MirrorContext<E>) -> MirrorResult {
        let target = Admin::new(context.target.clone());
        for ClientQuota { holder, limits } in &self.quotas {
            let limits = Vec::from_iter(limits.iter().map(|(key, one)| (key.clone(), Some(*one))));
            target.alter_quotas(holder, &limits).await.map_err(Target)?;
        }
        for acls in self.acls.chunks(ACLS_MAX) {
            target.create_acls(acls).await.map_err(Target)?;
        }
        let acls = self.acls.len();
        let quotas = self.quotas.len();
        if acls + quotas > 0 {
            tracing::info!(acls, quotas, "the mirror has copied ACLs and quotas");
        }
        Ok(())
    }
}

/// The ACL that gives the same right on the copies. `None` if it concerns only topics that are not copied.
fn copy_of(
    acl: &AclBinding,
    options: &MirrorOptions,
    copied: &BTreeSet<Str>,
) -> Option<AclBinding> {
    let is_literal = acl.pattern_type == AclPatternType::Literal;
    let is_for_all = is_literal && acl.name == WILDCARD;
    let is_used = |name: &str| {
        let next = copied.range(Str::copy_from(name)..).next();
        next.is_some_and(|topic| if is_literal { *topic == name } else { topic.starts_with(name) })
    };
    let (pattern_type, name) = match acl.name.as_str() {
        _ if acl.resource_type != AclResourceType::Topic => return Some(acl.clone()),
        SCHEMAS if is_literal && !options.without_schemas => return Some(acl.clone()),
        _ if is_for_all && options.prefix.is_empty() => return Some(acl.clone()),
        _ if is_for_all => (AclPatternType::Prefixed, Str::from(&options.prefix)),
        name if is_literal && !options.topics.has(name) => return None,
        // Skip names that no copied topic has. Two mirrors in opposite directions would otherwise keep adding their prefixes to
        // each other's ACLs.
        name if !options.prefix.is_empty() && !is_used(name) => return None,
        name => (acl.pattern_type, options.target_name(name)),
    };
    Some(AclBinding { pattern_type, name, ..acl.clone() })
}

const ACCESS_EVERY: Duration = Duration::from_secs(15);
/// The maximum number of ACLs in one request.
const ACLS_MAX: usize = 500;
