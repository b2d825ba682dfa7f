//! Copies ACLs and quotas, on request.
//!
//! The mirror records each ACL that it creates in its state topic, and deletes it when the source no longer has it. It never deletes an
//! ACL that the target had before, nor a quota.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use ottla_client::Admin;
use ottla_client::admin::{
    AclBinding, AclFilter, AclOperation, AclPatternType, AclPermission, AclResourceType,
    ClientQuota,
};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::acl::WILDCARD;
use ottla_trees::CollectTree;
use serde::{Deserialize, Serialize};

use crate::context::MirrorContext;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::options::{MirrorOptions, SCHEMAS};
use crate::progress::Obstacle;
use crate::state_topic::{NOTES, StateEntry, StateTable, state_topic};

/// The ACLs and quotas that the target lacks, and the ACLs that it must lose.
#[derive(Default)]
pub(crate) struct AccessPlan {
    pub(crate) acls: Vec<AclBinding>,
    /// The source's ACLs for topics that are not copied.
    pub(crate) left_out: Vec<AclBinding>,
    pub(crate) quotas: Vec<ClientQuota>,
    /// The copies of ACLs that the source no longer has.
    pub(crate) revoked: Vec<AclBinding>,
    /// The notes of `acls`.
    new_notes: Vec<StateEntry>,
    /// Removes the notes of the ACLs that the source no longer has.
    old_notes: Vec<StateEntry>,
}

/// The value of a key `acl/…`. The rest of the key is the ACL in the source, as [`StoredAcl`].
#[derive(Serialize, Deserialize)]
struct AclNote {
    /// Another cluster at the source's address has revoked nothing. It may be the empty replacement of a source that was lost.
    source_id: Option<String>,
    copy: StoredAcl,
}

/// Principal, host, permission, operation, resource type, pattern type and name, with the codes of Kafka's protocol.
#[derive(Serialize, Deserialize)]
struct StoredAcl(String, String, i8, i8, i8, i8, String);

impl StoredAcl {
    fn of(acl: &AclBinding) -> StoredAcl {
        StoredAcl(
            acl.principal.to_string(),
            acl.host.to_string(),
            acl.permission.code(),
            acl.operation.code(),
            acl.resource_type.code(),
            acl.pattern_type.code(),
            acl.name.to_string(),
        )
    }

    fn into_acl(self) -> Option<AclBinding> {
        let StoredAcl(principal, host, permission, operation, resource_type, pattern_type, name) =
            self;
        Some(AclBinding {
            principal: principal.into(),
            host: host.into(),
            permission: AclPermission::from_code(permission)?,
            operation: AclOperation::from_code(operation)?,
            resource_type: AclResourceType::from_code(resource_type)?,
            pattern_type: AclPatternType::from_code(pattern_type)?,
            name: name.into(),
        })
    }
}

/// Copies ACLs and quotas periodically. A one-off mirror copies them at its end instead, because the first ACL in the target may
/// take away the mirror's own permissions.
pub(crate) async fn watch<E: Env>(context: &MirrorContext<E>) -> Infallible {
    let mut notes = None;
    loop {
        context.env.sleep(ACCESS_EVERY).await;
        let is_target_up = context.progress.lock().totals.is_target_up;
        if is_target_up && !context.options.until_caught_up {
            copy(context, &mut notes).await;
        }
    }
}

/// `notes` keeps what the last call has read of the state topic.
pub(crate) async fn copy<E: Env>(context: &MirrorContext<E>, notes: &mut Option<StateTable>) {
    let state = state_topic(&context.name());
    notes.take_if(|notes| notes.partition.topic != state);
    let notes = notes.get_or_insert_with(|| StateTable::new(&state, NOTES));
    let topics =
        context.progress.lock().partitions.keys().map(|one| one.topic.clone()).collect_set();
    let copied = async {
        if context.options.with_acls {
            notes.catch_up(&context.target).await.map_err(Target)?;
        }
        AccessPlan::find(context, &topics, &notes.entries).await?.carry_out(context, notes).await
    };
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
        notes: &BTreeMap<String, String>,
    ) -> MirrorResult<AccessPlan> {
        let source = Admin::new(context.source.clone());
        let target = Admin::new(context.target.clone());
        let mut plan = AccessPlan::default();
        let all = AclFilter::default();
        if context.options.with_acls {
            let wanted = source.list_acls(&all).await.map_err(Source)?;
            let present = target.list_acls(&all).await.map_err(Target)?.collect_set();
            let source_id = context.source.cluster().cluster_id.as_ref().map(Str::to_string);
            let keys = wanted.iter().map(note_key).collect_set();
            let mut copies = BTreeSet::new();
            for acl in wanted {
                let Some(copy) = copy_of(&acl, &context.options, copied) else {
                    plan.left_out.push(acl);
                    continue;
                };
                if !present.contains(&copy) {
                    let note = AclNote { source_id: source_id.clone(), copy: StoredAcl::of(&copy) };
                    plan.new_notes.push((note_key(&acl), serde_json::to_string(&note).ok()));
                    plan.acls.push(copy.clone());
                }
                copies.insert(copy);
            }
            let noted = notes.iter().filter(|(key, _)| key.starts_with(NOTE_PREFIX));
            for (key, text) in noted.filter(|(key, _)| !keys.contains(*key)) {
                if let Ok(note) = serde_json::from_str::<AclNote>(text)
                    && note.source_id == source_id
                    && let Some(copy) = note.copy.into_acl().filter(|copy| !copies.contains(copy))
                {
                    plan.old_notes.push((key.clone(), None));
                    plan.revoked.extend(present.contains(&copy).then_some(copy));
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

    /// A note is written before its ACL is created, and removed after it is deleted, so that no copy is ever without one.
    async fn carry_out<E: Env>(
        self,
        context: &MirrorContext<E>,
        notes: &mut StateTable,
    ) -> MirrorResult {
        let target = Admin::new(context.target.clone());
        for ClientQuota { holder, limits } in &self.quotas {
            let limits = Vec::from_iter(limits.iter().map(|(key, one)| (key.clone(), Some(*one))));
            target.alter_quotas(holder, &limits).await.map_err(Target)?;
        }
        notes.put(&context.target, &self.new_notes).await.map_err(Target)?;
        for acls in self.acls.chunks(ACLS_MAX) {
            target.create_acls(acls).await.map_err(Target)?;
        }
        for acls in self.revoked.chunks(ACLS_MAX) {
            let filters = Vec::from_iter(acls.iter().cloned().map(AclFilter::from));
            target.delete_acls(&filters).await.map_err(Target)?;
            tracing::info!(
                acls = acls.len(),
                "the mirror has deleted the copies of ACLs that the source no longer has"
            );
        }
        notes.put(&context.target, &self.old_notes).await.map_err(Target)?;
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

fn note_key(of_source: &AclBinding) -> String {
    format!("{NOTE_PREFIX}{}", serde_json::json!(StoredAcl::of(of_source)))
}

const NOTE_PREFIX: &str = "acl/";
const ACCESS_EVERY: Duration = Duration::from_secs(15);
/// The maximum number of ACLs in one request.
const ACLS_MAX: usize = 500;
