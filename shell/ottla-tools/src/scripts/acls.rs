//! `kafka-acls`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, stdin};

use ottla_client::admin::{
    AclBinding, AclFilter, AclNames, AclOperation, AclPatternType, AclPermission, AclResourceType,
};
use ottla_protocol::Str;
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_trees::CollectTree;

use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail, usage};
use crate::scripts::flags::{FlagSyntax, ScriptFlags};
use crate::scripts::layout::{escape_control, joined};
use crate::scripts::script::{CONFIG, CONTROLLER, ClientScript, SERVER};
use crate::scripts::sending;

pub(crate) const SCRIPT: ClientScript = ClientScript {
    name: "kafka-acls",
    about: "adds, removes and lists ACLs.",
    help: &[SERVER, CONTROLLER, CONFIG, HELP],
    syntax: FlagSyntax::Jopt,
    main: |call| Box::pin(main(call)),
};

const HELP: &str = "
  --add                           Add ACLs.
  --remove                        Remove ACLs; without a principal, all of the resources.
  --list                          Print ACLs.
  --force                         Remove without asking.
  --topic NAME                    A resource, as are the following. Each may be repeated; * means all.
  --group NAME
  --transactional-id NAME
  --delegation-token NAME
  --user-principal NAME
  --cluster
  --resource-pattern-type TYPE    literal or prefixed. To list or remove, also any or match.
  --allow-principal User:NAME     A principal to allow; may be repeated.
  --allow-host ADDRESS            Only from this address; may be repeated.
  --deny-principal User:NAME      A principal to deny; may be repeated.
  --deny-host ADDRESS             Only from this address; may be repeated.
  --operation NAME                Such as Read, Write or DescribeConfigs; may be repeated. The default is All.
  --producer                      The operations that a producer needs.
  --idempotent                    With --producer, also IdempotentWrite on the cluster.
  --consumer                      The operations that a consumer needs.
  --principal [User:NAME]         List only the ACLs of this principal; may be repeated.
  --zookeeper, --authorizer-properties TEXT  Ignored: OTTLA_BOOTSTRAP or the broker of this machine is used.
  --authorizer CLASS              Ignored.";

/// A resource as the flags name it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct NamedResource {
    kind: AclResourceType,
    name: Str,
    /// LITERAL, PREFIXED, ANY or MATCH.
    pattern: &'static str,
}

async fn main(call: &ScriptCall) -> ScriptOutcome {
    act(call).await.inspect_err(|error| {
        if error.is_failure() {
            say!(call, "Error while executing ACL command: {error}\n");
        }
    })
}

async fn act(call: &ScriptCall) -> ScriptOutcome {
    let flags = &call.flags;
    let action = flags.one_of(&["add", "remove", "list"])?;
    flags.excludes(
        "list",
        &["producer", "consumer", "allow-principal", "allow-host", "deny-principal", "deny-host"],
    )?;
    for role in ["producer", "consumer"] {
        flags.excludes(role, &["operation", "deny-principal", "deny-host"])?;
        flags.only_with(&[role], "topic")?;
    }
    flags.only_with(&["consumer"], "group")?;
    flags.only_with(&["idempotent"], "producer")?;
    flags.only_with(&["principal"], "list")?;
    let resources = resources(flags)?;
    if action == "list" {
        return list(call, &resources).await;
    }
    if resources.is_empty() {
        return usage(
            "You must provide at least one resource: --topic, --group, --cluster or another",
        );
    }
    let mut changes = Vec::new();
    for resource in resources {
        let operations = operations(flags, resource.kind)?;
        if operations.is_empty() {
            continue;
        }
        let acls = bindings(flags, &resource, &operations)?;
        if action == "add" && (acls.is_empty() || matches!(resource.pattern, "ANY" | "MATCH")) {
            return usage(
                "--add needs --allow-principal or --deny-principal, and a literal or prefixed resource",
            );
        }
        changes.push((resource, acls));
    }
    let admin = call.connect().await?;
    for (resource, acls) in changes {
        if action == "add" {
            add(call, &admin, &resource, acls).await?
        } else {
            remove(call, &admin, &resource, &acls).await?
        }
    }
    Ok(())
}

fn resources(flags: &ScriptFlags) -> ScriptOutcome<BTreeSet<NamedResource>> {
    let pattern = flags
        .choices("resource-pattern-type", &["LITERAL", "PREFIXED", "ANY", "MATCH"])?
        .pop()
        .unwrap_or("LITERAL");
    let mut found = BTreeSet::new();
    for (flag, kind) in [
        ("topic", AclResourceType::Topic),
        ("group", AclResourceType::Group),
        ("transactional-id", AclResourceType::TransactionalId),
        ("delegation-token", AclResourceType::DelegationToken),
        ("user-principal", AclResourceType::User),
    ] {
        found.extend(flags.all(flag).iter().map(|name| NamedResource {
            kind,
            name: Str::copy_from(name.trim()),
            pattern,
        }));
    }
    if flags.has("idempotent") || flags.has("cluster") && pattern == "LITERAL" {
        found.insert(NamedResource {
            kind: AclResourceType::Cluster,
            name: CLUSTER_NAME.into(),
            pattern: "LITERAL",
        });
    }
    Ok(found)
}

/// Empty if `--producer` and `--consumer` need nothing on this kind of resource.
fn operations(flags: &ScriptFlags, kind: AclResourceType) -> ScriptOutcome<BTreeSet<AclOperation>> {
    use AclOperation::{All, Create, Describe, IdempotentWrite, Read, Write};
    const ROLES: [(&str, AclResourceType, &[AclOperation]); 5] = [
        ("producer", AclResourceType::Topic, &[Write, Describe, Create]),
        ("producer", AclResourceType::TransactionalId, &[Write, Describe]),
        ("idempotent", AclResourceType::Cluster, &[IdempotentWrite]),
        ("consumer", AclResourceType::Topic, &[Read, Describe]),
        ("consumer", AclResourceType::Group, &[Read]),
    ];
    if flags.any(&["producer", "consumer"]) {
        let needed = ROLES.iter().filter(|(role, of, _)| flags.has(role) && *of == kind);
        return Ok(needed.flat_map(|(.., operations)| operations.iter().copied()).collect_set());
    }
    let valid = || {
        AclOperation::VALUES
            .iter()
            .copied()
            .filter(|one| *one == All || kind.operations() & one.bit() != 0)
    };
    let bare = |name: &str| name.trim().replace('_', "").to_ascii_uppercase();
    let named = |name: &str| match valid().find(|one| bare(one.name()) == bare(name)) {
        Some(operation) => Ok(operation),
        None => usage(format!(
            "ResourceType {kind} only supports operations [{}]",
            joined(valid(), ", ")
        )),
    };
    if flags.has("operation") {
        flags.all("operation").into_iter().map(named).collect()
    } else {
        Ok([All].into())
    }
}

fn bindings(
    flags: &ScriptFlags,
    resource: &NamedResource,
    operations: &BTreeSet<AclOperation>,
) -> ScriptOutcome<BTreeSet<AclBinding>> {
    let mut found = BTreeSet::new();
    for (permission, principals, hosts) in [
        (AclPermission::Allow, "allow-principal", "allow-host"),
        (AclPermission::Deny, "deny-principal", "deny-host"),
    ] {
        let hosts = if flags.has(hosts) { flags.all(hosts) } else { vec!["*"] };
        for principal in flags.all(principals) {
            if !principal.contains(':') {
                return fail(format!(
                    "expected a string in format principalType:principalName but got {principal}"
                ));
            }
            for host in &hosts {
                found.extend(operations.iter().map(|operation| AclBinding {
                    resource_type: resource.kind,
                    name: resource.name.clone(),
                    pattern_type: resource.pattern_type(),
                    principal: Str::copy_from(principal.trim()),
                    host: Str::copy_from(host.trim()),
                    operation: *operation,
                    permission,
                }));
            }
        }
    }
    Ok(found)
}

async fn add(
    call: &ScriptCall,
    admin: &OsAdmin,
    resource: &NamedResource,
    acls: BTreeSet<AclBinding>,
) -> ScriptOutcome {
    let existing = matching(admin, resource.filters()).await?;
    for acl in acls.intersection(&existing) {
        say!(call, "Acl (pattern={resource}, entry={}) already exists.", entry(acl));
    }
    let new: Vec<_> = acls.difference(&existing).cloned().collect();
    if !new.is_empty() {
        say!(
            call,
            "Adding ACLs for resource `{resource}`: \n \t{}\n",
            joined(new.iter().map(entry), "\n\t")
        );
        admin.create_acls(&new).await?;
    }
    Ok(())
}

async fn remove(
    call: &ScriptCall,
    admin: &OsAdmin,
    resource: &NamedResource,
    acls: &BTreeSet<AclBinding>,
) -> ScriptOutcome {
    let mut filters = resource.filters();
    let mut question = "delete all ACLs for".to_owned();
    if !acls.is_empty() {
        question = format!("remove ACLs: \n \t{} \n from", joined(acls.iter().map(entry), "\n\t"));
        let narrowed = filters.iter().flat_map(|filter| {
            acls.iter().map(|acl| AclFilter {
                principal: Some(acl.principal.clone()),
                host: Some(acl.host.clone()),
                operation: Some(acl.operation),
                permission: Some(acl.permission),
                ..filter.clone()
            })
        });
        filters = narrowed.collect();
    }
    if !call.flags.has("force") {
        say!(call, "Are you sure you want to {question} resource filter `{resource}`? (y/n)");
        if !stdin().is_terminal() {
            return fail("there is no terminal to answer from: add --force");
        }
        if !sending::input(&call.env).await?.trim_ascii().eq_ignore_ascii_case(b"y") {
            return Ok(());
        }
    }
    admin.delete_acls(&filters).await?;
    Ok(())
}

async fn list(call: &ScriptCall, resources: &BTreeSet<NamedResource>) -> ScriptOutcome {
    let filters = resources
        .iter()
        .flat_map(NamedResource::filters)
        .chain(resources.is_empty().then(AclFilter::default));
    let acls = matching(&call.connect().await?, filters.collect()).await?;
    let print = |principal: Option<&str>| {
        let mut entries: BTreeMap<NamedResource, Vec<String>> = BTreeMap::new();
        for acl in
            acls.iter().filter(|acl| principal.is_none_or(|principal| acl.principal == principal))
        {
            let resource = NamedResource {
                kind: acl.resource_type,
                name: acl.name.clone(),
                pattern: acl.pattern_type.name(),
            };
            entries.entry(resource).or_default().push(entry(acl));
        }
        for (resource, entries) in entries {
            say!(call, "Current ACLs for resource `{resource}`:\n\t{}\n", entries.join("\n\t"));
        }
    };
    let principals = call.flags.all("principal");
    if principals.is_empty() {
        print(None);
    }
    for principal in principals.into_iter().map(str::trim) {
        say!(call, "ACLs for principal `{principal}`");
        print(Some(principal));
    }
    Ok(())
}

async fn matching(admin: &OsAdmin, filters: Vec<AclFilter>) -> ScriptOutcome<BTreeSet<AclBinding>> {
    let mut found = BTreeSet::new();
    for filter in &filters {
        found.extend(admin.list_acls(filter).await?);
    }
    Ok(found)
}

fn entry(AclBinding { principal, host, operation, permission, .. }: &AclBinding) -> String {
    escape_control(&format!(
        "(principal={principal}, host={host}, operation={operation}, permissionType={permission})"
    ))
}

impl NamedResource {
    fn pattern_type(&self) -> AclPatternType {
        if self.pattern == "PREFIXED" { AclPatternType::Prefixed } else { AclPatternType::Literal }
    }

    fn filters(&self) -> Vec<AclFilter> {
        let exactly = |pattern| AclNames::Exactly(pattern, self.name.clone());
        let names = match self.pattern {
            "MATCH" => vec![AclNames::ApplyingTo(self.name.clone())],
            "ANY" => vec![exactly(AclPatternType::Literal), exactly(AclPatternType::Prefixed)],
            _ => vec![exactly(self.pattern_type())],
        };
        let filter = |names| AclFilter {
            resource_type: Some(self.kind),
            names: Some(names),
            ..Default::default()
        };
        names.into_iter().map(filter).collect()
    }
}

impl std::fmt::Display for NamedResource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "ResourcePattern(resourceType={}, name={}, patternType={})",
            self.kind,
            escape_control(&self.name),
            self.pattern
        )
    }
}
