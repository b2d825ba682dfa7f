//! The positions and offset maps of all partitions, and their entries in the state topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::offset_map::{OffsetMap, OffsetRun};
use crate::repack::SourcePosition;
use crate::route::CopyRoute;
use crate::state_topic::StateEntry;

/// The positions, including the changes of the open transaction.
#[derive(Default)]
pub(crate) struct PositionBook {
    /// By [`CopyRoute::key`].
    copies: BTreeMap<String, PartitionCopy>,
    /// The routes whose position the open transaction has moved.
    moved: BTreeMap<String, Arc<CopyRoute>>,
}

struct PartitionCopy {
    saved: SavedPosition,
    map: OffsetMap,
    /// Maps are large, so they are saved less often than positions. An old map only translates less exactly.
    is_map_saved: bool,
    /// The saved map has offsets that the source has taken back.
    is_map_wrong: bool,
}

/// The value of a key `position/…`.
#[derive(Serialize, Deserialize)]
struct SavedPosition {
    target_id: String,
    #[serde(flatten)]
    position: SourcePosition,
    last: Option<OffsetRun>,
}

impl PositionBook {
    /// Reads the entries of the state topic. Keys of other kinds are left to later releases.
    pub(crate) fn load(entries: &BTreeMap<String, String>) -> Result<PositionBook, String> {
        let mut book = PositionBook::default();
        for (name, value) in entries {
            let Some(key) = name.strip_prefix(POSITION) else { continue };
            let invalid = |error| format!("the state of {key} is invalid: {error}");
            let saved: SavedPosition = serde_json::from_str(value).map_err(invalid)?;
            let map = entries.get(&format!("{MAP}{key}")).map(|text| serde_json::from_str(text));
            let mut map: OffsetMap = map.transpose().map_err(invalid)?.unwrap_or_default();
            saved.last.into_iter().for_each(|run| map.push(run));
            let copy = PartitionCopy { saved, map, is_map_saved: true, is_map_wrong: false };
            book.copies.insert(key.to_owned(), copy);
        }
        Ok(book)
    }

    /// The position and the map of a route. Both begin anew if one of its topics was created again.
    pub(crate) fn open(&mut self, route: &CopyRoute) -> (SourcePosition, OffsetMap) {
        let (key, target_id) = (route.key(), route.target_id.to_string());
        let recreated = match self.copies.get(&key) {
            Some(copy) if copy.saved.target_id == target_id => {
                return (copy.saved.position, copy.map.clone());
            }
            Some(_) => Some(("target", &route.target.topic)),
            None => self.has_predecessor(route).then_some(("source", &route.source.topic)),
        };
        if let Some((side, topic)) = recreated.filter(|_| route.source.partition == 0) {
            tracing::warn!(
                "topic \"{topic}\" was deleted and created again in the {side}; the mirror copies from the beginning"
            );
        }
        let saved = SavedPosition { target_id, position: SourcePosition::UNKNOWN, last: None };
        let map = OffsetMap::default();
        self.copies
            .insert(key, PartitionCopy { saved, map, is_map_saved: true, is_map_wrong: true });
        (SourcePosition::UNKNOWN, OffsetMap::default())
    }

    /// Notes that `runs` were written, and that the source was read up to `next`. Returns how many offsets of
    /// earlier copies the target has lost.
    pub(crate) fn advance(
        &mut self,
        route: &Arc<CopyRoute>,
        runs: &[OffsetRun],
        next: SourcePosition,
    ) -> u64 {
        let key = route.key();
        let Some(copy) = self.copies.get_mut(&key) else { return 0 };
        if copy.saved.position == next {
            return 0;
        }
        let mut lost = 0;
        if next.offset < copy.saved.position.offset {
            copy.map.truncate(next.offset);
            copy.is_map_wrong = true;
        }
        if let (Some(last), Some(first)) = (copy.map.last(), runs.first())
            && first.target < last.target_end()
        {
            tracing::error!(
                "LOST: {} in the target ends at offset {}, although the mirror had written up to {}",
                route.target,
                first.target,
                last.target_end(),
            );
            lost = last.target_end().abs_diff(first.target);
            copy.map.truncate_target(first.target);
            copy.is_map_wrong = true;
        }
        // The first run must be saved: the map takes it for the start of the copy.
        copy.is_map_wrong |= copy.map.last().is_none() && !runs.is_empty();
        runs.iter().for_each(|run| copy.map.push(*run));
        copy.is_map_saved &= runs.is_empty();
        (copy.saved.position, copy.saved.last) = (next, copy.map.last());
        self.moved.insert(key, Arc::clone(route));
        lost
    }

    /// The entries that the open transaction must write.
    pub(crate) fn entries(&mut self, with_maps: bool) -> Vec<StateEntry> {
        let mut entries = Vec::new();
        let keys = match with_maps {
            true => Vec::from_iter(self.copies.keys().cloned()),
            false => Vec::from_iter(self.moved.keys().cloned()),
        };
        for key in keys {
            let Some(copy) = self.copies.get_mut(&key) else { continue };
            let has_moved = self.moved.contains_key(&key);
            if has_moved {
                entries.push((format!("{POSITION}{key}"), Some(json(&copy.saved))));
            }
            if has_moved && copy.is_map_wrong || with_maps && !copy.is_map_saved {
                entries.push((format!("{MAP}{key}"), Some(json(&copy.map))));
                (copy.is_map_saved, copy.is_map_wrong) = (true, false);
            }
        }
        entries
    }

    /// Ends the transaction, and shows each route that it has moved.
    pub(crate) fn committed(&mut self, mut show: impl FnMut(&CopyRoute, i64, &OffsetMap)) {
        for (key, route) in std::mem::take(&mut self.moved) {
            if let Some(copy) = self.copies.get(&key) {
                show(&route, copy.saved.position.offset, &copy.map);
            }
        }
    }

    /// Whether the mirror has ever begun to copy to this topic.
    pub(crate) fn has_topic(&self, target: &str) -> bool {
        self.has_key_with(&format!("{target}/"))
    }

    fn has_predecessor(&self, route: &CopyRoute) -> bool {
        self.has_key_with(&format!("{}/{}/", route.target.topic, route.target.partition))
    }

    fn has_key_with(&self, start: &str) -> bool {
        self.copies.range(start.to_owned()..).next().is_some_and(|(key, _)| key.starts_with(start))
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("numbers and texts can be written as JSON")
}

const POSITION: &str = "position/";
const MAP: &str = "offsets/";

#[cfg(test)]
mod tests {
    use ottla_client::TopicPartition;
    use ottla_protocol::Uuid;

    use super::*;

    #[test]
    fn a_loss_in_the_target_is_counted_and_no_group_skips_the_copies_before_it() {
        let route = Arc::new(CopyRoute {
            source: TopicPartition::new("t", 0),
            source_id: Uuid::default(),
            target: TopicPartition::new("t", 0),
            target_id: Uuid::default(),
            leader: None,
            batch_bytes_max: usize::MAX,
        });
        let mut book = PositionBook::default();
        book.open(&route);
        assert_eq!(book.advance(&route, &[[0, 0, 10].into()], SourcePosition::at(10)), 0);
        assert_eq!(book.advance(&route, &[[10, 6, 5].into()], SourcePosition::at(15)), 4);
        let (_, map) = book.open(&route);
        assert_eq!([2, 8, 12].map(|at| map.translate(at).unwrap()), [2, 6, 8]);
    }
}
