//! ACLs: the rights of users on topics, groups, transactional ids and the cluster.

use ottla_env::{Env, compile_once};
use ottla_protocol::Str;
use ottla_protocol::acl::{
    ANY, AclOperation, AclPatternType, AclPermission, AclResourceType, MATCH,
};
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::Admin;
use crate::client::Target;
use crate::error::{Error, Result};

/// One ACL: allows or denies a principal an operation on resources.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclBinding {
    /// The kind of resource: topic, group, cluster and so on.
    pub resource_type: AclResourceType,
    /// The literal name `*` stands for all resources. The cluster's name is `kafka-cluster`.
    pub name: Str,
    /// Whether `name` is a whole name or a prefix.
    pub pattern_type: AclPatternType,
    /// `User:ann`, or `User:*` for all.
    pub principal: Str,
    /// An IP address, a network like `10.0.0.0/8`, or `*` for all.
    pub host: Str,
    /// The operation that is allowed or denied.
    pub operation: AclOperation,
    /// Whether the ACL allows or denies. A matching denial wins over every permission.
    pub permission: AclPermission,
}

/// Selects ACLs. `None` matches everything, so the default selects all ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// Selects only ACLs on this kind of resource.
    pub resource_type: Option<AclResourceType>,
    /// Selects only ACLs whose resource pattern matches.
    pub names: Option<AclNames>,
    /// Selects only ACLs with exactly this principal, such as `User:ann`.
    pub principal: Option<Str>,
    /// Selects only ACLs with exactly this host.
    pub host: Option<Str>,
    /// Selects only ACLs for this operation.
    pub operation: Option<AclOperation>,
    /// Selects only the ACLs that allow, or only those that deny.
    pub permission: Option<AclPermission>,
}

/// Selects this ACL alone.
impl From<AclBinding> for AclFilter {
    fn from(acl: AclBinding) -> AclFilter {
        AclFilter {
            resource_type: Some(acl.resource_type),
            names: Some(AclNames::Exactly(acl.pattern_type, acl.name)),
            principal: Some(acl.principal),
            host: Some(acl.host),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}

/// Selects ACLs by the name of their resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AclNames {
    /// The ACLs with exactly this pattern.
    Exactly(AclPatternType, Str),
    /// The ACLs that apply to this name: its own, those of its prefixes, and those of `*`.
    ApplyingTo(Str),
}

impl<E: Env> Admin<E> {
    /// Adds ACLs. One that exists already is no error.
    ///
    /// # Errors
    /// The error that the cluster returns for the first ACL that it rejects. It may have added the others.
    pub async fn create_acls(&self, acls: &[AclBinding]) -> Result<()> {
        compile_once(async move {
            let creations = acls.iter().map(|acl| AclCreation {
                resource_type: acl.resource_type.code(),
                resource_name: acl.name.clone(),
                resource_pattern_type: acl.pattern_type.code(),
                principal: acl.principal.clone(),
                host: acl.host.clone(),
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
                ..Default::default()
            });
            let request =
                CreateAclsRequest { creations: creations.collect(), ..Default::default() };
            let answered = self.client.retry(Target::Controller, &request, |response| {
                response.results.iter().zip(acls).try_for_each(|(result, acl)| {
                    let doing = || format!("add an ACL for {} on {:?}", acl.principal, acl.name);
                    Error::check(result.error_code, doing, result.error_message.as_deref())
                })
            });
            answered.await.map(|_| ())
        })
        .await
    }

    /// Lists the ACLs that match, sorted.
    ///
    /// # Errors
    /// The error that the cluster returns, or an ACL with a code that this client does not know.
    pub async fn list_acls(&self, filter: &AclFilter) -> Result<Vec<AclBinding>> {
        compile_once(async move {
            let filter = encoded(filter);
            let request = DescribeAclsRequest {
                resource_type_filter: filter.resource_type_filter,
                resource_name_filter: filter.resource_name_filter,
                pattern_type_filter: filter.pattern_type_filter,
                principal_filter: filter.principal_filter,
                host_filter: filter.host_filter,
                operation: filter.operation,
                permission_type: filter.permission_type,
                ..Default::default()
            };
            let doing = || "list ACLs".to_owned();
            let answered = self.client.retry(Target::Any, &request, |response| {
                Error::check(response.error_code, doing, response.error_message.as_deref())
            });
            sorted(answered.await?.resources.iter().flat_map(|resource| {
                resource.acls.iter().map(|acl| {
                    Some(AclBinding {
                        resource_type: AclResourceType::from_code(resource.resource_type)?,
                        name: resource.resource_name.clone(),
                        pattern_type: AclPatternType::from_code(resource.pattern_type)?,
                        principal: acl.principal.clone(),
                        host: acl.host.clone(),
                        operation: AclOperation::from_code(acl.operation)?,
                        permission: AclPermission::from_code(acl.permission_type)?,
                    })
                })
            }))
        })
        .await
    }

    /// Deletes the ACLs that match one of the filters, and returns them sorted. After a retry the result lacks those
    /// that an earlier attempt has deleted.
    ///
    /// # Errors
    /// The error that the cluster returns, or a deleted ACL with a code that this client does not know.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<AclBinding>> {
        compile_once(async move {
            let filters = filters.iter().map(encoded).collect();
            let request = DeleteAclsRequest { filters, ..Default::default() };
            let doing = || "delete ACLs".to_owned();
            let answered = self.client.retry(Target::Controller, &request, |response| {
                response.filter_results.iter().try_for_each(|result| {
                    Error::check(result.error_code, doing, result.error_message.as_deref())?;
                    result.matching_acls.iter().try_for_each(|acl| {
                        Error::check(acl.error_code, doing, acl.error_message.as_deref())
                    })
                })
            });
            let results = answered.await?.filter_results;
            sorted(results.into_iter().flat_map(|result| result.matching_acls).map(|acl| {
                Some(AclBinding {
                    resource_type: AclResourceType::from_code(acl.resource_type)?,
                    name: acl.resource_name,
                    pattern_type: AclPatternType::from_code(acl.pattern_type)?,
                    principal: acl.principal,
                    host: acl.host,
                    operation: AclOperation::from_code(acl.operation)?,
                    permission: AclPermission::from_code(acl.permission_type)?,
                })
            }))
        })
        .await
    }
}

fn encoded(filter: &AclFilter) -> DeleteAclsFilter {
    let (pattern_type_filter, resource_name_filter) = match filter.names.clone() {
        None => (ANY, None),
        Some(AclNames::Exactly(pattern_type, name)) => (pattern_type.code(), Some(name)),
        Some(AclNames::ApplyingTo(name)) => (MATCH, Some(name)),
    };
    DeleteAclsFilter {
        resource_type_filter: filter.resource_type.map_or(ANY, AclResourceType::code),
        resource_name_filter,
        pattern_type_filter,
        principal_filter: filter.principal.clone(),
        host_filter: filter.host.clone(),
        operation: filter.operation.map_or(ANY, AclOperation::code),
        permission_type: filter.permission.map_or(ANY, AclPermission::code),
        ..Default::default()
    }
}

/// Sorts the ACLs. An ACL that cannot be decoded is an error, because a list without it would mislead.
fn sorted(acls: impl Iterator<Item = Option<AclBinding>>) -> Result<Vec<AclBinding>> {
    let unknown =
        || Error::Invalid("the answer has an ACL of an unknown kind; use a newer client".into());
    let mut acls = acls.collect::<Option<Vec<_>>>().ok_or_else(unknown)?;
    acls.sort_unstable();
    acls.dedup();
    Ok(acls)
}
