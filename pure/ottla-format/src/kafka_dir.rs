//! The small files of a Kafka data directory, in Kafka's formats.
//!
//! This module only converts between text and values; the caller reads and writes the files. A file that differs from
//! Kafka's format is rejected as a whole, with the line and the reason.

use std::fmt;

pub mod dir_name;
pub mod epoch_checkpoint;
pub mod meta_properties;
pub mod offset_checkpoint;
pub mod partition_metadata;

/// The folder of the metadata log.
pub const METADATA_FOLDER: &str = "__cluster_metadata-0";
/// `meta.properties`, in every log directory.
pub const META_PROPERTIES: &str = "meta.properties";
/// Ottla's own file in every log directory, with the state that is not in the logs.
pub const MANIFEST: &str = "ottla.manifest";
/// The file in which release 0.3.0 lists the node's data directories.
pub const OLD_DIR_LIST: &str = "ottla.node";
/// `partition.metadata`, in every partition's folder.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// `leader-epoch-checkpoint`, in every partition's folder.
pub const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
/// The flushed offset of each partition.
pub const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
/// The high watermark of each partition.
pub const REPLICATION_OFFSET_CHECKPOINT: &str = "replication-offset-checkpoint";
/// The log start offset of each partition, if it is not that of the first segment.
pub const LOG_START_CHECKPOINT: &str = "log-start-offset-checkpoint";
/// The log start offset of each tiered partition that has no records in the tier. This file is not Kafka's: a restore writes it, in
/// the same format as the others.
pub const TIER_START_CHECKPOINT: &str = "ottla.tier-starts";
/// The offset up to which the cleaner has compacted each partition.
pub const CLEANER_OFFSET_CHECKPOINT: &str = "cleaner-offset-checkpoint";
/// Exists after a clean shutdown.
pub const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

/// Why a text file is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Malformed {
    /// Line number from 1. 0 means the whole file.
    pub line: usize,
    pub what: String,
}

impl Malformed {
    fn new(line: usize, what: impl Into<String>) -> Malformed {
        Malformed { line, what: what.into() }
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line == 0 {
            f.write_str(&self.what)
        } else {
            write!(f, "line {}: {}", self.line, self.what)
        }
    }
}

impl std::error::Error for Malformed {}

/// The lines of one of Kafka's checkpoint files: version 0, the number of entries, then one line for each entry. The
/// number is checked, so that a torn file is not read as a shorter one.
fn checkpoint_lines(text: &str) -> Result<impl Iterator<Item = (usize, &str)>, Malformed> {
    let mut lines = text.lines();
    let version = lines.next().unwrap_or("");
    if version.trim() != "0" {
        return Err(Malformed::new(
            1,
            format!("the version is \"{version}\", but only 0 is supported"),
        ));
    }
    let count = lines.next().unwrap_or("");
    let count: usize = count
        .trim()
        .parse()
        .map_err(|_| Malformed::new(2, format!("\"{count}\" is not the number of entries")))?;
    let found = lines.clone().count();
    if found != count {
        return Err(Malformed::new(0, format!("it has {found} entries instead of {count}")));
    }
    Ok(lines.enumerate().map(|(index, line)| (index + 3, line)))
}

/// The text of a checkpoint file with these entries.
fn checkpoint_text(lines: impl ExactSizeIterator<Item = String>) -> String {
    let mut text = format!("0\n{}\n", lines.len());
    for line in lines {
        text.push_str(&line);
        text.push('\n');
    }
    text
}

/// Parses a number.
fn number<T: std::str::FromStr>(line: usize, word: &str) -> Result<T, Malformed> {
    word.parse()
        .map_err(|_| Malformed::new(line, format!("\"{word}\" is not a number of this range")))
}

#[cfg(test)]
mod tests;
