//! Tracks the topics that a consumer group is subscribed to, by name or by regular expression, and bumps the group epoch when they
//! change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::authorizer::Requester;
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::draft::{GroupDraft, GroupRefusal, refuse};
use super::member::ConsumerMember;
use super::pattern;
use super::records::{ConsumerChange, ResolvedPattern};
use crate::now::Now;

/// Epoch of a group before its first member. As in Kafka 4.4, the first assignment has the next one.
const NEW_GROUP_EPOCH: i32 = 1;

/// Limit for the different regular expressions of one group. Each has a record with all of its topics, and one heartbeat
/// matches and writes them all when topics change. Members usually share one.
const PATTERNS_MAX: usize = 100;

impl GroupDraft {
    /// Applies a change of the member's regular expression. A new expression is resolved to topics at once.
    pub(super) fn follow_pattern(
        &mut self,
        image: &MetadataImage,
        now: Now,
        before: Option<&ConsumerMember>,
        member: &ConsumerMember,
        requester: Option<&Requester>,
    ) -> Result<(), GroupRefusal> {
        let former = before.and_then(|before| before.pattern.as_ref());
        if let Some(former) = former.filter(|former| member.pattern.as_ref() != Some(*former)) {
            self.drop_unused_pattern(former);
        }
        if let Some(new) = &member.pattern
            && self.group.pattern(new).is_none()
        {
            if self.group.patterns().count() >= PATTERNS_MAX {
                let message = format!(
                    "The group has reached its limit of {PATTERNS_MAX} different regular expressions. \
                     Let its members share expressions, or use another group."
                );
                return refuse(ErrorCode::GroupMaxSizeReached, message);
            }
            pattern::compile(new)?;
            let topics = pattern::matching(image, new, requester);
            self.put_pattern(image, now, new.clone(), topics);
        }
        Ok(())
    }

    pub(super) fn drop_unused_pattern(&mut self, former: &str) {
        let is_used =
            self.group.members().any(|member| member.pattern.as_ref().is_some_and(|p| p == former));
        if !is_used && self.group.pattern(former).is_some() {
            self.put(ConsumerChange::PatternRemoved(Str::copy_from(former)));
        }
    }

    /// Looks the topics of all expressions up again. Returns whether any have changed.
    pub(super) fn refresh_patterns(
        &mut self,
        image: &MetadataImage,
        now: Now,
        requester: Option<&Requester>,
    ) -> bool {
        let mut has_changed = false;
        let patterns: Vec<Str> =
            self.group.patterns().map(|(pattern, _)| pattern.clone()).collect();
        for pattern in patterns {
            let topics = pattern::matching(image, &pattern, requester);
            if self.group.pattern(&pattern).is_some_and(|resolved| resolved.topics != topics) {
                self.put_pattern(image, now, pattern, topics);
                has_changed = true;
            }
        }
        has_changed
    }

    fn put_pattern(
        &mut self,
        image: &MetadataImage,
        now: Now,
        pattern: Str,
        topics: BTreeSet<Str>,
    ) {
        let version = image.next_offset;
        let time_ms = now.wall_ms;
        let resolved = ResolvedPattern { topics, version, time_ms };
        self.put(ConsumerChange::Pattern { pattern, resolved });
    }

    /// Starts a new group epoch if the topics have changed, or if `must` is set.
    pub(super) fn advance_epoch(&mut self, image: &MetadataImage, must: bool) {
        let metadata_hash = self.metadata_hash(image);
        if must || metadata_hash != self.group.metadata_hash {
            let next = self.group.epoch.max(NEW_GROUP_EPOCH).checked_add(1);
            // If the epoch would overflow, it restarts like that of a new group. Members accept any epoch that differs from theirs.
            let epoch = next.unwrap_or(NEW_GROUP_EPOCH + 1);
            if next.is_none() {
                let time_ms = self.group.assignment_time_ms;
                self.put(ConsumerChange::AssignmentEpoch { epoch: NEW_GROUP_EPOCH, time_ms });
            }
            self.put(ConsumerChange::Epoch { epoch, metadata_hash });
        }
    }

    /// Hash of names, ids and sizes of the subscribed topics that exist; 0 without any. It only serves to detect changes. Kafka
    /// uses another hash function, so the group epoch is bumped once when a group moves between Kafka and Ottla.
    pub(super) fn metadata_hash(&self, image: &MetadataImage) -> i64 {
        const BASIS: u64 = 0xcbf2_9ce4_8422_2325;
        const PRIME: u64 = 0x0000_0100_0000_01b3;
        let names = self.group.subscribed_topics();
        let topics: Vec<&Arc<TopicImage>> =
            names.into_iter().filter_map(|name| image.topics.get(name)).collect();
        if topics.is_empty() {
            return 0;
        }
        let mut hash = BASIS;
        let mut add = |bytes: &[u8]| {
            for byte in bytes {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(PRIME);
            }
        };
        for topic in topics {
            add(&topic.id.0);
            add(&topic.partitions.len().to_be_bytes());
            add(topic.name.as_bytes());
        }
        hash as i64
    }

    /// Existing topics that the member is subscribed to.
    pub(super) fn topics_of(
        &self,
        image: &MetadataImage,
        member: &ConsumerMember,
    ) -> BTreeSet<Uuid> {
        let resolved = member.pattern.as_ref().and_then(|pattern| self.group.pattern(pattern));
        let matched = resolved.iter().flat_map(|resolved| &resolved.topics);
        member.topics.iter().chain(matched).filter_map(|name| image.topics.id_of(name)).collect()
    }
}

/// Number of partitions of each topic.
pub(super) fn sizes(image: &MetadataImage, topics: &BTreeSet<Uuid>) -> BTreeMap<Uuid, i32> {
    let size = |topic: &Uuid| {
        let partitions = image.topics.by_id(*topic)?.partitions.len();
        Some((*topic, i32::try_from(partitions).unwrap_or(i32::MAX)))
    };
    topics.iter().filter_map(size).collect()
}
