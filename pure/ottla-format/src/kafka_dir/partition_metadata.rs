//! `partition.metadata`: the topic's id. It tells the folder of a deleted topic from that of a new topic with the same
//! name.

use ottla_protocol::Uuid;

use super::Malformed;

/// Parses the file.
///
/// # Errors
/// The first line that differs from Kafka's format.
pub fn parse(text: &str) -> Result<Uuid, Malformed> {
    let mut lines = text.lines();
    let version = lines.next().unwrap_or("");
    if version.trim() != "version: 0" {
        return Err(Malformed::new(1, format!("\"{version}\" is not \"version: 0\"")));
    }
    let line = lines.next().unwrap_or("");
    let id = line.strip_prefix("topic_id:").map(str::trim).and_then(|id| id.parse::<Uuid>().ok());
    match id {
        Some(id) if !id.is_zero() => Ok(id),
        _ => Err(Malformed::new(2, format!("\"{line}\" does not have a topic id"))),
    }
}

/// The text of the file. Kafka writes no line feed at the end.
pub fn format(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}
