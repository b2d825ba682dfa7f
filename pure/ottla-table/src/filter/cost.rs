//! The limit on a filter's work. A step is about one byte that the filter reads. Each read of a variable costs its size,
//! and no function makes much more than it gets, so the steps bound the memory too.
//!
//! CEL's functions get no evaluation state as an argument, so the step counter is thread-local.

use std::cell::Cell;

use cel::common::types::{CelBytes, CelList, CelMap, CelMapKey, CelString};
use cel::common::value::Val;

use crate::record::RecordView;

const STEPS_PER_RECORD: usize = 50_000;
const STEPS_PER_BYTE: usize = 200;
/// The step limit for a large record is this constant plus a few steps per byte.
const STEPS_MAX: usize = 32 << 20;
const STEPS_PER_BYTE_OF_LARGE: usize = 8;
/// The fixed cost of a value, excluding its text, and of a node of the expression.
pub(super) const NODE_STEPS: usize = 8;

thread_local! {
    /// The steps that the current evaluation may still take. `None` once the limit is exceeded.
    static STEPS_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Returns the steps that the filter may take on this record.
pub(super) fn begin(record: &RecordView<'_>) -> usize {
    let headers =
        record.headers.iter().map(|(name, value)| 1 + name.len() + value.map_or(0, <[u8]>::len));
    let bytes = record.key.bytes().len() + record.value.bytes().len() + headers.sum::<usize>();
    let steps = bytes.saturating_mul(STEPS_PER_BYTE).saturating_add(STEPS_PER_RECORD);
    let steps = steps.min(bytes.saturating_mul(STEPS_PER_BYTE_OF_LARGE).saturating_add(STEPS_MAX));
    STEPS_LEFT.set(Some(steps));
    steps
}

/// Charges `steps` to the current evaluation. Returns false if that exceeds its limit.
pub(super) fn spend(steps: usize) -> bool {
    let left = STEPS_LEFT.get().and_then(|left| left.checked_sub(steps));
    STEPS_LEFT.set(left);
    left.is_some()
}

/// The steps of a regular expression for each byte of a text. At worst all states of its automaton are active at once, and a
/// counted repetition has one state per count.
pub(super) fn pattern_steps(source: &str) -> usize {
    let mut places = source.len();
    for (at, _) in source.match_indices('{') {
        let counts = source[at + 1..].split('}').next().unwrap_or_default().split(',');
        let count = counts.filter_map(|count| count.trim().parse().ok()).max().unwrap_or(1_usize);
        places = match source[..at].ends_with(')') {
            true => places.saturating_mul(count.max(1)),
            false => places.saturating_add(count),
        };
    }
    places / NODE_STEPS
}

pub(super) fn size_of(value: &dyn Val) -> usize {
    let inner = if let Some(text) = value.downcast_ref::<CelString<'_>>() {
        text.inner().len()
    } else if let Some(bytes) = value.downcast_ref::<CelBytes<'_>>() {
        bytes.inner().len()
    } else if let Some(list) = value.downcast_ref::<CelList<'_>>() {
        list.inner().iter().map(|item| size_of(item.as_ref())).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap<'_>>() {
        let name = |key: &CelMapKey<'_>| {
            if let CelMapKey::String(name) = key { name.inner().len() } else { 0 }
        };
        map.inner().iter().map(|(key, item)| name(key) + size_of(item.as_ref())).sum()
    } else {
        0
    };
    NODE_STEPS + inner
}
