//! The part of a dry run or of `verify` that concerns topics: which are selected, what the target needs for them, and the
//! permissions on them.

use ottla_client::admin::AclOperation;
use ottla_client::cluster::Topic;
use ottla_client::copying::creation::find;
use ottla_env::Env;
use ottla_trees::CollectTree;

use super::{MirrorInspection, counted};
use crate::audit::{describe_pairs, logs, missing_copies, partitions};
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::loops::{TargetTopicIds, UpstreamNotes, loop_fault};
use crate::options::{NameRefusal, SCHEMAS};
use crate::positions::PositionBook;
use crate::report::MirrorVerdict::{self, Copy, Fault, LeftOut};
use crate::route::CopyRoute;
use crate::state_topic::{POSITIONS, StateTable};
use crate::survey::SourceView;
use crate::{earlier_copies, settings, topics};

impl<E: Env> MirrorInspection<'_, E> {
    pub(super) async fn topics(&mut self, notes: &StateTable) -> MirrorResult {
        let context = self.context;
        let view = SourceView::look(context, None).await.map_err(Source)?;
        let sources = self.choose(&view).await?;
        let names =
            Vec::from_iter(sources.iter().map(|one| context.options.target_name(&one.name)));
        let target = context.target.metadata(Some(&names)).await.map_err(Target)?;
        let mut pairs = Vec::new();
        let mut missing = Vec::new();
        for (source, name) in sources.iter().zip(&names) {
            let found = find(&target, name).map_err(Target);
            match self.checked(("topic", &source.name), found)? {
                Some(Some(copy))
                    if self.verifies && copy.partitions.len() < source.partitions.len() =>
                {
                    self.add(Fault, ("topic", &source.name), "its copy has too few partitions");
                }
                Some(Some(copy)) => pairs.push((*source, copy.clone())),
                Some(None) if self.verifies => {
                    self.add(Fault, ("topic", &source.name), "the target lacks it")
                }
                Some(None) => missing.push(*source),
                None => {}
            }
        }
        let book = self.positions().await?;
        if self.verifies {
            self.records(&pairs).await?;
        } else {
            for (name, reason) in
                earlier_copies::find(context, &pairs, &book).await.map_err(Target)?
            {
                pairs.retain(|(source, _)| source.name != name);
                self.add(Fault, ("topic", &name), reason);
            }
            self.new_topics(&missing).await?;
            self.existing_topics(&pairs, &book).await?;
            self.copy_rights(&missing, &pairs).await?;
        }
        let reviews = settings::review(context, &pairs, (notes, &book)).await?;
        let mut changed = Vec::new();
        for ((source, copy), review) in pairs.iter().zip(reviews) {
            let thing = ("topic", source.name.as_str());
            let Some(review) = self.checked(thing, review)? else { continue };
            let changes = review.verdict.changes;
            let losses = review.verdict.losses;
            if !changes.is_empty() {
                changed.push(copy.name.clone());
                let verb = if self.verifies { "its copy lacks" } else { "sets" };
                self.add(Copy, thing, format!("{verb} {}", settings::listed(&changes)));
            }
            match (losses.is_empty(), context.options.keeps_settings) {
                (true, _) => {}
                (false, true) => {
                    self.add(LeftOut, thing, format!("its copy keeps {}", losses.join(" and ")))
                }
                (false, false) => self.add(Fault, thing, settings::loss_text(&copy.name, &losses)),
            }
        }
        self.require_in_target(changed, &[AclOperation::AlterConfigs]).await
    }

    /// Lists the topics that are not copied, and returns the others.
    async fn choose<'v>(&mut self, view: &'v SourceView) -> MirrorResult<Vec<&'v Topic>> {
        let context = self.context;
        let options = &self.context.options;
        for (name, error) in &view.hidden {
            self.add(Fault, ("topic", name), Source(error.clone()));
        }
        for (name, reason) in view.lacking(options) {
            self.add(Fault, ("topic", &name), reason);
        }
        let source = context.source.cluster();
        for name in
            source.topics.keys().filter(|name| source.topic(name).is_some() && **name != SCHEMAS)
        {
            let refusal = options.topics.refusal(name).filter(|_| !name.starts_with("__"));
            refusal
                .map(NameRefusal::text)
                .into_iter()
                .for_each(|why| self.add(LeftOut, ("topic", name), why));
        }
        let mut upstream = UpstreamNotes::default();
        upstream.refresh(&context.source, &view.state_topics).await.map_err(Source)?;
        let target = context.target.metadata(None).await.map_err(Target)?;
        let ids = TargetTopicIds::new(&target);
        let mut chosen = Vec::new();
        for topic in &view.topics {
            match ids.original(topic, &upstream.origins(topic), &options.target_name(&topic.name)) {
                Some(original) => {
                    let (reason, is_expected) = loop_fault(options, &topic.name, original);
                    self.add(
                        if is_expected { Fault } else { LeftOut },
                        ("topic", &topic.name),
                        reason,
                    );
                }
                None => chosen.push(topic),
            }
        }
        self.copied = chosen.iter().map(|one| one.name.clone()).collect_set();
        Ok(chosen)
    }

    pub(super) async fn positions(&self) -> MirrorResult<PositionBook> {
        let Some(state) = &self.state else { return Ok(PositionBook::default()) };
        let mut table = StateTable::new(state, POSITIONS);
        table.catch_up(&self.context.target).await.map_err(Target)?;
        PositionBook::load(&table.entries)
            .map_err(|fault| Target(ottla_client::Error::Invalid(fault)))
    }

    async fn new_topics(&mut self, sources: &[&Topic]) -> MirrorResult {
        let context = self.context;
        let logs = logs(&self.context.source, sources).await.map_err(Source)?;
        let mut drafted = Vec::new();
        let mut new = Vec::new();
        for (source, draft) in sources.iter().zip(topics::draft(context, sources).await?) {
            if let Some(draft) = self.checked(("topic", &source.name), draft.map_err(Source))? {
                drafted.push((*source, draft.left_out));
                new.push(draft.topic);
            }
        }
        let wanted = Vec::from_iter(new.iter().map(|topic| topic.configs.clone()));
        let created = topics::create(context, &mut new, true).await.map_err(Target)?;
        for (((_, left_out), wanted), topic) in drafted.iter_mut().zip(wanted).zip(&new) {
            let refused = wanted.into_iter().filter(|setting| !topic.configs.contains(setting));
            left_out.extend(refused.map(|(key, _)| key.to_string()));
        }
        for (((source, left_out), topic), created) in drafted.into_iter().zip(new).zip(created) {
            let thing = ("topic", source.name.as_str());
            if self.checked(thing, created.map_err(Target))?.is_none() {
                continue;
            }
            let count =
                partitions(source).map(|one| logs[&one].end.abs_diff(logs[&one].start)).sum();
            let replicas = topic.replication_factor.unwrap_or(0).unsigned_abs().into();
            let size = [(source.partitions.len() as u64, "partition"), (replicas, "replica")];
            let [partitions, replicas] = size.map(|(count, thing)| counted(count, thing));
            let detail = format!(
                "{} to the new topic {} with {partitions} and {replicas}",
                counted(count, "offset"),
                topic.name
            );
            self.add(Copy, thing, detail);
            if !left_out.is_empty() {
                self.add(
                    LeftOut,
                    thing,
                    format!("{}: the target's brokers decide that", left_out.join(", ")),
                );
            }
        }
        Ok(())
    }

    async fn existing_topics(
        &mut self,
        pairs: &[(&Topic, Topic)],
        book: &PositionBook,
    ) -> MirrorResult {
        let sources = Vec::from_iter(pairs.iter().map(|(source, _)| *source));
        let copies = Vec::from_iter(pairs.iter().map(|(_, copy)| copy));
        let originals = logs(&self.context.source, &sources).await.map_err(Source)?;
        let in_target = logs(&self.context.target, &copies).await.map_err(Target)?;
        let both = Vec::from_iter(sources.iter().copied().zip(copies.iter().copied()));
        for ((source, copy), sides) in pairs.iter().zip(describe_pairs(self.context, &both).await?)
        {
            let thing = ("topic", source.name.as_str());
            let mut count = 0;
            let has_others = !book.has_topic(&copy.name)
                && partitions(copy).any(|one| !in_target[&one].is_empty());
            let routes = CopyRoute::all(source, copy, usize::MAX);
            if let Some(reason) = routes.iter().find_map(|route| book.replaced_source(route)) {
                self.add(Fault, thing, reason.split(';').next().unwrap_or_default());
            }
            let settings =
                sides.as_ref().map(|(_, copy)| copy.settings.clone()).unwrap_or_default();
            for route in routes {
                let map = book.map(&route);
                let logs = (&originals, &in_target);
                let missing = missing_copies(self.context, (&route, &map), logs, &settings).await;
                if let Some((verdict, detail)) = self.checked(thing, missing)?.flatten() {
                    self.add(verdict, thing, detail);
                }
                let log = &originals[&route.source];
                let position = book.position(&route);
                count += log.end.saturating_sub(position.max(log.start)).max(0).unsigned_abs();
                if (0..log.start).contains(&position) {
                    let lost =
                        format!("offsets {position} to {} of {}", log.start - 1, route.source);
                    self.add(
                        Fault,
                        thing,
                        format!("the source has removed {lost} before they were copied"),
                    );
                }
            }
            let mut detail =
                format!("{} to the existing topic {}", counted(count, "offset"), copy.name);
            let grows = copy.partitions.len() < source.partitions.len();
            detail += if has_others { ", behind records of other writers" } else { "" };
            if copy.partitions.len() > source.partitions.len() {
                detail += ", which has more partitions, so producers will choose other ones for their keys";
            }
            let has_fewer = sides.is_ok_and(|(original, copy)| copy.replicas < original.replicas);
            detail += if has_fewer { ", which has fewer replicas" } else { "" };
            detail += if grows { ", which gets more partitions" } else { "" };
            self.add(if count == 0 && !grows { MirrorVerdict::Ok } else { Copy }, thing, detail);
        }
        Ok(())
    }
}
