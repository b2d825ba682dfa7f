//! Decides before each restore point which topics must be copied whole again.

use ottla_archive::point::BackupPoint;
use ottla_client::copying::description::DescribedSettings;

use crate::copier::TopicCopy;
use crate::describe;

/// Decides whether a topic's chain of packs continues, and from when on missing offsets among its new records force a full copy.
///
/// The log cleaner may remove a key and its tombstone between two restore points. The backup still has the key, and a restore would
/// bring it back. `delete.retention.ms` does not rule that out, because it may have been lower for a while. So a missing offset
/// after the last restore point starts a new full copy, unless the leader confirms that it still has all tombstones from there on.
///
/// That setting is trusted only when resuming the full copy of a killed backup process. Such a copy keeps meeting offsets that
/// earlier compactions have removed, and could never finish otherwise.
pub(crate) fn review(
    topic: &mut TopicCopy,
    settings: &DescribedSettings,
    newest: Option<&BackupPoint>,
    now_ms: i64,
) {
    topic.is_compacted = settings.has_policy("compact");
    if topic.chain.is_outworn(topic.is_compacted, now_ms) {
        topic.begin_anew(now_ms, "the topic has removed much of what the backup holds");
    }
    topic.inherited = describe::inherited(settings);
    let earlier = newest.and_then(|point| point.topic_by_id(topic.chain.id));
    let is_continued =
        earlier.is_some_and(|old| old.based_ms == topic.chain.based_ms && old.tip.is_some());
    let retention_ms =
        settings.values.get("delete.retention.ms").and_then(|text| text.parse().ok());
    let resumed_until_ms =
        topic.resumed_from_ms.map(|at| at.saturating_add(retention_ms.unwrap_or(0)));
    let until_ms = if is_continued { Some(i64::MIN) } else { resumed_until_ms };
    topic.tombstones_until_ms =
        until_ms.filter(|_| topic.is_compacted && topic.chain.tip.is_some());
}
