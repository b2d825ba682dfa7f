//! `ottla.manifest`: all that a directory remembers beside its logs, in one file that one rename replaces.
//!
//! Hard rules:
//!
//! - **A gap is in the manifest before a checkpoint forgets its segments, and leaves it only after one lists them again.** The
//!   checkpoint alone cannot tell a gap from a hole that compaction has left. Otherwise a crash between the two hides a loss, or
//!   a start removes the files that are back.
//! - **The guard exists while the manifest [needs it](DirManifest::needs_guard).** Release 0.3.0 does not read the manifest, and
//!   refuses the guard. Without it, that release would serve a log with a gap as whole. The guard also tells whether a start may go
//!   on without a manifest that is damaged.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use ottla_format::id::TopicIdPartition;
use ottla_protocol::{Str, Uuid};

use crate::loss::Loss;
use crate::note::NoteFile;
use crate::roster::Roster;

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DirManifest {
    /// The id that the directory had when it got the roster, and the roster.
    pub roster: Option<(Uuid, Roster)>,
    /// The gaps of its logs.
    pub losses: Vec<Loss>,
    /// The segments that were in the gaps. Compaction may have emptied the last offsets of one, so its file alone does not tell
    /// how much of a gap it fills when it is back.
    pub absent: AbsentSegments,
    /// Records that other replicas may lack, as release 0.3.0 has noted them. A start sets a copy of them aside.
    pub unshared: Vec<Loss>,
    /// The numbers of the logs that a start has made from folders, until each is settled with the node's other directories or
    /// with the metadata. A checkpoint lists such a log like any other.
    pub arrivals: Vec<u64>,
    /// A mark only says where to look, so one that is out of date or lost does no harm.
    pub marks: Vec<StoredMark>,
    pub scrub: ScrubPlace,
    /// The node came from Apache Kafka. Each orderly stop exports it, until it is told to stay.
    pub is_adopted: bool,
    /// An adoption or an export has not ended. Kafka's files beside a checkpoint are its leftovers.
    pub is_handing_over: bool,
    /// The directory id that Ottla has added to a `meta.properties` from before Kafka 3.7.
    pub added_id: Option<Uuid>,
}

/// The end of each absent segment of one log, by its base offset and size.
pub type SegmentEnds = BTreeMap<(i64, u64), i64>;

/// By topic id and partition.
pub type AbsentSegments = BTreeMap<(Uuid, i32), SegmentEnds>;

/// Damaged offsets of the log with a number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredMark {
    pub number: u64,
    pub offsets: Range<i64>,
    pub is_accepted: bool,
}

/// The progress of the scrubber in a directory. Times are of the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScrubPlace {
    /// The beginning of the last round, or the first look at the directory. `None` before that.
    pub began_ms: Option<i64>,
    /// The end of the last whole round.
    pub finished_ms: Option<i64>,
    /// The number of the log and the offset at which a round goes on. `None` between rounds.
    pub next: Option<(u64, i64)>,
}

impl DirManifest {
    /// Whether a start that does not know this content would hide a loss, or bring deleted records back.
    pub fn needs_guard(&self) -> bool {
        !self.losses.is_empty()
            || !self.unshared.is_empty()
            || !self.arrivals.is_empty()
            || self.is_handing_over
    }

    pub fn text(&self) -> String {
        let mut note = NoteFile::default();
        self.roster.iter().for_each(|(own, roster)| roster.add_to(&mut note, *own));
        self.losses.iter().for_each(|loss| note.add("loss", loss_line(loss)));
        self.unshared.iter().for_each(|loss| note.add("unshared", loss_line(loss)));
        for ((topic_id, partition), ends) in &self.absent {
            for ((base_offset, size), end) in ends {
                note.add("absent", format!("{topic_id} {partition} {base_offset} {size} {end}"));
            }
        }
        self.arrivals.iter().for_each(|number| note.add("arrival", number));
        self.scrub.began_ms.iter().for_each(|ms| note.add("began", ms));
        self.scrub.finished_ms.iter().for_each(|ms| note.add("finished", ms));
        if let Some((number, offset)) = self.scrub.next {
            note.add("next", format!("{number} {offset}"));
        }
        for StoredMark { number, offsets, is_accepted } in &self.marks {
            let key = if *is_accepted { "accepted" } else { "damaged" };
            note.add(key, format!("{number} {} {}", offsets.start, offsets.end));
        }
        note.add("adopted", self.is_adopted);
        note.add("handover", self.is_handing_over);
        self.added_id.iter().for_each(|id| note.add("added.id", id));
        note.text()
    }

    /// Reads the manifest of the directory at `root`. `None` if it is damaged.
    pub fn parse(text: &str, root: &Path) -> Option<DirManifest> {
        let note = NoteFile::parse(text)?;
        let losses = |key| note.all(key).map(|line| parse_loss(line, root)).collect::<Option<_>>();
        let mut manifest = DirManifest {
            roster: Roster::of(&note),
            losses: losses("loss")?,
            absent: parse_absent(note.all("absent")),
            unshared: losses("unshared")?,
            arrivals: note.all("arrival").map(|line| line.parse().ok()).collect::<Option<_>>()?,
            is_adopted: note.one("adopted")?,
            is_handing_over: note.one("handover")?,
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
                self.marks.push(StoredMark { number, offsets: from..to, is_accepted });
            }
        }
        let next = note.all("next").find_map(numbers);
        self.scrub = ScrubPlace {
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

/// The topic is that of a folder's name, so it may have spaces.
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

/// A line that cannot be read counts as missing: the gap then stays, which hides no loss.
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
