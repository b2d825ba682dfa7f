//! A seeded random number generator, for simulations and timeouts. Not for secrets.
//!
//! A seed must give the same numbers in every release, because the seeds of the simulator and of `.ci/run` are stored. Otherwise
//! they would run other schedules, and miss the bugs that they were chosen for.

/// SplitMix64 (Steele, Lea, Flood 2014).
#[derive(Debug, Clone)]
pub struct SplitMix(u64);

impl SplitMix {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        mix(self.0)
    }

    /// A number below `limit`, or 0 if `limit` is 0.
    #[inline]
    pub fn below_u64(&mut self, limit: u64) -> u64 {
        self.next_u64() % limit.max(1)
    }

    /// A number below `limit`, or 0 if `limit` is 0.
    #[inline]
    pub fn below(&mut self, limit: usize) -> usize {
        self.below_u64(limit as u64) as usize
    }

    /// A number in `0..limit`. If that range is empty, this returns 0 and does not advance the generator.
    #[inline]
    pub fn below_i64(&mut self, limit: i64) -> i64 {
        if limit <= 0 { 0 } else { self.below_u64(limit.unsigned_abs()).cast_signed() }
    }

    /// True in one of `chances` calls, on average.
    pub fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == 0
    }

    /// True with a probability of `percent`.
    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// # Panics
    /// If `among` is empty.
    pub fn pick<'a, T>(&mut self, among: &'a [T]) -> &'a T {
        &among[self.below(among.len())]
    }
}

/// The mixing step: similar inputs give unrelated outputs.
#[inline]
pub fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::SplitMix;

    /// The first numbers of the published algorithm for seed 0.
    const FIRST: [u64; 3] = [0xE220_A839_7B1D_CDAF, 0x6E78_9E6A_A1B9_65F4, 0x06C4_5D18_8009_454F];

    #[test]
    fn a_seed_keeps_its_sequence() {
        let mut random = SplitMix::new(0);
        assert_eq!(FIRST.map(|_| random.next_u64()), FIRST);
    }

    #[test]
    fn a_limit_takes_the_remainder_of_one_number() {
        let mut random = SplitMix::new(0);
        assert_eq!(random.below_i64(0), 0);
        assert_eq!(random.below_i64(1000).cast_unsigned(), FIRST[0] % 1000);
        assert_eq!(random.below(0), 0);
        assert_eq!(random.below_u64(1000), FIRST[2] % 1000);
    }
}
