//! `/schemas`: schemas by id and by guid.

use std::collections::BTreeMap;

use ottla_http::answer::HttpResponse;
use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_schema::registry::{
    Registry, RegistryCode, RegistryError, SchemaGuid, SoftDeleted, SubjectVersion,
};
use ottla_trees::CollectTree;
use serde_json::json;

use super::request::SchemaCall;
use super::schema_response::{ResponseScope, SchemaResponse, show};

/// The maximum total size of the schema texts in one response.
const LISTED_BYTES_MAX: usize = 32 << 20;

pub(super) async fn schema(call: SchemaCall) -> HttpResult<HttpResponse> {
    show(&first(&call).await?)
}

pub(super) async fn text(call: SchemaCall) -> HttpResult<HttpResponse> {
    Ok(first(&call).await?.text_only())
}

pub(super) async fn subjects(call: SchemaCall) -> HttpResult<HttpResponse> {
    let found = every(&call).await?;
    let shown = found.iter().filter(|one| call.deleted().shows(one.is_deleted));
    show(&call.page(shown.map(|one| one.subject.as_str()).collect_set())?)
}

pub(super) async fn versions(call: SchemaCall) -> HttpResult<HttpResponse> {
    let found = every(&call).await?;
    let shown = found.iter().filter(|one| call.deleted().shows(one.is_deleted));
    show(
        &call.page(
            shown.map(|one| json!({"subject": one.subject.as_str(), "version": one.version})),
        )?,
    )
}

pub(super) async fn of_guid(call: SchemaCall) -> HttpResult<HttpResponse> {
    let found = every(&call).await?;
    let ids = found.iter().map(|one| (one.subject.context(), one.id)).collect_set();
    show(&call.page(ids.into_iter().map(|(context, id)| json!({"context": context, "id": id})))?)
}

pub(super) async fn all(call: SchemaCall) -> HttpResult<HttpResponse> {
    let prefix = call.prefix("");
    let deleted = call.deleted();
    let is_latest = call.flag("latestOnly");
    let rule = call.http.queries("ruleType").next().filter(|name| !name.is_empty());
    let has_rule = |one: &SubjectVersion| {
        rule.as_ref()
            .is_none_or(|name| one.schema.rules.as_ref().is_some_and(|all| all.has_type(name)))
    };
    let found = call.registry.read(|registry| {
        let mut subjects: BTreeMap<_, Vec<_>> = registry
            .subjects(&prefix, deleted)
            .into_iter()
            .map(|one| (one, Vec::new()))
            .collect_map();
        let aliases =
            registry.aliases().filter(|(alias, _)| call.flag("aliases") && call.may_see(alias));
        for (alias, target) in aliases {
            if alias.has_prefix(&prefix) || subjects.contains_key(&target) {
                subjects.entry(target).or_default().push(alias.to_string());
            }
        }
        let mut shown = Vec::new();
        for (subject, aliases) in subjects.iter().filter(|(one, _)| call.may_see(one)) {
            let versions = registry.versions(subject, deleted).unwrap_or_default();
            let skipped = if is_latest { versions.len().saturating_sub(1) } else { 0 };
            for version in versions.into_iter().skip(skipped).filter(has_rule) {
                let mut one = SchemaResponse::new(version);
                one.aliases.clone_from(aliases);
                shown.push(one);
            }
        }
        Ok(shown)
    });
    let page = call.page(found.await?)?;
    if page.iter().map(|one| one.text().len()).sum::<usize>() > LISTED_BYTES_MAX {
        let message = format!(
            "these schemas have over {LISTED_BYTES_MAX} bytes; ask for parts with offset and limit"
        );
        return Err(HttpError::new(422, message));
    }
    show(&page)
}

async fn first(call: &SchemaCall) -> HttpResult<SchemaResponse> {
    let read_fn = |registry: &Registry| {
        visible(call, registry, 1)?
            .pop()
            .map(|version| call.schema_response(registry, version))
            .transpose()
    };
    let found = match call.format() {
        None => call.registry.read_known(read_fn).await?,
        Some(_) => {
            call.registry.read_known(|registry| visible(call, registry, 1)).await?;
            call.registry.work(read_fn)?
        }
    };
    let mut shown = found.ok_or_else(|| denied(call))?;
    shown.scope =
        if call.http.parameter("id").is_empty() { ResponseScope::Guid } else { ResponseScope::Id };
    if call.flag("fetchMaxId") {
        shown.max_id =
            Some(call.registry.read(|registry| Ok(registry.highest_id(&shown.of.subject))).await?);
    }
    Ok(shown)
}

async fn every(call: &SchemaCall) -> HttpResult<Vec<SubjectVersion>> {
    let found = call.registry.read(|registry| visible(call, registry, usize::MAX)).await?;
    if found.is_empty() { Err(denied(call)) } else { Ok(found) }
}

/// Returns the versions that have the id or guid in the URL, and that the caller may see.
fn visible(
    call: &SchemaCall,
    registry: &Registry,
    most: usize,
) -> Result<Vec<SubjectVersion>, RegistryError> {
    let id = call.http.parameter("id");
    let guid = call.http.parameter("guid");
    let hint = call.in_context(&call.http.queries("subject").next().unwrap_or_default());
    let by_id = id.parse().into_iter().flat_map(|id| registry.with_id(id, &hint));
    let by_guid = SchemaGuid::parse(guid).into_iter().flat_map(|guid| registry.with_guid(guid));
    let mut found = by_id.chain(by_guid).peekable();
    if found.peek().is_none() {
        return Err(RegistryCode::NoSchema.because(format!("Schema {id}{guid} not found")));
    }
    let found = found.filter(|version| call.may_see(&version.subject));
    // The response for an id names one version. Prefer one in the hinted subject, if that subject has the id.
    let versions = (most == 1 && !hint.name().is_empty())
        .then(|| registry.versions(&hint, SoftDeleted::Included).ok())
        .flatten();
    let mut found = found.peekable();
    let is_same = |own: &SubjectVersion, other: &SubjectVersion| {
        (own.id, own.subject.context()) == (other.id, other.subject.context())
    };
    let own = versions.into_iter().flatten().rfind(|own| {
        found.peek().is_some_and(|first| is_same(own, first)) && call.may_see(&own.subject)
    });
    Ok(own.into_iter().chain(found).take(most).collect())
}

/// The error names no subject, because the caller may not be allowed to know it.
fn denied(call: &SchemaCall) -> HttpError {
    let http = &call.http;
    let name = format!("schema {}{}", http.parameter("id"), http.parameter("guid"));
    if let Some(node) = &http.started {
        let api = format!("GET {}", http.pattern);
        let resource = (AclResourceType::Topic, &*name);
        node.gateway.report_denial(&http.caller, &api, AclOperation::Describe, resource);
    }
    let user = http.caller.name();
    HttpError::new(
        40301,
        format!("User:{user} may not DESCRIBE the topic of any subject with {name}"),
    )
}
