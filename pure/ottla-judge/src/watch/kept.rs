//! Checks that an operator's mistake loses no acknowledged record: unless the operator removed its last copy, each is still served
//! or is kept in a `-stray` folder (*set aside*).
//!
//! Sources: KIP-966 (the last replica standing), KAFKA-1211 (a truncation removes committed records).

use std::collections::BTreeSet;
use std::ops::Range;

use super::violation;
use crate::verdict::Violation;

/// The losses that an operator has caused.
#[derive(Debug, Clone, Default)]
pub struct Kept {
    /// Values whose last copy the operator has removed.
    pub destroyed: BTreeSet<String>,
    /// Records that were acknowledged in this time range may be in a `-stray` folder instead. All others must be served.
    pub at_risk: Range<u64>,
}

impl Kept {
    /// Checks that each acknowledged value of a partition is served, is set aside as allowed, or was destroyed by the operator.
    /// `acknowledged` has the time and the value of each acknowledgement.
    pub fn holds(
        &self,
        partition: &str,
        acknowledged: &[(u64, String)],
        served: &BTreeSet<String>,
        set_aside: &BTreeSet<String>,
    ) -> Option<Violation> {
        let is_missing = |(t, value): &&(u64, String)| {
            let is_shelved = self.at_risk.contains(t) && set_aside.contains(value);
            !(served.contains(value) || is_shelved || self.destroyed.contains(value))
        };
        let mut missing = acknowledged.iter().filter(is_missing);
        let (_, first) = missing.next()?;
        let fate = match set_aside.contains(first) {
            true => "is set aside, although an intact replica could serve it",
            false => "is neither served nor set aside",
        };
        let others = missing.count();
        violation("kept", format!("{partition}: {first} {fate}; {others} more are missing"))
    }
}
