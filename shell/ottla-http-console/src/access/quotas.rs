//! Lists, sets and deletes quotas.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::Admin;
use ottla_client::admin::QuotaHolder;
use ottla_console::command::ShellCommand;
use ottla_console::name::DisplayName;
use ottla_console::pages::access::{QuotaLine, QuotasPage};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::Str;
use ottla_protocol::acl::{AclOperation, AclResourceType, CLUSTER_NAME};
use ottla_trees::CollectTree;

use crate::change::{ActionForm, ChangeDone, ConsoleChange};
use crate::frame;

/// The parts of a quota entity. Each has Kafka's name, the name on the page, the flag for a named entity and the flag for the
/// default.
const PARTS: [(&str, &str, &str, &str); 3] = [
    ("user", "user", "--for-user", "--each-user"),
    ("client-id", "client id", "--for-client", "--each-client"),
    ("ip", "address", "--for-ip", "--each-ip"),
];

pub(super) async fn list(call: Arc<HttpCall>) -> HttpResult<QuotasPage> {
    let quotas = Admin::new(call.client()?).list_quotas().await?;
    let query = frame::table_query(&call, "");
    let all = quotas
        .iter()
        .flat_map(|quota| quota.limits.iter().map(|(key, limit)| (&quota.holder, key, *limit)));
    let found =
        all.filter(|(holder, key, _)| query.matches(&format!("{} {key}", text(holder)))).collect();
    let table = query.page_of(found, |(holder, key, limit)| {
        let parts: serde_json::Value =
            holder.iter().map(|(part, name)| (&**part, name.as_deref())).collect();
        QuotaLine { holder: text(holder), key: key.to_string(), limit, field: parts.to_string() }
    });
    let may_change = frame::may_change(
        &call,
        AclOperation::AlterConfigs,
        AclResourceType::Cluster,
        CLUSTER_NAME,
    );
    Ok(QuotasPage { table, may_change })
}

fn text(holder: &QuotaHolder) -> String {
    let parts =
        PARTS.iter().filter_map(|(part, label, ..)| {
            Some(holder.get(*part)?.as_ref().map_or(format!("each {label}"), |name| {
                format!("{label} {}", DisplayName::of(name))
            }))
        });
    parts.collect::<Vec<_>>().join(" with ")
}

pub(super) async fn set(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let (parts, key): (&[&'static str], _) = match form.text("for") {
        "user" => (&["user"], form.required("key")?),
        "client-id" => (&["client-id"], form.required("key")?),
        "both" => (&["user", "client-id"], form.required("key")?),
        _ => (&["ip"], "connection_creation_rate"),
    };
    let holder: QuotaHolder = parts
        .iter()
        .map(|part| (Str::from(*part), form.required(part).ok().map(Str::copy_from)))
        .collect_map();
    ottla_client::admin::check_quota_holder(&holder).map_err(|fault| HttpError::new(422, fault))?;
    let limit =
        form.number::<f64>("limit")?.ok_or_else(|| HttpError::new(422, "fill in the limit"))?;
    // The form gives byte rates in megabytes per second.
    let limit = if key.ends_with("_byte_rate") { (limit * 1e6).round() } else { limit };
    let admin = Admin::new(call.client()?);
    let key = Str::copy_from(key);
    Ok(ConsoleChange::new(
        command("quota set", &holder).arg(format!("{key}={limit}")),
        async move {
            admin.alter_quotas(&holder, &[(key.clone(), Some(limit))]).await?;
            Ok(ChangeDone::new(format!("Set {key} for {}.", text(&holder))))
        },
    ))
}

pub(super) async fn delete(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let parts = serde_json::from_str::<BTreeMap<String, Option<String>>>(form.text("holder"));
    let parts =
        parts.map_err(|_| HttpError::new(422, "the form does not name the holder of the quota"))?;
    let holder: QuotaHolder =
        parts.into_iter().map(|(part, name)| (part.into(), name.map(Str::from))).collect_map();
    let admin = Admin::new(call.client()?);
    let key = Str::copy_from(form.required("key")?);
    let name = text(&holder);
    let change = ConsoleChange::new(command("quota delete", &holder).arg(&key), async move {
        admin.alter_quotas(&holder, &[(key.clone(), None)]).await?;
        Ok(ChangeDone::new(format!("Deleted {key} of {}.", text(&holder))))
    });
    Ok(change.confirmed_by(&name))
}

fn command(words: &'static str, holder: &QuotaHolder) -> ShellCommand {
    PARTS.iter().fold(ShellCommand::ottla(words), |command, &(part, _, one, each)| {
        match holder.get(part) {
            Some(Some(name)) => command.option(one, name),
            Some(None) => command.flag(each),
            None => command,
        }
    })
}
