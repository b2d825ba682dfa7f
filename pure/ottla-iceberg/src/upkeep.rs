//! Decides which files are merged, which snapshots expire, and which objects may be deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::data_file::SMALL_FILE_BYTES;
use crate::manifest::DataFile;
use crate::metadata::{Snapshot, TableMetadata};
use crate::names;

/// A version and its files stay for this long after the next one has replaced it, so a query may take as long. By default, its snapshot
/// stays as long.
pub const RETENTION_MS: i64 = 3_600_000;
/// Each version repeats its snapshots, with about 450 bytes for each. This limit holds if the user has chosen their age.
pub const KEPT_SNAPSHOTS_MAX: usize = 25_000;

/// The most rows of a new file, in a table with so many rows. Readers skip whole files, so no file may be a large part of its table.
pub fn file_rows_max(table_rows: i64) -> i64 {
    (table_rows / 50).max(SMALL_FILE_ROWS)
}

/// The files that should become one. They are neighbours, so that the new file covers a short time too.
///
/// Ten files are merged once none of them has a third of their rows. Fewer are merged if the next would not fit beside them. So a row
/// is rewritten only a few times, while its file grows tenfold.
pub fn next_merge(files: &[DataFile], table_rows: i64) -> Option<Range<usize>> {
    // Files may be only half full, so this leaves up to 72 of them, and the newest ones.
    let rows_max = (table_rows / 36).clamp(SMALL_FILE_ROWS, MERGED_ROWS_MAX);
    (0..files.len()).find_map(|start| {
        let schema = names::schema_of(&files[start].name);
        let mut rows = 0;
        let mut bytes = 0;
        let mut largest = 0;
        let mut end = start;
        for file in files[start..].iter().take(MERGED_FILES_MAX) {
            if rows + file.rows > rows_max && bytes + file.bytes > SMALL_FILE_BYTES as i64
                || bytes + file.bytes > MERGED_BYTES_MAX
                || names::schema_of(&file.name) != schema
            {
                // The limit grows with the table. Without the second condition, a full file would swallow each new one.
                let is_worth_it = 4 * largest <= 3 * rows
                    || files.len() - end >= MERGED_FILES_MAX && 4 * file.rows >= largest;
                return (end - start > 1 && is_worth_it).then_some(start..end);
            }
            rows += file.rows;
            bytes += file.bytes;
            largest = largest.max(file.rows);
            end += 1;
        }
        // Under an uneven load, each ten files may have a large one. They are merged once they are old, if the first grows enough.
        let is_old = files.len() - end >= 2 * MERGED_FILES_MAX && 4 * files[start].rows <= 3 * rows;
        (end - start == MERGED_FILES_MAX && (3 * largest <= rows || is_old)).then_some(start..end)
    })
}

impl Snapshot {
    /// Only such a snapshot replaces the earlier ones. A stream that has read all rows names the last that had new rows, and fails if that
    /// is gone before the stream has seen the next.
    fn adds_rows(&self) -> bool {
        self.summary.operation == "append" && self.summary.added_data_files != "0"
    }
}

impl TableMetadata {
    pub(crate) fn expire_snapshots(&mut self, now_ms: i64) {
        let (age_ms, count_max) = match self.properties.settings.snapshot_age_ms {
            Some(age_ms) => (age_ms, KEPT_SNAPSHOTS_MAX),
            None => (RETENTION_MS, SNAPSHOTS_MAX),
        };
        let is_old = |one: &Snapshot| now_ms.saturating_sub(one.timestamp_ms) > age_ms;
        let replaced =
            self.snapshots.iter().rposition(|one| one.adds_rows() && is_old(one)).unwrap_or(0);
        self.snapshots.drain(..replaced.max(self.snapshots.len().saturating_sub(count_max)));
        self.schemas.retain(|schema| {
            self.snapshots.iter().any(|snapshot| snapshot.schema_id == schema.schema_id)
        });
    }

    /// Whether snapshots expire before the age that the user has chosen.
    pub fn has_too_many_snapshots(&self) -> bool {
        self.snapshots.len() >= KEPT_SNAPSHOTS_MAX
    }

    /// Whether a table without new rows needs a last commit, which expires the snapshots before its last rows.
    pub fn has_only_expired_history(&self, now_ms: i64) -> bool {
        const CLOCK_MARGIN_MS: i64 = 60_000;
        let age_ms = self.properties.settings.snapshot_age_ms.unwrap_or(0).max(RETENTION_MS);
        let last = self.snapshots.iter().skip(1).rfind(|one| one.adds_rows());
        last.is_some_and(|last| now_ms.saturating_sub(last.timestamp_ms) - CLOCK_MARGIN_MS > age_ms)
    }

    /// The oldest version that a reader may still use. `written_ms` has the time of each version, by the store's clock.
    ///
    /// A reader takes the version from the hint, which may be one behind after a crash. So the version before the one that was current
    /// an hour ago must stay. The hour ends `age_ms` after this version's own time.
    /// The writer's wall clock has no part in this, so that a wrong one deletes nothing early.
    pub fn oldest_needed_version(
        &self,
        written_ms: &BTreeMap<i64, i64>,
        age_ms: i64,
    ) -> Option<i64> {
        let now_ms = written_ms.get(&self.version)? + age_ms;
        let (current_then, _) =
            written_ms.iter().take_while(|(_, ms)| now_ms - **ms > RETENTION_MS).last()?;
        Some(*current_then - 1).filter(|version| written_ms.contains_key(version))
    }

    /// The oldest snapshot, if it was replaced before `version`: the last version in which it was current, and its manifest list.
    ///
    /// Its files must stay, but the files of those versions need not. They each list all snapshots, so their size would grow with the square
    /// of the snapshots' age.
    pub fn snapshot_before(&self, version: i64) -> Option<(i64, &str)> {
        let [oldest, next, ..] = &self.snapshots[..] else { return None };
        (next.sequence_number <= version)
            .then(|| (next.sequence_number - 1, names::of_path(&oldest.manifest_list)))
    }
}

/// Whether no version from `oldest` on can name this data file or manifest. `live` has the objects of that version's current snapshot.
///
/// A commit keeps some files of the version before it, and adds only files with its own number. So an older file that one version lacks
/// never comes back, also if a writer that has lost a race is still uploading it.
pub fn is_unused(name: &str, oldest: i64, live: &BTreeSet<String>) -> bool {
    names::written_for(name).is_some_and(|version| version <= oldest) && !live.contains(name)
}

const SMALL_FILE_ROWS: i64 = 2000;
const MERGED_FILES_MAX: usize = 10;
/// The files of one merge have at most so many bytes.
pub const MERGED_BYTES_MAX: i64 = 16 << 20;
const MERGED_ROWS_MAX: i64 = 400_000;
/// The limit by default. Snapshots that expire early keep their files for the whole hour.
const SNAPSHOTS_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_commits_leave_few_files_and_rewrite_each_row_a_few_times() {
        let loads: [fn(i64) -> i64; 6] = [
            |_| 1,
            |_| 7,
            |_| 500,
            |at| 1 + at * 7919 % 300,
            |at| if at % 9 == 0 { 2000 } else { 1 },
            |at| 1 + 20_000 / (at + 10),
        ];
        for (load, rows_of) in loads.into_iter().enumerate() {
            let file = |rows| DataFile { rows, bytes: 3000 + 20 * rows, ..DataFile::default() };
            let mut files = Vec::new();
            let mut total = 0;
            let mut rewritten = 0;
            for commit in 0..10_000 {
                files.push(file(rows_of(commit)));
                total += rows_of(commit);
                if let Some(run) = next_merge(&files, total) {
                    let rows = files[run.clone()].iter().map(|file| file.rows).sum();
                    files.splice(run, [file(rows)]);
                    rewritten += rows;
                }
                assert!(files.len() <= 100, "load {load}, commit {commit}");
            }
            assert!(rewritten <= 7 * total, "load {load}: {rewritten} of {total}");
        }
    }
}
