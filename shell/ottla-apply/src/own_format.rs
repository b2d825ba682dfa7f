//! Reads a document in Ottla's own format, which `docs/reference/apply.md` describes.

use std::path::PathBuf;

use ottla_admin::{acl_names, registry, schema_file};
use ottla_client::admin::{AclBinding, QuotaHolder};
use ottla_protocol::Str;
use ottla_protocol::acl::{AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME, WILDCARD};
use ottla_schema::SchemaFormat;

use crate::declaration::{
    Declaration, DeclaredSchema, DeclaredSubject, DeclaredTopic, DeclaredUser, declare,
    quota_limit, settings,
};
use crate::yaml::{Parsed, YamlNode};

/// The fields of an ACL that name resources.
pub(crate) const RESOURCES: [(&str, AclResourceType); 6] = [
    ("topic", AclResourceType::Topic),
    ("group", AclResourceType::Group),
    ("transactional-id", AclResourceType::TransactionalId),
    ("token", AclResourceType::DelegationToken),
    ("token-owner", AclResourceType::User),
    ("cluster", AclResourceType::Cluster),
];
/// In a quota, this name stands for each user, client id or address that has no quota of its own.
pub(crate) const DEFAULT_ENTITY: &str = "<default>";

/// An error in one entry goes to `declared`, and the others are still read.
pub(crate) fn read(document: &YamlNode, declared: &mut Declaration) -> Parsed<()> {
    // A bare heading may be the end of a file that was cut, so it gives `--prune` nothing to delete.
    let sections = document.fields(["topics", "queues", "users", "schemas", "acls", "quotas"])?;
    let [.., acls, quotas] = sections.map(|section| section.is_some_and(YamlNode::is_null));
    declared.has_bare_acls |= acls;
    declared.has_bare_quotas |= quotas;
    let [topics, queues, users, schemas, acls, quotas] =
        sections.map(|section| section.filter(|node| !node.is_null()));
    let mut each =
        |section: &YamlNode, add: &mut dyn FnMut(&String, &YamlNode) -> Parsed<()>| match section
            .entries()
        {
            Ok(entries) => declared
                .errors
                .extend(entries.iter().filter_map(|(name, node)| add(name, node).err())),
            Err(error) => declared.errors.push(error),
        };
    if let Some(section) = topics {
        let topics = declared.topics.get_or_insert_default();
        each(section, &mut |name, node| {
            declare(
                topics,
                name.into(),
                DeclaredTopic::read(node.fields(["partitions", "replicas", "config"])?)?,
                node,
            )
        });
    }
    if let Some(section) = queues {
        each(section, &mut |name, node| {
            declare(&mut declared.queues, name.into(), settings(node.fields(["config"])?[0])?, node)
        });
    }
    if let Some(section) = users {
        let users = declared.users.get_or_insert_default();
        each(section, &mut |name, node| {
            let (principal, user) = user(name, node)?;
            declared.principals.insert(principal);
            user.map_or(Ok(()), |user| declare(users, name.into(), user, node))
        });
    }
    if let Some(section) = schemas {
        each(section, &mut |name, node| {
            declare(&mut declared.subjects, name.clone(), subject(node)?, node)
        });
    }
    if let Some(section) = acls {
        declared.acls.get_or_insert_default();
        for node in section.items() {
            let added = add_acls(node, declared);
            declared.errors.extend(added.err());
        }
    }
    if let Some(section) = quotas {
        declared.quotas.get_or_insert_default();
        for node in section.items() {
            let added = add_quota(node, declared);
            declared.errors.extend(added.err());
        }
    }
    Ok(())
}

/// The principal of an entry, and the source of its password if it has one.
fn user(name: &str, node: &YamlNode) -> Parsed<(Str, Option<DeclaredUser>)> {
    let [source, kind] = node.fields(["password", "type"])?;
    let principal = Str::from(format!("User:{name}"));
    match (kind.map_or(Ok("scram"), YamlNode::text)?, source) {
        ("scram", None) => Ok((principal, Some(DeclaredUser::by_name(name)))),
        ("scram", Some(source)) => Ok((principal, Some(password(source)?))),
        ("external", None) => Ok((principal, None)),
        ("group", None) => {
            Ok((acl_names::group_principal(name.strip_prefix("Group:").unwrap_or(name)), None))
        }
        _ => {
            Err(node
                .error("the type is scram, external or group, and only the first has a password"))
        }
    }
}

/// No error quotes the field `password`, which may hold a secret by mistake.
fn password(password: &YamlNode) -> Parsed<DeclaredUser> {
    match password.fields(["env", "file"]) {
        Ok([Some(variable), None]) => Ok(DeclaredUser::PasswordInVariable(variable.text()?.to_owned())),
        Ok([None, Some(file)]) => Ok(DeclaredUser::PasswordInFile(path(file)?)),
        _ => Err(password.error("a password cannot stand in this file; write `password: {env: VARIABLE}` or `password: {file: PATH}`")),
    }
}

fn subject(node: &YamlNode) -> Parsed<DeclaredSubject> {
    let [compatibility, versions, single @ ..] = node.fields([
        "compatibility",
        "versions",
        "file",
        "schema",
        "type",
        "references",
        "metadata",
        "rule-set",
        "force",
    ])?;
    let listed = versions.into_iter().flat_map(YamlNode::items).map(|one| {
        version(
            one,
            one.fields(["file", "schema", "type", "references", "metadata", "rule-set", "force"])?,
        )
    });
    let last = single.iter().any(Option::is_some).then(|| version(node, single));
    let versions: Vec<_> = listed.chain(last).collect::<Parsed<_>>()?;
    if compatibility.is_none() && versions.iter().any(|version| version.is_forced) {
        return Err(node.error("a subject with a forced version needs the field compatibility"));
    }
    Ok(DeclaredSubject {
        compatibility: compatibility.map(|level| level.read(registry::level)).transpose()?,
        versions,
    })
}

fn version(
    node: &YamlNode,
    [file, text, format, references, metadata, rule_set, force]: [Option<&YamlNode>; 7],
) -> Parsed<DeclaredSchema> {
    let (path, text) = match (file, text) {
        (Some(file), None) => (
            path(file)?,
            schema_file::read_text(&path(file)?).map_err(|failure| file.error(failure.text()))?,
        ),
        (None, Some(text)) => (
            PathBuf::new(),
            text.text()
                .map_err(|_| text.error("write `schema: |`, and its text in the next lines"))?
                .to_owned(),
        ),
        _ => return Err(node.error("a schema needs either the field file or the field schema")),
    };
    let format = match format {
        Some(name) => SchemaFormat::from_name(name.text()?),
        None => schema_file::guessed_format(&path, &text),
    };
    let references = references.map_or(Ok(&[][..]), YamlNode::entries)?.iter();
    let json = |node: &YamlNode| {
        let parsed = node.text().ok().and_then(|text| serde_json::from_str(text).ok());
        parsed.ok_or_else(|| node.error("write the registry's JSON here, in single quotes"))
    };
    let mut metadata: Option<serde_json::Value> = metadata.map(json).transpose()?;
    // A registry writes its own number of the version into this property, and would then not find the schema again.
    if let Some(properties) =
        metadata.as_mut().and_then(|all| all.get_mut("properties")?.as_object_mut())
    {
        properties.remove("confluent:version");
    }
    Ok(DeclaredSchema {
        metadata,
        rule_set: rule_set.map(json).transpose()?,
        is_forced: force.map_or(Ok(false), boolean)?,
        format: format
            .ok_or_else(|| node.error("give the schema the type avro, protobuf or json"))?,
        text,
        references: references
            .map(|(name, target)| Ok((name.clone(), target.text()?.to_owned())))
            .collect::<Parsed<_>>()?,
        location: node.location.clone(),
    })
}

/// An entry gives one ACL for each combination of its users, resources and operations.
fn add_acls(node: &YamlNode, declared: &mut Declaration) -> Parsed<()> {
    let [users, members, principals, allow, deny, host, prefixed, ..] = node.fields([
        "user",
        "members",
        "principal",
        "allow",
        "deny",
        "host",
        "prefixed",
        "topic",
        "group",
        "transactional-id",
        "token",
        "token-owner",
        "cluster",
    ])?;
    let whole = |text: &str| {
        text.contains(':').then(|| Str::copy_from(text)).ok_or("write a principal such as User:ann")
    };
    let principals = items(users)
        .map(|user| user.read(acl_names::principal))
        .chain(items(members).map(|group| group.text().map(acl_names::group_principal)))
        .chain(items(principals).map(|principal| principal.read(whole)));
    let principals = principals.collect::<Parsed<Vec<_>>>()?;
    let rights = items(allow)
        .map(|one| (AclPermission::Allow, one))
        .chain(items(deny).map(|one| (AclPermission::Deny, one)));
    let rights = rights
        .map(|(permission, one)| Ok((permission, one.read(acl_names::operation)?)))
        .collect::<Parsed<Vec<_>>>()?;
    let host = host.map_or(Ok(Str::from(WILDCARD)), |host| host.text().map(Str::copy_from))?;
    let pattern = if prefixed.map_or(Ok(false), boolean)? {
        AclPatternType::Prefixed
    } else {
        AclPatternType::Literal
    };
    let mut resources = Vec::new();
    for (field, kind) in RESOURCES {
        for name in items(node.get(field)) {
            resources.extend(match kind {
                AclResourceType::Cluster => {
                    boolean(name)?.then(|| (kind, AclPatternType::Literal, Str::from(CLUSTER_NAME)))
                }
                _ => Some((kind, pattern, Str::copy_from(name.text()?))),
            });
        }
    }
    let acls = declared.acls.get_or_insert_default();
    match principals.len().saturating_mul(rights.len()).saturating_mul(resources.len()) {
        0 => return Err(node.error("an ACL needs a user or members, operations in allow or deny, and a resource such as topic or group")),
        count if count.saturating_add(acls.len()) > ACLS_MAX => return Err(node.error(format_args!("the files give more than {ACLS_MAX} ACLs; use prefixes"))),
        _ => {}
    }
    for (resource_type, pattern_type, name) in resources {
        for (principal, &(permission, operation)) in principals
            .iter()
            .flat_map(|principal| rights.iter().map(move |right| (principal, right)))
        {
            let acl = AclBinding {
                resource_type,
                name: name.clone(),
                pattern_type,
                principal: principal.clone(),
                host: host.clone(),
                operation,
                permission,
            };
            acls.insert(acl, node.location.clone());
        }
    }
    Ok(())
}

fn add_quota(node: &YamlNode, declared: &mut Declaration) -> Parsed<()> {
    node.fields(["user", "client-id", "ip", "limits"])?;
    let mut holder = QuotaHolder::new();
    for part in ["user", "client-id", "ip"] {
        if let Some(name) = node.get(part).map(YamlNode::text).transpose()? {
            holder.insert(part.into(), (name != DEFAULT_ENTITY).then(|| Str::copy_from(name)));
        }
    }
    if holder.is_empty() {
        return Err(node.error("a quota needs a user, a client-id or an ip"));
    }
    let limits =
        node.require("limits")?.entries()?.iter().map(|(key, limit)| quota_limit(key, limit));
    declare(declared.quotas.get_or_insert_default(), holder, limits.collect::<Parsed<_>>()?, node)
}

pub(crate) fn items(node: Option<&YamlNode>) -> impl Iterator<Item = &YamlNode> {
    node.into_iter().flat_map(YamlNode::items)
}

fn boolean(node: &YamlNode) -> Parsed<bool> {
    node.read(|text| text.to_ascii_lowercase().parse().map_err(|_| "write true or false"))
}

/// A relative path begins at the folder of the file that names it.
fn path(node: &YamlNode) -> Parsed<PathBuf> {
    Ok(node.location.file.with_file_name("").join(node.text()?))
}

const ACLS_MAX: usize = 1_000_000;
