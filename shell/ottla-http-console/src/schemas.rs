//! The subjects of the registry, and one subject with its versions. A subject has the ACLs of its topic (ADR 38).

use std::sync::Arc;

use ottla_console::name::DisplayName;
use ottla_console::pages::schemas::{SchemaPage, SchemasPage, SubjectLine, VersionComparison};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::acl::AclOperation::{AlterConfigs, Delete, Describe, Write};
use ottla_protocol::acl::AclResourceType::Topic;
use ottla_schema::CompatibilityLevel;
use ottla_schema::registry::{
    Registry, RegistryError, SoftDeleted, Subject, SubjectVersion, VersionChoice,
};

use super::frame;

mod changes;
mod lines;

pub(super) fn routes() -> Vec<HttpRoute> {
    let right = RouteRight::Each;
    let sees = right("DESCRIBE on the subject's topic");
    vec![
        frame::page("/console/schemas", sees, "The subjects", list),
        frame::page("/console/schema", sees, "A subject", one),
        frame::action("/console/schema/check", sees, "Checks a schema", changes::check),
        frame::action(
            "/console/schema/add",
            right("WRITE on the subject's topic"),
            "Registers a schema",
            changes::add,
        ),
        frame::action(
            "/console/schema/level",
            right("ALTER_CONFIGS on the subject's topic"),
            "Sets a level",
            changes::level,
        ),
        frame::action(
            "/console/schema/delete",
            right("DELETE on the subject's topic"),
            "Deletes schemas",
            changes::delete,
        ),
    ]
}

async fn list(call: Arc<HttpCall>) -> HttpResult<SchemasPage> {
    let query = frame::table_query(&call, "name");
    let topic: Option<String> = call.query("topic")?;
    let reading = call.node()?.schemas()?.read(|registry| {
        let mut subjects = registry.subjects(":*:", SoftDeleted::Hidden);
        subjects
            .retain(|one| query.matches(one.as_str()) && call.may(Describe, Topic, one.topic()));
        subjects.retain(|one| topic.as_ref().is_none_or(|topic| one.topic() == topic));
        query.order(&mut subjects, |one, other| one.as_str().cmp(other.as_str()));
        Ok(query.clone().page_of(subjects, |subject| {
            line(
                registry,
                &subject,
                &registry.versions(&subject, SoftDeleted::Hidden).unwrap_or_default(),
            )
        }))
    });
    let may_add =
        !frame::is_read_only(&call) && call.node()?.gateway.may_on_some(&call.caller, Write, Topic);
    Ok(SchemasPage { table: reading.await?, topic, may_add })
}

fn line(registry: &Registry, subject: &Subject, versions: &[SubjectVersion]) -> SubjectLine {
    let latest = versions.last();
    SubjectLine {
        subject: DisplayName::of(subject.as_str()),
        format: latest.map(|one| one.schema.schema_type.to_string()).unwrap_or_default(),
        versions: versions.len(),
        latest: latest.map_or(0, |one| one.version),
        id: latest.map_or(0, |one| one.id),
        level: level_of(registry, subject),
    }
}

fn level_of(registry: &Registry, subject: &Subject) -> String {
    registry
        .settings(subject, true)
        .ok()
        .and_then(|settings| settings.compatibility_level)
        .unwrap_or_default()
}

/// A schema of a format that Ottla cannot parse is shown as it is stored.
fn text_of(registry: &Registry, version: &SubjectVersion) -> String {
    registry
        .parsed(version)
        .map_or_else(|_| version.schema.text.to_string(), |parsed| parsed.indented())
}

async fn one(call: Arc<HttpCall>) -> HttpResult<SchemaPage> {
    let name: String = call
        .query("subject")?
        .ok_or_else(|| HttpError::new(400, "name the subject with ?subject="))?;
    let subject = Subject::new(&name);
    let node = call.node()?;
    call.require(Describe, Topic, subject.topic())?;
    let number = call.query::<i32>("version")?;
    let with = call.query::<i32>("with")?;
    let may = |operation| frame::may_change(&call, operation, Topic, subject.topic());
    let reading = node.schemas()?.read(|registry| {
        let versions = registry.versions(&subject, SoftDeleted::Hidden)?;
        let find = |number: Option<i32>| {
            registry.version(
                &subject,
                number.map_or(VersionChoice::Latest, VersionChoice::Number),
                SoftDeleted::Hidden,
            )
        };
        let shown = find(number)?;
        let before = versions.iter().map(|one| one.version).rfind(|other| *other < shown.version);
        let other = with.or(before).map(|number| find(Some(number))).transpose()?;
        let references = shown.schema.references.iter();
        Ok(SchemaPage {
            line: line(registry, &subject, &versions),
            topic: node
                .gateway
                .image()
                .topics
                .get(subject.topic())
                .map(|topic| topic.name.to_string()),
            version_ids: versions.iter().rev().map(|one| (one.version, one.id)).collect(),
            version: shown.version,
            text: text_of(registry, &shown),
            references: references
                .map(|one| {
                    (
                        DisplayName::of(&one.name),
                        DisplayName::of(subject.beside(&one.subject).as_str()),
                        one.version,
                    )
                })
                .collect(),
            comparison: other.map(|other| compare(registry, &other, &shown)),
            draft: text_of(registry, &find(None)?),
            levels: CompatibilityLevel::ALL.map(CompatibilityLevel::name).into(),
            may_add: may(Write),
            may_configure: may(AlterConfigs),
            may_delete: may(Delete),
        })
    });
    Ok(reading.await?)
}

fn compare(registry: &Registry, old: &SubjectVersion, new: &SubjectVersion) -> VersionComparison {
    let reasons = |reader_is_new: bool| -> Result<Vec<String>, RegistryError> {
        let new = registry.parsed(new)?;
        let old = registry.parsed(old)?;
        let found = if reader_is_new { new.cannot_read(&old) } else { old.cannot_read(&new) };
        Ok(found.iter().map(|one| one.explained(reader_is_new)).collect())
    };
    let [backward, forward] =
        [true, false].map(|is_new| reasons(is_new).unwrap_or_else(|error| vec![error.message]));
    let changes = lines::changes(&text_of(registry, old), &text_of(registry, new));
    VersionComparison { with: old.version, backward, forward, changes }
}
