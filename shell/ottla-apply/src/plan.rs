//! Compares the declared state with that of the cluster. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::acl_names;
use ottla_client::admin::AclBinding;
use ottla_client::copying::description::{DescribedSettings, TopicDescription};
use ottla_client::copying::queues::DEAD_LETTER_TOPIC;
use ottla_protocol::Str;
use ottla_protocol::acl::{
    AclOperation, AclPatternType, AclPermission, AclResourceType, WILDCARD, check_group_principal,
};
use ottla_trees::{CollectTree, IndirectSort};

use crate::change::{Change, PlanStep, SettingChange, acl_text, quota_text, resource_text};
use crate::cluster_state::{ClusterState, TAKES_DEAD_LETTERS, is_internal};
use crate::data_loss;
use crate::declaration::{Declaration, DeclaredSettings, DeclaredTopic};
use crate::ownership::{DeclaredResource, is_of_application, owns_principal};
use crate::yaml::FileLocation;

#[derive(Default)]
pub struct Plan {
    /// In the order in which they are made. ACLs come last, so that the caller keeps its rights for all other changes.
    pub changes: Vec<PlanStep>,
    pub errors: Vec<String>,
    pub notes: Vec<String>,
    /// What the declared topics, queues and users have beyond the files, and `--exact` would remove.
    pub extras: Vec<String>,
    pub(crate) has_invalid_acl: bool,
}

#[derive(Default)]
pub struct PlanOptions<'a> {
    pub prune: &'a [String],
    pub is_exact: bool,
    pub allows_data_loss: bool,
    pub resets_passwords: bool,
}

impl PlanOptions<'_> {
    fn prunes(&self, name: &str) -> bool {
        self.prune.iter().any(|prefix| name.starts_with(prefix))
    }
}

impl Plan {
    pub fn new(declared: &Declaration, state: &ClusterState, options: &PlanOptions<'_>) -> Plan {
        let mut plan = Plan::default();
        let mut metric_names = BTreeMap::new();
        for (name, entry) in declared.topics.iter().flatten() {
            let (topic, location) = entry;
            if let Some(other) = metric_names.insert(name.replace('.', "_"), name) {
                plan.errors.push(location.error(format_args!("{name} and {other} differ only in . and _, which Kafka does not allow; rename one")));
            }
            match state.topics.get(name) {
                Some(_) if topic.is_only_created => {}
                Some(found) => plan.change_topic(entry, found, state, options),
                None if is_internal(name) && topic.partitions.is_none() => plan
                    .errors
                    .push(location.error(
                    "an internal topic does not work with the defaults; leave it to the brokers",
                )),
                None => plan.create_topic(name, topic, location),
            }
        }
        let unconfigured = DescribedSettings::default();
        for (name, entry) in &declared.queues {
            let found = state.groups.get(name).unwrap_or(&unconfigured);
            plan.configure(&DeclaredResource::queue(name, entry, found), state, options);
            if state.new_queues.contains(name)
                && let Some(step) = plan.changes.last_mut()
            {
                step.cost = None;
            }
            plan.notes.extend(check_dead_letters(&entry.0, declared, state));
        }
        plan.compare_quotas(declared, state, options);
        plan.compare_users(declared, state, options);
        plan.prune_topics(declared, state, options);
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

    fn prune_topics(
        &mut self,
        declared: &Declaration,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let queues = declared.queues.values();
        let in_use = queues.filter_map(|(settings, _)| Some(&*settings.get(DEAD_LETTER_TOPIC)?.0));
        let of_workers =
            state.groups.values().filter_map(|found| found.values.get(DEAD_LETTER_TOPIC));
        let in_use = in_use.chain(of_workers.map(String::as_str)).collect_set();
        for name in &state.other_topics {
            let is_spared = state.dead_letter_topics.contains(name) || is_of_application(name);
            match is_spared && !options.allows_data_loss {
                _ if !options.prunes(name) || in_use.contains(&**name) => {}
                true => self.notes.push(format!(
                    "{name} has the state or the dead letters of an application, so it stays; --allow-data-loss deletes it"
                )),
                false => _ = self.add(Change::DeleteTopic(name.clone()), None),
            }
        }
    }

    fn create_topic(&mut self, name: &Str, topic: &DeclaredTopic, location: &FileLocation) {
        let new = topic.to_new_topic(name);
        self.add(Change::CreateTopic(new), Some(location)).settings = locations(&topic.settings);
    }

    fn change_topic(
        &mut self,
        entry: &(DeclaredTopic, FileLocation),
        found: &TopicDescription,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let (topic, location) = entry;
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
        self.configure(&DeclaredResource::topic(name, entry, &found.settings), state, options);
        match topic.partitions {
            Some(to) if to as usize > found.partitions => {
                let step = self.add(
                    Change::AddPartitions { topic: name.clone(), from: found.partitions, to },
                    Some(location),
                );
                step.cost = data_loss::of_more_partitions(&found.settings);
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
        owner: &DeclaredResource<'_>,
        state: &ClusterState,
        options: &PlanOptions<'_>,
    ) {
        let DeclaredResource { resource, settings, found, location, .. } = owner;
        let change = |key: &String, new: Option<&String>, is_reset| SettingChange {
            key: key.clone(),
            old: found.values.get(key).cloned(),
            new: new.cloned(),
            is_reset,
        };
        let is_set = |key: &String, new: &str| {
            found.own.contains(key)
                && found.values.get(key).is_some_and(|old| data_loss::is_same(old, new))
        };
        let missing = settings.iter().filter(|(key, (new, _))| !is_set(key, new));
        let mut changes =
            Vec::from_iter(missing.map(|(key, (new, _))| change(key, Some(new), false)));
        let text = |key: &String| {
            let value = found.values.get(key).map_or("", String::as_str);
            format!("{}: {key} {value}", resource_text(resource))
        };
        if options.is_exact {
            changes
                .extend(owner.extra_keys().map(|key| change(key, state.defaults.get(key), true)));
        } else {
            self.extras.extend(owner.extra_keys().map(text));
        }
        self.notes.extend(owner.worker_keys().map(|key| {
            format!(
                "{} stays, because a worker may have set it; declare the value that you want",
                text(key)
            )
        }));
        if changes.is_empty() {
            return;
        }
        let mut after = DescribedSettings::clone(found);
        after
            .values
            .extend(changes.iter().filter_map(|one| Some((one.key.clone(), one.new.clone()?))));
        let cost_of =
            |change: &SettingChange| Some((change.key.clone(), data_loss::cost(change, &after)?));
        let (costly_keys, costs): (Vec<_>, Vec<_>) = changes.iter().filter_map(cost_of).unzip();
        let step = self.add(Change::Configure(resource.clone(), changes), Some(location));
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
        missing.indirect_sort_by_key(|(acl, _)| {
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
        self.remove_acls(declared, found, options);
    }

    /// A denial may come from those who guard the resource, so it goes only with the resource's prefix.
    fn remove_acls(
        &mut self,
        declared: &Declaration,
        found: &BTreeSet<AclBinding>,
        options: &PlanOptions<'_>,
    ) {
        let Some(acls) = &declared.acls else { return };
        let named = acls.keys().map(|acl| &acl.principal).collect_set();
        let mut of_others = BTreeMap::<_, usize>::new();
        let mut undeclared = Vec::from_iter(found.iter().filter(|acl| !acls.contains_key(acl)));
        // The caller may lose its right to delete ACLs with one of the cluster.
        undeclared.indirect_sort_by_key(|acl| acl.resource_type == AclResourceType::Cluster);
        for acl in undeclared {
            let is_denial = acl.permission == AclPermission::Deny;
            let is_pruned = !declared.has_bare_acls && options.prunes(&acl.name);
            if acl.resource_type != AclResourceType::Cluster && is_pruned {
                self.notes.extend(is_denial.then(|| {
                    format!(
                        "a denial is deleted, so {} may get more rights on {}",
                        acl.principal, acl.name
                    )
                }));
                self.add(Change::DeleteAcl(acl.clone()), None);
            } else if !owns_principal(declared, options.prune, &acl.principal) {
                if named.contains(&acl.principal) {
                    *of_others.entry(&acl.principal).or_default() += 1;
                }
            } else if is_denial {
                self.notes.push(format!(
                    "{} is not in the files, and stays; only --prune with its resource, or `ottla acl delete`, removes a denial",
                    acl_text(acl)
                ));
            } else if options.is_exact {
                self.add(Change::DeleteAcl(acl.clone()), None);
            } else {
                self.extras.push(format!("ACL: {}", acl_text(acl)));
            }
        }
        self.notes.extend(of_others.iter().map(|(principal, count)| {
            format!("{principal} has ACLs that are not in the files ({count}); they stay, unless you declare it below users and use --exact")
        }));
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
        _ => acl_names::host(&acl.host).map(drop),
    }
}

fn locations(settings: &DeclaredSettings) -> Vec<(String, FileLocation)> {
    settings.iter().map(|(key, (_, location))| (key.clone(), location.clone())).collect()
}
