//! Rules for topic names, with Kafka's error messages.

use ottla_protocol::Str;

/// The maximum length of a topic name. The name of a partition directory must fit into the 255 bytes of a file name.
pub const LENGTH_MAX: usize = 249;

/// Topic of the metadata log. Clients may not create or delete it.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// Topic of Kafka's share coordinator.
pub(crate) const SHARE_GROUP_STATE: &str = "__share_group_state";

/// Topics in which the cluster keeps its own state.
const INTERNAL: [&str; 3] = ["__consumer_offsets", "__transaction_state", SHARE_GROUP_STATE];

/// Returns Kafka's error message if the name is invalid.
pub fn validate(name: &str) -> Result<(), String> {
    match name {
        "" => return Err("Topic name is invalid: the empty string is not allowed".into()),
        "." | ".." => return Err(format!("Topic name is invalid: '{name}' is not allowed")),
        _ => {}
    }
    // Kafka counts UTF-16 units. A name with only legal characters has one per byte.
    let units = name.encode_utf16().count();
    if units > LENGTH_MAX {
        return Err(format!(
            "Topic name is invalid: the length of '{name}' is longer than the max allowed length {LENGTH_MAX}"
        ));
    }
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
        return Err(format!(
            "Topic name is invalid: '{name}' contains one or more characters other than ASCII \
             alphanumerics, '.', '_' and '-'"
        ));
    }
    Ok(())
}

/// The topic of the schema registry. Clients may read and write it, so it is not an internal one.
pub const SCHEMAS: &str = "_schemas";

pub fn is_internal(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Whether the topic holds state for which the last record of each key must be kept: the internal topics and `_schemas`.
/// `__share_group_state` is an exception, because the share coordinator deletes its old records itself.
pub(crate) fn has_compacted_state(name: &str) -> bool {
    is_internal(name) && name != SHARE_GROUP_STATE || name == SCHEMAS
}

/// The name with `_` for every `.`, as metrics show it. Two topics must not have the same. `None` if the
/// name has neither character, because then it cannot collide.
pub fn collision_key(name: &str) -> Option<Str> {
    name.contains(['.', '_']).then(|| Str::from(name.replace('.', "_")))
}

#[cfg(test)]
mod tests;
