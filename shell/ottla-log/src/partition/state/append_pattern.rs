//! Tells a partition's small appends from the beginning and the end of a flood (ADR 70). It does no I/O.
//!
//! Small appends turn the limits for bulk work on. A flood also begins with appends that are small, and has some in between. If those
//! counted, a flood on an otherwise idle disk would be held back for its own sake.

/// The recent appends of one partition.
pub(crate) struct AppendPattern {
    /// The time of the last bulk append; see [`crate::write::wal::Wal::is_bulk`].
    bulk_ms: i64,
    /// The time of the first small append after the last flood.
    small_since_ms: Option<i64>,
}

impl AppendPattern {
    pub(super) fn new() -> AppendPattern {
        AppendPattern { bulk_ms: i64::MIN, small_since_ms: None }
    }

    pub(crate) fn note_bulk_append(&mut self, now_ms: i64) {
        self.bulk_ms = now_ms;
        self.small_since_ms = None;
    }

    /// Returns whether the append is no part of a flood.
    #[inline]
    pub(crate) fn note_small_append(&mut self, now_ms: i64) -> bool {
        now_ms.abs_diff(self.bulk_ms) > FLOOD_END_MS
            && now_ms.abs_diff(*self.small_since_ms.get_or_insert(now_ms)) >= FLOOD_BEGINNING_MS
    }
}

/// A flood has its first bulk append within this time.
const FLOOD_BEGINNING_MS: u64 = 100;
/// For this long after a bulk append, the partition's smaller appends count as a part of its flood.
const FLOOD_END_MS: u64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_appends_count_only_apart_from_floods() {
        let mut pattern = AppendPattern::new();
        assert_eq!(
            [0, 99, 100, 60_000].map(|ms| pattern.note_small_append(ms)),
            [false, false, true, true]
        );
        pattern.note_bulk_append(70_000);
        let counted = [71_000, 80_000, 80_099, 80_100].map(|ms| pattern.note_small_append(ms));
        assert_eq!(counted, [false, false, false, true]);
    }
}
