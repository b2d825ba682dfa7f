//! Keeps track of how far each partition is copied, and saves that in the state topic, the mirror's compacted topic in the target.
//!
//! A route is a source partition with its copy in the target. Its position is the next source offset to read, and its offset map
//! translates source offsets to target offsets. A gap is a range of target offsets between two of the mirror's batches, which may
//! hold records of another producer.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::foreign::ForeignOffsets;
use crate::offset_map::{OffsetMap, OffsetRun};
use crate::progress::CommittedCopy;
use crate::repack::{FormerCopies, SourcePosition};
use crate::route::CopyRoute;
use crate::state_topic::StateEntry;

/// The positions, including the changes of the open transaction.
#[derive(Default)]
pub(crate) struct PositionBook {
    /// The state of each route, by [`CopyRoute::key`].
    copies: BTreeMap<String, PartitionCopy>,
    /// The routes whose position the open transaction has moved.
    moved: BTreeMap<String, Arc<CopyRoute>>,
}

struct PartitionCopy {
    saved: SavedPosition,
    map: OffsetMap,
    /// Whether the state topic has the current offset map. Maps are large, so they are saved less often than positions. An old map
    /// only translates less exactly.
    is_map_saved: bool,
    /// The saved map has offsets that the source has since truncated, so it must be saved again.
    is_map_wrong: bool,
    /// Whether this session has written to the partition, and whether its open transaction has.
    has_written: (bool, bool),
}

/// The value of a key `position/…`.
#[derive(Serialize, Deserialize)]
struct SavedPosition {
    target_id: String,
    #[serde(flatten)]
    position: SourcePosition,
    last: Option<OffsetRun>,
    /// The target's offset after the last copy. Unlike `last`, it does not go back when the source is truncated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    written_to: Option<i64>,
    #[serde(default, skip_serializing_if = "ForeignOffsets::is_empty")]
    foreign: ForeignOffsets,
}

impl PartitionCopy {
    fn new(saved: SavedPosition, map: OffsetMap, is_map_wrong: bool) -> PartitionCopy {
        PartitionCopy { saved, map, is_map_saved: true, is_map_wrong, has_written: (false, false) }
    }

    fn shown(&self) -> CommittedCopy {
        let SavedPosition { position, foreign, .. } = &self.saved;
        CommittedCopy { offset: position.offset, map: self.map.clone(), foreign: foreign.clone() }
    }
}

impl PositionBook {
    /// Reads the entries of the state topic. Keys of other kinds are left to later releases.
    pub(crate) fn load(entries: &BTreeMap<String, String>) -> Result<PositionBook, String> {
        let mut book = PositionBook::default();
        for (name, value) in entries {
            let Some(key) = name.strip_prefix(POSITION) else { continue };
            let invalid = |error| format!("the state of {key} is invalid: {error}");
            let mut saved: SavedPosition = serde_json::from_str(value).map_err(invalid)?;
            saved.written_to = saved.written_to.or(saved.last.map(OffsetRun::target_end));
            let map = entries.get(&format!("{MAP}{key}")).map(|text| serde_json::from_str(text));
            let mut map: OffsetMap = map.transpose().map_err(invalid)?.unwrap_or_default();
            saved.last.into_iter().for_each(|run| map.push(run));
            book.copies.insert(key.to_owned(), PartitionCopy::new(saved, map, false));
        }
        Ok(book)
    }

    /// The position and the map of a route. Both begin anew if one of its topics was created again.
    pub(crate) fn open(&mut self, route: &CopyRoute) -> (SourcePosition, CommittedCopy) {
        let key = route.key();
        let target_id = route.target_id.to_string();
        let recreated = match self.copies.get(&key) {
            Some(copy) if copy.saved.target_id == target_id => {
                return (copy.saved.position, copy.shown());
            }
            Some(_) => Some(("target", &route.target.topic)),
            None => self.has_predecessor(route).then_some(("source", &route.source.topic)),
        };
        if let Some((side, topic)) = recreated.filter(|_| route.source.partition == 0) {
            tracing::warn!(
                "topic \"{topic}\" was deleted and created again in the {side}; the mirror reads it from the beginning"
            );
        }
        let position =
            SourcePosition { former: self.former_copies(route), ..SourcePosition::UNKNOWN };
        let foreign = ForeignOffsets::default();
        let saved = SavedPosition { target_id, position, last: None, written_to: None, foreign };
        let copy = PartitionCopy::new(saved, OffsetMap::default(), true);
        let shown = copy.shown();
        self.copies.insert(key, copy);
        (position, shown)
    }

    fn former_copies(&self, route: &CopyRoute) -> Option<FormerCopies> {
        let all = || self.predecessors(route);
        Some(FormerCopies {
            start: all().filter_map(|copy| copy.map.first_target()).min()?,
            end: all().filter_map(|copy| copy.saved.written_to).max()?,
            source_end: all().map(|copy| copy.saved.position.offset).max()?,
            has_matched: false,
        })
    }

    /// The copies of all source topics with this name in the present topic of the target.
    fn predecessors(&self, route: &CopyRoute) -> impl Iterator<Item = &PartitionCopy> {
        let start = key_start(route);
        let target_id = route.target_id.to_string();
        let all =
            self.copies.range(start.clone()..).take_while(move |(key, _)| key.starts_with(&start));
        all.map(|(_, copy)| copy).filter(move |copy| copy.saved.target_id == target_id)
    }

    /// Notes that a route continues the copies of its predecessor, which then no longer count as records of another producer.
    pub(crate) fn continue_predecessor(&mut self, route: &CopyRoute, matched_to: i64) {
        let last = self.predecessors(route).max_by_key(|copy| copy.saved.written_to);
        let inherited = last.map(|copy| (copy.saved.written_to, copy.saved.foreign.clone()));
        if let Some((copy, inherited)) = self.copies.get_mut(&route.key()).zip(inherited) {
            (copy.saved.written_to, copy.saved.foreign) = inherited;
            copy.saved.foreign.unrestored = copy.saved.written_to.map(|end| (matched_to, end));
        }
    }

    /// Notes the offsets that batches were given in the target. A gap before a batch may hold records of another producer.
    pub(crate) fn note_batches(&mut self, route: &CopyRoute, batches: &[Range<i64>]) {
        let Some(copy) = self.copies.get_mut(&route.key()) else { return };
        for batch in batches {
            let (in_session, in_transaction) =
                std::mem::replace(&mut copy.has_written, (true, true));
            let before = copy.saved.written_to.replace(batch.end);
            let markers = i64::from(before.is_some() && !in_transaction);
            let gap = before.unwrap_or(0)..batch.start;
            match gap.end - gap.start - markers {
                ..=0 => {}
                // The gap may hold only aborted copies of an earlier session, or extra markers.
                more if !in_session || more <= SPARE_MARKERS => {
                    copy.saved.foreign.add_doubtful(gap)
                }
                _ => copy.saved.foreign.add_known(gap),
            }
        }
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
            let lost =
                copy.map.translate(next.offset).zip(copy.map.last().map(OffsetRun::target_end));
            let foreign = &mut copy.saved.foreign;
            foreign.truncated = lost.filter(|(start, end)| start < end).or(foreign.truncated);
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
        // The first run must be saved: the map treats it as the start of the copy.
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

    /// Ends the transaction, and calls `show` for each route whose position it has moved.
    pub(crate) fn committed(&mut self, mut show: impl FnMut(&CopyRoute, CommittedCopy)) {
        for (key, route) in std::mem::take(&mut self.moved) {
            if let Some(copy) = self.copies.get_mut(&key) {
                copy.has_written.1 = false;
                show(&route, copy.shown());
            }
        }
    }

    /// The next offset to read, by [`CopyRoute::key`].
    pub(crate) fn offset(&self, key: &str) -> Option<i64> {
        self.copies.get(key).map(|copy| copy.saved.position.offset)
    }

    /// The next offset to read on a route, or -1.
    pub(crate) fn position(&self, route: &CopyRoute) -> i64 {
        let copy = self.copies.get(&route.key());
        let copy = copy.filter(|copy| copy.saved.target_id == route.target_id.to_string());
        copy.map_or(-1, |copy| copy.saved.position.offset)
    }

    /// The offset map of a route. It is empty if the target's topic was created again.
    pub(crate) fn map(&self, route: &CopyRoute) -> OffsetMap {
        let copy = self.copies.get(&route.key());
        let copy = copy.filter(|copy| copy.saved.target_id == route.target_id.to_string());
        copy.map(|copy| copy.map.clone()).unwrap_or_default()
    }

    /// Records whether a gap in the target holds records of other writers. The next commit saves the result.
    pub(crate) fn settle(&mut self, route: &Arc<CopyRoute>, gap: &Range<i64>, first: Option<i64>) {
        if let Some(copy) = self.copies.get_mut(&route.key()) {
            copy.saved.foreign.settle(gap, first);
            self.moved.insert(route.key(), Arc::clone(route));
        }
    }

    /// Whether the mirror has ever begun to copy to this topic.
    pub(crate) fn has_topic(&self, target: &str) -> bool {
        self.has_key_with(&format!("{target}/"))
    }

    /// Returns a warning that records may be missing, if the target has copies from a deleted topic of this name and none from the
    /// present one. The end offset of the deleted topic is unknown.
    pub(crate) fn replaced_source(&self, route: &CopyRoute) -> Option<String> {
        if self.copies.contains_key(&route.key()) {
            return None;
        }
        self.predecessors(route).next().map(|_| {
            format!(
                "topic \"{}\" was deleted and created again in the source, so the target lacks any record that the old one got \
                 after the mirror's last copy; the records of the new one are added",
                route.source.topic
            )
        })
    }

    fn has_predecessor(&self, route: &CopyRoute) -> bool {
        self.has_key_with(&key_start(route))
    }

    fn has_key_with(&self, start: &str) -> bool {
        self.copies.range(start.to_owned()..).next().is_some_and(|(key, _)| key.starts_with(start))
    }
}

/// The part of [`CopyRoute::key`] before the id of the source's topic.
fn key_start(route: &CopyRoute) -> String {
    format!("{}/{}/", route.target.topic, route.target.partition)
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("numbers and texts can be written as JSON")
}

/// The extra offsets that markers may take: after a change of coordinator, a marker may be written again.
const SPARE_MARKERS: i64 = 2;
const POSITION: &str = "position/";
const MAP: &str = "offsets/";

#[cfg(test)]
mod tests {
    use ottla_client::TopicPartition;
    use ottla_protocol::Uuid;

    use super::*;

    fn route() -> Arc<CopyRoute> {
        Arc::new(CopyRoute {
            source: TopicPartition::new("t", 0),
            source_id: Uuid::default(),
            target: TopicPartition::new("t", 0),
            target_id: Uuid::default(),
            leader: None,
            batch_bytes_max: usize::MAX,
        })
    }

    #[test]
    fn a_position_of_release_0_3_goes_on() {
        let position = r#"{"target_id":"AAAAAAAAAAAAAAAAAAAAAA","offset":20,"epoch":3,"epoch_start":10,"newest_ms":99,"gaps_end":0,"last":[10,11,10]}"#;
        let stored = [
            ("position/t/0/AAAAAAAAAAAAAAAAAAAAAA", position),
            ("offsets/t/0/AAAAAAAAAAAAAAAAAAAAAA", "[[0,0,10]]"),
        ];
        let route = route();
        let entries = stored.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut book = PositionBook::load(&entries.into()).unwrap();
        // The gap before the first batch holds only a transaction marker. The gap before the second holds another producer's
        // records.
        book.note_batches(&route, &[22..30, 40..45]);
        let (position, copy) = book.open(&route);
        assert_eq!(
            position,
            SourcePosition {
                offset: 20,
                epoch: 3,
                epoch_start: 10,
                newest_ms: 99,
                gaps_end: 0,
                former: None
            }
        );
        assert_eq!([5, 15].map(|at| copy.map.translate(at)), [Some(5), Some(16)]);
        assert_eq!(copy.foreign.within(&(0..99)), vec![30..40; 1]);
    }

    #[test]
    fn a_loss_in_the_target_is_counted_and_no_group_skips_the_copies_before_it() {
        let route = route();
        let mut book = PositionBook::default();
        book.open(&route);
        assert_eq!(book.advance(&route, &[[0, 0, 10].into()], SourcePosition::at(10)), 0);
        assert_eq!(book.advance(&route, &[[10, 6, 5].into()], SourcePosition::at(15)), 4);
        let map = book.open(&route).1.map;
        assert_eq!([2, 8, 12].map(|at| map.translate(at).unwrap()), [2, 6, 8]);
    }
}
