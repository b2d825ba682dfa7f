//! Compares the declared state with that of the cluster. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{AclBinding, Resource};
use ottla_client::copying::description::{DescribedSettings, TopicDescription};
use ottla_client::copying::queues::DEAD_LETTER_TOPIC;
use ottla_protocol::Str;
use ottla_protocol::acl::{
    AclOperation, AclPatternType, AclPermission, AclResourceType, WILDCARD, check_group_principal,
};

use super::change::{Change, PlanStep, SettingChange};
use super::cluster_state::{ClusterState, TAKES_DEAD_LETTERS, is_internal};
use super::data_loss;
use super::declaration::{Declaration, DeclaredSettings, DeclaredTopic};
use super::yaml::FileLocation;
use crate::commands::acl::flags;

#[derive(Default)]
pub(super) struct Plan {
    /// In the order in which they are made. ACLs come last, so that the caller keeps its rights for all other changes.
    pub(super) changes: Vec<PlanStep>,
    pub(super) errors: Vec<String>,
    pub(super) notes: Vec<String>,
    pub(super) has_invalid_acl: bool,
}

pub(super) struct PlanOptions<'a> {
    pub(super) prune: &'a [String],
    pub(super) resets_passwords: bool,
}

impl PlanOptions<'_> {
    fn prunes(&self, name: &str) -> bool {
        self.prune.iter().any(|prefix| name.starts_with(prefix))
    }
}

impl Plan {
    pub(super) fn new(
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) -> Plan {
        let mut plan = Plan::default();
        let mut metric_names = BTreeMap::new();
        for (name, (topic, location)) in declared.topics.iter().flatten() {
            if let Some(other) = metric_names.insert(name.replace('.', "_"), name) {
                plan.errors.push(location.error(format_args!("{name} and {other} differ only in . and _, which Kafka does not allow; rename one")));
            }
            match state.topics.get(name) {
                Some(_) if topic.is_only_created => {}
                Some(found) => plan.change_topic(topic, found, location),
                None if is_internal(name) && topic.partitions.is_none() => plan
                    .errors
                    .push(location.error(
                    "an internal topic does not work with the defaults; leave it to the brokers",
                )),
                None => plan.create_topic(name, topic, location),
            }
        }
        for (name, (settings, location)) in &declared.queues {
            plan.configure(
                Resource::Group(name.clone()),
                settings,
                state.groups.get(name).unwrap_or(&DescribedSettings::default()),
                location,
            );
            if state.new_queues.contains(name)
                && let Some(step) = plan.changes.last_mut()
            {
                step.cost = None;
            }
            plan.notes.extend(check_dead_letters(settings, declared, state));
        }
        plan.compare_quotas(declared, state, options);
        plan.compare_users(declared, state, options);
        let dead_letter_topics = BTreeSet::from_iter(
            declared
                .queues
                .values()
                .filter_map(|(settings, _)| Some(settings.get(DEAD_LETTER_TOPIC)?.0.as_str())),
        );
        for name in state
            .other_topics
            .iter()
            .filter(|name| options.prunes(name) && !dead_letter_topics.contains(&***name))
        {
            if state.spared_topics.contains(name) {
                plan.notes.push(format!(
                    "{name} takes dead letters, so it stays; `ottla topic delete` deletes it"
                ));
            } else {
                plan.add(Change::DeleteTopic(name.clone()), None);
            }
        }
        plan.compare_acls(declared, state, options);
        plan.notes.dedup();
        plan
    }

    fn add(&mut self, change: Change, location: Option<&FileLocation>) -> &mut PlanStep {
        let at = self.changes.len();
        self.changes.push(PlanStep {
            change,
            location: location.cloned(),
            settings: Vec::new(),
            cost: None,
            costly_keys: Vec::new(),
        });
        &mut self.changes[at]
    }

    fn create_topic(&mut self, name: &Str, topic: &DeclaredTopic, location: &FileLocation) {
        let new = topic.to_new_topic(name);
        self.add(Change::CreateTopic(new), Some(location)).settings = locations(&topic.settings);
    }

    fn change_topic(
        &mut self,
        topic: &DeclaredTopic,
        found: &TopicDescription,
        location: &FileLocation,
    ) {
        let name = &found.name;
        let too_few = |what: &str, count: usize| {
            location.error(format_args!("{name} has {count} {what}, and cannot get fewer; write {count}, or leave the field out"))
        };
        // Replicas come first, because a higher min.insync.replicas may need them.
        match topic.replicas.map(|count| count as usize) {
            Some(to) if to > found.replicas => {
                _ = self.add(
                    Change::AddReplicas { topic: name.clone(), from: found.replicas, to },
                    Some(location),
                )
            }
            Some(to) if to < found.replicas => {
                self.errors.push(too_few("replicas", found.replicas))
            }
            _ => {}
        }
        self.configure(Resource::Topic(name.clone()), &topic.settings, &found.settings, location);
        match topic.partitions {
            Some(to) if to as usize > found.partitions => {
                let cost =
                    "more partitions move keys, and compaction never removes their old values";
                let step = self.add(
                    Change::AddPartitions { topic: name.clone(), from: found.partitions, to },
                    Some(location),
                );
                step.cost = found.settings.has_policy("compact").then(|| cost.to_owned());
            }
            Some(to) if (to as usize) < found.partitions => {
                self.errors.push(too_few("partitions", found.partitions))
            }
            _ => {}
        }
    }

    /// A value that only equals the brokers' default is set too, so that it stays if the default changes.
    fn configure(
        &mut self,
        resource: Resource,
        settings: &DeclaredSettings,
        found: &DescribedSettings,
        location: &FileLocation,
    ) {
        let changes = settings.iter().map(|(key, (new, _))| SettingChange {
            key: key.clone(),
            old: found.values.get(key).cloned(),
            new: new.clone(),
        });
        let is_set = |change: &SettingChange| {
            found.own.contains(&change.key)
                && change.old.as_ref().is_some_and(|old| data_loss::is_same(old, &change.new))
        };
        let changes = Vec::from_iter(changes.filter(|change| !is_set(change)));
        if changes.is_empty() {
            return;
        }
        let mut after = found.clone();
        after.values.extend(changes.iter().map(|change| (change.key.clone(), change.new.clone())));
        let cost_of =
            |change: &SettingChange| Some((change.key.clone(), data_loss::cost(change, &after)?));
        let (costly_keys, costs): (Vec<_>, Vec<_>) = changes.iter().filter_map(cost_of).unzip();
        let step = self.add(Change::Configure(resource, changes), Some(location));
        step.settings = locations(settings);
        step.cost = (!costs.is_empty()).then(|| costs.join(", and "));
        step.costly_keys = costly_keys;
    }

    fn compare_quotas(
        &mut self,
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let Some(quotas) = &declared.quotas else { return };
        for (holder, (limits, location)) in quotas {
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
            if !quotas.contains_key(holder) && owner.is_some_and(|name| options.prunes(name)) {
                self.add(
                    Change::AlterQuota(
                        holder.clone(),
                        limits.keys().map(|key| (key.clone(), None)).collect(),
                    ),
                    None,
                );
            }
        }
    }

    fn compare_users(
        &mut self,
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let Some(users) = &declared.users else { return };
        for (name, (user, location)) in users {
            let is_new = !state.users.contains_key(name);
            if is_new || options.resets_passwords {
                self.add(
                    Change::SetPassword { name: name.clone(), user: user.clone(), is_new },
                    Some(location),
                );
            }
        }
        if !options.resets_passwords && users.keys().any(|name| state.users.contains_key(name)) {
            self.notes.push(
                "users that exist keep their passwords; --reset-passwords sets them".to_owned(),
            );
        }
        for user in state
            .users
            .values()
            .filter(|user| !users.contains_key(&user.name) && options.prunes(&user.name))
        {
            self.add(Change::DeleteUser(user.clone()), None);
        }
    }

    fn compare_acls(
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
        let mut missing = Vec::from_iter(acls.iter().filter(|(acl, _)| !found.contains(acl)));
        missing.sort_by_key(|(acl, _)| {
            (acl.resource_type == AclResourceType::Cluster, acl.permission != AclPermission::Deny)
        });
        for (acl, location) in missing {
            if let Err(error) = check_acl(acl) {
                self.errors.push(location.error(error));
                self.has_invalid_acl = true;
            } else if acl.name.ends_with('*') && acl.name != WILDCARD {
                self.notes.push(location.error(
                    "a * after a name is no wildcard; write the prefix alone, and prefixed: true",
                ));
            }
            if (acl.resource_type.operations() | AclOperation::All.bit()) & acl.operation.bit() == 0
            {
                self.notes.push(location.error(format_args!(
                    "a {} has no operation {}, so this ACL has no effect",
                    acl.resource_type, acl.operation
                )));
            }
            self.add(Change::CreateAcl(acl.clone()), Some(location));
        }
        self.errors.dedup();
        let is_pruned = |acl: &&AclBinding| {
            acl.resource_type != AclResourceType::Cluster
                && options.prunes(&acl.name)
                && !acls.contains_key(acl)
        };
        for acl in found.iter().filter(is_pruned) {
            if acl.permission == AclPermission::Deny {
                self.notes.push(format!(
                    "a denial is deleted, so {} may get more rights on {}",
                    acl.principal, acl.name
                ));
            }
            self.add(Change::DeleteAcl(acl.clone()), None);
        }
    }
}

/// A cluster accepts any name for the dead-letter topic of a queue, and the queue stalls when it first needs one that is not ready.
fn check_dead_letters(
    queue: &DeclaredSettings,
    declared: &Declaration,
    state: &ClusterState,
) -> Option<String> {
    let (name, location) = queue.get(DEAD_LETTER_TOPIC).filter(|(name, _)| !name.is_empty())?;
    if !name.starts_with("dlq.") {
        return Some(location.error("the queue stalls unless this name begins with the brokers' errors.deadletterqueue.topic.name.prefix, by default dlq."));
    }
    let name = Str::from(name);
    let in_file = declared
        .topics
        .as_ref()
        .and_then(|topics| Some(&topics.get(&name)?.0.settings.get(TAKES_DEAD_LETTERS)?.0));
    let value =
        in_file.or_else(|| state.topics.get(&name)?.settings.values.get(TAKES_DEAD_LETTERS));
    let is_ready = value.is_some_and(|value| value.eq_ignore_ascii_case("true"));
    (!is_ready).then(|| {
        location.error(format_args!(
            "the queue stalls unless the topic {name} exists with {TAKES_DEAD_LETTERS}: true; declare it so"
        ))
    })
}

/// Kafka's protocol cannot validate an ACL without creating it.
fn check_acl(acl: &AclBinding) -> Result<(), &'static str> {
    check_group_principal(&acl.principal, acl.permission)?;
    let is_wildcard = acl.name == WILDCARD && acl.pattern_type == AclPatternType::Literal;
    let is_legal =
        acl.name.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
    match acl.resource_type {
        _ if acl.name.is_empty() => Err("the name of the resource is empty"),
        AclResourceType::Topic if !is_wildcard && !is_legal => Err(
            "no topic has such a name; write '*' alone, a prefix without *, or a list in brackets",
        ),
        _ => flags::host(&acl.host).map(drop),
    }
}

fn locations(settings: &DeclaredSettings) -> Vec<(String, FileLocation)> {
    settings.iter().map(|(key, (_, location))| (key.clone(), location.clone())).collect()
}
