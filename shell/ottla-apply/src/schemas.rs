//! Plans and registers the schemas that the registry lacks. It deletes none.

use std::collections::{BTreeMap, BTreeSet};

use hyper::Method;
use ottla_admin::registry::{FetchedSchema, NamedVersion, RegistryClient, escaped};
use ottla_admin::{CommandResult, Failure};
use ottla_schema::CompatibilityLevel;
use ottla_trees::CollectTree;
use serde_json::{Value, json};

use crate::declaration::{Declaration, DeclaredSchema, DeclaredSubject};

#[derive(Default)]
pub struct SchemaPlan<'a> {
    /// By subject. A schema follows those that it refers to.
    changes: Vec<(&'a str, SchemaChange<'a>)>,
    /// The versions that the registry has, by their [`position`] in the files.
    registered: BTreeMap<String, FetchedSchema>,
    /// The subjects that have an error.
    invalid: BTreeSet<&'a str>,
    pub errors: Vec<String>,
    pub warnings: Vec<String>,
}

enum SchemaChange<'a> {
    Level(CompatibilityLevel),
    Version(usize, &'a DeclaredSchema),
}

impl<'a> SchemaPlan<'a> {
    pub async fn new(
        registry: &RegistryClient,
        declared: &'a Declaration,
    ) -> CommandResult<SchemaPlan<'a>> {
        let mut plan = SchemaPlan::default();
        let mut waiting = declared.subjects.keys().map(String::as_str).collect_set();
        let mut growing = BTreeSet::new();
        while let Some(&first) = waiting.first() {
            let is_ready = |name: &&str| {
                declared.subjects[*name]
                    .0
                    .versions
                    .iter()
                    .flat_map(referred)
                    .all(|other| other == *name || !waiting.contains(other))
            };
            let ready = Vec::from_iter(waiting.iter().copied().filter(is_ready));
            if ready.is_empty() {
                plan.errors.push(
                    declared.subjects[first]
                        .1
                        .error("the references of this subject lead in a circle"),
                );
                plan.invalid.append(&mut waiting);
                break;
            }
            for name in ready {
                waiting.remove(name);
                let errors = plan.errors.len();
                plan.compare(registry, name, &declared.subjects[name].0, &mut growing).await?;
                plan.invalid.extend((plan.errors.len() > errors).then_some(name));
            }
        }
        Ok(plan)
    }

    /// `growing` has the subjects that get a version. The registry cannot check a schema against a version or a level that it lacks.
    async fn compare(
        &mut self,
        registry: &RegistryClient,
        name: &'a str,
        subject: &'a DeclaredSubject,
        growing: &mut BTreeSet<&'a str>,
    ) -> CommandResult<()> {
        let mut keeps_level = true;
        let mut has_own_level = true;
        if let Some(level) = subject.compatibility {
            keeps_level = registry.subject_level(name, None).await? == level.name();
            has_own_level = !keeps_level || own_level(registry, name).await?.is_some();
            self.changes.extend((!keeps_level).then_some((name, SchemaChange::Level(level))));
        }
        for (index, version) in subject.versions.iter().enumerate() {
            let is_last = index + 1 == subject.versions.len();
            if !is_last
                && referred(version)
                    .zip(&version.references)
                    .any(|(other, (_, target))| other == target)
            {
                self.errors.push(version.location.error(
                    "an older schema must name the version that it refers to, such as SUBJECT#1",
                ));
            }
            let gets_new_import =
                version.references.iter().any(|(_, target)| growing.contains(target.as_str()));
            let checking = async {
                let body = match with_references(registry, version, &self.registered).await {
                    Err(Failure::NotFound(_))
                        if referred(version).any(|other| growing.contains(other)) =>
                    {
                        return Ok(None);
                    }
                    _ if gets_new_import => return Ok(None),
                    body => body?,
                };
                let found = optional(look_up(registry, name, &body).await)?;
                if found.is_none() {
                    registry
                        .parsed(&FetchedSchema { subject: Some(name.to_owned()), ..body.clone() })
                        .await?;
                    if keeps_level && !version.is_forced && !growing.contains(name) {
                        check_compatibility(registry, name, &body).await?;
                    }
                }
                Ok(found)
            };
            match checking.await {
                Ok(Some(_)) if growing.contains(name) => self.errors.push(version.location.error("the registry has this schema but lacks an older one, which would become the latest; remove that from the file")),
                Ok(Some(found)) => {
                    if is_last && registry.version(name, None).await?.version != found.version {
                        self.warnings.push(version.location.error(format_args!("{name} has a newer version than this one, which stays the latest")));
                    }
                    self.registered.insert(position(name, index), found);
                }
                Ok(None) => {
                    // A level that the subject only inherits is set with its next version, so that an export changes nothing.
                    let sets_level = growing.insert(name) && !has_own_level || version.is_forced;
                    self.changes.extend(version.is_forced.then_some((name, SchemaChange::Level(CompatibilityLevel::None))));
                    self.changes.push((name, SchemaChange::Version(index, version)));
                    if sets_level && let Some(level) = subject.compatibility {
                        self.changes.push((name, SchemaChange::Level(level)));
                    }
                }
                Err(Failure::Input(text) | Failure::NotFound(text) | Failure::Other(text)) => {
                    self.errors.push(version.location.error(text))
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Keeps only the changes of subjects that have no error and are `among` these. Returns the subjects that differ.
    pub(crate) fn keep_valid(&mut self, among: Option<&BTreeSet<String>>) -> BTreeSet<String> {
        self.changes.retain(|(name, _)| {
            !self.invalid.contains(name) && among.is_none_or(|among| among.contains(*name))
        });
        self.changes
            .iter()
            .map(|(name, _)| name)
            .chain(&self.invalid)
            .map(ToString::to_string)
            .collect_set()
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.changes.iter().map(|(subject, change)| match change {
            SchemaChange::Level(level) => {
                format!("change schema {subject}: compatibility {}", level.name())
            }
            SchemaChange::Version(_, version) => {
                format!("create schema {subject}: a version in {}", version.format)
            }
        })
    }

    pub async fn carry_out(&self, registry: &RegistryClient) -> CommandResult<()> {
        let mut registered = self.registered.clone();
        for (subject, change) in &self.changes {
            match change {
                SchemaChange::Level(level) => {
                    drop(registry.subject_level(subject, Some(*level)).await?)
                }
                SchemaChange::Version(index, version) => {
                    let adding = async {
                        let body = with_references(registry, version, &registered).await?;
                        registry.add(subject, &body, false).await?;
                        look_up(registry, subject, &body).await
                    };
                    let added = adding.await.map_err(|failure| match failure {
                        Failure::NotFound(text) => Failure::NotFound(version.location.error(text)),
                        _ => Failure::Other(version.location.error(failure.text())),
                    })?;
                    registered.insert(position(subject, *index), added);
                }
            }
        }
        Ok(())
    }
}

/// Names a version by its place in the files, because its number differs between registries after a deletion.
pub(crate) fn position(subject: &str, index: usize) -> String {
    format!("{subject}#{}", index + 1)
}

async fn look_up(
    registry: &RegistryClient,
    subject: &str,
    body: &FetchedSchema,
) -> CommandResult<FetchedSchema> {
    registry.call(Method::POST, &format!("/subjects/{}", escaped(subject)), Some(json!(body))).await
}

/// The compatibility level that is set on the subject itself.
async fn own_level(registry: &RegistryClient, subject: &str) -> CommandResult<Option<String>> {
    Ok(own_settings(registry, subject).await?["compatibilityLevel"].as_str().map(str::to_owned))
}

pub(crate) async fn own_settings(registry: &RegistryClient, subject: &str) -> CommandResult<Value> {
    Ok(optional(registry.get(&format!("/config/{}", escaped(subject))).await)?.unwrap_or_default())
}

async fn check_compatibility(
    registry: &RegistryClient,
    subject: &str,
    body: &FetchedSchema,
) -> CommandResult<()> {
    let path = format!("/compatibility/subjects/{}/versions?verbose=true", escaped(subject));
    match optional(registry.call::<Value>(Method::POST, &path, Some(json!(body))).await)? {
        Some(answer) if answer["is_compatible"] != true => Err(Failure::Input(format!(
            "the schema does not fit {subject}: {}",
            answer["messages"][0].as_str().unwrap_or("the registry gives no reason")
        ))),
        _ => Ok(()),
    }
}

async fn with_references(
    registry: &RegistryClient,
    version: &DeclaredSchema,
    registered: &BTreeMap<String, FetchedSchema>,
) -> CommandResult<FetchedSchema> {
    let mut references = Vec::new();
    for (name, target) in &version.references {
        let FetchedSchema { subject, version, .. } = match registered.get(target) {
            Some(found) => found.clone(),
            None => registry.named_version(target).await?,
        };
        references.push(NamedVersion {
            name: name.clone(),
            subject: subject.unwrap_or_default(),
            version: version.unwrap_or_default(),
        });
    }
    Ok(FetchedSchema {
        schema_type: Some(version.format.name().to_owned()),
        references,
        schema: version.text.clone(),
        metadata: version.metadata.clone(),
        rule_set: version.rule_set.clone(),
        ..FetchedSchema::default()
    })
}

/// The subjects that a schema refers to.
fn referred(version: &DeclaredSchema) -> impl Iterator<Item = &str> {
    version.references.iter().map(|(_, target)| match target.rsplit_once(['@', '#']) {
        Some((subject, number)) if number.parse::<i32>().is_ok() => subject,
        _ => target,
    })
}

fn optional<T>(answer: CommandResult<T>) -> CommandResult<Option<T>> {
    match answer {
        Err(Failure::NotFound(_)) => Ok(None),
        answer => answer.map(Some),
    }
}
