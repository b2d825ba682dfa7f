//! Resolves a topology against the cluster's topics. The resulting layout has the partition counts of the internal topics and the
//! number of tasks.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::task::TASKS_MAX;
use super::topology::{AppTopology, InternalTopicPlan, SubtopologySpec};
use crate::group::consumer::{GroupRefusal, refuse};

/// Codes of the statuses that keep a group from getting tasks.
const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
pub const MISSING_INTERNAL_TOPICS: i8 = 3;

/// The maximum number of topics that a status lists by name. The rest are only counted.
const NAMED_MAX: usize = 3;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct TaskLayout {
    /// Hash of the topics that the layout was made for.
    pub(super) hash: i64,
    /// Code and text of the status that says why there are no tasks.
    pub(super) obstacle: Option<(i8, String)>,
    /// Number of tasks of each subtopology. Empty while `obstacle` is set.
    pub(super) tasks: BTreeMap<Str, i32>,
    /// Number of partitions of each internal topic. Empty while `obstacle` is set.
    pub(super) sizes: BTreeMap<Str, i32>,
    pub(super) missing: Vec<CreatableTopic>,
}

enum LayoutFault {
    /// The topology cannot run with the current topics, but may once they change.
    Obstacle(i8, String),
    /// The topology can never run.
    Invalid(String),
}

impl TaskLayout {
    pub(super) fn of(topology: &AppTopology, image: &MetadataImage) -> Result<Self, GroupRefusal> {
        let hash = hash(topology, image);
        match (TopicSizing { topology, image, sizes: BTreeMap::new() }).layout() {
            Ok(layout) => Ok(Self { hash, ..layout }),
            Err(LayoutFault::Obstacle(code, text)) => {
                Ok(Self { hash, obstacle: Some((code, text)), ..Self::default() })
            }
            Err(LayoutFault::Invalid(text)) => refuse(ErrorCode::StreamsInvalidTopology, text),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.obstacle.is_none()
    }
}

/// Hash of the ids and sizes of the topology's topics that exist; 0 without any. Kafka uses another hash function, so the group
/// epoch is bumped once when a group moves between Kafka and Ottla.
pub(super) fn hash(topology: &AppTopology, image: &MetadataImage) -> i64 {
    const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    let names = topology.readers.keys().chain(topology.internal_topics().map(|(name, _)| name));
    let bytes = names.filter_map(|name| image.topics.get(name)).flat_map(|topic| {
        topic.id.0.into_iter().chain((topic.partitions.len() as u64).to_be_bytes())
    });
    let hash = bytes.fold(BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME));
    if hash == BASIS { 0 } else { hash as i64 }
}

pub(super) fn size_of(image: &MetadataImage, topic: &str) -> Option<i32> {
    image.topics.get(topic).map(|topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
}

struct TopicSizing<'a> {
    topology: &'a AppTopology,
    image: &'a MetadataImage,
    /// The partition counts that internal topics must have, as far as they are decided.
    sizes: BTreeMap<Str, i32>,
}

impl TopicSizing<'_> {
    fn layout(mut self) -> Result<TaskLayout, LayoutFault> {
        let topology = self.topology;
        let sources = topology.parts.values().flat_map(|part| &part.sources);
        let absent: BTreeSet<&Str> =
            sources.filter(|name| !self.image.topics.contains(name)).collect_set();
        if !absent.is_empty() {
            let text = format!("Source topics {} are missing.", summary(absent.into_iter()));
            return Err(LayoutFault::Obstacle(MISSING_SOURCE_TOPICS, text));
        }
        let parts = in_kafkas_order(topology);
        self.size_repartition_topics(&parts)?;
        for part in &parts {
            part.copartitioned.iter().try_for_each(|topics| self.copartition(part, topics))?;
        }
        let tasks = self.count_tasks()?;
        let missing = self.missing_topics()?;
        if !missing.is_empty() {
            let names = summary(missing.iter().map(|topic| &topic.name));
            let text = format!("Internal topics are missing: {names}");
            let obstacle = Some((MISSING_INTERNAL_TOPICS, text));
            return Ok(TaskLayout { obstacle, missing, ..TaskLayout::default() });
        }
        Ok(TaskLayout { tasks, sizes: self.sizes, ..TaskLayout::default() })
    }

    /// A repartition topic without an explicit partition count gets as many partitions as the largest input of the first
    /// subtopology that writes to it.
    fn size_repartition_topics(&mut self, parts: &[&SubtopologySpec]) -> Result<(), LayoutFault> {
        let read = || parts.iter().flat_map(|part| &part.repartition_sources);
        let stated = read().filter(|(_, plan)| plan.partitions != 0);
        self.sizes.extend(stated.map(|(name, plan)| (name.clone(), plan.partitions)));
        let mut waiting = parts.to_vec();
        while !waiting.is_empty() {
            let before = waiting.len();
            waiting.retain(|part| !self.size_sinks(part));
            if waiting.len() == before {
                return Err(LayoutFault::Invalid(
                    "Failed to compute number of partitions for all repartition topics. There may \
                     be loops in the topology that cannot be resolved."
                        .to_owned(),
                ));
            }
        }
        if read().any(|(name, _)| !self.sizes.contains_key(name)) {
            return Err(LayoutFault::Invalid(
                "Failed to compute number of partitions for all repartition topics, because a \
                 repartition source topic is never used as a sink topic."
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Sets the partition counts of the repartition topics that the subtopology writes. Returns whether all of them have one now.
    fn size_sinks(&mut self, part: &SubtopologySpec) -> bool {
        let decided = part.repartition_sources.keys().filter_map(|name| self.sizes.get(name));
        let sources = part.sources.iter().filter_map(|name| size_of(self.image, name));
        let Some(largest) = decided.copied().chain(sources).max() else {
            return part.repartition_sinks.iter().all(|name| self.sizes.contains_key(name));
        };
        for name in &part.repartition_sinks {
            self.sizes.entry(name.clone()).or_insert(largest);
        }
        true
    }

    /// Enforces copartitioning: the repartition topics among `topics` get the partition count of those whose count is fixed.
    fn copartition(
        &mut self,
        part: &SubtopologySpec,
        topics: &BTreeSet<Str>,
    ) -> Result<(), LayoutFault> {
        let plan = |name: &Str| part.repartition_sources.get(name);
        let is_stated = |name: &Str| plan(name).is_some_and(|plan| plan.partitions != 0);
        let sized = topics.iter().map(|name| (name, self.size(name)));
        let (inside, mut given): (Vec<_>, Vec<_>) =
            sized.partition(|(name, _)| plan(name).is_some());
        if given.is_empty() {
            given.extend(inside.iter().filter(|(name, _)| is_stated(name)));
        }
        let largest = inside.iter().map(|(_, size)| *size).max();
        let Some(size) = given.first().map(|(_, size)| *size).or(largest) else { return Ok(()) };
        if given.iter().any(|(_, other)| *other != size) {
            let sizes: Vec<_> = given.iter().map(|(name, size)| format!("{name}={size}")).collect();
            return Err(unequal(format!(
                "Following topics do not have the same number of partitions: [{{{}}}]",
                sizes.join(", ")
            )));
        }
        for (name, own) in inside {
            if is_stated(name) && own != size {
                return Err(unequal(format!(
                    "Number of partitions [{own}] of repartition topic [{name}] doesn't match \
                     number of partitions [{size}] of the source topic."
                )));
            }
            if !is_stated(name) {
                self.sizes.insert(name.clone(), size);
            }
        }
        Ok(())
    }

    /// A subtopology has as many tasks as its largest input has partitions, and its changelogs have one for each task.
    fn count_tasks(&mut self) -> Result<BTreeMap<Str, i32>, LayoutFault> {
        let mut tasks = BTreeMap::new();
        for (id, part) in &self.topology.parts {
            let Some(count) = part.inputs().map(|name| self.size(name)).max() else {
                let text = format!("No source topics found for subtopology {id}");
                return Err(LayoutFault::Invalid(text));
            };
            for name in part.changelogs.keys() {
                let size = self.sizes.entry(name.clone()).or_default();
                *size = count.max(*size);
            }
            tasks.insert(id.clone(), count);
        }
        let total: i64 = tasks.values().copied().map(i64::from).sum();
        if total > TASKS_MAX as i64 {
            return Err(LayoutFault::Invalid(format!(
                "The topology has {total} tasks, and the limit is {TASKS_MAX}. Split the \
                 application, or use topics with fewer partitions."
            )));
        }
        Ok(tasks)
    }

    fn missing_topics(&self) -> Result<Vec<CreatableTopic>, LayoutFault> {
        let plans = self.topology.internal_topics().collect_map();
        let mut missing = Vec::new();
        for (name, plan) in plans {
            let size = self.sizes.get(name).copied().unwrap_or_default();
            match size_of(self.image, name) {
                None => missing.push(creatable(name, size, plan)),
                Some(found) if found == size => {}
                Some(found) => {
                    return Err(unequal(format!(
                        "Existing topic {name} has different number of partitions: expected \
                         {size}, found {found}"
                    )));
                }
            }
        }
        Ok(missing)
    }

    /// The partition count that a topic has or, if it does not exist yet, will get.
    fn size(&self, name: &str) -> i32 {
        size_of(self.image, name).or_else(|| self.sizes.get(name).copied()).unwrap_or_default()
    }
}

/// The subtopologies in the order of a Java `HashMap` of their ids. If several write one repartition topic, the first decides its
/// partition count. The order must be Kafka's, so that a group that is migrated from Kafka gets the counts that its topics already
/// have.
fn in_kafkas_order(topology: &AppTopology) -> Vec<&SubtopologySpec> {
    let buckets = (topology.parts.len() * 4).div_ceil(3).next_power_of_two().max(16);
    let mut parts: Vec<_> = topology.parts.iter().collect();
    parts.sort_by_cached_key(|(id, _)| {
        let units = id.encode_utf16().map(u32::from);
        let hash = units.fold(0u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit));
        (hash ^ (hash >> 16)) as usize % buckets
    });
    parts.into_iter().map(|(_, part)| part).collect()
}

fn creatable(name: &Str, num_partitions: i32, plan: &InternalTopicPlan) -> CreatableTopic {
    let configs = plan.configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
        ..Default::default()
    });
    CreatableTopic {
        name: name.clone(),
        num_partitions,
        replication_factor: if plan.replication_factor == 0 { -1 } else { plan.replication_factor },
        configs: configs.collect(),
        ..Default::default()
    }
}

fn unequal(text: String) -> LayoutFault {
    LayoutFault::Obstacle(INCORRECTLY_PARTITIONED_TOPICS, text)
}

fn summary<'a>(names: impl ExactSizeIterator<Item = &'a Str>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let named = names.take(NAMED_MAX).map(Str::as_str).collect::<Vec<_>>().join(", ");
    if more == 0 { named } else { format!("{named} and {more} additional topics") }
}
