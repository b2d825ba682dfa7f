//! The checkers, one file per invariant. A checker compares the final state with the clients' history, and knows nothing about
//! the run itself.

mod acknowledged;
mod committed;
mod contiguous;
mod doubled;
mod observed;
mod order;
mod unexpected;

#[cfg(test)]
mod tests;

pub use ottla_judge::Violation;

use crate::history::{ClientHistory, FinalState};

type HistoryCheck = fn(&ClientHistory, &FinalState) -> Vec<String>;

/// Every invariant and its checker.
const INVARIANTS: &[(&str, HistoryCheck)] = &[
    ("acknowledged", acknowledged::check),
    ("observed", observed::check),
    ("order", order::check),
    ("doubled", doubled::check),
    ("contiguous", contiguous::check),
    ("committed", committed::check),
    ("surprises", unexpected::check),
];

/// Runs all checkers. The result is empty if every invariant held.
pub fn check(history: &ClientHistory, ending: &FinalState) -> Vec<Violation> {
    let violations = |(promise, check): &(&'static str, HistoryCheck)| {
        let promise = *promise;
        check(history, ending).into_iter().map(move |text| Violation { promise, text })
    };
    INVARIANTS.iter().flat_map(violations).collect()
}
