//! Reads and changes settings and modes. A subject has its own, or else those of its context.

use super::contract::ContractRules;
use super::error::{RegistryCode, RegistryError};
use super::record::{EntryKey, RegistryChange, SubjectJson, json};
use super::settings::{RegistryMode, SubjectSettings};
use super::state::Registry;
use super::subject::Subject;
use crate::CompatibilityLevel;

/// Settings and modes of this context hold for all contexts.
const ALL_CONTEXTS: &str = ":.__GLOBAL:";

impl Registry {
    /// The settings of a subject or a context, with the level in force.
    ///
    /// # Errors
    /// If a subject has none of its own, unless `inherits`.
    pub fn settings(
        &self,
        subject: &Subject,
        inherits: bool,
    ) -> Result<SubjectSettings, RegistryError> {
        let in_force = self.settings_in_force(subject);
        match self.settings.get(subject) {
            _ if inherits || subject.as_str().is_empty() => Ok(in_force),
            Some(own) => Ok(SubjectSettings {
                compatibility_level: in_force.compatibility_level,
                ..own.clone()
            }),
            None => Err(RegistryCode::NoSubjectSettings.because(format!(
                "Subject '{subject}' does not have subject-level compatibility configured"
            ))),
        }
    }

    /// Changes the settings that `update` has. Replies with the update.
    ///
    /// # Errors
    /// If the level is unknown or the subject is read-only.
    pub fn configure(
        &self,
        subject: &Subject,
        update: &SubjectSettings,
    ) -> Result<RegistryChange<SubjectSettings>, RegistryError> {
        self.reconfigure(subject, update, &[])
    }

    /// Like `configure`, and also removes the settings whose request field names are in `cleared`.
    ///
    /// # Errors
    /// See [`Registry::configure`].
    pub fn reconfigure(
        &self,
        subject: &Subject,
        update: &SubjectSettings,
        cleared: &[&str],
    ) -> Result<RegistryChange<SubjectSettings>, RegistryError> {
        subject.check()?;
        update
            .default_rule_set
            .iter()
            .chain(&update.override_rule_set)
            .try_for_each(ContractRules::check)?;
        let mut update = update.clone();
        if let Some(name) = &mut update.compatibility_level {
            name.make_ascii_uppercase();
            CompatibilityLevel::from_name(name).ok_or_else(|| {
                RegistryCode::InvalidLevel.because(
                    "Invalid compatibility level. Valid values are NONE, BACKWARD, FORWARD, FULL, \
                     BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE and FULL_TRANSITIVE.",
                )
            })?;
        }
        self.check_writable(subject)?;
        let old = self.settings.get(subject);
        let mut records = Vec::new();
        let settings = update.clone().or(old.cloned().unwrap_or_default().without(cleared));
        if old != Some(&settings) {
            let value = json(&SubjectJson { settings, ..SubjectJson::of(subject) });
            self.write(&mut records, &EntryKey::Settings(subject.clone()), Some(value));
        }
        Ok(RegistryChange { records, reply: update })
    }

    /// Removes the settings of a subject or a context. Replies with them.
    ///
    /// # Errors
    /// If a subject has none, or is read-only.
    pub fn unconfigure(
        &self,
        subject: &Subject,
    ) -> Result<RegistryChange<SubjectSettings>, RegistryError> {
        let old = self.settings(subject, false);
        let reply = old.map_err(|error| RegistryCode::NoSubject.because(error.message))?;
        self.check_writable(subject)?;
        let mut records = Vec::new();
        if self.settings.contains_key(subject) {
            self.write(&mut records, &EntryKey::Settings(subject.clone()), None);
        }
        Ok(RegistryChange { records, reply })
    }

    /// The mode of a subject or a context.
    ///
    /// # Errors
    /// If a subject has none of its own, unless `inherits`.
    pub fn mode(&self, subject: &Subject, inherits: bool) -> Result<RegistryMode, RegistryError> {
        if inherits || subject.as_str().is_empty() || self.modes.contains_key(subject) {
            return Ok(self.mode_in_force(subject));
        }
        Err(RegistryCode::NoSubjectMode
            .because(format!("Subject '{subject}' does not have subject-level mode configured")))
    }

    /// Whether a subject or a context is in import mode, in which a new schema may have any id.
    pub fn has_import(&self) -> bool {
        self.modes.values().any(|mode| *mode == RegistryMode::Import)
    }

    /// Sets the mode of a subject or a context.
    ///
    /// # Errors
    /// If an import would begin where schemas exist, unless it `is_forced`.
    pub fn set_mode(
        &self,
        subject: &Subject,
        mode: RegistryMode,
        is_forced: bool,
    ) -> Result<RegistryChange<RegistryMode>, RegistryError> {
        subject.check()?;
        let begins_import = mode == RegistryMode::Import && self.mode_in_force(subject) != mode;
        let is_used = || self.versions_in(subject).any(|(_, entry)| !entry.is_deleted);
        if begins_import && !is_forced && is_used() {
            return Err(RegistryCode::NotPermitted.because(
                "Cannot import since found existing subjects. Import into an empty context, or \
                 set force=true.",
            ));
        }
        let mut records = Vec::new();
        if self.modes.get(subject) != Some(&mode) {
            let value = SubjectJson { mode: Some(mode.name().into()), ..SubjectJson::of(subject) };
            self.write(&mut records, &EntryKey::Mode(subject.clone()), Some(json(&value)));
        }
        Ok(RegistryChange { records, reply: mode })
    }

    /// Removes the mode of a subject or a context. Replies with it.
    ///
    /// # Errors
    /// If a subject has none.
    pub fn unset_mode(
        &self,
        subject: &Subject,
    ) -> Result<RegistryChange<RegistryMode>, RegistryError> {
        let old = self.mode(subject, false);
        let reply = old.map_err(|error| RegistryCode::NoSubject.because(error.message))?;
        let mut records = Vec::new();
        if self.modes.contains_key(subject) {
            self.write(&mut records, &EntryKey::Mode(subject.clone()), None);
        }
        Ok(RegistryChange { records, reply })
    }

    /// Removes the modes of a context and of all its subjects. Replies with the context's.
    ///
    /// # Errors
    /// If there are none.
    pub fn unset_modes_within(
        &self,
        scope: &Subject,
    ) -> Result<RegistryChange<RegistryMode>, RegistryError> {
        let mut records = Vec::new();
        for subject in self.modes.keys().filter(|subject| scope.covers(subject)) {
            self.write(&mut records, &EntryKey::Mode(subject.clone()), None);
        }
        if records.is_empty() {
            return self.unset_mode(scope);
        }
        Ok(RegistryChange { records, reply: self.mode_in_force(scope) })
    }

    /// Pairs of an alias and the subject that it stands for.
    pub fn aliases(&self) -> impl Iterator<Item = (&Subject, Subject)> {
        let pairs = self.settings.keys().map(|alias| (alias, self.resolve(alias)));
        pairs.filter(|(alias, target)| *alias != target)
    }

    /// The subject that a name stands for: its alias if it has one, otherwise itself.
    pub fn resolve(&self, subject: &Subject) -> Subject {
        let alias = self.settings.get(subject).and_then(|own| own.alias.as_deref());
        let alias = alias.filter(|alias| !alias.is_empty());
        alias.map_or_else(|| subject.clone(), |alias| subject.beside(alias))
    }

    pub(super) fn settings_in_force(&self, subject: &Subject) -> SubjectSettings {
        let found = scopes(subject).into_iter().filter_map(|scope| self.settings.get(&scope));
        let compatibility_level = Some(self.default_level.name().to_owned());
        let default = SubjectSettings { compatibility_level, ..SubjectSettings::default() };
        found.cloned().rfold(default, |wider, own| own.or(wider))
    }

    pub(super) fn level(&self, settings: &SubjectSettings) -> CompatibilityLevel {
        let level = settings.compatibility_level.as_deref().and_then(CompatibilityLevel::from_name);
        level.unwrap_or(self.default_level)
    }

    pub(super) fn mode_in_force(&self, subject: &Subject) -> RegistryMode {
        let modes = scopes(subject).map(|scope| self.modes.get(&scope).copied());
        if modes.contains(&Some(RegistryMode::ReadOnlyOverride)) {
            return RegistryMode::ReadOnlyOverride;
        }
        modes.into_iter().flatten().next().unwrap_or(RegistryMode::ReadWrite)
    }

    pub(super) fn check_writable(&self, subject: &Subject) -> Result<(), RegistryError> {
        match self.mode_in_force(subject) {
            RegistryMode::ReadWrite | RegistryMode::Import => Ok(()),
            RegistryMode::ReadOnly | RegistryMode::ReadOnlyOverride => {
                Err(RegistryCode::NotPermitted.because(format!(
                    "Subject '{subject}' is in read-only mode. Set the mode to READWRITE first."
                )))
            }
        }
    }
}

/// The scopes from which a subject gets its settings, in order: the subject itself, its context, and all contexts.
fn scopes(subject: &Subject) -> [Subject; 3] {
    [subject.clone(), subject.beside(""), Subject::new(ALL_CONTEXTS)]
}
