//! Checks a transactional read-process-write loop: its output has each committed input record exactly once and in order, up to the
//! input offset that was committed with the output.
//!
//! Sources: KIP-447; Jepsen's "aborted read" and duplicates in Redpanda 21.10; KAFKA-17507.

use super::violation;
use crate::verdict::Violation;

/// Separates the two parts of a copied record's value: its own unique name, and the value of the input record.
pub const COPY_SIGN: char = '>';

/// Compares a partition with its copy.
#[derive(Debug, Default)]
pub struct Copied;

impl Copied {
    /// Checks the output against the input. `originals` are the committed input records with their offsets, and `copies` are the
    /// values of the committed output records. `committed` is the group's committed input offset, or -1.
    pub fn holds(
        partition: &str,
        originals: &[(i64, String)],
        copies: &[String],
        committed: i64,
    ) -> Option<Violation> {
        let due: Vec<&str> = originals
            .iter()
            .take_while(|(offset, _)| *offset < committed)
            .map(|(_, value)| value.as_str())
            .collect();
        let original =
            |copy: &String| copy.split_once(COPY_SIGN).map(|(_, value)| value.to_owned());
        let copied: Vec<String> = copies.iter().filter_map(original).collect();
        let same = due.iter().zip(&copied).take_while(|(due, copied)| *due == copied).count();
        if same == due.len() && same == copied.len() {
            return None;
        }
        let expected = due.get(same);
        let found = copies.iter().filter(|c| c.contains(COPY_SIGN)).nth(same);
        let text = format!(
            "{partition}: the copies were committed up to offset {committed}; copy {same} is \
             {found:?} instead of {expected:?}"
        );
        violation("copied", text)
    }
}
