//! The names of a backup's objects, and of the topics that it treats specially. Names sort as their numbers do.

use ottla_protocol::Uuid;

pub const POINTS: &str = "points";
pub const PACKS: &str = "packs";
pub const PINS: &str = "pins";

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const SHARE_TOPIC: &str = "__share_group_state";
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Whether a topic is an internal one that holds the state of coordinators.
pub fn is_coordinators(topic: &str) -> bool {
    [OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTIONS_TOPIC].contains(&topic)
}

pub fn point(number: u64) -> String {
    format!("{POINTS}/{number:012}")
}

/// The object name prefix of a topic's packs (objects with record batches). The id is hexadecimal, because some file systems ignore
/// case.
pub fn packs_of(topic_id: Uuid) -> String {
    format!("{PACKS}/{:032x}", topic_id.as_u128())
}

pub fn pack(topic_id: Uuid, number: u64) -> String {
    format!("{}/{number:012}", packs_of(topic_id))
}

/// Returns the number in the object name of a restore point, or `None` for any other name.
pub fn parse_point(name: &str) -> Option<u64> {
    name.rsplit('/').next()?.parse().ok().filter(|number| point(*number) == name)
}

/// Returns the topic id and the number in the object name of a pack, or `None` for any other name.
pub fn parse_pack(name: &str) -> Option<(Uuid, u64)> {
    let mut parts = name.rsplit('/');
    let number = parts.next()?.parse().ok()?;
    let topic_id = Uuid::from_u128(u128::from_str_radix(parts.next()?, 16).ok()?);
    (pack(topic_id, number) == name).then_some((topic_id, number))
}
