//! `leader-epoch-checkpoint`: a line "epoch start-offset" for each leader epoch.

use super::{Malformed, checkpoint_lines, checkpoint_text, number};
use crate::epochs::{EpochCache, EpochEntry};

/// Parses the file.
///
/// # Errors
/// The first line that differs from Kafka's format.
pub fn parse(text: &str) -> Result<EpochCache, Malformed> {
    let mut entries = Vec::new();
    for (line, words) in checkpoint_lines(text)? {
        let Some((epoch, start)) = words.split_once(' ') else {
            return Err(Malformed::new(line, "it does not have an epoch and an offset"));
        };
        entries.push(EpochEntry {
            epoch: number(line, epoch)?,
            start_offset: number(line, start.trim())?,
        });
    }
    EpochCache::from_entries(entries)
        .ok_or_else(|| Malformed::new(0, "the leader epochs or their offsets are out of order"))
}

/// The text of the file.
pub fn format(epochs: &EpochCache) -> String {
    checkpoint_text(epochs.entries().iter().map(|e| format!("{} {}", e.epoch, e.start_offset)))
}
