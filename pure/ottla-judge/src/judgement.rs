//! The entry point: runs all checkers over a client history, and collects their violations.

use crate::case::JudgedHistory;
use crate::checkers::PROMISES;
use crate::history::History;
use crate::verdict::{FoundViolations, Verdict, Violation};

/// Checks a history against all promises. Sorts it by time first.
pub fn judge(history: &mut History) -> Verdict {
    history.sort();
    let case = JudgedHistory::new(history);
    let mut verdict = Verdict::default();
    for (promise, check) in PROMISES {
        let mut found = FoundViolations::default();
        check(&case, &mut found);
        verdict.count += found.count;
        let violations = found.texts.into_iter().map(|text| Violation { promise, text });
        verdict.violations.extend(violations);
    }
    verdict
}

/// Names of all promises.
pub fn promises() -> impl Iterator<Item = &'static str> {
    PROMISES.iter().map(|(promise, _)| *promise)
}
