//! The checkers of a client history: one file for each of Kafka's guarantees (*promises*), with its KIPs and known bugs.

mod committed;
mod contiguous;
mod deleted;
mod doubled;
mod ghosts;
mod invented;
mod late_commits;
mod lost;
mod one_value;
mod order;
mod owners;
mod polls;
mod refused;
mod unread;
mod whole;
mod wrong;

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

type PromiseCheck = fn(&JudgedHistory<'_>, &mut FoundViolations);

/// The name and the checker of each promise, in the order in which violations are reported.
pub(crate) const PROMISES: &[(&str, PromiseCheck)] = &[
    ("lost", lost::check),
    ("one_value", one_value::check),
    ("doubled", doubled::check),
    ("order", order::check),
    ("contiguous", contiguous::check),
    ("invented", invented::check),
    ("refused", refused::check),
    ("unread", unread::check),
    ("whole", whole::check),
    ("polls", polls::check),
    ("committed", committed::check),
    ("owners", owners::check),
    ("late_commits", late_commits::check),
    ("ghosts", ghosts::check),
    ("deleted", deleted::check),
    ("wrong", wrong::check),
];
