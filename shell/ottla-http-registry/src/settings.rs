//! `/config` and `/mode`, of a subject or of a context.

use ottla_http::answer::HttpResponse;
use ottla_http::error::HttpResult;
use ottla_protocol::acl::AclOperation;
use ottla_schema::registry::{RegistryCode, RegistryMode, Subject, SubjectSettings};
use serde::Deserialize;
use serde_json::json;

use super::request::SchemaCall;
use super::schema_response::show;

const SETTING_FIELDS: [&str; 14] = [
    "compatibility",
    "compatibilityLevel",
    "compatibilityPolicy",
    "compatibilityGroup",
    "alias",
    "aliasForDeks",
    "normalize",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

pub(super) async fn get(call: SchemaCall) -> HttpResult<HttpResponse> {
    let subject = to_read(&call)?;
    let inherits = inherits(&call);
    show(&call.registry.read(|registry| registry.settings(&subject, inherits)).await?)
}

pub(super) async fn put(call: SchemaCall) -> HttpResult<HttpResponse> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct UnsupportedSettings {
        compatibility_policy: Option<String>,
    }
    let subject = to_change(&call)?;
    let members = call.members(&SETTING_FIELDS)?;
    let cleared = members.iter().filter(|(_, value)| value.get() == "null");
    let cleared: Vec<_> = cleared.map(|(name, _)| name.as_str()).collect();
    let (update, unsupported): (SubjectSettings, UnsupportedSettings) =
        (call.http.json()?, call.http.json()?);
    if unsupported.compatibility_policy.is_some_and(|name| !name.eq_ignore_ascii_case("STRICT")) {
        let message = "The only compatibilityPolicy is STRICT. Close the objects of a JSON Schema with \
                       \"additionalProperties\": false, or set the compatibility to NONE.";
        return Err(RegistryCode::InvalidLevel.because(message).into());
    }
    if update.validate_rules == Some(true) {
        call.note_ignored("validateRules");
    }
    let mut update =
        call.write(|registry| registry.reconfigure(&subject, &update, &cleared)).await?;
    // The response echoes the request, in which the compatibility level has a different field name.
    let level = update.compatibility_level.take();
    let mut answer = json!(update);
    if let Some(level) = level {
        answer["compatibility"] = level.into();
    }
    show(&answer)
}

pub(super) async fn delete(call: SchemaCall) -> HttpResult<HttpResponse> {
    let subject = to_change(&call)?;
    show(&call.write(|registry| registry.unconfigure(&subject)).await?)
}

pub(super) async fn mode(call: SchemaCall) -> HttpResult<HttpResponse> {
    let subject = to_read(&call)?;
    let inherits = inherits(&call);
    let mode = call.registry.read(|registry| registry.mode(&subject, inherits)).await?;
    let is_shared = !call.registry.other_registries().await?.is_empty();
    show_mode(if is_shared { RegistryMode::ReadOnly } else { mode })
}

pub(super) async fn put_mode(call: SchemaCall) -> HttpResult<HttpResponse> {
    #[derive(Deserialize)]
    struct ModeUpdate {
        mode: Option<String>,
    }
    let subject = to_change(&call)?;
    call.members(&["mode"])?;
    let name = call.http.json::<ModeUpdate>()?.mode;
    let mode = name.as_deref().and_then(RegistryMode::from_name).ok_or_else(|| {
        RegistryCode::InvalidMode.because(
            "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.",
        )
    })?;
    // IMPORT mode lets the caller choose schema ids, which all subjects share, so it needs a wider permission.
    if mode == RegistryMode::Import {
        call.require_administrator()?;
    }
    show_mode(call.write(|registry| registry.set_mode(&subject, mode, call.flag("force"))).await?)
}

pub(super) async fn delete_mode(call: SchemaCall) -> HttpResult<HttpResponse> {
    let subject = to_change(&call)?;
    let writing = call.write(|registry| match call.flag("recursive") {
        true => registry.unset_modes_within(&subject),
        false => registry.unset_mode(&subject),
    });
    show_mode(writing.await?)
}

fn show_mode(mode: RegistryMode) -> HttpResult<HttpResponse> {
    show(&json!({"mode": mode.name()}))
}

fn inherits(call: &SchemaCall) -> bool {
    call.flag("defaultToGlobal") || call.http.parameter("subject").is_empty()
}

fn to_read(call: &SchemaCall) -> HttpResult<Subject> {
    let subject = call.subject();
    if !subject.name().is_empty() {
        call.require(AclOperation::Describe, &subject)?;
    }
    Ok(subject)
}

fn to_change(call: &SchemaCall) -> HttpResult<Subject> {
    let subject = call.subject();
    match subject.name() {
        "" => call.require_administrator()?,
        _ => call.require(AclOperation::AlterConfigs, &subject)?,
    }
    Ok(subject)
}
