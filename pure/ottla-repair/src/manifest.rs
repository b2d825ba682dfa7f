//! `ottla.manifest`: the state of a data directory that is not in its logs, in one file that is replaced atomically.
//!
//! Hard rules:
//!
//! - **A gap (offsets whose files are missing) is written to the manifest before a checkpoint drops its segments, and is removed
//!   only after a checkpoint lists them again.** The checkpoint alone cannot tell a gap from offsets that compaction has removed.
//!   In the other order, a crash between the two writes would hide a loss, or make startup delete restored files.
//! - **The downgrade blocker file exists while the manifest needs it.** Release 0.3.0 does not read the manifest, but refuses to
//!   start if it finds that file. Without it, that release would serve a log with a gap as if it were complete. If the manifest is
//!   damaged, the blocker also shows that startup must not continue without it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use ottla_format::id::TopicIdPartition;
use ottla_protocol::{Str, Uuid};

use crate::dir_list::LogDirList;
use crate::loss::Loss;
use crate::note::NoteFile;

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DirManifest {
    /// This directory's id at the time of writing, and the list of all data directories of the node.
    pub dir_list: Option<(Uuid, LogDirList)>,
    /// The gaps of its logs.
    pub losses: Vec<Loss>,
    /// The segments that are missing in the gaps, with their end offsets. Compaction may have removed a segment's last records, so
    /// a restored file alone does not show how much of the gap it covers.
    pub absent: AbsentSegments,
    /// Records that other replicas may lack, as recorded by release 0.3.0. Startup saves a copy of them in a `-stray` folder.
    pub unshared: Vec<Loss>,
    /// The numbers of the logs that were imported from folders, and not yet checked against the node's other directories or the
    /// cluster metadata. The checkpoint lists such a log like any other.
    pub pending_imports: Vec<u64>,
    /// The ranges that are marked as damaged. A mark is only a hint to check these offsets, so an outdated or lost one does no
    /// harm.
    pub marks: Vec<StoredDamageMark>,
    pub scrub: ScrubProgress,
    /// The directory was migrated from Apache Kafka. Each clean shutdown makes it readable for Kafka again, until the operator ends
    /// that.
    pub is_adopted: bool,
    /// A migration from or to Apache Kafka is unfinished. Kafka's files next to a checkpoint are leftovers of that migration.
    pub is_migrating: bool,
    /// The directory id that Ottla has added to a `meta.properties` from before Kafka 3.7.
    pub added_id: Option<Uuid>,
}

/// The end offset of each missing segment of one log, by its base offset and size.
pub type SegmentEnds = BTreeMap<(i64, u64), i64>;

/// The missing segments of all logs, by topic id and partition.
pub type AbsentSegments = BTreeMap<(Uuid, i32), SegmentEnds>;

/// A range of damaged offsets in the log with this `number`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredDamageMark {
    pub number: u64,
    pub offsets: Range<i64>,
    pub is_accepted: bool,
}

/// The progress of the scrubber, which slowly reads all files of a directory to find damage. Times are wall clock times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScrubProgress {
    /// When the last scrub began, or when the scrubber first saw the directory. `None` before that.
    pub began_ms: Option<i64>,
    /// When the last complete scrub ended.
    pub finished_ms: Option<i64>,
    /// The log number and the offset at which the running scrub continues. `None` between scrubs.
    pub next: Option<(u64, i64)>,
}

impl DirManifest {
    /// Whether a release that ignores the manifest would hide a loss or bring deleted records back.
    pub fn needs_downgrade_blocker(&self) -> bool {
        !self.losses.is_empty()
            || !self.unshared.is_empty()
            || !self.pending_imports.is_empty()
            || self.is_migrating
    }

    pub fn text(&self) -> String {
        let mut note = NoteFile::default();
        self.dir_list.iter().for_each(|(own, dir_list)| dir_list.add_to(&mut note, *own));
        self.losses.iter().for_each(|loss| note.add("loss", loss_line(loss)));
        self.unshared.iter().for_each(|loss| note.add("unshared", loss_line(loss)));
        for ((topic_id, partition), ends) in &self.absent {
            for ((base_offset, size), end) in ends {
                note.add("absent", format!("{topic_id} {partition} {base_offset} {size} {end}"));
            }
        }
        self.pending_imports.iter().for_each(|number| note.add("arrival", number));
        self.scrub.began_ms.iter().for_each(|ms| note.add("began", ms));
        self.scrub.finished_ms.iter().for_each(|ms| note.add("finished", ms));
        if let Some((number, offset)) = self.scrub.next {
            note.add("next", format!("{number} {offset}"));
        }
        for StoredDamageMark { number, offsets, is_accepted } in &self.marks {
            let key = if *is_accepted { "accepted" } else { "damaged" };
            note.add(key, format!("{number} {} {}", offsets.start, offsets.end));
        }
        note.add("adopted", self.is_adopted);
        note.add("handover", self.is_migrating);
        self.added_id.iter().for_each(|id| note.add("added.id", id));
        note.text()
    }

    /// Reads the manifest of the directory at `root`. `None` if it is damaged.
    pub fn parse(text: &str, root: &Path) -> Option<DirManifest> {
        let note = NoteFile::parse(text)?;
        let losses = |key| note.all(key).map(|line| parse_loss(line, root)).collect::<Option<_>>();
        let mut manifest = DirManifest {
            dir_list: LogDirList::of(&note),
            losses: losses("loss")?,
            absent: parse_absent(note.all("absent")),
            unshared: losses("unshared")?,
            pending_imports: note
                .all("arrival")
                .map(|line| line.parse().ok())
                .collect::<Option<_>>()?,
            is_adopted: note.one("adopted")?,
            is_migrating: note.one("handover")?,
            added_id: note.one("added.id"),
            ..DirManifest::default()
        };
        manifest.take_scrub(&note);
        Some(manifest)
    }

    pub(crate) fn take_scrub(&mut self, note: &NoteFile) {
        self.marks.clear();
        for (key, is_accepted) in [("damaged", false), ("accepted", true)] {
            for [number, from, to] in note.all(key).filter_map(numbers) {
                let number = number.cast_unsigned();
                self.marks.push(StoredDamageMark { number, offsets: from..to, is_accepted });
            }
        }
        let next = note.all("next").find_map(numbers);
        self.scrub = ScrubProgress {
            began_ms: note.one("began"),
            finished_ms: note.one("finished"),
            next: next.map(|[number, offset]| (number.cast_unsigned(), offset)),
        };
    }
}

fn loss_line(Loss { id, offsets, is_accepted, .. }: &Loss) -> String {
    let TopicIdPartition { topic, partition, topic_id } = id;
    let stage = if *is_accepted { "accepted" } else { "gap" };
    format!("{topic} {partition} {topic_id} {} {} {stage}", offsets.start, offsets.end)
}

/// Splits from the right, because the topic comes from a folder name and may contain spaces.
pub(crate) fn parse_loss(line: &str, root: &Path) -> Option<Loss> {
    let words: Vec<&str> = line.rsplitn(6, ' ').collect();
    let [stage, to, from, topic_id, partition, topic] = words[..] else { return None };
    let id = TopicIdPartition {
        topic: Str::copy_from(topic),
        topic_id: topic_id.parse().ok()?,
        partition: partition.parse().ok()?,
    };
    let offsets = Some(from.parse().ok()?..to.parse().ok()?)
        .filter(|offsets| 0 <= offsets.start && !offsets.is_empty())?;
    Some(Loss { id, path: root.to_path_buf(), offsets, is_accepted: stage == "accepted" })
}

/// Parses the manifest's list of missing segments. Invalid lines are skipped, which is safe: at worst a gap stays recorded although
/// its file was restored.
pub(crate) fn parse_absent<'a>(lines: impl Iterator<Item = &'a str>) -> AbsentSegments {
    let parse = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let [topic_id, partition, base_offset, size, end] = words[..] else { return None };
        let log = (topic_id.parse().ok()?, partition.parse().ok()?);
        Some((log, (base_offset.parse().ok()?, size.parse().ok()?), end.parse().ok()?))
    };
    let mut absent = AbsentSegments::new();
    for (log, file, end) in lines.filter_map(parse) {
        absent.entry(log).or_default().insert(file, end);
    }
    absent
}

fn numbers<const N: usize>(text: &str) -> Option<[i64; N]> {
    let numbers: Option<Vec<i64>> = text.split(' ').map(|word| word.parse().ok()).collect();
    numbers?.try_into().ok()
}
