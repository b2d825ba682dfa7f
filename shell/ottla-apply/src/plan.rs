//! Compares the declared state with that of the cluster. It does no I/O.

use std::collections::BTreeMap;

use ottla_client::copying::description::{DescribedSettings, TopicDescription};
use ottla_client::copying::queues::DEAD_LETTER_TOPIC;
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use crate::change::{Change, PlanStep, SettingChange, resource_text};
use crate::cluster_state::{ClusterState, TAKES_DEAD_LETTERS, is_internal};
use crate::data_loss;
use crate::declaration::{Declaration, DeclaredSettings, DeclaredTopic};
use crate::ownership::{DeclaredResource, is_of_application};
use crate::yaml::FileLocation;

mod rights;

#[derive(Default)]
pub struct Plan {
    /// In the order in which they are made. ACLs come last, so that the caller keeps its rights for all other changes.
    pub changes: Vec<PlanStep>,
    pub errors: Vec<String>,
    pub notes: Vec<String>,
    /// What the declared topics, queues and users have beyond the files, and `--exact` would remove.
    pub extras: Vec<String>,
    /// What they have beyond the files, and even `--exact` leaves.
    pub kept: Vec<String>,
    /// The changes that set a password which is not known to differ.
    pub unproven_changes: usize,
    pub(crate) has_invalid_denial: bool,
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
        self.kept.extend(owner.worker_keys().map(|key| {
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

fn locations(settings: &DeclaredSettings) -> Vec<(String, FileLocation)> {
    settings.iter().map(|(key, (_, location))| (key.clone(), location.clone())).collect()
}
