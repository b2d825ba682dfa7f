//! The position of a stream, which is the id of its events: `TOPIC_ID/0:12,1:7`. Semicolons separate the positions of several topics.
//!
//! Offsets alone do not show that a log was truncated and has grown again (ADR 63). So further numbers follow them, under negative
//! partition numbers. Nodes of earlier releases ignore those, so that a stream can move between all nodes during an upgrade.
//!
//! With many partitions, `~` and their [`packed_offsets`] stand in place of the pairs. Releases before 0.6.0 reject that form.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ottla_protocol::Uuid;
use ottla_protocol::records::RecordFingerprint;

use super::packed_offsets;

/// The next offset in each partition. A partition without an entry is read from its beginning.
pub(super) type StreamOffsets = BTreeMap<i32, i64>;

/// The position in one topic.
#[derive(Debug, Default)]
pub(super) struct StreamPosition {
    pub(super) offsets: StreamOffsets,
    /// No committed record below the offsets has a later timestamp. `None` if that time is unknown.
    pub(super) newest_ms: Option<i64>,
    /// The last record that the stream has read.
    pub(super) last: Option<LastRecord>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct LastRecord {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) fingerprint: RecordFingerprint,
}

impl StreamPosition {
    pub(super) fn advance(&mut self, record: LastRecord, timestamp: i64) {
        self.offsets.insert(record.partition, record.offset + 1);
        self.newest_ms = self.newest_ms.map(|newest_ms| newest_ms.max(timestamp));
        self.last = Some(record);
    }

    /// Appends the position. `topic` is the text of the topic's id.
    pub(super) fn write(&self, out: &mut String, topic: &str) {
        out.push_str(topic);
        let mut separator = '/';
        let mut pairs = self.offsets.iter();
        if pairs.len() > PAIRS_MAX {
            out.push_str("/~");
            packed_offsets::write(out, &self.offsets);
            separator = ',';
            pairs = Default::default();
        }
        let offsets = pairs.map(|(partition, offset)| (*partition, *offset));
        let newest = self.newest_ms.map(|ms| (NEWEST_MS, ms));
        let last = self.last.into_iter().flat_map(|last| {
            LAST_RECORD.into_iter().zip([
                last.partition.into(),
                last.offset,
                last.fingerprint.0.into(),
            ])
        });
        for (key, number) in offsets.chain(newest).chain(last) {
            let _memory_takes_all = write!(out, "{separator}{key}:{number}");
            separator = ',';
        }
    }

    /// The topic's id may be left out.
    pub(super) fn read(text: &str) -> Option<(Option<Uuid>, StreamPosition)> {
        let (topic, pairs) = match text.split_once('/') {
            Some((topic, pairs)) => (Some(topic.parse().ok()?), pairs),
            None => (None, text),
        };
        let pair = |pair: &str| -> Option<(i32, i64)> {
            let (partition, offset) = pair.split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset >= 0)?))
        };
        let mut offsets = StreamOffsets::new();
        for part in pairs.split(',') {
            match part.strip_prefix('~') {
                Some(packed) => offsets.extend(packed_offsets::read(packed)?),
                None => offsets.extend([pair(part)?]),
            }
        }
        let newest_ms = offsets.remove(&NEWEST_MS);
        let last = match LAST_RECORD.map(|key| offsets.remove(&key)) {
            [Some(partition), Some(offset), Some(fingerprint)] => Some(LastRecord {
                partition: partition.try_into().ok()?,
                offset,
                fingerprint: RecordFingerprint(fingerprint.try_into().ok()?),
            }),
            _ => None,
        };
        Some((topic, StreamPosition { offsets, newest_ms, last }))
    }
}

const PAIRS_MAX: usize = 64;
const NEWEST_MS: i32 = -1;
const LAST_RECORD: [i32; 3] = [-2, -3, -4];
