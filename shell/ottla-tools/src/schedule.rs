//! The send schedule and the record contents for performance tests. This module reads no clock.

use std::time::Duration;

use bytes::Bytes;

/// Evenly spaced records.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SendSchedule {
    /// Records a second.
    pub rate: f64,
}

impl SendSchedule {
    /// Time from the beginning of the run until a record is due. Records are numbered from 0.
    pub fn due(self, number: u64) -> Duration {
        Duration::try_from_secs_f64(number as f64 / self.rate).unwrap_or(Duration::MAX)
    }

    /// Number of records that are due within a time; at least one.
    pub fn count(self, within: Duration) -> u64 {
        let exact = within.as_secs_f64() * self.rate;
        // Subtract a tiny amount, so that a floating-point error in the multiplication does not round up to one more record.
        ((exact - exact * 1e-12).ceil() as u64).max(1)
    }
}

/// Contents of records: random letters, which compress somewhat but not too well.
pub struct Payload {
    letters: Bytes,
    record_bytes: usize,
}

/// The size of the stamp at the start of a value. The stamp holds the run's number and the time at which the record was due.
pub const STAMP_BYTES: usize = 16;

impl Payload {
    /// Random bytes that [`Payload::new`] needs for records of this size.
    pub fn random_bytes(record_bytes: usize) -> usize {
        const VARIETY: usize = 1 << 16;
        record_bytes + VARIETY
    }

    /// Makes records of `record_bytes` from `random`, which must be at least as long.
    pub fn new(mut random: Vec<u8>, record_bytes: usize) -> Payload {
        random.iter_mut().for_each(|byte| *byte = b'A' + *byte % 26);
        Payload { record_bytes: record_bytes.min(random.len()), letters: random.into() }
    }

    /// The value of a record. All values share memory.
    pub fn value(&self, number: u64) -> Bytes {
        // A prime number, so that every position is used.
        const STEP: u64 = 7919;
        let places = (self.letters.len() - self.record_bytes + 1) as u64;
        let at = (number.wrapping_mul(STEP) % places) as usize;
        self.letters.slice(at..at + self.record_bytes)
    }

    /// The value of a record with a stamp over its first bytes.
    pub fn stamped(&self, number: u64, run: u64, due_ns: u64) -> Bytes {
        let mut value = self.value(number).to_vec();
        value.resize(self.record_bytes.max(STAMP_BYTES), b'A');
        value[..8].copy_from_slice(&run.to_be_bytes());
        value[8..STAMP_BYTES].copy_from_slice(&due_ns.to_be_bytes());
        value.into()
    }
}

/// When a record of this run was due; `None` for records of other runs.
pub fn due_ns(value: &[u8], run: u64) -> Option<u64> {
    let (of, rest) = value.split_first_chunk::<8>()?;
    let due = rest.first_chunk::<8>()?;
    (u64::from_be_bytes(*of) == run).then(|| u64::from_be_bytes(*due))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_due_at_even_distances_without_drift() {
        let schedule = SendSchedule { rate: 3.0 };
        let due: Vec<u128> = (0..4).map(|number| schedule.due(number).as_micros()).collect();
        assert_eq!(due, [0, 333_333, 666_666, 1_000_000]);
        assert_eq!(schedule.due(3_000_000_000), Duration::from_secs(1_000_000_000));
        assert_eq!(SendSchedule { rate: 0.001 }.due(u64::MAX), Duration::MAX);
    }

    #[test]
    fn all_records_before_the_end_are_due() {
        for (rate, seconds, count) in
            [(200.0, 10.0, 2000), (3.0, 1.0, 3), (3.0, 1.1, 4), (0.1, 1.0, 1), (10.0, 0.1, 1)]
        {
            let schedule = SendSchedule { rate };
            let within = Duration::from_secs_f64(seconds);
            assert_eq!(schedule.count(within), count, "{rate}/s for {seconds} s");
            assert!(count == 1 || schedule.due(count - 1) < within);
        }
    }

    #[test]
    fn records_have_their_size_and_differ() {
        let random = (0..Payload::random_bytes(100)).map(|at| (at * at / 7) as u8).collect();
        let payload = Payload::new(random, 100);
        assert!((0..5000).all(|number| payload.value(number).len() == 100));
        assert_ne!(payload.value(0), payload.value(1));
        assert!(payload.value(7).iter().all(u8::is_ascii_uppercase));
    }

    #[test]
    fn only_the_same_run_reads_its_stamps() {
        let payload = Payload::new(vec![0; 10], 4);
        let value = payload.stamped(0, 5, 77);
        assert_eq!(value.len(), STAMP_BYTES);
        assert_eq!(due_ns(&value, 5), Some(77));
        assert_eq!(due_ns(&value, 6), None);
        assert_eq!(due_ns(&value[..15], 5), None);
    }
}
