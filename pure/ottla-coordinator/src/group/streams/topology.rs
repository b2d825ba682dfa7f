//! The topology of an application. Two topologies are equal if they differ only in the order of their lists.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;
use ottla_protocol::messages::{
    StreamsGroupTopologyValue, streams_group_heartbeat_request as asked,
    streams_group_topology_value as stored,
};
use ottla_trees::CollectTree;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct AppTopology {
    pub(super) epoch: i32,
    pub(super) parts: BTreeMap<Str, SubtopologySpec>,
    /// The subtopology that reads each topic.
    pub(super) readers: BTreeMap<Str, Str>,
}

/// A subtopology: processors that exchange records without a topic between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SubtopologySpec {
    pub(super) sources: BTreeSet<Str>,
    pub(super) repartition_sources: BTreeMap<Str, InternalTopicPlan>,
    pub(super) repartition_sinks: BTreeSet<Str>,
    pub(super) changelogs: BTreeMap<Str, InternalTopicPlan>,
    /// Sets of inputs that must have the same number of partitions.
    pub(super) copartitioned: BTreeSet<BTreeSet<Str>>,
}

/// The settings that the application requests for an internal topic. 0 means that the cluster chooses the number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InternalTopicPlan {
    pub(super) partitions: i32,
    pub(super) replication_factor: i16,
    pub(super) configs: BTreeMap<Str, Str>,
}

impl AppTopology {
    pub(super) fn of(value: &StreamsGroupTopologyValue) -> Self {
        let parts = value.subtopologies.iter();
        let parts: BTreeMap<Str, SubtopologySpec> = parts
            .map(|part| (part.subtopology_id.detach(), SubtopologySpec::of(part)))
            .collect_map();
        let readers = parts
            .iter()
            .flat_map(|(id, part)| part.inputs().map(|name| (name.clone(), id.clone())));
        Self { epoch: value.epoch, readers: readers.collect_map(), parts }
    }

    /// Repartition topics and changelogs. A name may come several times.
    pub(super) fn internal_topics(&self) -> impl Iterator<Item = (&Str, &InternalTopicPlan)> {
        self.parts.values().flat_map(|part| part.repartition_sources.iter().chain(&part.changelogs))
    }
}

impl SubtopologySpec {
    fn of(part: &stored::Subtopology) -> Self {
        let plans = |topics: &[stored::TopicInfo]| {
            topics
                .iter()
                .map(|topic| (topic.name.detach(), InternalTopicPlan::of(topic)))
                .collect_map()
        };
        let at = |index: &i16| usize::try_from(*index).ok();
        let copartitioned = part.copartition_groups.iter().map(|group| {
            let sources = group.source_topics.iter().filter_map(|i| part.source_topics.get(at(i)?));
            let repartitioned = group.repartition_source_topics.iter();
            let repartitioned = repartitioned
                .filter_map(|i| Some(&part.repartition_source_topics.get(at(i)?)?.name));
            sources.chain(repartitioned).map(Str::detach).collect_set()
        });
        Self {
            sources: part.source_topics.iter().map(Str::detach).collect_set(),
            repartition_sources: plans(&part.repartition_source_topics),
            repartition_sinks: part.repartition_sink_topics.iter().map(Str::detach).collect_set(),
            changelogs: plans(&part.state_changelog_topics),
            copartitioned: copartitioned.collect_set(),
        }
    }

    pub(super) fn inputs(&self) -> impl Iterator<Item = &Str> {
        self.sources.iter().chain(self.repartition_sources.keys())
    }
}

impl InternalTopicPlan {
    fn of(topic: &stored::TopicInfo) -> Self {
        let configs = topic.topic_configs.iter().map(|one| (one.key.detach(), one.value.detach()));
        Self {
            partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: configs.collect_map(),
        }
    }
}

/// The record of a topology. It keeps the client's order, because Kafka compares topologies including the order of their lists.
pub(super) fn value_of(topology: &asked::Topology) -> StreamsGroupTopologyValue {
    let config = |config: &asked::KeyValue| stored::TopicConfig {
        key: config.key.clone(),
        value: config.value.clone(),
        ..Default::default()
    };
    let topic = |topic: &asked::TopicInfo| stored::TopicInfo {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.iter().map(config).collect(),
        ..Default::default()
    };
    let group = |group: &asked::CopartitionGroup| stored::CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
        ..Default::default()
    };
    let parts = topology.subtopologies.iter().map(|part| stored::Subtopology {
        subtopology_id: part.subtopology_id.clone(),
        source_topics: part.source_topics.clone(),
        source_topic_regex: part.source_topic_regex.clone(),
        state_changelog_topics: part.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: part.repartition_sink_topics.clone(),
        repartition_source_topics: part.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: part.copartition_groups.iter().map(group).collect(),
        ..Default::default()
    });
    StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: parts.collect(),
        ..Default::default()
    }
}
