//! Prevents replication loops between mirrors.
//!
//! Before a mirror writes to a topic, it records the ids of all topics from which the records come, directly or not, in its state
//! topic in the target cluster. Other mirrors read these entries in their source, and leave out a topic that originates from one in
//! their target. Topic ids are used because they are random, while cluster ids are often copied from an example.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::cluster::{Cluster, Topic};
use ottla_client::copying::walk::offsets;
use ottla_client::{Client, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use crate::lease::ALIVE;
use crate::options::MirrorOptions;
use crate::state_topic::{NOTES, StateTable};

/// The state topic entries of the mirrors that write to this mirror's source.
#[derive(Default)]
pub(crate) struct UpstreamNotes(BTreeMap<Str, StateTable>);

impl UpstreamNotes {
    /// Reads the new records in these state topics of the source.
    pub(crate) async fn refresh<E: Env>(
        &mut self,
        source: &Client<E>,
        topics: &[Str],
    ) -> Result<()> {
        self.0.retain(|name, _| topics.contains(name));
        let notes: Vec<_> = topics.iter().map(|name| TopicPartition::new(name, NOTES)).collect();
        let ends = offsets(source, &notes, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
        for (TopicPartition { topic, .. }, end) in ends {
            let table =
                self.0.entry(topic.clone()).or_insert_with(|| StateTable::new(&topic, NOTES));
            if table.next != end {
                table.catch_up(source).await?;
            }
        }
        Ok(())
    }

    /// Whether a mirror that has not stopped copies to this topic of the source.
    pub(crate) fn is_fed(&self, topic: &str) -> bool {
        let key = origin_key(topic);
        self.0
            .values()
            .any(|table| table.entries.contains_key(&key) && table.entries.contains_key(ALIVE))
    }

    /// The ids of a source topic and of all topics that are copied to it, directly or not.
    pub(crate) fn origins(&self, topic: &Topic) -> BTreeSet<String> {
        let key = origin_key(&topic.name);
        let notes = self.0.values().filter_map(|table| table.entries.get(&key));
        let upstream = notes.flat_map(|note| serde_json::from_str::<Vec<String>>(note)).flatten();
        upstream.chain((!topic.id.is_zero()).then(|| topic.id.to_string())).collect_set()
    }
}

/// The topics of the target by their ids.
pub(crate) struct TargetTopicIds<'a>(BTreeMap<String, &'a Str>);

impl<'a> TargetTopicIds<'a> {
    pub(crate) fn new(target: &'a Cluster) -> Self {
        let topics = target.topics.values().filter(|one| one.error_code == 0);
        TargetTopicIds(topics.map(|one| (one.id.to_string(), &one.name)).collect_map())
    }

    /// The topic of the target from which the records of `topic` come. `copy` is the name that it would get there.
    pub(crate) fn original(
        &self,
        topic: &Topic,
        origins: &BTreeSet<String>,
        copy: &Str,
    ) -> Option<&'a Str> {
        let own_id = topic.id.to_string();
        // Within one cluster, a topic may be copied to another name.
        origins
            .iter()
            .find_map(|id| self.0.get(id).copied().filter(|at| *id != own_id || *at == copy))
    }
}

/// Returns why a topic is left out, and whether the user probably expected it to be copied. That is so when failing back: the topic
/// then has records that its original lacks.
pub(crate) fn loop_fault(options: &MirrorOptions, topic: &Str, original: &Str) -> (String, bool) {
    let reason = format!(
        "topic \"{topic}\" is left out: its records come from topic \"{original}\" of the target; to copy it back, \
         delete that one first"
    );
    (reason, options.topics.spells(topic) || options.target_name(topic) == *original)
}

pub(crate) fn origin_key(topic: &str) -> String {
    format!("origin/{topic}")
}
