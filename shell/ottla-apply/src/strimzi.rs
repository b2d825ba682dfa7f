//! Reads the Kubernetes resources `KafkaTopic` and `KafkaUser` of Strimzi. Each field that has no effect here gets a warning.

use ottla_admin::acl_names;
use ottla_client::admin::AclBinding;
use ottla_protocol::Str;
use ottla_protocol::acl::{AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME, WILDCARD};

use crate::declaration::{Declaration, DeclaredTopic, DeclaredUser, declare, quota_limit};
use crate::own_format::items;
use crate::yaml::{Parsed, YamlNode};

pub(crate) fn read(document: &YamlNode, declared: &mut Declaration) -> Parsed<()> {
    let kind = document.require("kind")?;
    let name = || document.require("metadata")?.require("name")?.text();
    let annotation =
        |name: &str| document.get("metadata")?.get("annotations")?.get(name)?.text().ok();
    let is_paused = annotation("strimzi.io/managed") == Some("false")
        || annotation("strimzi.io/pause-reconciliation") == Some("true");
    let spec = document.get("spec");
    match kind.text()? {
        "List" | "KafkaTopicList" | "KafkaUserList" => {
            items(document.get("items")).try_for_each(|item| read(item, declared))?
        }
        "KafkaTopic" => {
            let [topic_name, mut fields @ ..] = spec.map_or(Ok([None; 4]), |spec| {
                spec.fields(["topicName", "partitions", "replicas", "config"])
            })?;
            // The topic stays declared, so that `--prune` does not delete it.
            if is_paused {
                declared.warnings.push(kind.error("an annotation pauses this topic, so its partitions, replicas and config are not applied"));
                fields = [None; 3];
            }
            let name = topic_name.map_or_else(name, YamlNode::text)?;
            declare(
                declared.topics.get_or_insert_default(),
                Str::copy_from(name),
                DeclaredTopic { owns_settings: !is_paused, ..DeclaredTopic::read(fields)? },
                spec.unwrap_or(kind),
            )?;
        }
        "KafkaUser" => {
            declared.warnings.extend(
                is_paused
                    .then(|| kind.error("the annotation that pauses this user is not honoured")),
            );
            read_user(name()?, document.require("spec")?, declared)?;
        }
        // `--prune` would delete what a mistyped resource declares.
        other
            if ["kafkatopic", "kafkauser"]
                .iter()
                .any(|known| strsim::levenshtein(known, &other.to_lowercase()) <= 2) =>
        {
            return Err(kind.error("did you mean KafkaTopic or KafkaUser?"));
        }
        other => declared.warnings.push(kind.error(format_args!(
            "the {other} is left out; only KafkaTopic and KafkaUser are read"
        ))),
    }
    Ok(())
}

fn read_user(name: &str, spec: &YamlNode, declared: &mut Declaration) -> Parsed<()> {
    let [authentication, authorization, quotas, template] =
        spec.fields(["authentication", "authorization", "quotas", "template"])?;
    declared.warnings.extend(
        template.map(|node| node.error("template is not honoured, because no Secret is written")),
    );
    let mut user = name.to_owned();
    if let Some(node) = authentication {
        let others = node.entries()?.iter().filter(|(field, _)| field != "type");
        declared.warnings.extend(others.map(|(field, value)| {
            value.error(format_args!(
                "authentication.{field} is not honoured, because no Secret is read or written"
            ))
        }));
        match node.require("type")?.text()? {
            "scram-sha-512" => declare(
                declared.users.get_or_insert_default(),
                Str::copy_from(name),
                DeclaredUser::by_name(name),
                node,
            )?,
            "tls-external" => user = format!("CN={name}"),
            "tls" => {
                user = format!("CN={name}");
                declared.warnings.push(node.error(format_args!("authentication is not honoured: no certificate is issued, and the client needs one for {user}")));
            }
            _ => return Err(node.error("the type is scram-sha-512, tls or tls-external")),
        }
    }
    declared.principals.insert(format!("User:{user}").into());
    if let Some(node) = authorization {
        let [_, rules] = node.fields(["type", "acls"])?;
        declared.acls.get_or_insert_default();
        items(rules).try_for_each(|rule| read_rule(&user, rule, declared))?;
    }
    let Some(node) = quotas else { return Ok(()) };
    let given = node.fields([
        "producerByteRate",
        "consumerByteRate",
        "requestPercentage",
        "controllerMutationRate",
    ])?;
    let keys = [
        "producer_byte_rate",
        "consumer_byte_rate",
        "request_percentage",
        "controller_mutation_rate",
    ];
    let limits = keys
        .into_iter()
        .zip(given)
        .filter_map(|(key, limit)| Some(quota_limit(key, limit?)))
        .collect::<Parsed<_>>()?;
    declare(
        declared.quotas.get_or_insert_default(),
        [("user".into(), Some(user.into()))].into(),
        limits,
        node,
    )
}

fn read_rule(user: &str, rule: &YamlNode, declared: &mut Declaration) -> Parsed<()> {
    let [_, operations, operation, host, permission] =
        rule.fields(["resource", "operations", "operation", "host", "type"])?;
    let resource = rule.require("resource")?;
    let [_, _, pattern] = resource.fields(["type", "name", "patternType"])?;
    let resource_type = resource.require("type")?.read(|text| match text {
        "topic" => Ok(AclResourceType::Topic),
        "group" => Ok(AclResourceType::Group),
        "cluster" => Ok(AclResourceType::Cluster),
        "transactionalId" => Ok(AclResourceType::TransactionalId),
        _ => Err("the type is topic, group, cluster or transactionalId"),
    })?;
    let name = if resource_type == AclResourceType::Cluster {
        CLUSTER_NAME
    } else {
        resource.require("name")?.text()?
    };
    let pattern_type = match pattern.map_or(Ok("literal"), YamlNode::text)? {
        "literal" => AclPatternType::Literal,
        "prefix" => AclPatternType::Prefixed,
        _ => return Err(resource.error("the patternType is literal or prefix")),
    };
    let permission = match permission.map_or(Ok("allow"), YamlNode::text)? {
        "allow" => AclPermission::Allow,
        "deny" => AclPermission::Deny,
        _ => return Err(rule.error("the type is allow or deny")),
    };
    if operation.is_none() {
        rule.require("operations")?;
    }
    for operation in items(operations).chain(operation) {
        let acl = AclBinding {
            resource_type,
            name: Str::copy_from(name),
            pattern_type,
            principal: format!("User:{user}").into(),
            host: Str::copy_from(host.map_or(Ok(WILDCARD), YamlNode::text)?),
            operation: operation.read(acl_names::operation)?,
            permission,
        };
        declared.acls.get_or_insert_default().insert(acl, rule.location.clone());
    }
    Ok(())
}
