//! The position of a stream, which is the id of its events: `TOPIC_ID/0:12,1:7`. Semicolons separate the positions of several topics.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ottla_protocol::Uuid;

/// The next offset in each partition. A partition without an entry is read from its beginning.
pub(super) type StreamOffsets = BTreeMap<i32, i64>;

/// Appends the position in one topic. `topic` is the text of the topic's id.
pub(super) fn write(out: &mut String, topic: &str, offsets: &StreamOffsets) {
    out.push_str(topic);
    let mut separator = '/';
    for (partition, offset) in offsets {
        let _memory_takes_all = write!(out, "{separator}{partition}:{offset}");
        separator = ',';
    }
}

/// The topic's id may be left out.
pub(super) fn read_id(text: &str) -> Option<(Option<Uuid>, StreamOffsets)> {
    let (topic, pairs) = match text.split_once('/') {
        Some((topic, pairs)) => (Some(topic.parse().ok()?), pairs),
        None => (None, text),
    };
    let pair = |pair: &str| {
        let (partition, offset) = pair.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
    };
    Some((topic, pairs.split(',').map(pair).collect::<Option<_>>()?))
}
