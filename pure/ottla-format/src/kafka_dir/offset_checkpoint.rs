//! Files with one offset for each partition: `recovery-point-`, `replication-`, `log-start-` and
//! `cleaner-offset-checkpoint`. Each line is "topic partition offset".

use super::{Malformed, checkpoint_lines, checkpoint_text, number};

/// An offset of a partition. Kafka's files have topic names, not ids.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// Parses the file.
///
/// # Errors
/// The first line that differs from Kafka's format.
pub fn parse(text: &str) -> Result<Vec<PartitionOffset>, Malformed> {
    checkpoint_lines(text)?
        .map(|(line, words)| {
            let mut words = words.split_whitespace();
            let (Some(topic), Some(partition), Some(offset), None) =
                (words.next(), words.next(), words.next(), words.next())
            else {
                return Err(Malformed::new(
                    line,
                    "it does not have a topic, a partition and an offset",
                ));
            };
            Ok(PartitionOffset {
                topic: topic.to_owned(),
                partition: number(line, partition)?,
                offset: number(line, offset)?,
            })
        })
        .collect()
}

/// The text of the file.
pub fn format(offsets: &[PartitionOffset]) -> String {
    checkpoint_text(offsets.iter().map(|o| format!("{} {} {}", o.topic, o.partition, o.offset)))
}
