//! Reads a directory's manifest, together with the separate small files in which release 0.3.0 keeps the same state. No other
//! module knows their names or formats.
//!
//! Hard rule: **an older file overrides the manifest, and is removed before the manifest changes.** The upgrade writes the manifest
//! first, so both agree after a crash. If they differ, the older release has run since. If the manifest won, the gaps that the
//! older release recorded would be forgotten.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. The *manifest* is the file with a directory's state
//! besides its logs, such as its gaps.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_format::kafka_dir::{MANIFEST, OLD_DIR_LIST};

use crate::dir_list::LogDirList;
use crate::failure::{PlanFailure, refusal};
use crate::manifest::{DirManifest, parse_absent, parse_loss};
use crate::note::NoteFile;

/// Release 0.3.0 keeps its list of gaps in this file, and does not start if it cannot parse it. So other text in it blocks a
/// downgrade.
pub const DOWNGRADE_BLOCKER: &str = "ottla.losses";
pub const DOWNGRADE_BLOCKER_TEXT: &str = "# ottla.manifest has gaps or unfinished work. This file stops releases that would not see them.\n";
const ABSENT: &str = "ottla.absent";
const ARRIVALS: &str = "ottla.arrivals";
const SCRUB: &str = "ottla.scrub";
const ADOPTED: &str = "ottla.adopted";
const HANDOVER: &str = "ottla.handover";
const ADDED_ID: &str = "ottla.directory.id";
/// The files that [`read`] needs.
pub const FILES: [&str; 9] = [
    MANIFEST,
    DOWNGRADE_BLOCKER,
    OLD_DIR_LIST,
    ABSENT,
    ARRIVALS,
    SCRUB,
    ADOPTED,
    HANDOVER,
    ADDED_ID,
];

const LOSSES_HEAD: &str =
    "# topic, partition, topic id, first missing offset, offset after the last, stage\nversion ";
const ABSENT_HEAD: &str =
    "# topic id, partition, base offset, size, offset after the segment\nversion 1\n";

/// The state of the files that a manifest was read from.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ManifestSources {
    /// `ottla.manifest` exists, and can be read.
    pub is_whole: bool,
    pub is_damaged: bool,
    pub has_downgrade_blocker: bool,
    /// The files of an older release.
    pub older: Vec<&'static str>,
}

/// `files` has the text of each of [`FILES`] that exists in the directory at `root`.
///
/// # Errors
/// If the list of gaps is lost, or a later release wrote the manifest.
pub fn read(
    root: &Path,
    files: &BTreeMap<&'static str, String>,
) -> Result<(DirManifest, ManifestSources), PlanFailure> {
    let text = files.get(MANIFEST);
    let parsed = text.and_then(|text| DirManifest::parse(text, root));
    let is_damaged = text.is_some() && parsed.is_none();
    let version = if is_damaged { text.and_then(|text| NoteFile::version_of(text)) } else { None };
    if let Some(found @ 2..) = version {
        return Err(PlanFailure::Version { path: root.join(MANIFEST), found });
    }
    let mut sources =
        ManifestSources { is_whole: parsed.is_some(), is_damaged, ..ManifestSources::default() };
    let mut manifest = parsed.unwrap_or_default();
    let needs_blocker = manifest.needs_downgrade_blocker();
    for (name, text) in files.iter().filter(|(name, _)| **name != MANIFEST) {
        if take(&mut manifest, name, text, root).is_some() {
            sources.older.push(name);
        } else if sources.is_whole && (needs_blocker || text == DOWNGRADE_BLOCKER_TEXT) {
            sources.has_downgrade_blocker = text == DOWNGRADE_BLOCKER_TEXT;
        } else if text == DOWNGRADE_BLOCKER_TEXT {
            let what = format!(
                "it is damaged or missing, and {DOWNGRADE_BLOCKER} shows that it named missing records or unfinished work. If other \
                 replicas have the records, replace the disk. Otherwise remove both files: this accepts the loss"
            );
            return Err(refusal(&root.join(MANIFEST), what));
        } else {
            let what =
                "this list of missing records is damaged; remove the file to accept their loss";
            return Err(refusal(&root.join(DOWNGRADE_BLOCKER), what));
        }
    }
    Ok((manifest, sources))
}

/// Merges an older file into the manifest. `None` if `ottla.losses` has no list of gaps. Other damaged files count as empty.
fn take(manifest: &mut DirManifest, name: &str, text: &str, root: &Path) -> Option<()> {
    match name {
        DOWNGRADE_BLOCKER => {
            let rest = text.strip_prefix(LOSSES_HEAD)?;
            let lines = rest.strip_prefix("1\n").or(rest.strip_prefix("2\n"))?.lines();
            let mut losses = Vec::new();
            let mut unshared = Vec::new();
            // Skip the lines that end in `fetching` or `named`. The older release also kept those in this file, but they are not
            // gaps in the log.
            for line in lines.filter(|line| !line.ends_with("fetching") && !line.ends_with("named"))
            {
                let list = if line.ends_with("unshared") { &mut unshared } else { &mut losses };
                list.push(parse_loss(line, root)?);
            }
            manifest.losses = losses;
            manifest.unshared = unshared;
        }
        OLD_DIR_LIST => {
            let dir_list = NoteFile::parse(text).and_then(|note| LogDirList::of(&note));
            manifest.dir_list = dir_list.or(manifest.dir_list.take());
        }
        ABSENT => {
            manifest.absent =
                parse_absent(text.strip_prefix(ABSENT_HEAD).unwrap_or_default().lines());
        }
        ARRIVALS => {
            manifest.pending_imports = text.lines().filter_map(|line| line.parse().ok()).collect()
        }
        SCRUB => manifest.take_scrub(&NoteFile::parse(text).unwrap_or_default()),
        ADOPTED => manifest.is_adopted = true,
        HANDOVER => manifest.is_migrating = true,
        ADDED_ID => manifest.added_id = text.parse().ok().or(manifest.added_id),
        other => unreachable!("{other} is not among the older files"),
    }
    Some(())
}

#[cfg(test)]
mod tests;
