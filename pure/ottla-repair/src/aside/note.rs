//! The note file in a `-stray` folder. Its `key=value` lines tell the operator and the next startup why the log was set aside.
//!
//! To *set aside* records is to move them to a `-stray` folder instead of deleting them.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use ottla_protocol::records::crc32c;
use ottla_trees::CollectTree;

use super::{AsideLog, AsideReason};
use crate::owner::LogIdentity;

/// Name of the file.
pub const NOTE: &str = "ottla.aside";
/// The key of the note's last line, which has the checksum.
const CRC_KEY: &str = "crc32c=";

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AsideNote {
    pub log: AsideLog,
    /// The log that ceased to exist when this folder was set aside. The checkpoint or the write-ahead log may still mention it.
    pub ended: Option<LogIdentity>,
    /// Set while the folder still has to be tidied: it must end up with only these segments, under their final names.
    pub unfinished: Option<Vec<KeptSegment>>,
}

/// A segment of a log at the time when it was set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptSegment {
    pub base_offset: i64,
    pub size: u64,
    /// The name of the segment's file when the log was set aside. The file may not have its final name yet.
    pub file: String,
}

impl AsideNote {
    pub fn text(&self) -> String {
        let AsideLog { topic, partition, topic_id, reason, since_ms, bytes, offsets, .. } =
            &self.log;
        let mut text = format!(
            "# Ottla has set this log aside: {reason}.\nversion=1\ntopic={topic}\npartition={partition}\n\
             topic.id={topic_id}\nreason={}\nsince.ms={since_ms}\nbytes={bytes}\nstart.offset={}\nend.offset={}\n",
            reason.name(),
            offsets.start,
            offsets.end
        );
        // Writing to a string cannot fail.
        if let Some(ended) = self.ended {
            let _ = writeln!(text, "log={ended}");
        }
        if let Some(segments) = &self.unfinished {
            let each =
                segments.iter().map(|one| format!("{}:{}:{}", one.base_offset, one.size, one.file));
            let _ = writeln!(text, "unfinished={}", each.collect::<Vec<_>>().join(" "));
        }
        let crc = crc32c(text.as_bytes());
        format!("{text}{CRC_KEY}{crc:08x}\n")
    }

    /// `None` if the note is incomplete or its checksum is wrong. Notes of earlier releases have no checksum.
    pub fn parse(text: &str, folder: &Path) -> Option<AsideNote> {
        if let Some((before, crc)) = text.rsplit_once(CRC_KEY)
            && crc.trim_end() != format!("{:08x}", crc32c(before.as_bytes()))
        {
            return None;
        }
        let values: BTreeMap<&str, &str> =
            text.lines().filter_map(|line| line.split_once('=')).collect_map();
        let value = |key: &str| values.get(key).copied();
        let number = |key: &str| value(key)?.parse::<i64>().ok();
        if number("version") != Some(1) {
            return None;
        }
        let reason = value("reason")?;
        let log = AsideLog {
            topic: value("topic")?.to_owned(),
            partition: value("partition")?.parse().ok()?,
            topic_id: value("topic.id")?.parse().ok()?,
            path: folder.to_path_buf(),
            reason: AsideReason::ALL.into_iter().find(|known| known.name() == reason)?,
            since_ms: number("since.ms")?,
            bytes: value("bytes")?.parse().ok()?,
            offsets: number("start.offset")?..number("end.offset")?,
        };
        let unfinished = match value("unfinished") {
            Some(list) => Some(list.split_whitespace().map(segment).collect::<Option<_>>()?),
            None => None,
        };
        Some(AsideNote { log, ended: value("log").and_then(LogIdentity::parse), unfinished })
    }
}

fn segment(text: &str) -> Option<KeptSegment> {
    let (base_offset, rest) = text.split_once(':')?;
    let (size, file) = rest.split_once(':').filter(|(_, file)| !file.contains('/'))?;
    Some(KeptSegment {
        base_offset: base_offset.parse().ok()?,
        size: size.parse().ok()?,
        file: file.to_owned(),
    })
}
