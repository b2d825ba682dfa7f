//! Parses the principals and operations of ACLs as people write them in flags and files.

use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, GROUP_PREFIX};

/// Parses a user name as a principal. The type is always `User`, as for every authenticated client, so a colon counts as part of
/// the name.
pub fn principal(text: &str) -> Result<Str, &'static str> {
    match text.strip_prefix("User:").unwrap_or(text) {
        "" => Err("the name is empty"),
        name => Ok(format!("User:{name}").into()),
    }
}

/// The principal of a group of users, for a name like ops or Group:ops.
pub fn group_principal(name: &str) -> Str {
    format!("{GROUP_PREFIX}{}", name.strip_prefix(GROUP_PREFIX).unwrap_or(name)).into()
}

/// Parses an ACL operation. It accepts `describe-configs`, and also Kafka's spellings `DescribeConfigs` and `DESCRIBE_CONFIGS`.
pub fn operation(text: &str) -> Result<AclOperation, String> {
    let letters = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    let all = || AclOperation::VALUES.iter().copied();
    all().find(|known| letters(known.name()) == letters(text)).ok_or_else(|| {
        let names: Vec<&str> = all().map(AclOperation::name).collect();
        format!("the operations are {}", names.join(", ").replace('_', "-").to_lowercase())
    })
}
