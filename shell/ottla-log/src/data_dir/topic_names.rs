//! The topics that have partitions in a data directory, by name. Several topics can have the same name if a topic was
//! deleted and created again.

use std::collections::BTreeMap;

use ottla_protocol::{Str, Uuid};
use smallvec::SmallVec;

use crate::options::TopicIdPartition;

/// Topics by name, with the number of their partitions.
#[derive(Debug, Default)]
pub(crate) struct TopicNames {
    topics: BTreeMap<Str, SmallVec<KnownTopic, 1>>,
}

/// A topic with partitions in this directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KnownTopic {
    pub(crate) id: Uuid,
    partitions: usize,
}

impl TopicNames {
    /// The topics with this name.
    pub(crate) fn topics(&self, name: &str) -> &[KnownTopic] {
        self.topics.get(name).map_or(&[], |topics| topics)
    }

    /// A copy of the name that all partitions of the topic share. It does not keep a request's memory alive.
    pub(crate) fn shared(&self, name: &Str) -> Str {
        self.topics.get_key_value(name).map_or_else(|| name.detach(), |(known, _)| known.clone())
    }

    /// Counts a new partition.
    pub(crate) fn add(&mut self, id: &TopicIdPartition) {
        let topics = self.topics.entry(id.topic.clone()).or_default();
        match topics.iter_mut().find(|topic| topic.id == id.topic_id) {
            Some(topic) => topic.partitions += 1,
            None => topics.push(KnownTopic { id: id.topic_id, partitions: 1 }),
        }
    }

    /// Counts a removed partition.
    pub(crate) fn remove(&mut self, id: &TopicIdPartition) {
        let Some(topics) = self.topics.get_mut(&id.topic) else { return };
        topics.iter_mut().filter(|topic| topic.id == id.topic_id).for_each(|t| t.partitions -= 1);
        topics.retain(|topic| topic.partitions > 0);
        if topics.is_empty() {
            self.topics.remove(&id.topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::{Str, Uuid};

    use super::TopicNames;
    use crate::options::TopicIdPartition;

    #[test]
    fn a_name_is_kept_while_one_of_its_topics_has_partitions() {
        let id = |topic: u128, partition| TopicIdPartition {
            topic: Str::copy_from("t"),
            topic_id: Uuid::from_u128(topic),
            partition,
        };
        let mut names = TopicNames::default();
        [id(1, 0), id(1, 1), id(2, 2)].iter().for_each(|id| names.add(id));
        let ids =
            |names: &TopicNames| names.topics("t").iter().map(|topic| topic.id).collect::<Vec<_>>();
        assert_eq!(ids(&names), [Uuid::from_u128(1), Uuid::from_u128(2)]);
        names.remove(&id(1, 0));
        assert_eq!(ids(&names), [Uuid::from_u128(1), Uuid::from_u128(2)]);
        names.remove(&id(1, 1));
        assert_eq!(ids(&names), [Uuid::from_u128(2)]);
        names.remove(&id(2, 2));
        assert!(names.topics.is_empty());
    }
}
