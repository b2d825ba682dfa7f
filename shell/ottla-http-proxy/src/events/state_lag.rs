//! Finds the time up to which a slow reader of a compacted topic's state has all changes. It does no I/O.

use ottla_env::MonoTime;

#[derive(Default)]
pub(super) struct StateLag(Option<LagMarks>);

struct LagMarks {
    current_at: MonoTime,
    /// A later change that the reader lacks, and the time at which it was the view's last one.
    awaited_change: u64,
    awaited_since: MonoTime,
}

impl StateLag {
    /// Notes a read of the view. Returns the time of the reader's state, or `None` if it has reached `last_change`.
    pub(super) fn note_read(
        &mut self,
        now: MonoTime,
        last_change: u64,
        has_reached: impl Fn(u64) -> bool,
    ) -> Option<MonoTime> {
        let from =
            |current_at| LagMarks { current_at, awaited_change: last_change, awaited_since: now };
        self.0 = match self.0.take() {
            _ if has_reached(last_change) => None,
            None => Some(from(now)),
            Some(marks) if has_reached(marks.awaited_change) => Some(from(marks.awaited_since)),
            unchanged => unchanged,
        };
        self.0.as_ref().map(|marks| marks.current_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_is_as_old_as_the_last_state_that_it_has_completed() {
        let mut lag = StateLag::default();
        let reads = [(1, 0), (2, 5), (3, 10), (4, 29), (5, 30), (6, 60)];
        let times = reads.map(|(now, reached)| {
            lag.note_read(MonoTime(now), 10 * now, |change| change <= reached).map(|time| time.0)
        });
        assert_eq!(times, [Some(1), Some(1), Some(1), Some(1), Some(3), None]);
    }
}
