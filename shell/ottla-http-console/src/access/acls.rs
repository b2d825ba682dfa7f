//! Lists, adds and deletes ACLs.

use std::sync::Arc;

use ottla_client::Admin;
use ottla_client::admin::{AclBinding, AclFilter};
use ottla_console::command::ShellCommand;
use ottla_console::name::DisplayName;
use ottla_console::pages::access::{AclLine, AclsPage};
use ottla_console::shown::counted;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_metadata::image::Acl;
use ottla_protocol::Str;
use ottla_protocol::acl::{
    AclOperation, AclPatternType, AclPermission, AclResourceType, CLUSTER_NAME, GROUP_PREFIX,
    WILDCARD,
};
use ottla_trees::IndirectSort;

use crate::change::{ActionForm, ChangeDone, ConsoleChange};
use crate::frame;

pub(super) async fn list(call: Arc<HttpCall>) -> HttpResult<AclsPage> {
    let gateway = &call.node()?.gateway;
    let query = frame::table_query(&call, "user");
    let config = gateway.config();
    let image = gateway.image();
    let mut acls: Vec<_> = image.acls.iter().map(|(_, acl)| line(acl)).collect();
    acls.retain(|acl| {
        let effect = if acl.allows { "allow" } else { "deny" };
        query.matches(&format!(
            "{} {effect} {} {} {} {}",
            acl.principal.0, acl.operation, acl.resource_type, acl.name.0, acl.host.0
        ))
    });
    acls.indirect_sort_by(|one, other| {
        (&one.resource_type, &one.name, &one.operation).cmp(&(
            &other.resource_type,
            &other.name,
            &other.operation,
        ))
    });
    query.order(&mut acls, |one, other| match query.sort_key() {
        "resource" => (&one.resource_type, &one.name).cmp(&(&other.resource_type, &other.name)),
        _ => one.principal.cmp(&other.principal),
    });
    Ok(AclsPage {
        is_enforced: config.has_authorizer(),
        super_users: config.super_users().map(DisplayName::of).collect(),
        table: query.page_of(acls, |acl| acl),
        may_change: frame::may_change(
            &call,
            AclOperation::Alter,
            AclResourceType::Cluster,
            CLUSTER_NAME,
        ),
    })
}

pub(super) fn line(acl: &Acl) -> AclLine {
    AclLine {
        principal: DisplayName::of(&acl.principal),
        allows: acl.permission_type == AclPermission::Allow.code(),
        operation: word(
            AclOperation::from_code(acl.operation).map_or("unknown", AclOperation::name),
        ),
        resource_type: word(
            AclResourceType::from_code(acl.resource_type).map_or("unknown", AclResourceType::name),
        ),
        name: DisplayName::of(&acl.resource_name),
        is_prefix: acl.pattern_type == AclPatternType::Prefixed.code(),
        host: DisplayName::of(&acl.host),
    }
}

/// Converts a Kafka name to the spelling of the command line, for example `DESCRIBE_CONFIGS` to `describe-configs`.
fn word(name: &str) -> String {
    name.to_lowercase().replace('_', "-")
}

pub(super) fn operation(text: &str) -> HttpResult<AclOperation> {
    let found = AclOperation::VALUES.iter().find(|one| word(one.name()) == text);
    found.copied().ok_or_else(|| HttpError::new(422, format!("{text:?} is not an operation")))
}

pub(super) fn resource_type(text: &str) -> HttpResult<AclResourceType> {
    let found = AclResourceType::VALUES.iter().find(|one| word(one.name()) == text);
    found.copied().ok_or_else(|| HttpError::new(422, format!("{text:?} is not a type of resource")))
}

pub(super) async fn add(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let user = form.required("user")?;
    let kind = form.text("type");
    let resource_type = resource_type(kind)?;
    let denies = form.text("effect") == "deny";
    let is_cluster = resource_type == AclResourceType::Cluster;
    let prefix = if form.is_checked("members") { GROUP_PREFIX } else { "User:" };
    if user.starts_with(GROUP_PREFIX) && prefix != GROUP_PREFIX {
        return Err(HttpError::new(
            422,
            format!("tick \"It is a group of people\", or write User:{user}"),
        ));
    }
    let first = AclBinding {
        resource_type,
        name: Str::copy_from(if is_cluster { CLUSTER_NAME } else { form.required("resource")? }),
        pattern_type: pattern_type(form.is_checked("prefix") && !is_cluster),
        principal: format!("{prefix}{}", user.strip_prefix(prefix).unwrap_or(user)).into(),
        host: Str::copy_from(form.required("host").unwrap_or(WILDCARD)),
        operation: AclOperation::All,
        permission: if denies { AclPermission::Deny } else { AclPermission::Allow },
    };
    let chosen = AclOperation::VALUES
        .iter()
        .filter(|one| form.is_checked(&format!("{kind}.{}", word(one.name()))));
    let acls: Vec<_> = chosen.map(|&operation| AclBinding { operation, ..first.clone() }).collect();
    if acls.is_empty() {
        return Err(HttpError::new(422, "choose at least one operation"));
    }
    acls.iter().try_for_each(AclBinding::check).map_err(|fault| HttpError::new(422, fault))?;
    let command = command(if denies { "acl deny" } else { "acl allow" }, &acls);
    let command = command.options("--host", (first.host != WILDCARD).then_some(&first.host));
    let admin = Admin::new(call.client()?);
    Ok(ConsoleChange::new(command, async move {
        admin.create_acls(&acls).await?;
        Ok(ChangeDone::new(format!("Added {}.", counted(acls.len(), "ACL"))))
    }))
}

pub(super) async fn delete(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let allows = form.is_checked("allows");
    let acl = AclBinding {
        resource_type: resource_type(form.text("type"))?,
        name: form.name("resource").0.into(),
        pattern_type: pattern_type(form.is_checked("prefix")),
        principal: form.name("principal").0.into(),
        host: form.name("host").0.into(),
        operation: operation(form.text("operation"))?,
        permission: if allows { AclPermission::Allow } else { AclPermission::Deny },
    };
    let command = command("acl delete", std::slice::from_ref(&acl)).option("--host", &acl.host);
    let filter = AclFilter::from(acl);
    let admin = Admin::new(call.client()?);
    let change =
        ConsoleChange::new(command.flag(if allows { "--allow" } else { "--deny" }), async move {
            let deleted = admin.delete_acls(&[filter]).await?;
            Ok(ChangeDone::new(format!("Deleted {}.", counted(deleted.len(), "ACL"))))
        });
    Ok(change.confirmed_by(&form.name("principal").to_string()))
}

fn pattern_type(is_prefix: bool) -> AclPatternType {
    if is_prefix { AclPatternType::Prefixed } else { AclPatternType::Literal }
}

/// Builds the `ottla` command for these ACLs, which must differ only in their operations.
fn command(words: &'static str, acls: &[AclBinding]) -> ShellCommand {
    let command = ShellCommand::ottla(words);
    let Some(acl) = acls.first() else { return command };
    let operations: Vec<_> = acls.iter().map(|one| word(one.operation.name())).collect();
    let command = command.arg(&acl.principal).option("--operation", operations.join(","));
    let command =
        if acl.principal.starts_with(GROUP_PREFIX) { command.flag("--members") } else { command };
    let command = match acl.resource_type {
        AclResourceType::Cluster => return command.flag("--cluster"),
        AclResourceType::Topic => command.option("--topic", &acl.name),
        AclResourceType::Group => command.option("--group", &acl.name),
        AclResourceType::TransactionalId => command.option("--transactional-id", &acl.name),
        AclResourceType::User => command.option("--token-owner", &acl.name),
        _ => command.option("--token", &acl.name),
    };
    if acl.pattern_type == AclPatternType::Prefixed { command.flag("--prefixed") } else { command }
}
