//! Retention of offsets (KIP-211): they are kept for `offsets.retention.minutes` after the last member has left.

use ottla_plant::{Plant, planted};
use ottla_protocol::Str;

use crate::group::classic::{ClassicGroup, GroupState};
use crate::group::committed::CommittedOffset;
use crate::group::consumer::{ConsumerGroup, GroupDraft};
use crate::group::hard::{Hard, StoredGroup};
use crate::group::records;
use crate::group::soft::LiveGroups;
use crate::group::step::GroupStep;
use crate::group::streams;

/// Deletes expired offsets, and empty groups that have no offsets left. If the wall clock has just jumped ahead, nothing expires
/// until the next check, because the clock may soon be corrected.
pub(crate) fn expire(groups: &mut LiveGroups, hard: &Hard, step: &mut GroupStep) {
    step.decision.separable = true;
    let last = std::mem::replace(&mut groups.expiry_checked, step.now);
    if step.now.has_jumped_since(last) {
        return;
    }
    for (id, stored) in hard.groups() {
        match stored {
            StoredGroup::Streams(group) => {
                let is_subscribed = |topic: &str| group.is_subscribed_to(topic);
                let retention = Retention::Since(group.empty_since_ms().unwrap_or(i64::MIN));
                if expire_offsets(id, retention, is_subscribed, hard, step) && group.is_empty() {
                    streams::delete(groups, step, id, group);
                }
            }
            StoredGroup::Classic(metadata) => {
                let loaded;
                let group = match groups.live.get(id) {
                    Some(group) => group,
                    None => {
                        loaded = ClassicGroup::from_metadata(id.clone(), metadata);
                        &loaded
                    }
                };
                if expire_group(group, hard, step) && group.is_idle() {
                    step.append(records::group_tombstone(id));
                }
            }
            // A share group has no offsets here, and never expires.
            StoredGroup::Share(_) => {}
            StoredGroup::Consumer(group) => {
                if expire_consumer_group(id, group, hard, step) && group.is_empty() {
                    GroupDraft::delete(groups, step, id, group);
                }
            }
        }
    }
}

/// Deletes the group's expired offsets. Returns whether none is left.
fn expire_group(group: &ClassicGroup, hard: &Hard, step: &mut GroupStep) -> bool {
    let is_subscribed = |topic: &str| group.is_subscribed_to(topic);
    expire_offsets(&group.group_id, retention(group), is_subscribed, hard, step)
}

/// Like `expire_group`, for a consumer group of KIP-848.
fn expire_consumer_group(
    id: &Str,
    group: &ConsumerGroup,
    hard: &Hard,
    step: &mut GroupStep,
) -> bool {
    let is_subscribed = |topic: &str| group.is_subscribed_to(topic);
    let retention = Retention::Since(group.empty_since_ms().unwrap_or(i64::MIN));
    expire_offsets(id, retention, is_subscribed, hard, step)
}

fn expire_offsets(
    id: &Str,
    retention: Retention,
    is_subscribed: impl Fn(&str) -> bool,
    hard: &Hard,
    step: &mut GroupStep,
) -> bool {
    let mut all_expired = !hard.offsets().has_open_transactions(id);
    let Some(topics) = hard.offsets().committed().of_group(id) else { return all_expired };
    let Retention::Since(since_ms) = retention else { return false };
    if id.ends_with(REDRIVE_SUFFIX) {
        return all_expired && topics.is_empty();
    }
    for (topic, partitions) in topics {
        for (index, offset) in partitions {
            let kept = (is_subscribed(topic) && !planted(Plant::OffsetsExpireWhileActive))
                || !is_expired(step, since_ms, offset)
                || hard.offsets().is_pending(id, topic, *index);
            if kept {
                all_expired = false;
            } else {
                step.append(records::offset_tombstone(id, topic, *index));
            }
        }
    }
    all_expired
}

/// The offsets of such a group say which dead letters `ottla queue redrive` has sent back. If they expired, it would send them again.
const REDRIVE_SUFFIX: &str = ".redrive";

/// When the offsets of a group may expire.
enum Retention {
    /// Members may need any of the offsets.
    Paused,
    /// The retention of each offset begins with its commit, or at this time if that is later.
    Since(i64),
}

fn retention(group: &ClassicGroup) -> Retention {
    if planted(Plant::OffsetsExpireWhileActive) {
        return Retention::Since(i64::MIN);
    }
    match group.state() {
        // The retention starts when the group lost its last member. A group that never had a member may have no such time.
        GroupState::Empty => Retention::Since(group.state_timestamp_ms.unwrap_or(i64::MIN)),
        GroupState::Stable if group.subscribed_topics.is_some() => Retention::Since(i64::MIN),
        _ => Retention::Paused,
    }
}

fn is_expired(step: &GroupStep, since_ms: i64, offset: &CommittedOffset) -> bool {
    let now_ms = step.now.wall_ms;
    if let Some(expire_ms) = offset.expire_timestamp_ms {
        return now_ms >= expire_ms;
    }
    let since_ms = since_ms.max(offset.commit_timestamp_ms);
    now_ms.saturating_sub(since_ms) >= step.settings.offsets_retention_ms
}
