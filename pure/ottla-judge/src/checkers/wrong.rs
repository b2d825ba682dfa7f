//! Checks that no client got a response that a correct broker never sends, such as a sequence error for a producer that kept the
//! order or a batch that cannot be decoded, and that no node refused to start on an intact disk.
//!
//! Sources: KIP-360, KAFKA-8335. The writer of the history detects these itself.

use crate::case::JudgedHistory;
use crate::event::What;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    for event in &case.events {
        if let What::Wrong { text } = event.what {
            found.add(|| format!("{}: {}", case.text(event.who), case.text(text)));
        }
    }
}
