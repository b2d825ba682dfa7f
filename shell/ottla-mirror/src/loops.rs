//! Keeps records from travelling in a circle.
//!
//! Before a mirror writes to a topic, it notes the ids of all topics upstream in its state topic. Other mirrors read these
//! notes in their source, and leave out a topic that stems from one in their target. Topic ids are random, while cluster
//! ids are often copied from an example.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::cluster::Topic;
use ottla_client::{Client, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;

use crate::context::offsets;
use crate::state_topic::{NOTES, StateTable};

/// The notes of the mirrors that write to this mirror's source.
#[derive(Default)]
pub(crate) struct UpstreamNotes(BTreeMap<Str, StateTable>);

impl UpstreamNotes {
    /// Reads the news in these state topics of the source.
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

    /// The ids of a source topic and of all topics that are copied to it, directly or not.
    pub(crate) fn origins(&self, topic: &Topic) -> BTreeSet<String> {
        let key = origin_key(&topic.name);
        let notes = self.0.values().filter_map(|table| table.entries.get(&key));
        let upstream = notes.flat_map(|note| serde_json::from_str::<Vec<String>>(note)).flatten();
        upstream.chain((!topic.id.is_zero()).then(|| topic.id.to_string())).collect()
    }
}

pub(crate) fn origin_key(topic: &str) -> String {
    format!("origin/{topic}")
}
