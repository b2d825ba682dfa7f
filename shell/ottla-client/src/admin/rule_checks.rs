//! Finds the ACLs and quotas that a cluster would store and never apply. Kafka's protocol accepts them, so the brokers do too, and
//! the commands, the console and `ottla apply` check a new rule before they send it.

use std::net::IpAddr;

use ottla_protocol::acl::{
    AclOperation, AclPatternType, AclResourceType, GROUP_PREFIX, WILDCARD, check_group_principal,
};

use super::acls::AclBinding;
use super::quotas::QuotaHolder;

impl AclBinding {
    /// Checks that the ACL can match a request.
    ///
    /// # Errors
    /// The reason why it cannot, and what to write instead.
    pub fn check(&self) -> Result<(), String> {
        let AclBinding { resource_type, name, principal, host, operation, .. } = self;
        check_group_principal(principal, self.permission)?;
        check_principal(principal)?;
        let is_for_all = name == WILDCARD && self.pattern_type == AclPatternType::Literal;
        let is_legal = |one: char| one.is_ascii_alphanumeric() || "._-".contains(one);
        let address = host.split_once('/').map_or(&**host, |(address, _)| address);
        if name.is_empty() {
            Err("the name of the resource is empty".to_owned())
        } else if !is_for_all && looks_like_pattern(name) {
            let kind = resource_type.name().to_lowercase().replace('_', " ");
            Err(format!(
                "no {kind} matches {name:?}, because * is a wildcard only by itself; for a prefix, leave it out and make the ACL prefixed"
            ))
        } else if *resource_type == AclResourceType::Topic
            && !is_for_all
            && !name.chars().all(is_legal)
        {
            Err(format!(
                "no topic matches {name:?}: names of topics have only letters, digits, '.', '_' and '-'"
            ))
        } else if host != WILDCARD && address.parse::<IpAddr>().is_err() {
            Err("use an IP address or a network; names of hosts never match".to_owned())
        } else if (resource_type.operations() | AclOperation::All.bit()) & operation.bit() == 0 {
            Err(format!("a {resource_type} has no operation {operation}"))
        } else {
            Ok(())
        }
    }
}

/// Checks that a quota of this holder can apply to a client.
///
/// # Errors
/// The reason why it cannot, and what to write instead.
pub fn check_quota_holder(holder: &QuotaHolder) -> Result<(), String> {
    for (part, name) in holder {
        let Some(name) = name else { continue };
        if looks_like_pattern(name) || name == "<default>" {
            return Err(format!(
                "a quota takes no wildcard, so {name:?} matches no {part}; name one, or set the default quota of each {part}"
            ));
        }
        if part == "user"
            && let Some(bare) = without_type(name)
        {
            return Err(format!("a quota names its user without a type; write {bare:?}"));
        }
        if part == "ip" && name.trim_matches(['[', ']']).parse::<IpAddr>().is_err() {
            return Err(format!("{name:?} is not an IP address; names and networks never match"));
        }
    }
    Ok(())
}

fn check_principal(principal: &str) -> Result<(), String> {
    match principal.strip_prefix("User:").or(principal.strip_prefix(GROUP_PREFIX)) {
        None => Err(format!("no client has the principal {principal:?}; write User:NAME")),
        Some("") => Err("the name of the user is empty".to_owned()),
        Some(name) if name != WILDCARD && looks_like_pattern(name) => Err(format!(
            "nobody matches {principal:?}, because * is a wildcard only by itself; name each user"
        )),
        Some(name) if without_type(name).is_some() => Err(format!(
            "nobody matches {principal:?}, because it has two types; write User:NAME, or the name alone"
        )),
        Some(_) => Ok(()),
    }
}

/// The subject of a certificate may really have a star, as in `CN=*.example.com`.
fn looks_like_pattern(name: &str) -> bool {
    name.contains('*') && !name.contains("=*.")
}

fn without_type(name: &str) -> Option<&str> {
    let (kind, bare) = name.split_once(':')?;
    ["user", "group"].iter().any(|known| kind.eq_ignore_ascii_case(known)).then_some(bare)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Str;
    use ottla_protocol::acl::AclPermission;

    use super::*;

    #[test]
    fn only_an_acl_that_can_match_passes() {
        use AclPatternType::{Literal, Prefixed};
        use AclResourceType::{Group, Topic, TransactionalId};
        for (principal, resource_type, pattern_type, name, host, can_match) in [
            ("User:ann", Group, Literal, "hr-*", "*", false),
            ("User:ann", Group, Prefixed, "*", "*", false),
            ("User:ann", Group, Prefixed, "hr team-", "10.0.0.0/8", true),
            ("User:ann", Topic, Literal, "a,b", "*", false),
            ("User:ann", Topic, Literal, "*", "localhost", false),
            ("User:ann", TransactionalId, Literal, "a", "*", false),
            ("User:hr-*", Topic, Literal, "a", "*", false),
            ("User:user:ann", Topic, Literal, "a", "*", false),
            ("user:ann", Topic, Literal, "a", "*", false),
            ("User:CN=*.example.com", Topic, Literal, "*", "::1", true),
            ("User:*", Topic, Literal, "a", "*", true),
            ("Group:system:masters", Topic, Literal, "a", "*", true),
        ] {
            let acl = AclBinding {
                resource_type,
                name: name.into(),
                pattern_type,
                principal: principal.into(),
                host: host.into(),
                operation: AclOperation::Read,
                permission: AclPermission::Allow,
            };
            assert_eq!(acl.check().is_ok(), can_match, "{acl:?}");
        }
    }

    #[test]
    fn only_a_quota_that_can_apply_passes() {
        for (part, name, can_apply) in [
            ("user", Some("*"), false),
            ("user", Some("User:anna"), false),
            ("user", Some("<default>"), false),
            ("user", Some("anna"), true),
            ("user", None, true),
            ("client-id", Some("app-*"), false),
            ("client-id", Some("user:1"), true),
            ("ip", Some("localhost"), false),
            ("ip", Some("::1"), true),
        ] {
            let holder = QuotaHolder::from([(Str::from(part), name.map(Str::from))]);
            assert_eq!(check_quota_holder(&holder).is_ok(), can_apply, "{holder:?}");
        }
    }
}
