//! The dry run and `verify`. Both make the mirror's decisions and change nothing. Whatever a dry run would copy is a fault for
//! `verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use ottla_client::admin::{AclBinding, AclOperation};
use ottla_client::copying::walk::{first_record, offset};
use ottla_client::{Client, Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use crate::access::AccessPlan;
use crate::context::{MirrorContext, has_topic};
use crate::error::MirrorError::{Source, Target};
use crate::error::{MirrorError, MirrorResult};
use crate::group_offsets::SourceGroup;
use crate::groups::{self, GroupTranslator};
use crate::options::{MirrorOptions, NameRefusal, SCHEMAS};
use crate::report::MirrorVerdict::{Copy, Differs, Fault, LeftOut};
use crate::report::{MirrorLine, MirrorReport, MirrorVerdict, counted};
use crate::schemas::{self, SchemaCopier};
use crate::settings;
use crate::share_starts::ShareStarts;
use crate::state_topic::{NOTES, StateTable, state_topic};

mod records;
mod rights;
mod topics;

/// Lists what a mirror with these options would copy and leave out, and why it would fail.
///
/// # Errors
/// If a cluster does not answer.
pub async fn dry_run<E: Env>(
    source: Client<E>,
    target: Client<E>,
    options: MirrorOptions,
) -> Result<MirrorReport, MirrorError> {
    Box::pin(inspect(&MirrorContext::new(source, target, options), false)).await
}

/// Compares the records, the settings, the schemas and the groups of both sides.
///
/// # Errors
/// If a cluster does not answer.
pub async fn verify<E: Env>(
    source: Client<E>,
    target: Client<E>,
    options: MirrorOptions,
) -> Result<MirrorReport, MirrorError> {
    Box::pin(inspect(&MirrorContext::new(source, target, options), true)).await
}

struct MirrorInspection<'a, E: Env> {
    context: &'a MirrorContext<E>,
    verifies: bool,
    lines: Vec<MirrorLine>,
    /// The source's topics that are copied.
    copied: BTreeSet<Str>,
    /// The name of the mirror's state topic. `None` before the mirror's first run.
    state: Option<Str>,
    copier: SchemaCopier,
}

async fn inspect<E: Env>(context: &MirrorContext<E>, verifies: bool) -> MirrorResult<MirrorReport> {
    context.source.metadata(Some(&[])).await.map_err(Source)?;
    let name = state_topic(&context.name());
    let state = has_topic(&context.target, &name).await.map_err(Target)?.then(|| name.clone());
    let mut notes = StateTable::new(&name, NOTES);
    if state.is_some() {
        notes.catch_up(&context.target).await.map_err(Target)?;
    }
    let lines = Vec::new();
    let copied = BTreeSet::new();
    let mut inspection = MirrorInspection {
        context,
        verifies,
        lines,
        copied,
        state,
        copier: SchemaCopier::default(),
    };
    if !context.options.without_schemas {
        // Ignore the error here. The check of the schemas meets it again, and reports it.
        let _reported_later = inspection.copier.read_source(&context.source).await;
    }
    inspection.topics(&notes).await?;
    inspection.schemas().await?;
    let entries = notes.entries.clone();
    inspection.groups(GroupTranslator::with_notes(notes)).await?;
    inspection.access(&entries).await?;
    Ok(MirrorReport { lines: inspection.lines })
}

impl<E: Env> MirrorInspection<'_, E> {
    fn add(
        &mut self,
        verdict: MirrorVerdict,
        (kind, name): (&'static str, &str),
        detail: impl Display,
    ) {
        let verdict = if verdict == Copy && self.verifies { Fault } else { verdict };
        // `verify` does not list what is left out; a dry run does.
        if verdict != LeftOut || !self.verifies {
            self.lines.push(MirrorLine {
                verdict,
                kind,
                name: name.to_owned(),
                detail: detail.to_string(),
            });
        }
    }

    /// Turns a rejected request into a line of the report. An outage ends the inspection.
    fn checked<T>(
        &mut self,
        thing: (&'static str, &str),
        result: MirrorResult<T>,
    ) -> MirrorResult<Option<T>> {
        match result {
            Err(fault)
                if fault.cause().is_some_and(|one| one.is_retriable() && one.code().is_none()) =>
            {
                Err(fault)
            }
            Err(fault) => {
                self.add(Fault, thing, fault);
                Ok(None)
            }
            Ok(found) => Ok(Some(found)),
        }
    }

    async fn schemas(&mut self) -> MirrorResult {
        let context = self.context;
        let all = ("schema", "*");
        if context.options.without_schemas {
            self.add(LeftOut, all, "the schemas are turned off");
            return Ok(());
        }
        let mut copier = std::mem::take(&mut self.copier);
        let plan = match copier.plan_for(context, self.copied.clone()).await {
            Err(fault) if fault.cause().is_some_and(|error| !error.is_retriable()) => {
                self.add(Fault, all, schemas::failure_text(&fault));
                return Ok(());
            }
            plan => plan?,
        };
        if !copier.source_has_topic() {
            self.add(LeftOut, all, format!("the source has no topic {SCHEMAS}"));
        }
        for (subject, (versions, lacking)) in &plan.subjects {
            let thing = ("schema", subject.as_str());
            let versions = counted(*versions as u64, "version");
            match lacking {
                0 => self.add(MirrorVerdict::Ok, thing, versions),
                _ if self.verifies => {
                    self.add(Fault, thing, "the target lacks a version, or has deleted it")
                }
                _ => self.add(Copy, thing, versions),
            }
        }
        for conflict in &plan.conflicts {
            self.add(Fault, ("schema", conflict.subject.as_str()), &conflict.reason);
        }
        for subject in &plan.left_out {
            self.add(LeftOut, ("schema", subject.as_str()), "its topic is not copied");
        }
        if !plan.records.is_empty() && !self.verifies {
            let writable = schemas::check_writable(&context.target).await;
            self.checked(all, writable.map_err(Target))?;
            self.require_in_target(vec![SCHEMAS.into()], &[AclOperation::Write]).await?;
        }
        Ok(())
    }

    async fn groups(&mut self, mut translator: GroupTranslator) -> MirrorResult {
        let context = self.context;
        if context.options.groups.is_empty() && self.verifies {
            return Ok(());
        }
        let listed = SourceGroup::list(&context.source).await.map_err(Source);
        let all = self.checked(("group", "*"), listed)?.unwrap_or_default();
        for group in &all {
            let thing = (if group.is_share { "queue" } else { "group" }, group.name.as_str());
            match context.options.groups.refusal(&group.name) {
                Some(_) if context.options.groups.is_empty() => {
                    self.add(LeftOut, thing, "--group is not given")
                }
                Some(refusal @ (NameRefusal::Underscore | NameRefusal::Internal))
                    if self.verifies =>
                {
                    self.add(Differs, thing, format!("it is left out: {}", refusal.text()))
                }
                Some(refusal) => self.add(LeftOut, thing, refusal.text()),
                None => {
                    let looked = self.group(&mut translator, group, thing).await;
                    self.checked(thing, looked)?;
                }
            }
        }
        for (pattern, fault) in groups::unmatched(context, &all).await? {
            match fault {
                Some(fault) => self.add(Fault, ("group", &pattern), fault),
                None => self.add(
                    LeftOut,
                    ("group", &pattern),
                    "no group that the mirror may describe matches",
                ),
            }
        }
        Ok(())
    }

    async fn group(
        &mut self,
        translator: &mut GroupTranslator,
        group: &SourceGroup,
        thing: (&'static str, &str),
    ) -> MirrorResult {
        let context = self.context;
        let offsets = group.offsets(&context.source).await.map_err(Source)?;
        let (copied, others): (Vec<_>, Vec<_>) =
            offsets.keys().partition(|one| self.copied.contains(&one.topic));
        for topic in others.iter().map(|one| &one.topic).collect_set() {
            self.add(LeftOut, thing, format!("its offsets in topic {topic}, which is not copied"));
        }
        if copied.is_empty() {
            if others.is_empty() {
                self.add(LeftOut, thing, "it has no offsets");
            }
            return Ok(());
        }
        let mut detail = format!("offsets in {}", counted(copied.len() as u64, "partition"));
        let mut exact = offsets.clone();
        let jobs = group.advance_to_unfinished(context, &mut exact).await.map_err(Source)?;
        detail.extend(self.repeated_jobs(group, &jobs).await?);
        let (missing, warning) = group.missing_settings(context).await?;
        warning.into_iter().for_each(|warning| self.add(LeftOut, thing, format!("it {warning}")));
        if !self.verifies {
            if self.may_write_group(group, thing, &missing).await? {
                let sets = if missing.is_empty() { "" } else { "; sets " };
                self.add(Copy, thing, format!("{detail}{sets}{}", settings::listed(&missing)));
            }
            return Ok(());
        }
        let places = groups::places(context, &offsets);
        for place in places.iter().filter(|place| place.translated.is_none()) {
            let at = &place.route.source;
            if has_record(&context.source, at).await.map_err(Source)? {
                let fault = format!(
                    "its offset in {at} cannot be checked, because the mirror \"{}\" has copied no record of it; give the --name of \
                     the mirror that has",
                    context.name()
                );
                self.add(Fault, thing, fault);
                return Ok(());
            }
        }
        let mut moves = translator.moves(context, group, &places).await?;
        // A running mirror sets the start offsets that the source reports for a share group, and a one-off mirror sets the exact
        // ones. Accept either.
        if !moves.offsets.is_empty() && exact != offsets {
            moves = translator.moves(context, group, &groups::places(context, &exact)).await?;
        }
        match moves.offsets.iter().next() {
            Some((at, wanted)) => self.add(
                Fault,
                thing,
                format!("it should be at offset {} of {at} in the target", wanted.offset),
            ),
            None if moves.warnings.iter().any(|one| one.starts_with(groups::AHEAD)) => {
                self.add(Fault, thing, format!("it {}", moves.warnings.join("; it ")))
            }
            None if places.len() < copied.len() => {
                self.add(Fault, thing, "the target lacks some of its partitions")
            }
            None if !missing.is_empty() => {
                self.add(Fault, thing, format!("the target lacks {}", settings::listed(&missing)))
            }
            None => self.add(
                MirrorVerdict::Ok,
                thing,
                [vec![detail], moves.warnings].concat().join("; it "),
            ),
        }
        Ok(())
    }

    /// Returns text to append to a share group's report line if records that it has finished may be delivered again.
    async fn repeated_jobs(
        &self,
        group: &SourceGroup,
        jobs: &ShareStarts,
    ) -> MirrorResult<Option<String>> {
        let context = self.context;
        let count = jobs.finished;
        if count == 0 {
            return Ok(None);
        }
        if !self.verifies {
            let is_known = !jobs.ranges.is_empty();
            let unless =
                if is_known { ", unless the mirror has CLUSTER_ACTION in the target" } else { "" };
            return Ok(Some(format!("; it will run up to {count} finished jobs again{unless}")));
        }
        let copies = jobs
            .starts
            .keys()
            .map(|at| TopicPartition::new(context.options.target_name(&at.topic), at.partition));
        let copies =
            Vec::from_iter(copies.filter(|at| context.target.cluster().topic(&at.topic).is_some()));
        let in_target =
            ShareStarts::find(&context.target, &group.name, &copies).await.map_err(Target)?;
        let left = count.saturating_sub(in_target.finished);
        Ok((left > 0).then(|| format!("; it will run up to {left} finished jobs again")))
    }

    async fn access(&mut self, notes: &BTreeMap<String, String>) -> MirrorResult {
        let options = &self.context.options;
        let found = AccessPlan::find(self.context, &self.copied, notes).await;
        let Some(plan) = self.checked(("acl", "*"), found)? else { return Ok(()) };
        let lacks = if self.verifies { "the target lacks " } else { "" };
        for acl in &plan.acls {
            self.add(Copy, ("acl", &acl.principal), format!("{lacks}{}", rule(acl)));
        }
        for acl in &plan.revoked {
            let detail =
                format!("the target still has {}, which the source has revoked", rule(acl));
            self.add(Copy, ("acl", &acl.principal), detail);
        }
        for acl in &plan.left_out {
            self.add(
                LeftOut,
                ("acl", &acl.principal),
                format!("{}, which is not copied", rule(acl)),
            );
        }
        for quota in &plan.quotas {
            let name = |name: &Option<Str>| name.as_deref().unwrap_or("<default>").to_owned();
            let holder = Vec::from_iter(quota.holder.iter().map(|(part, one)| (part, name(one))));
            let limits = quota.limits.iter().map(|(key, one)| (key, one.to_string())).collect_map();
            let limits = settings::listed(&Vec::from_iter(limits));
            self.add(Copy, ("quota", &settings::listed(&holder)), format!("{lacks}{limits}"));
        }
        let kinds = [
            ("acl", options.with_acls, plan.acls.is_empty() && plan.revoked.is_empty(), "--acls"),
            ("quota", options.with_quotas, plan.quotas.is_empty(), "--quotas"),
        ];
        for (kind, is_asked, is_complete, flag) in kinds {
            if !is_asked {
                self.add(LeftOut, (kind, "*"), format!("{flag} is not given"));
            } else if is_complete {
                self.add(MirrorVerdict::Ok, (kind, "*"), "the target has all");
            }
        }
        self.add(LeftOut, ("user", "*"), "no client can read passwords; add users in the target");
        Ok(())
    }
}

async fn has_record<E: Env>(client: &Client<E>, at: &TopicPartition) -> ottla_client::Result<bool> {
    let end = offset(client, at, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
    Ok(first_record(client, at, 0..end).await?.is_some())
}

fn rule(acl: &AclBinding) -> String {
    let AclBinding { permission, operation, pattern_type, resource_type, name, host, .. } = acl;
    format!("{permission} {operation} from {host} on {pattern_type} {resource_type} {name}")
}
