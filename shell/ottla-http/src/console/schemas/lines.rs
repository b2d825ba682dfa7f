//! The changed lines between two texts.

use std::time::Duration;

use ottla_console::pages::schemas::{ChangedLine, SchemaChanges};
use similar::{ChangeTag, TextDiff};

/// After this time the result is right, but may be longer than it has to be.
const SEARCH_MAX: Duration = Duration::from_millis(200);
/// Unchanged lines around a change.
const CONTEXT_LINES: usize = 4;
const LINES_MAX: usize = 2000;

/// No lines if the texts are the same.
pub(super) fn changes(old: &str, new: &str) -> SchemaChanges {
    let diff = TextDiff::configure().timeout(SEARCH_MAX).diff_lines(old, new);
    let (mut lines, mut next) = (Vec::new(), 0);
    for operation in diff.grouped_ops(CONTEXT_LINES).iter().flatten() {
        let range = operation.old_range();
        lines.extend((range.start > next).then(|| ChangedLine::Skipped(range.start - next)));
        next = range.end;
        lines.extend(diff.iter_changes(operation).map(|change| {
            let text = change.value().trim_end_matches('\n').to_owned();
            match change.tag() {
                ChangeTag::Equal => ChangedLine::Same(text),
                ChangeTag::Insert => ChangedLine::Added(text),
                ChangeTag::Delete => ChangedLine::Removed(text),
            }
        }));
    }
    let rest = old.lines().count().saturating_sub(next) + lines.len().saturating_sub(LINES_MAX);
    lines.truncate(LINES_MAX);
    lines.extend((rest > 0 && !lines.is_empty()).then_some(ChangedLine::Skipped(rest)));
    SchemaChanges { lines }
}
