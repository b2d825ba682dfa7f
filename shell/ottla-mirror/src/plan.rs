//! Decides which partitions are copied to where, and prepares the target for them.
//!
//! A route is a source partition with its copy in the target. A topic or partition is held while the mirror leaves it out because
//! of an error. The origins of a topic are the topics from which mirrors copy to it; they are recorded in the mirror's state topic
//! to detect loops.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_client::admin::Resource;
use ottla_client::cluster::{Cluster, Topic};
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use crate::context::MirrorContext;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::loops::{TargetTopicIds, UpstreamNotes, loop_fault, origin_key};
use crate::positions::PositionBook;
use crate::progress::Obstacle;
use crate::route::{CopyRoute, position_key};
use crate::schemas::SchemaCopier;
use crate::settings::{self, SettingsReview};
use crate::state_topic::{StateEntry, StateTable};
use crate::survey::SourceView;
use crate::{earlier_copies, topics};

/// The planning state that is kept from one copy session to the next.
#[derive(Default)]
pub(crate) struct RoutePlanner {
    upstream: UpstreamNotes,
    /// Topics and partitions that the target has refused, with the time of the next attempt.
    held: BTreeMap<Obstacle, MonoTime>,
    /// The source's topics whose records come from the target, each with its original there.
    looping: BTreeMap<Str, Str>,
    pub(crate) schemas: SchemaCopier,
    /// The last known `max.message.bytes` of each topic in the target.
    batch_limits: BTreeMap<Str, usize>,
    /// The topics that retain less data in the target than in the source, where the user has accepted that and a warning has been
    /// logged.
    accepted: BTreeSet<Str>,
}

impl RoutePlanner {
    /// Leaves a topic or partition out for a while, so that it does not stop the others.
    fn hold<E: Env>(&mut self, context: &MirrorContext<E>, obstacle: Obstacle, reason: String) {
        self.held.insert(obstacle.clone(), context.now() + HELD_FOR);
        context.progress.lock().block(obstacle, reason, context.now());
    }

    /// Pauses a partition whose records the target has rejected. Each rejection ends a session and reveals only one partition. So
    /// the pause starts again for all rejected partitions, and is longer if there are many; otherwise their retries would leave no
    /// time for the others.
    pub(crate) fn hold_refused<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        source: TopicPartition,
        reason: String,
    ) {
        self.hold(context, Obstacle::Writing(source), reason);
        let refused = self.held.iter_mut().filter(|(one, _)| matches!(one, Obstacle::Writing(_)));
        let times = Vec::from_iter(refused.map(|(_, until)| until));
        let next = context.now() + HELD_FOR + Duration::from_secs(times.len() as u64 - 1);
        times.into_iter().for_each(|until| *until = next);
    }

    pub(crate) fn is_held(&self, obstacle: &Obstacle) -> bool {
        self.held.contains_key(obstacle)
    }

    /// The routes of all chosen topics that the target is ready for.
    pub(crate) async fn plan<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        view: &SourceView,
        (notes, book): (&mut StateTable, &PositionBook),
    ) -> MirrorResult<Vec<Arc<CopyRoute>>> {
        self.held.retain(|_, until| *until > context.now());
        forget_deleted(context, view);
        let names =
            Vec::from_iter(view.topics.iter().map(|one| context.options.target_name(&one.name)));
        // If no mirror writes to the source, a source topic cannot be a copy of a target topic with another name. Then it is enough
        // to ask for the topics of the same names.
        let asked = view.state_topics.is_empty().then_some(&names[..]);
        let target = context.target.metadata(asked).await.map_err(Target)?;
        self.note_origins(context, view, &target, (notes, book)).await?;
        self.note_named(context, view);
        let mut sources =
            Vec::from_iter(view.topics.iter().filter(|one| !self.looping.contains_key(&one.name)));
        self.schemas
            .review(context, sources.iter().map(|one| one.name.clone()).collect_set())
            .await?;
        sources.retain(|one| {
            let has_begun = book.has_topic(&context.options.target_name(&one.name));
            !self.schemas.holds(&one.name, has_begun)
                && !self.is_held(&Obstacle::Topic(one.name.clone()))
        });
        let mut pairs = Vec::new();
        for (source, copy) in sources.iter().zip(topics::prepare(context, &sources, &target).await?)
        {
            match copy {
                Ok(copy) => pairs.push((*source, copy)),
                // An error code from a broker concerns only this topic, so the other topics go on.
                Err(fault) if fault.cause().is_some_and(|error| error.code().is_some()) => {
                    self.hold(context, Obstacle::Topic(source.name.clone()), fault.to_string());
                }
                Err(fault) => return Err(fault),
            }
        }
        for (name, reason) in earlier_copies::find(context, &pairs, book).await.map_err(Target)? {
            pairs.retain(|(source, _)| source.name != name);
            self.hold(context, Obstacle::Topic(name), reason);
        }
        let mut routes = Vec::new();
        let mut news = Vec::new();
        let reviews = settings::review(context, &pairs, (notes, book)).await?;
        for ((source, copy), review) in pairs.iter().zip(reviews) {
            let obstacle = Obstacle::Settings(source.name.clone());
            context.progress.lock().unblock(&Obstacle::Topic(source.name.clone()));
            let fault = self.settle(context, &copy.name, review, &mut news).await.err();
            // Keep copying a topic that has already begun. Stopping would not protect its records, and the source may delete others
            // meanwhile.
            if fault.is_none() || book.has_topic(&copy.name) {
                let limit = self.batch_limits.get(&copy.name).copied().unwrap_or(usize::MAX);
                routes.extend(CopyRoute::all(source, copy, limit));
            }
            match fault {
                Some(reason) => context.progress.lock().block(obstacle, reason, context.now()),
                None => context.progress.lock().unblock(&obstacle),
            }
        }
        notes.put(&context.target, &news).await.map_err(Target)?;
        Ok(routes)
    }

    /// Changes the settings of a copy. Fails with the reason if the copy may retain less data than its source.
    async fn settle<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        copy: &Str,
        review: MirrorResult<SettingsReview>,
        news: &mut Vec<StateEntry>,
    ) -> Result<(), String> {
        let is_accepted = context.options.keeps_settings;
        let losses = match review {
            Ok(SettingsReview { verdict, batch_bytes_max, note }) => {
                self.batch_limits.insert(copy.clone(), batch_bytes_max);
                let changed =
                    settings::change(context, &Resource::Topic(copy.clone()), &verdict.changes)
                        .await;
                changed.map_err(|error| {
                    format!(
                        "topic \"{copy}\" in the target needs {}: {error}",
                        settings::listed(&verdict.changes)
                    )
                })?;
                news.extend(note);
                verdict.losses
            }
            Err(fault) if is_accepted => vec![format!("unknown settings ({fault})")],
            Err(fault) => return Err(fault.to_string()),
        };
        if !losses.is_empty() && !is_accepted {
            return Err(settings::loss_text(copy, &losses));
        }
        if !losses.is_empty() && self.accepted.insert(copy.clone()) {
            tracing::warn!(
                "topic \"{copy}\" in the target may keep less than the source: it has {}",
                losses.join(" and ")
            );
        }
        Ok(())
    }

    /// Reports the topics that the user expects, and that will not arrive.
    fn note_named<E: Env>(&self, context: &MirrorContext<E>, view: &SourceView) {
        let hidden = view
            .hidden
            .iter()
            .map(|(name, error)| (name.clone(), Source(error.clone()).to_string()));
        let mut faults = hidden.collect_map();
        let has_end = context.options.until_caught_up;
        // A continuous mirror does not fail here, because the topic may still be created.
        if has_end {
            faults.extend(view.lacking(&context.options));
        }
        // Two mirrors in opposite directions leave out each other's topics by design.
        for (topic, original) in
            self.looping.iter().filter(|one| has_end || !self.upstream.is_fed(one.0))
        {
            let (reason, is_expected) = loop_fault(&context.options, topic, original);
            faults.extend(is_expected.then(|| (topic.clone(), reason)));
        }
        let mut progress = context.progress.lock();
        progress.keep_obstacles(
            |one| !matches!(one, Obstacle::Named(name) if !faults.contains_key(name)),
        );
        for (name, reason) in faults {
            progress.block(Obstacle::Named(name), reason, context.now());
        }
    }

    /// The partitions that should be copied and have no route, with their positions.
    pub(crate) fn without_route<E: Env>(
        &self,
        context: &MirrorContext<E>,
        (view, book): (&SourceView, &PositionBook),
        routes: &[Arc<CopyRoute>],
    ) -> Vec<(TopicPartition, i64)> {
        let routed = routes.iter().map(|route| &route.source.topic).collect_set();
        let is_held =
            |one: &&Topic| !routed.contains(&one.name) && !self.looping.contains_key(&one.name);
        let mut held = Vec::new();
        for topic in view.topics.iter().filter(is_held) {
            let copy = context.options.target_name(&topic.name);
            held.extend(topic.partitions.iter().map(|one| {
                let position = book.offset(&position_key(&copy, one.index, topic.id));
                (TopicPartition::new(&topic.name, one.index), position.unwrap_or(-1))
            }));
        }
        held
    }

    /// Finds the topics that must not be copied, and notes the origins of all others in the target.
    async fn note_origins<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        view: &SourceView,
        target: &Cluster,
        (notes, book): (&mut StateTable, &PositionBook),
    ) -> MirrorResult {
        self.upstream.refresh(&context.source, &view.state_topics).await.map_err(Source)?;
        let changes = self.judge(context, view, target, (notes, book));
        if changes.is_empty() {
            return Ok(());
        }
        // Two mirrors may begin in opposite directions at once. Each writes its entries before it reads the other's, so at least
        // one detects the loop.
        notes.append(&context.target, &changes).await.map_err(Target)?;
        let source = context.source.metadata(None).await.map_err(Source)?;
        let state_topics = &SourceView::new(&source, &context.options).state_topics;
        self.upstream.refresh(&context.source, state_topics).await.map_err(Source)?;
        let target = context.target.metadata(None).await.map_err(Target)?;
        let without_note = self.looping.clone();
        let mut withdrawals = self.judge(context, view, &target, (notes, book));
        self.looping.extend(without_note);
        withdrawals.retain(|(_, note)| note.is_none());
        notes.append(&context.target, &withdrawals).await.map_err(Target)
    }

    /// Updates `looping`, and returns the state topic entries that must change.
    fn judge<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        view: &SourceView,
        target: &Cluster,
        (notes, book): (&StateTable, &PositionBook),
    ) -> Vec<StateEntry> {
        let ids = TargetTopicIds::new(target);
        let known = std::mem::take(&mut self.looping);
        let mut changes = Vec::new();
        for topic in &view.topics {
            let name = context.options.target_name(&topic.name);
            let origins = self.upstream.origins(topic);
            let key = origin_key(&name);
            let original = ids.original(topic, &origins, &name);
            let note = notes.entries.get(&key);
            if let Some(original) = original {
                if !known.contains_key(&topic.name) {
                    tracing::warn!(
                        "the mirror leaves out topic \"{}\": its records come from topic \"{original}\" of the target",
                        topic.name,
                    );
                }
                self.looping.insert(topic.name.clone(), original.detach());
                changes.extend((note.is_some() && !book.has_topic(&name)).then_some((key, None)));
                continue;
            }
            let wanted = serde_json::Value::from_iter(origins).to_string();
            changes.extend((note != Some(&wanted)).then_some((key, Some(wanted))));
        }
        changes
    }
}

/// Reports records that were lost because their topic was deleted, and clears the other alarms about those topics.
fn forget_deleted<E: Env>(context: &MirrorContext<E>, view: &SourceView) {
    let mut progress = context.progress.lock();
    let is_deleted = |CopyRoute { source, source_id, .. }: &CopyRoute| {
        let topic = view.topic(&source.topic);
        topic.is_none_or(|topic| topic.id != *source_id) && !view.hidden.contains_key(&source.topic)
    };
    progress.note_deleted(is_deleted, context.now());
    progress.keep_obstacles(|obstacle| match obstacle {
        Obstacle::Topic(name) | Obstacle::Settings(name) => view.topic(name).is_some(),
        Obstacle::Reading(source) | Obstacle::Writing(source) => {
            view.topic(&source.topic).is_some()
        }
        _ => true,
    });
}

const HELD_FOR: Duration = Duration::from_secs(30);
