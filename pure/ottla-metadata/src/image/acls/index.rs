//! Finds the ACLs of a resource and a client: by name, then by principal, then by host. A search allocates no memory.
//! Clones share memory, so the cost of a change does not depend on the number of ACLs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use ottla_protocol::Uuid;
use ottla_protocol::acl::{
    ALL_USERS, AclOperation, AclPatternType, AclPermission, AclResourceType, WILDCARD,
};
use ottla_trees::SharedMap;

use super::name_map::NameMap;
use super::{Acl, HostPattern, user_groups};

/// For each resource type, the ACLs for whole names and those for prefixes. The wildcard is the empty prefix.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct AclIndex {
    literal: [RulesByName; TYPES],
    prefixed: [RulesByName; TYPES],
    /// The number of prefixes of each length. A search tries only these lengths.
    prefix_lengths: [BTreeMap<usize, usize>; TYPES],
}

/// The client whose rights are looked up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AclSubject<'a> {
    /// The principal with its type, such as `User:ann`.
    pub(crate) principal: &'a [u8],
    /// The sorted principals of the user's groups. Only the ACLs that allow count for them.
    pub(crate) groups: &'a [String],
    pub(crate) host: IpAddr,
}

impl AclIndex {
    /// The operations that the client may perform, as bits. `None` if the resource has no ACL for any client.
    pub(crate) fn operations(
        &self,
        subject: AclSubject<'_>,
        resource_type: AclResourceType,
        name: &[u8],
    ) -> Option<i32> {
        let literal = self.literal[resource_type as usize].get(name);
        let patterns = literal.into_iter().chain(self.prefixes(resource_type, name));
        granted(patterns, subject)
    }

    /// Like `operations`, for the resources whose names begin with `prefix` and that have no ACLs of their own.
    pub(crate) fn operations_under(
        &self,
        subject: AclSubject<'_>,
        resource_type: AclResourceType,
        prefix: &[u8],
    ) -> Option<i32> {
        granted(self.prefixes(resource_type, prefix), subject)
    }

    /// Whether the ACLs allow the operation on at least one name. Scans every pattern of the type.
    pub(crate) fn allows_some(
        &self,
        subject: AclSubject<'_>,
        resource_type: AclResourceType,
        operation: AclOperation,
    ) -> bool {
        let has = |bits: Option<i32>| bits.is_some_and(|bits| bits & operation.bit() != 0);
        let allows = |rules: &Arc<RulesByPrincipal>| has(granted([rules], subject));
        self.prefixed[resource_type as usize].any(|prefix, rules| {
            allows(rules) && has(self.operations_under(subject, resource_type, prefix))
        }) || self.literal[resource_type as usize]
            .any(|name, rules| allows(rules) && has(self.operations(subject, resource_type, name)))
    }

    /// The rules of all prefixes of `name`.
    fn prefixes<'a>(
        &'a self,
        resource_type: AclResourceType,
        name: &'a [u8],
    ) -> impl Iterator<Item = &'a Arc<RulesByPrincipal>> {
        let prefixed = &self.prefixed[resource_type as usize];
        let lengths = self.prefix_lengths[resource_type as usize].keys();
        lengths.map_while(|length| name.get(..*length)).filter_map(|prefix| prefixed.get(prefix))
    }

    pub(super) fn add(&mut self, id: Uuid, acl: &Acl) {
        self.change(acl, |rules| rules.add(id, HostPattern::parse(&acl.host), AclRule::of(acl)));
    }

    pub(super) fn remove(&mut self, id: Uuid, acl: &Acl) {
        self.change(acl, |rules| rules.remove(id, HostPattern::parse(&acl.host)));
    }

    /// Changes the rules that are stored for the ACL's resource pattern and principal. An entry that becomes empty is removed,
    /// because it would count as a resource with ACLs.
    fn change(&mut self, acl: &Acl, change: impl FnOnce(&mut RulesByHost)) {
        let Some((is_prefix, at, name)) = place_of(acl) else { return };
        let names = if is_prefix { &mut self.prefixed[at] } else { &mut self.literal[at] };
        let count_before = names.len();
        let mut principals = names.remove(name).map(Arc::unwrap_or_clone).unwrap_or_default();
        let mut rules = principals.remove(acl.principal.as_bytes()).unwrap_or_default();
        change(&mut rules);
        if !rules.is_empty() {
            principals.insert_new(acl.principal.as_bytes(), rules);
        }
        if !principals.is_empty() {
            names.insert_new(name, Arc::new(principals));
        }
        if is_prefix {
            let lengths = &mut self.prefix_lengths[at];
            let count = lengths.remove(&name.len()).unwrap_or(0) + names.len() - count_before;
            lengths.extend((count > 0).then_some((name.len(), count)));
        }
    }
}

/// One more than the highest code of a resource type.
const TYPES: usize = AclResourceType::VALUES[AclResourceType::VALUES.len() - 1] as usize + 1;

type RulesByName = NameMap<Arc<RulesByPrincipal>>;
type RulesByPrincipal = NameMap<RulesByHost>;

/// The rules of one principal for one resource pattern.
#[derive(Debug, Clone, Default, PartialEq)]
struct RulesByHost {
    /// The rules for all hosts and for networks, sorted by id. A search tries each of them.
    wide: Vec<(Uuid, HostPattern, AclRule)>,
    /// The other rules. There may be one for each machine of a fleet.
    narrow: SharedMap<(HostPattern, Uuid), AclRule>,
}

impl RulesByHost {
    fn is_empty(&self) -> bool {
        self.wide.is_empty() && self.narrow.is_empty()
    }

    fn add(&mut self, id: Uuid, host: HostPattern, rule: AclRule) {
        if matches!(host, HostPattern::All | HostPattern::Network(..)) {
            let at = self.wide.partition_point(|(other, ..)| *other < id);
            self.wide.insert(at, (id, host, rule));
        } else {
            self.narrow.insert((host, id), rule);
        }
    }

    fn remove(&mut self, id: Uuid, host: HostPattern) {
        self.wide.retain(|(other, ..)| *other != id);
        self.narrow.remove(&(host, id));
    }

    /// The union of the rules that apply to a client at this address.
    #[inline]
    fn at(&self, address: IpAddr) -> AclRule {
        let wide = self.wide.iter().filter(|(_, host, _)| host.matches(address));
        let union = wide.fold(AclRule::default(), |union, (.., rule)| union.with(*rule));
        if self.narrow.is_empty() {
            return union;
        }
        let host = HostPattern::Address(address);
        let later = self.narrow.iter_from(Bound::Included(&(host, Uuid::ZERO)));
        let own = later.take_while(|((other, _), _)| *other == host);
        own.fold(union, |union, (_, rule)| union.with(*rule))
    }
}

/// The operations that ACLs allow or deny, as bits.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct AclRule {
    allowed: i32,
    denied: i32,
}

impl AclRule {
    fn of(acl: &Acl) -> AclRule {
        use AclOperation::*;
        let (named, implied) = match AclOperation::from_code(acl.operation) {
            Some(All) => (!0, 0),
            Some(named @ (Read | Write | Delete | Alter)) => (named.bit(), Describe.bit()),
            Some(AlterConfigs) => (AlterConfigs.bit(), DescribeConfigs.bit()),
            Some(named) => (named.bit(), 0),
            None => (0, 0),
        };
        // A denied operation does not imply other operations, as an allowed one does.
        let allows = acl.permission_type == AclPermission::Allow.code();
        let (allowed, denied) = if allows { (named | implied, 0) } else { (0, named) };
        AclRule { allowed, denied }
    }

    fn with(self, other: AclRule) -> AclRule {
        AclRule { allowed: self.allowed | other.allowed, denied: self.denied | other.denied }
    }
}

/// Whether this one ACL allows or denies the operation to the client. It needs no index.
pub(super) fn decides(
    acl: &Acl,
    subject: AclSubject<'_>,
    operation: AclOperation,
    resource_type: AclResourceType,
    name: &[u8],
) -> bool {
    let is_for_resource = place_of(acl).is_some_and(|(is_prefix, at, own)| {
        at == resource_type as usize && if is_prefix { name.starts_with(own) } else { name == own }
    });
    let is_for_client = [subject.principal, ALL_USERS.as_bytes()]
        .contains(&acl.principal.as_bytes())
        || acl.permission_type == AclPermission::Allow.code()
            && user_groups::includes(subject.groups, acl.principal.as_bytes());
    is_for_resource && is_for_client && {
        let rule = AclRule::of(acl);
        HostPattern::parse(&acl.host).matches(subject.host)
            && (rule.allowed | rule.denied) & operation.bit() != 0
    }
}

/// The position of an ACL in the index: whether its name is a prefix, the index of its resource type, and the name. The wildcard
/// counts as the empty prefix. `None` if the ACL has an unknown resource type or pattern type.
fn place_of(acl: &Acl) -> Option<(bool, usize, &[u8])> {
    let at = AclResourceType::from_code(acl.resource_type)? as usize;
    let is_prefix = AclPatternType::from_code(acl.pattern_type)? == AclPatternType::Prefixed;
    if !is_prefix && acl.resource_name == WILDCARD {
        return Some((true, at, &[]));
    }
    Some((is_prefix, at, acl.resource_name.as_bytes()))
}

/// The operations, as bits, that the ACLs of some pattern in `patterns` allow to the client and that none denies. `None` if
/// `patterns` is empty.
fn granted<'a>(
    patterns: impl IntoIterator<Item = &'a Arc<RulesByPrincipal>>,
    subject: AclSubject<'_>,
) -> Option<i32> {
    let mut allowed = 0;
    let mut denied = 0;
    let mut is_found = false;
    for pattern in patterns {
        is_found = true;
        for principal in [subject.principal, ALL_USERS.as_bytes()] {
            let Some(rules) = pattern.get(principal) else { continue };
            let rule = rules.at(subject.host);
            allowed |= rule.allowed;
            denied |= rule.denied;
        }
        if !subject.groups.is_empty() {
            allowed |= allowed_to_groups(pattern, subject);
        }
    }
    is_found.then_some(allowed & !denied)
}

/// A user may have hundreds of groups, and a resource hundreds of principals. So this goes through the shorter list.
fn allowed_to_groups(pattern: &RulesByPrincipal, subject: AclSubject<'_>) -> i32 {
    if subject.groups.len() <= pattern.len() {
        let found = subject.groups.iter().filter_map(|group| pattern.get(group.as_bytes()));
        return found.fold(0, |bits, rules| bits | rules.at(subject.host).allowed);
    }
    let mut bits = 0;
    pattern.any(|principal, rules| {
        if user_groups::includes(subject.groups, principal) {
            bits |= rules.at(subject.host).allowed;
        }
        bits == !0
    });
    bits
}
