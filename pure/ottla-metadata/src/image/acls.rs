//! The ACLs of the cluster, by id and by the resources that they apply to.

use std::sync::Arc;

use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_protocol::messages::AccessControlEntryRecord;
use ottla_protocol::{Str, Uuid};

use crate::shared_map::SharedMap;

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
        self.index.similar(acl).any(|id| self.by_id.get(&id) == Some(acl))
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
        self.by_id.insert(record.id, acl);
    }

    pub(super) fn remove(&mut self, id: Uuid) {
        if let Some(acl) = self.by_id.remove(&id) {
            Arc::make_mut(&mut self.index).remove(id, &acl);
        }
    }
}
