//! `/subjects` and `/compatibility`: the versions of subjects, and their changes.

use std::sync::Arc;

use ottla_http::answer::HttpResponse;
use ottla_http::error::HttpResult;
use ottla_protocol::acl::AclOperation;
use ottla_schema::registry::{
    RegistryChange, RegistryCode, SchemaDraft, SoftDeleted, Subject, VersionChoice,
};
use ottla_trees::CollectTree;
use serde_json::json;

use super::request::SchemaCall;
use super::schema_response::{SchemaResponse, show};

pub(super) async fn names(call: SchemaCall) -> HttpResult<HttpResponse> {
    let prefix = call.prefix(":*:");
    let deleted = call.deleted();
    let all = call.registry.read(|registry| Ok(registry.subjects(&prefix, deleted))).await?;
    show(&call.page(all.iter().filter(|one| call.may_see(one)).map(Subject::as_str))?)
}

pub(super) async fn versions(call: SchemaCall) -> HttpResult<HttpResponse> {
    let all = call.read(|registry, subject| registry.versions(subject, call.deleted())).await?;
    let sign = |is_deleted| if is_deleted && call.flag("deletedAsNegative") { -1 } else { 1 };
    show(&call.page(all.iter().map(|one| one.version.saturating_mul(sign(one.is_deleted))))?)
}

pub(super) async fn version(call: SchemaCall) -> HttpResult<HttpResponse> {
    show(&named_version(&call).await?)
}

pub(super) async fn text(call: SchemaCall) -> HttpResult<HttpResponse> {
    Ok(named_version(&call).await?.text_only())
}

pub(super) async fn referrers(call: SchemaCall) -> HttpResult<HttpResponse> {
    let choice = choice(&call)?;
    let ids = call.read(|registry, subject| {
        let target = registry.version(subject, choice, SoftDeleted::Included)?;
        let shown = registry.referrers(&target).filter(|one| call.deleted().shows(one.is_deleted));
        Ok(shown.map(|one| one.id).collect_set())
    });
    show(&call.page(ids.await?)?)
}

pub(super) async fn with_metadata(call: SchemaCall) -> HttpResult<HttpResponse> {
    let wanted: Vec<_> = call.http.queries("key").zip(call.http.queries("value")).collect();
    let found = call.read(|registry, subject| {
        let found = registry
            .versions(subject, call.deleted())?
            .into_iter()
            .rfind(|one| wanted.iter().all(|(key, value)| one.schema.property(key) == Some(value)));
        call.schema_response(
            registry,
            found.ok_or_else(|| RegistryCode::NoSchema.because("Schema not found"))?,
        )
    });
    show(&found.await?)
}

pub(super) async fn look_up(call: SchemaCall) -> HttpResult<HttpResponse> {
    call.require(AclOperation::Describe, &call.subject())?;
    let draft = call.draft(&call.subject())?;
    let found = call.read(|registry, subject| {
        call.schema_response(
            registry,
            registry.look_up(
                &registry.in_any_context(subject),
                &draft,
                call.flag("normalize"),
                call.deleted(),
            )?,
        )
    });
    show(&found.await?)
}

pub(super) async fn check(call: SchemaCall) -> HttpResult<HttpResponse> {
    call.require(AclOperation::Describe, &call.subject())?;
    let draft = call.draft(&call.subject())?;
    let with = (!call.http.parameter("version").is_empty()).then(|| choice(&call)).transpose()?;
    let asking = call.read(|registry, subject| {
        match registry.incompatibilities(subject, &draft, with, call.flag("normalize")) {
            // Confluent's registry gives this reason in the same way as the others, if the caller wants reasons.
            Err(error) if error.code == RegistryCode::InvalidSchema && call.flag("verbose") => {
                Ok(vec![error.message])
            }
            checked => checked,
        }
    });
    let messages = asking.await?;
    let mut answer = json!({"is_compatible": messages.is_empty()});
    if call.flag("verbose") {
        answer["messages"] = json!(messages);
    }
    show(&answer)
}

pub(super) async fn register(call: SchemaCall) -> HttpResult<HttpResponse> {
    let named = call.subject();
    call.require(AclOperation::Write, &named)?;
    let draft = SchemaDraft { is_forced: call.flag("force"), ..call.draft(&named)? };
    if draft.is_forced {
        call.require(AclOperation::AlterConfigs, &named)?;
    }
    let writing = call.write(|registry| {
        if draft.is_forced {
            call.resolved(registry, AclOperation::AlterConfigs, &named)?;
        }
        let subject = call.resolved(registry, AclOperation::Write, &named)?;
        let RegistryChange { records, reply } =
            registry.register(&subject, &draft, call.flag("normalize"))?;
        let reply = match records.is_empty() {
            true => call.schema_response(registry, reply)?,
            false => {
                call.response_in_format(reply, |new| registry.parsed_anew(new).map(Arc::new))?
            }
        };
        Ok(RegistryChange { records, reply })
    });
    show(&writing.await?)
}

pub(super) async fn delete(call: SchemaCall) -> HttpResult<HttpResponse> {
    let subject = call.subject();
    call.require(AclOperation::Delete, &subject)?;
    show(&call.write(|registry| registry.delete_subject(&subject, call.flag("permanent"))).await?)
}

pub(super) async fn delete_version(call: SchemaCall) -> HttpResult<HttpResponse> {
    let subject = call.subject();
    call.require(AclOperation::Delete, &subject)?;
    let choice = choice(&call)?;
    let is_permanent = call.flag("permanent");
    show(&call.write(|registry| registry.delete_version(&subject, choice, is_permanent)).await?)
}

async fn named_version(call: &SchemaCall) -> HttpResult<SchemaResponse> {
    let choice = choice(call)?;
    call.read(|registry, subject| {
        call.schema_response(
            registry,
            registry.version(&registry.in_any_context(subject), choice, call.deleted())?,
        )
    })
    .await
}

fn choice(call: &SchemaCall) -> HttpResult<VersionChoice> {
    Ok(VersionChoice::parse(call.http.parameter("version"))?)
}
