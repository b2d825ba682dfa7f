//! The state of a shard (one partition of `__consumer_offsets`) that is not replicated: rebalances in progress and timers.
//!
//! A classic group is live while it has members in memory. Before a command changes this state, it saves the old state, so that the
//! command can be undone if its records cannot be written.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;

use crate::group::classic::ClassicGroup;
use crate::group::hard::Hard;
use crate::group::share::ShareJobs;
use crate::group::streams::StreamsMemory;
use crate::now::Now;
use crate::timers::GroupTimers;

/// The in-memory state of one shard. It starts empty, `GroupShard::start` fills it, and `GroupShard::handle` updates it.
#[derive(Debug, Clone, Default)]
pub struct GroupSoftState {
    pub(crate) groups: LiveGroups,
    pub(crate) timers: GroupTimers,
}

impl GroupSoftState {
    /// Time for the next [`Timeout`](crate::ShardCommand::Timeout), in milliseconds of the monotonic clock.
    pub fn deadline(&self) -> Option<i64> {
        self.timers.deadline()
    }

    pub fn timers(&self) -> &GroupTimers {
        &self.timers
    }

    /// Groups that have state in memory.
    pub fn live_groups(&self) -> impl Iterator<Item = &ClassicGroup> {
        self.groups.live.values()
    }

    /// State of a group in memory, if it has any.
    pub fn group(&self, group: &str) -> Option<&ClassicGroup> {
        self.groups.live.get(group)
    }
}

/// Classic groups that have members or pending members. The other groups exist only in [`Hard`].
#[derive(Debug, Clone, Default)]
pub(crate) struct LiveGroups {
    pub(crate) live: BTreeMap<Str, ClassicGroup>,
    /// The newest metadata image that came with a command.
    pub(crate) image: Arc<MetadataImage>,
    /// Time of the last check for expired offsets, or of the start.
    pub(crate) expiry_checked: Now,
    /// Last check of the topics of each consumer group of KIP-848.
    checks: BTreeMap<Str, TopicCheck>,
    pub(crate) share_jobs: ShareJobs,
    pub(crate) streams: BTreeMap<Str, StreamsMemory>,
    /// The entries of `live`, `checks` and `streams` as they were before the current command, for an undo.
    pub(crate) saved: SavedGroups,
}

/// Earlier states of groups, in the order of the changes. `None` if the group had no such state.
#[derive(Debug, Clone, Default)]
pub(crate) struct SavedGroups {
    live: Vec<(Str, Option<ClassicGroup>)>,
    checks: Vec<(Str, Option<TopicCheck>)>,
    streams: Vec<(Str, Option<StreamsMemory>)>,
}

/// When the topics of a group were last compared with the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TopicCheck {
    /// The metadata offset and the time of the last check: for topics subscribed by name, and (next field) for regular expressions.
    names: (i64, i64),
    patterns: (i64, i64),
}

/// Shortest time between two checks of a group's topics, unless its subscriptions change.
const TOPIC_CHECK_PAUSE_MS: i64 = 1_000;
/// Shortest time between two resolutions of a group's regular expressions.
const PATTERN_CHECK_PAUSE_MS: i64 = 10_000;

impl LiveGroups {
    pub(crate) fn learn(&mut self, image: Option<&Arc<MetadataImage>>) {
        if let Some(image) = image.filter(|image| image.next_offset >= self.image.next_offset) {
            self.image = Arc::clone(image);
        }
    }

    /// Saves a classic group for an undo, before a change that may write a record. This copies all members, so requests that cannot
    /// write skip it.
    pub(crate) fn save(&mut self, group: &Str) {
        self.saved.live.push((group.detach(), self.live.get(group).cloned()));
    }

    /// Saves a classic group for an undo if it becomes empty when `count` members leave, because only then a record is written.
    pub(crate) fn save_before_leaving(&mut self, group: &Str, count: usize) {
        let size = |live: &ClassicGroup| live.members.len() + live.pending_members.len();
        if self.live.get(group).is_some_and(|live| size(live) <= count) {
            self.save(group);
        }
    }

    pub(crate) fn restore(&mut self, saved: SavedGroups) {
        restore(&mut self.live, saved.live);
        restore(&mut self.checks, saved.checks);
        restore(&mut self.streams, saved.streams);
    }

    pub(crate) fn set_streams(&mut self, group: &Str, memory: Option<StreamsMemory>) {
        let earlier = match memory {
            Some(memory) => self.streams.insert(group.detach(), memory),
            None => self.streams.remove(group),
        };
        self.saved.streams.push((group.detach(), earlier));
    }

    /// Says whether the topics of the group must be compared with the image, and whether also those of its regular
    /// expressions. The caller then does so.
    pub(crate) fn begin_topic_check(
        &mut self,
        group: &Str,
        image: &MetadataImage,
        now: Now,
    ) -> (bool, bool) {
        let seen = (image.next_offset, now.mono_ms);
        let is_due = |(offset, at_ms): (i64, i64), pause_ms: i64| {
            offset != image.next_offset && now.mono_ms.saturating_sub(at_ms) >= pause_ms
        };
        let Some(mut check) = self.checks.get(group).copied() else {
            self.set_check(group, Some(TopicCheck { names: seen, patterns: seen }));
            return (true, true);
        };
        let names = is_due(check.names, TOPIC_CHECK_PAUSE_MS);
        let patterns = is_due(check.patterns, PATTERN_CHECK_PAUSE_MS);
        if names {
            check.names = seen;
        }
        if patterns {
            check.patterns = seen;
        }
        if names || patterns {
            self.set_check(group, Some(check));
        }
        (names || patterns, patterns)
    }

    /// The next heartbeat checks the topics of the group again.
    pub(crate) fn forget_topic_check(&mut self, group: &str) {
        self.set_check(group, None);
    }

    /// The topics of the group are checked again after the usual pause, even if the image stays the same.
    pub(crate) fn postpone_topic_check(&mut self, group: &str, now: Now) {
        let unseen = (-1, now.mono_ms);
        self.set_check(group, Some(TopicCheck { names: unseen, patterns: unseen }));
    }

    fn set_check(&mut self, group: &str, check: Option<TopicCheck>) {
        let group = Str::copy_from(group);
        let earlier = match check {
            Some(check) => self.checks.insert(group.clone(), check),
            None => self.checks.remove(&group),
        };
        self.saved.checks.push((group, earlier));
    }

    /// Returns the group. Loads it from its record if it is not in memory.
    pub(crate) fn get_or_load(&mut self, hard: &Hard, group: &Str) -> Option<&mut ClassicGroup> {
        if !self.live.contains_key(group) {
            let (id, stored) = hard.groups().get_key_value(group)?;
            let metadata = stored.as_classic()?;
            self.live.insert(id.clone(), ClassicGroup::from_metadata(id.clone(), metadata));
        }
        self.live.get_mut(group)
    }

    /// Removes a group from memory if it has no members. Its record stays.
    pub(crate) fn forget_idle(&mut self, group: &str) {
        if self.live.get(group).is_some_and(ClassicGroup::is_idle) {
            self.live.remove(group);
        }
    }
}

fn restore<T>(entries: &mut BTreeMap<Str, T>, saved: Vec<(Str, Option<T>)>) {
    for (group, entry) in saved.into_iter().rev() {
        match entry {
            Some(entry) => entries.insert(group, entry),
            None => entries.remove(&group),
        };
    }
}
