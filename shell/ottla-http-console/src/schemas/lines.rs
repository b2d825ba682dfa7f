//! Computes the line diff between two schema texts.

use std::time::Duration;

use ottla_console::pages::schemas::{ChangedLine, SchemaChanges};
use similar::ChangeTag;
use similar::algorithms::{Capture, Compact, Replace, myers};

/// Time limit for finding the shortest diff. After it, the diff is still correct, but may be longer than necessary.
const SEARCH_MAX: Duration = Duration::from_millis(200);
/// The number of unchanged lines that are shown around a change.
const CONTEXT_LINES: usize = 4;
const LINES_MAX: usize = 2000;

/// No lines if the texts are the same.
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the library takes its deadline from this clock"
)]
pub(super) fn changes(old: &str, new: &str) -> SchemaChanges {
    // `TextDiff` would compile all its algorithms for each of its kinds of line (ADR 31).
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let mut found = Compact::new(Replace::new(Capture::new()), &old, &new);
    let deadline = Some(std::time::Instant::now() + SEARCH_MAX);
    let Ok(()) = myers::diff_deadline(&mut found, &old, 0..old.len(), &new, 0..new.len(), deadline);
    let groups = found.into_inner().into_inner().into_grouped_ops(CONTEXT_LINES);
    let mut lines = Vec::new();
    let mut next = 0;
    for operation in groups.iter().flatten() {
        let range = operation.old_range();
        lines.extend((range.start > next).then(|| ChangedLine::Skipped(range.start - next)));
        next = range.end;
        lines.extend(operation.iter_changes(&old, &new).map(|change| {
            let text = change.value().to_owned();
            match change.tag() {
                ChangeTag::Equal => ChangedLine::Same(text),
                ChangeTag::Insert => ChangedLine::Added(text),
                ChangeTag::Delete => ChangedLine::Removed(text),
            }
        }));
    }
    let rest = old.len().saturating_sub(next) + lines.len().saturating_sub(LINES_MAX);
    lines.truncate(LINES_MAX);
    lines.extend((rest > 0 && !lines.is_empty()).then_some(ChangedLine::Skipped(rest)));
    SchemaChanges { lines }
}
