//! The filter of DescribeAcls and DeleteAcls.

use ottla_protocol::Str;
use ottla_protocol::acl::{
    ANY, AclOperation, AclPatternType, AclPermission, AclResourceType, MATCH, WILDCARD,
};

use super::Acl;
use super::name_map::{hash_of, mix};

/// Selects ACLs. `None` and [`ANY`] match everything. Principals, hosts and operations are compared as they are
/// written: `User:ann` does not select an ACL for `User:*`.
#[derive(Debug, Clone, Copy)]
pub struct AclSelector<'a> {
    pub resource_type: i8,
    pub resource_name: Option<&'a Str>,
    pub pattern_type: i8,
    pub principal: Option<&'a Str>,
    pub host: Option<&'a Str>,
    pub operation: i8,
    pub permission_type: i8,
}

impl AclSelector<'_> {
    /// # Errors
    /// The message for the client, if a code is unknown.
    pub fn check(&self) -> Result<(), &'static str> {
        let &AclSelector { resource_type, pattern_type, operation, permission_type, .. } = self;
        let knows_resource = (resource_type == ANY
            || AclResourceType::from_code(resource_type).is_some())
            && (matches!(pattern_type, ANY | MATCH)
                || AclPatternType::from_code(pattern_type).is_some());
        let knows_entry = (operation == ANY || AclOperation::from_code(operation).is_some())
            && (permission_type == ANY || AclPermission::from_code(permission_type).is_some());
        match (knows_resource, knows_entry) {
            (false, _) => Err("The filter has an unknown resource type or pattern type."),
            (_, false) => Err("The filter has an unknown operation or permission."),
            _ => Ok(()),
        }
    }

    pub fn matches(&self, acl: &Acl) -> bool {
        let fits = |wanted: i8, code: i8| wanted == ANY || wanted == code;
        fits(self.resource_type, acl.resource_type)
            && fits(self.operation, acl.operation)
            && fits(self.permission_type, acl.permission_type)
            && (self.pattern_type == MATCH || fits(self.pattern_type, acl.pattern_type))
            && self.resource_name.is_none_or(|name| self.matches_name(name, acl))
            && self.principal.is_none_or(|principal| *principal == acl.principal)
            && self.host.is_none_or(|host| *host == acl.host)
    }

    /// One of the [`search_keys`] of every ACL that matches. `None` if the filter has neither a principal nor an exact name.
    pub(super) fn search_key(&self) -> Option<u64> {
        let name = if self.pattern_type == MATCH { None } else { self.resource_name };
        match (name, self.principal, self.host) {
            (Some(name), Some(principal), Some(host)) => Some(key_of(&[name, principal, host])),
            (Some(name), Some(principal), None) => Some(key_of(&[name, principal])),
            (Some(only), None, _) | (None, Some(only), _) => Some(key_of(&[only])),
            (None, None, _) => None,
        }
    }

    fn matches_name(&self, name: &Str, acl: &Acl) -> bool {
        match (self.pattern_type, AclPatternType::from_code(acl.pattern_type)) {
            (MATCH, Some(AclPatternType::Prefixed)) => {
                name.as_bytes().starts_with(acl.resource_name.as_bytes())
            }
            (MATCH, _) => *name == acl.resource_name || acl.resource_name == WILDCARD,
            _ => *name == acl.resource_name,
        }
    }
}

/// The hashes under which filters find an ACL, the most specific one first. Different texts may have the same hash, so whoever finds
/// an ACL must still compare it.
pub(super) fn search_keys(acl: &Acl) -> [u64; 4] {
    let Acl { resource_name: name, principal, host, .. } = acl;
    [
        key_of(&[name, principal, host]),
        key_of(&[name, principal]),
        key_of(&[name]),
        key_of(&[principal]),
    ]
}

fn key_of(texts: &[&Str]) -> u64 {
    texts.iter().map(|text| hash_of(text.as_bytes())).fold(0, mix)
}
