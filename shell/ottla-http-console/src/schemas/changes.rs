//! The console's changes to the schema registry: checking and registering a schema, setting a compatibility level, and deleting.

use std::sync::Arc;

use ottla_console::command::ShellCommand;
use ottla_console::link;
use ottla_console::name::DisplayName;
use ottla_console::pages::schemas::SchemaVerdict;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::acl::AclOperation::{self, AlterConfigs, Delete, Describe, Write};
use ottla_protocol::acl::AclResourceType::Topic;
use ottla_schema::registry::{
    Registry, RegistryChange, RegistryError, SchemaDraft, SoftDeleted, Subject, SubjectSettings,
    VersionChoice,
};

use super::{level_of, lines, text_of};
use crate::change::{ActionForm, ChangeDone, ConsoleChange};

pub(super) async fn check(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let subject = subject(&call, &form, Describe)?;
    let (draft, verdict) = judge(&call, &subject, &form).await?;
    let work = async { Ok(ChangeDone::new("A check changes nothing.")) };
    ConsoleChange::new(command("schema check", &subject, &draft), work).with_preview(&verdict)
}

pub(super) async fn add(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let subject = subject(&call, &form, Write)?;
    let (draft, verdict) = judge(&call, &subject, &form).await?;
    let change = ConsoleChange::new(command("schema add", &subject, &draft), async move {
        let added =
            write(&call, &subject, |registry| registry.register(&subject, &draft, false)).await?;
        let message = format!("The schema is version {} with the id {}.", added.version, added.id);
        Ok(ChangeDone::new(message).go_to(link::subject(subject.as_str())))
    });
    change.with_preview(&verdict)
}

pub(super) async fn level(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let subject = subject(&call, &form, AlterConfigs)?;
    let level = form.required("level")?.to_owned();
    Ok(ConsoleChange::new(
        ShellCommand::ottla("schema level").arg(&subject).arg(&level),
        async move {
            let update =
                SubjectSettings { compatibility_level: Some(level.clone()), ..Default::default() };
            write(&call, &subject, |registry| registry.configure(&subject, &update)).await?;
            Ok(ChangeDone::new(format!("The level is {level}."))
                .go_to(link::subject(subject.as_str())))
        },
    ))
}

pub(super) async fn delete(call: Arc<HttpCall>, form: ActionForm) -> HttpResult<ConsoleChange> {
    let subject = subject(&call, &form, Delete)?;
    let number = form.number::<i32>("version")?;
    let name = DisplayName::of(subject.as_str()).to_string();
    let command = ShellCommand::ottla("schema delete").arg(&subject).options("--version", number);
    let message = number.map_or(format!("Deleted {name}."), |number| {
        format!("Deleted version {number} of {name}.")
    });
    let change = ConsoleChange::new(command, async move {
        match number.map(VersionChoice::Number) {
            Some(choice) => drop(
                write(&call, &subject, |registry| registry.delete_version(&subject, choice, false))
                    .await?,
            ),
            None => drop(
                write(&call, &subject, |registry| registry.delete_subject(&subject, false)).await?,
            ),
        }
        Ok(ChangeDone::new(message).go_to("/console/schemas"))
    });
    Ok(change.confirmed_by(&name))
}

/// The subject of the form. A subject's page has it in a hidden field; on the list page the user types it.
fn subject(call: &HttpCall, form: &ActionForm, operation: AclOperation) -> HttpResult<Subject> {
    let subject = match form.text("subject") {
        "" => Subject::new(form.text("name").trim()),
        _ => Subject::new(&form.name("subject").0),
    };
    // A subject with an empty name would stand for a whole context.
    if subject.name().is_empty() {
        return Err(HttpError::new(422, "fill in the subject"));
    }
    call.require(operation, Topic, subject.topic())?;
    Ok(subject)
}

/// Checks the form's schema for compatibility. The schema gets the references of the latest version.
async fn judge(
    call: &HttpCall,
    subject: &Subject,
    form: &ActionForm,
) -> HttpResult<(SchemaDraft, SchemaVerdict)> {
    let schemas = call.node()?.schemas()?;
    let schema_type = Some(form.required("type")?.to_owned());
    let mut draft = SchemaDraft {
        schema: form.required("schema")?.to_owned(),
        schema_type,
        ..Default::default()
    };
    let found = schemas.read(|registry| {
        Ok((
            registry.resolve(subject),
            registry.version(subject, VersionChoice::Latest, SoftDeleted::Hidden).ok(),
        ))
    });
    let (resolved, latest) = found.await?;
    if resolved != *subject {
        return Err(HttpError::new(
            422,
            "this name is an alias: use the subject that it stands for",
        ));
    }
    draft.references = latest.iter().flat_map(|latest| latest.schema.references.clone()).collect();
    for reference in &draft.references {
        call.require(Describe, Topic, subject.beside(&reference.subject).topic())?;
    }
    let verdict = schemas.read(|registry| {
        let reasons = registry.incompatibilities(subject, &draft, None, false)?;
        let changes =
            latest.as_ref().map(|old| lines::changes(text_of(registry, old).trim(), &draft.schema));
        Ok(SchemaVerdict {
            level: level_of(registry, subject),
            reasons,
            latest: latest.as_ref().map(|latest| latest.version),
            same_as: registry
                .look_up(subject, &draft, false, SoftDeleted::Hidden)
                .ok()
                .map(|found| found.version),
            changes: changes.unwrap_or_default(),
        })
    });
    let verdict = verdict.await?;
    Ok((draft, verdict))
}

fn command(words: &'static str, subject: &Subject, draft: &SchemaDraft) -> ShellCommand {
    let references =
        draft.references.iter().map(|one| format!("{}={}@{}", one.name, one.subject, one.version));
    let command = ShellCommand::ottla(words).arg(subject).arg("/dev/stdin");
    let command = command.options("--type", draft.schema_type.as_deref().map(str::to_lowercase));
    command.options("--reference", references).reading(draft.schema.lines())
}

/// Carries out a change, and writes it to the audit log.
async fn write<T>(
    call: &HttpCall,
    subject: &Subject,
    decide: impl Fn(&Registry) -> Result<RegistryChange<T>, RegistryError>,
) -> HttpResult<T> {
    let node = call.node()?;
    let (reply, has_written) = node.schemas()?.write(decide).await?;
    if has_written {
        let api = format!("POST {}", call.pattern);
        let resource = format!("Subject:{subject}");
        node.gateway.report_change(&call.caller, &[("api", &api), ("resource", &resource)]);
    }
    Ok(reply)
}
