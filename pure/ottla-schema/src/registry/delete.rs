//! Deletes versions, subjects and contexts. A soft delete hides a version and keeps its id readable. A permanent
//! delete, which must follow a soft one, leaves nothing in the topic after compaction.

use super::error::{RegistryCode, RegistryError};
use super::queries::{SoftDeleted, SubjectVersion, VersionChoice};
use super::record::{
    EntryKey, HighestIdsJson, RegistryChange, RegistryRecord, SchemaJson, SubjectJson, json,
};
use super::state::Registry;
use super::subject::Subject;

impl Registry {
    /// Deletes all versions of a subject, and its settings. Replies with the versions.
    ///
    /// # Errors
    /// If the subject is missing, read-only or referenced, or if the two deletes come in the wrong order.
    pub fn delete_subject(
        &self,
        subject: &Subject,
        is_permanent: bool,
    ) -> Result<RegistryChange<Vec<i32>>, RegistryError> {
        let all = self.versions(subject, SoftDeleted::Included)?;
        self.check_writable(subject)?;
        let live: Vec<_> = self.each_version(subject, SoftDeleted::Hidden).collect();
        let doomed = match (is_permanent, live.is_empty()) {
            (true, true) => &all,
            (false, false) => &live,
            (false, true) => {
                return Err(RegistryCode::SubjectSoftDeleted.because(format!(
                    "Subject '{subject}' was soft deleted. Set permanent=true to delete it \
                     permanently."
                )));
            }
            (true, false) => {
                return Err(RegistryCode::SubjectNotSoftDeleted.because(format!(
                    "Subject '{subject}' was not deleted first before being permanently deleted. \
                     Delete it without permanent=true first."
                )));
            }
        };
        for version in doomed {
            self.check_unreferenced(version, is_permanent, Some(subject))?;
        }
        let mut records = Vec::new();
        if is_permanent {
            self.erase(&mut records, doomed);
        } else {
            // After compaction this record replaces any earlier delete record of the subject, so it must cover the versions of that
            // one too.
            let version = all.last().map(|last| last.version);
            let value = json(&SubjectJson { version, ..SubjectJson::of(subject) });
            self.write(&mut records, &EntryKey::DeleteSubject(subject.clone()), Some(value));
        }
        self.forget_settings(&mut records, subject);
        Ok(RegistryChange { records, reply: doomed.iter().map(|one| one.version).collect() })
    }

    /// Deletes one version. Replies with its number.
    ///
    /// # Errors
    /// As for [`Registry::delete_subject`].
    pub fn delete_version(
        &self,
        subject: &Subject,
        choice: VersionChoice,
        is_permanent: bool,
    ) -> Result<RegistryChange<i32>, RegistryError> {
        let is_latest_live = choice == VersionChoice::Latest && !is_permanent;
        let deleted = if is_latest_live { SoftDeleted::Hidden } else { SoftDeleted::Included };
        let found = self.version(subject, choice, deleted)?;
        self.check_writable(subject)?;
        let version = found.version;
        if found.is_deleted && !is_permanent {
            return Err(RegistryCode::VersionSoftDeleted.because(format!(
                "Subject '{subject}' Version {version} was soft deleted. Set permanent=true to \
                 delete it permanently."
            )));
        }
        if !found.is_deleted && is_permanent {
            return Err(RegistryCode::VersionNotSoftDeleted.because(format!(
                "Subject '{subject}' Version {version} was not deleted first before being \
                 permanently deleted. Delete it without permanent=true first."
            )));
        }
        self.check_unreferenced(&found, is_permanent, None)?;
        let mut records = Vec::new();
        if is_permanent {
            self.erase(&mut records, std::slice::from_ref(&found));
        } else {
            let mut value = SchemaJson::new(subject, version, found.id, &found.schema);
            value.deleted = true;
            let key = EntryKey::Schema(subject.clone(), version);
            self.write(&mut records, &key, Some(json(&value)));
        }
        let remaining = if is_permanent { SoftDeleted::Included } else { SoftDeleted::Hidden };
        if self.each_version(subject, remaining).all(|other| other.version == version) {
            self.forget_settings(&mut records, subject);
        }
        Ok(RegistryChange { records, reply: version })
    }

    /// Deletes a context without subjects. Its ids stay used.
    ///
    /// # Errors
    /// If it has subjects.
    pub fn delete_context(&self, context: &str) -> Result<RegistryChange<()>, RegistryError> {
        let scope = Subject::in_context(context, "");
        let mut records = Vec::new();
        if self.versions_in(&scope).next().is_some() {
            return Err(RegistryCode::ContextNotEmpty.because(format!(
                "Context '{context}' is not empty. Delete its subjects permanently first."
            )));
        }
        if self.declared_contexts.contains(scope.context()) {
            self.write(&mut records, &EntryKey::Context(scope.context().to_owned()), None);
        }
        Ok(RegistryChange { records, reply: () })
    }

    /// Adds the tombstones of versions of one subject.
    pub(super) fn erase(&self, records: &mut Vec<RegistryRecord>, versions: &[SubjectVersion]) {
        let Some(SubjectVersion { subject, .. }) = versions.first() else { return };
        let highest = self.contexts.get(subject.context()).map_or(0, |ids| ids.highest);
        // Another registry may have deleted the schema with the highest id without writing Ottla's `HighestIds` record.
        let is_unrecorded = self.uses(subject.context(), highest).next().is_none()
            && self.retired_ids.get(subject.context()) != Some(&highest);
        // Write a `HighestIds` record, because after compaction nothing else would show that the highest id has been used.
        if is_unrecorded || versions.iter().any(|version| version.id == highest) {
            let mut highest_ids = self.retired_ids.clone();
            highest_ids.retain(|context, id| {
                self.contexts.get(context).is_none_or(|ids| ids.highest <= *id)
            });
            highest_ids.insert(subject.context().to_owned(), highest);
            let value = json(&HighestIdsJson { highest_ids });
            self.write(records, &EntryKey::HighestIds, Some(value));
        }
        for version in versions.iter().rev() {
            self.write(records, &EntryKey::Schema(subject.clone(), version.version), None);
        }
        let is_last = self.subjects.get(subject).is_some_and(|all| all.len() == versions.len());
        if is_last && self.delete_marks.contains(subject) {
            self.write(records, &EntryKey::DeleteSubject(subject.clone()), None);
        }
    }

    fn forget_settings(&self, records: &mut Vec<RegistryRecord>, subject: &Subject) {
        if self.settings.contains_key(subject) {
            self.write(records, &EntryKey::Settings(subject.clone()), None);
        }
        if self.modes.contains_key(subject) {
            self.write(records, &EntryKey::Mode(subject.clone()), None);
        }
    }

    /// Soft-deleted schemas still decode records, so their references must not be deleted permanently.
    fn check_unreferenced(
        &self,
        version: &SubjectVersion,
        is_permanent: bool,
        except: Option<&Subject>,
    ) -> Result<(), RegistryError> {
        let mut referrers = self.referrers(version);
        let blocks =
            |by: &SubjectVersion| (is_permanent || !by.is_deleted) && Some(&by.subject) != except;
        let Some(by) = referrers.find(blocks) else { return Ok(()) };
        Err(RegistryCode::Referenced.because(format!(
            "One or more references exist to version {} of subject '{}', such as the schema with \
             id {}. Delete those schemas first.",
            version.version, version.subject, by.id
        )))
    }
}
