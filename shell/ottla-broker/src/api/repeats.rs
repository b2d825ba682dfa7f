//! Limits how often one request names the same group or transactional id. The response for one name may have megabytes.

use std::collections::BTreeSet;

use ottla_protocol::{ErrorCode, Str};

/// How many repetitions of names in one request are still answered. Normal clients send each name once.
const REPEATS_MAX: usize = 8;

/// The names of one request so far.
#[derive(Default)]
pub(super) struct RepeatedNames {
    seen: BTreeSet<Str>,
    repeats: usize,
}

impl RepeatedNames {
    /// INVALID_REQUEST if the request has repeated too many names, and repeats this one.
    pub(super) fn admit(&mut self, name: &Str) -> Result<(), ErrorCode> {
        if self.seen.insert(name.clone()) {
            return Ok(());
        }
        self.repeats += 1;
        if self.repeats > REPEATS_MAX { Err(ErrorCode::InvalidRequest) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeats_beyond_the_limit_are_rejected() {
        let mut names = RepeatedNames::default();
        let admitted = (0..100).filter(|_| names.admit(&Str::from("g")).is_ok()).count();
        assert_eq!((admitted, names.admit(&Str::from("other"))), (1 + REPEATS_MAX, Ok(())));
    }
}
