//! The ACLs of the cluster, by id, by the texts that filters name, and by the resources that they apply to.

use std::ops::Bound;
use std::sync::Arc;

use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_protocol::messages::AccessControlEntryRecord;
use ottla_protocol::{Str, Uuid};
use ottla_trees::SharedMap;

mod filter;
mod host;
mod index;
mod name_map;
mod user_groups;

pub use filter::AclSelector;
pub(crate) use host::HostPattern;
pub(crate) use index::{AclIndex, AclSubject};
pub use user_groups::UserGroups;

/// One entry with Kafka's numeric codes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: Str,
    pub pattern_type: i8,
    pub principal: Str,
    pub host: Str,
    pub operation: i8,
    pub permission_type: i8,
}

impl Acl {
    /// The record that adds this entry.
    pub fn to_record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
            ..Default::default()
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Acls {
    by_id: SharedMap<Uuid, Acl>,
    /// The id of each ACL, under each of its [`filter::search_keys`].
    by_search_key: SharedMap<(u64, Uuid), ()>,
    index: Arc<AclIndex>,
}

impl Acls {
    pub fn iter(&self) -> impl Iterator<Item = (&Uuid, &Acl)> {
        self.by_id.iter()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn has_id(&self, id: Uuid) -> bool {
        self.by_id.contains_key(&id)
    }

    pub(crate) fn contains(&self, acl: &Acl) -> bool {
        let [key, ..] = filter::search_keys(acl);
        self.with_key(key).any(|(_, known)| known == acl)
    }

    /// The ACLs that a filter selects, in the order of their ids. Scans every ACL only if the filter has neither a principal nor an
    /// exact name.
    pub fn select(&self, selector: AclSelector<'_>) -> impl Iterator<Item = (&Uuid, &Acl)> {
        self.candidates(selector.search_key()).filter(move |(_, acl)| selector.matches(acl))
    }

    fn candidates(&self, key: Option<u64>) -> Box<dyn Iterator<Item = (&Uuid, &Acl)> + '_> {
        match key {
            Some(key) => Box::new(self.with_key(key)),
            None => Box::new(self.iter()),
        }
    }

    fn with_key(&self, key: u64) -> impl Iterator<Item = (&Uuid, &Acl)> {
        let later = self.by_search_key.iter_from(Bound::Included(&(key, Uuid::ZERO)));
        let ids = later.map_while(move |((own, id), ())| (*own == key).then_some(id));
        ids.filter_map(|id| Some((id, self.by_id.get(id)?)))
    }

    /// The ACLs that allow or deny an operation to a client. Scans every ACL.
    pub(crate) fn deciding(
        &self,
        subject: AclSubject<'_>,
        operation: AclOperation,
        resource: (AclResourceType, &[u8]),
    ) -> Vec<Acl> {
        let (resource_type, name) = resource;
        let all = self.iter().map(|(_, acl)| acl);
        all.filter(|acl| index::decides(acl, subject, operation, resource_type, name))
            .cloned()
            .collect()
    }

    pub(crate) fn index(&self) -> &AclIndex {
        &self.index
    }

    pub(super) fn add(&mut self, record: &AccessControlEntryRecord) {
        self.remove(record.id);
        let acl = Acl {
            resource_type: record.resource_type,
            resource_name: record.resource_name.detach(),
            pattern_type: record.pattern_type,
            principal: record.principal.detach(),
            host: record.host.detach(),
            operation: record.operation,
            permission_type: record.permission_type,
        };
        Arc::make_mut(&mut self.index).add(record.id, &acl);
        for key in filter::search_keys(&acl) {
            self.by_search_key.insert((key, record.id), ());
        }
        self.by_id.insert(record.id, acl);
    }

    pub(super) fn remove(&mut self, id: Uuid) {
        if let Some(acl) = self.by_id.remove(&id) {
            Arc::make_mut(&mut self.index).remove(id, &acl);
            for key in filter::search_keys(&acl) {
                self.by_search_key.remove(&(key, id));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::acl::{ANY, AclPatternType, AclPermission, MATCH};

    use super::*;

    /// 30 topics, each with an ACL for each of 30 users at each of 3 hosts.
    fn grid() -> Acls {
        let mut acls = Acls::default();
        for number in 0..2700_u128 {
            let acl = Acl {
                resource_type: AclResourceType::Topic.code(),
                resource_name: format!("t{}", number % 30).into(),
                pattern_type: AclPatternType::Prefixed.code(),
                principal: format!("User:{}", number / 30 % 30).into(),
                host: format!("10.0.0.{}", number / 900).into(),
                operation: AclOperation::Read.code(),
                permission_type: AclPermission::Allow.code(),
            };
            acls.add(&acl.to_record(Uuid(number.to_le_bytes())));
        }
        acls
    }

    /// Goal: a filter selects the same ACLs as a scan, but visits only those with its name or its principal.
    #[test]
    fn a_filter_visits_only_the_acls_that_it_names() {
        let acls = grid();
        let texts = ["t12", "User:7", "10.0.0.1"].map(Str::from);
        let [name, principal, host] = texts.each_ref().map(Some);
        let cases = [
            (ANY, name, principal, host, 1),
            (ANY, name, principal, None, 3),
            (ANY, name, None, host, 90),
            (ANY, None, principal, None, 90),
            (MATCH, name, principal, host, 90),
            (MATCH, name, None, None, 2700),
            (ANY, None, None, host, 2700),
        ];
        for (pattern_type, resource_name, principal, host, visited) in cases {
            let selector = AclSelector {
                resource_type: ANY,
                resource_name,
                pattern_type,
                principal,
                host,
                operation: ANY,
                permission_type: ANY,
            };
            assert!(acls.select(selector).eq(acls.iter().filter(|(_, acl)| selector.matches(acl))));
            assert_eq!(acls.candidates(selector.search_key()).count(), visited, "{selector:?}");
        }
    }

    #[test]
    fn removed_acls_leave_nothing_behind() {
        let full = grid();
        let mut acls = full.clone();
        full.iter().for_each(|(id, _)| acls.remove(*id));
        assert_eq!(acls, Acls::default());
        assert_eq!(full, grid());
    }
}
