//! Turns the flags of `ottla acl` into ACLs and filters. Rejects ACLs that a cluster would store but never apply.

use clap::{ArgGroup, Args};
use ottla_admin::acl_names::{group_principal, operation, principal};
use ottla_client::admin::{AclBinding, AclFilter, AclNames};
use ottla_protocol::Str;
use ottla_protocol::acl::AclOperation::{
    self, AlterConfigs, Create, Describe, DescribeConfigs, Read, Write,
};
use ottla_protocol::acl::AclResourceType::{self, Cluster, Group, Topic, TransactionalId};
use ottla_protocol::acl::{AclPatternType, AclPermission, CLUSTER_NAME, GROUP_PREFIX, WILDCARD};

#[derive(Debug, Args)]
pub(super) struct AclGrant {
    /// A name like ann, a principal like User:ann, or '*' for all users.
    #[arg(value_parser = principal)]
    user: Str,
    /// The name is that of a group of users at the identity provider.
    #[arg(long)]
    members: bool,
    #[command(flatten)]
    resources: AclResources,
    /// Operations, separated by commas: read, write, create, delete, alter, describe, describe-configs,
    /// alter-configs, cluster-action, idempotent-write, create-tokens, describe-tokens, all.
    #[arg(long, value_delimiter = ',', value_parser = operation)]
    operation: Vec<AclOperation>,
    /// The rights of a producer: write, describe and create on topics; write and describe on transactional ids.
    #[arg(long, requires = "topic")]
    producer: bool,
    /// The rights of a consumer: read and describe on topics; read on groups.
    #[arg(long, requires = "topic")]
    consumer: bool,
    /// The rights of `queue work`: those of a consumer, and describe-configs and alter-configs on groups. The default group is
    /// TOPIC-workers.
    #[arg(long, requires = "topic")]
    worker: bool,
    /// The same for `queue push`. The default group is TOPIC-push.
    #[arg(long, requires = "topic")]
    webhook: bool,
    /// Only for clients with this IP address, or in a network like 10.0.0.0/8.
    #[arg(long, default_value = WILDCARD)]
    host: String,
}

impl AclGrant {
    /// Builds the ACLs that the flags describe. The error text tells the user which flag to change.
    pub(super) fn acls(&self, permission: AclPermission) -> Result<Vec<AclBinding>, String> {
        let principal = user_or_group(&self.user, self.members);
        let mut acls = Vec::new();
        for (resource_type, pattern_type, name) in self.patterns()? {
            if name.contains(',') && resource_type != AclResourceType::User {
                crate::output::eprint_line(&format!(
                    "warning: {name:?} is the name of one {resource_type}; repeat the flag to name several"
                ));
            }
            acls.extend(self.operations(resource_type)?.into_iter().map(|operation| AclBinding {
                resource_type,
                name: name.clone(),
                pattern_type,
                principal: principal.clone(),
                host: Str::from(&self.host),
                operation,
                permission,
            }));
        }
        if acls.is_empty() {
            return Err("name a resource: --topic, --group, --transactional-id or --cluster".into());
        }
        acls.iter().try_for_each(AclBinding::check)?;
        acls.sort_unstable();
        acls.dedup();
        Ok(acls)
    }

    /// The named resources, with the default groups of `--worker` and `--webhook` if no group is named.
    fn patterns(&self) -> Result<Vec<(AclResourceType, AclPatternType, Str)>, String> {
        let mut patterns = self.resources.patterns();
        let presets = [(self.worker, "workers"), (self.webhook, "push")];
        let needed = presets.iter().filter(|(is_on, _)| *is_on && self.resources.group.is_empty());
        for (_, suffix) in needed {
            for (_, kind, topic) in self.resources.patterns().iter().filter(|one| one.0 == Topic) {
                if self.resources.prefixed || topic == WILDCARD {
                    return Err("name the workers' groups with --group".into());
                }
                patterns.push((Group, *kind, format!("{topic}-{suffix}").into()));
            }
        }
        Ok(patterns)
    }

    fn operations(&self, resource_type: AclResourceType) -> Result<Vec<AclOperation>, String> {
        let works = self.worker || self.webhook;
        let roles: [(bool, AclResourceType, &[AclOperation]); 5] = [
            (self.producer, Topic, &[Write, Describe, Create]),
            (self.producer, TransactionalId, &[Write, Describe]),
            (self.consumer || works, Topic, &[Read, Describe]),
            (self.consumer, Group, &[Read]),
            (works, Group, &[Read, DescribeConfigs, AlterConfigs]),
        ];
        let chosen =
            roles.into_iter().filter(|(is_chosen, on, _)| *is_chosen && *on == resource_type);
        let operations: Vec<_> = chosen
            .flat_map(|(.., operations)| operations)
            .chain(&self.operation)
            .copied()
            .collect();
        if operations.is_empty() {
            return Err(format!("no operation is given for the {resource_type}; add --operation"));
        }
        Ok(operations)
    }
}

#[derive(Debug, Args)]
pub(super) struct AclSearch {
    /// Only the ACLs that name this user.
    #[arg(value_parser = principal)]
    user: Option<Str>,
    /// The name is that of a group of users at the identity provider.
    #[arg(long, requires = "user")]
    members: bool,
    #[command(flatten)]
    resources: AclResources,
    /// Only the ACLs that name one of these operations, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = operation)]
    operation: Vec<AclOperation>,
    /// Only the ACLs that name this host.
    #[arg(long)]
    host: Option<String>,
    /// Only the ACLs that allow.
    #[arg(long, conflicts_with = "deny")]
    allow: bool,
    /// Only the ACLs that deny.
    #[arg(long)]
    deny: bool,
}

impl AclSearch {
    /// One filter for each resource and operation.
    pub(super) fn filters(&self) -> Vec<AclFilter> {
        let permission =
            self.allow.then_some(AclPermission::Allow).or(self.deny.then_some(AclPermission::Deny));
        let principal = self.user.as_ref().map(|user| user_or_group(user, self.members));
        let mut filters = Vec::new();
        let mut patterns = self.resources.patterns();
        // Other tools store a comma-separated list of topics as one resource name. The filters must match such an ACL too.
        let lists = self.resources.topic.iter().filter(|name| name.contains([',', ' ']));
        patterns.extend(lists.map(|name| (Topic, self.resources.kind(), Str::from(name))));
        for pattern in each_or_any(&patterns) {
            filters.extend(each_or_any(&self.operation).map(|operation| AclFilter {
                resource_type: pattern.map(|(resource_type, ..)| *resource_type),
                names: pattern.map(|(_, kind, name)| AclNames::Exactly(*kind, name.clone())),
                principal: principal.clone(),
                host: self.host.as_ref().map(Str::from),
                operation: operation.copied(),
                permission,
            }));
        }
        filters
    }
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("named").multiple(true))]
struct AclResources {
    /// Topics, separated by commas, or '*' for all. May be repeated.
    #[arg(long, value_name = "NAME", group = "named")]
    topic: Vec<String>,
    /// A group, or '*' for all. May be repeated.
    #[arg(long, value_name = "NAME", group = "named")]
    group: Vec<String>,
    /// A transactional id, or '*' for all. May be repeated.
    #[arg(long, value_name = "NAME", group = "named")]
    transactional_id: Vec<String>,
    /// A user as the owner of delegation tokens, or '*' for all. May be repeated.
    #[arg(long, value_name = "USER", group = "named", value_parser = owner)]
    token_owner: Vec<String>,
    /// The id of a delegation token, or '*' for all. May be repeated.
    #[arg(long, value_name = "ID", group = "named")]
    token: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// The names are prefixes: each stands for all names that begin with it.
    #[arg(long, requires = "named")]
    prefixed: bool,
}

impl AclResources {
    fn kind(&self) -> AclPatternType {
        if self.prefixed { AclPatternType::Prefixed } else { AclPatternType::Literal }
    }

    fn patterns(&self) -> Vec<(AclResourceType, AclPatternType, Str)> {
        let kind = self.kind();
        let topics = self.topic.iter().flat_map(|list| list.split(','));
        let topics: Vec<String> = topics.map(|name| name.trim().to_owned()).collect();
        let named = [
            (Topic, &topics),
            (Group, &self.group),
            (TransactionalId, &self.transactional_id),
            (AclResourceType::User, &self.token_owner),
            (AclResourceType::DelegationToken, &self.token),
        ];
        let named = named.into_iter().flat_map(|(resource_type, names)| {
            names.iter().map(move |name| (resource_type, kind, Str::from(name)))
        });
        let cluster = self.cluster.then(|| (Cluster, AclPatternType::Literal, CLUSTER_NAME.into()));
        named.chain(cluster).collect()
    }
}

/// Returns each value as `Some`. If there are no values, it returns a single `None`, which matches anything in a filter.
fn each_or_any<T>(values: &[T]) -> impl Iterator<Item = Option<&T>> {
    values.iter().map(Some).chain(values.is_empty().then_some(None))
}

/// `user` is a result of [`principal`].
fn user_or_group(user: &Str, is_group: bool) -> Str {
    let name = user.strip_prefix("User:").unwrap_or(user);
    if is_group {
        return group_principal(name);
    }
    if name.starts_with(GROUP_PREFIX) {
        crate::output::eprint_line(&format!(
            "warning: {name:?} is taken as the name of a user; for a group, add --members"
        ));
    }
    user.clone()
}

/// Parses the name of a `User` resource. In an ACL, that name is the user's principal, or the wildcard.
fn owner(text: &str) -> Result<String, &'static str> {
    let name = principal(text)?;
    Ok(if name.as_str() == "User:*" { WILDCARD } else { &name }.to_owned())
}
