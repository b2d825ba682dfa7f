//! Decides which partitions are copied to where, and prepares the target for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_client::cluster::{Cluster, Topic};
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;

use crate::context::MirrorContext;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::loops::{UpstreamNotes, origin_key};
use crate::positions::PositionBook;
use crate::progress::Obstacle;
use crate::route::CopyRoute;
use crate::state_topic::{StateEntry, StateTable};
use crate::survey::SourceView;
use crate::topics::{self, TargetRules};

/// The knowledge that outlasts a session.
#[derive(Default)]
pub(crate) struct RoutePlanner {
    upstream: UpstreamNotes,
    /// Topics and partitions that the target has refused, with the time of the next attempt.
    held: BTreeMap<Obstacle, MonoTime>,
    /// The source's topics whose records come from the target.
    looping: BTreeSet<Str>,
    rules: BTreeMap<Str, TargetRules>,
}

impl RoutePlanner {
    /// Leaves a topic or partition out for a while, so that it does not stop the others.
    fn hold<E: Env>(&mut self, context: &MirrorContext<E>, obstacle: Obstacle, reason: String) {
        self.held.insert(obstacle.clone(), context.now() + HELD_FOR);
        context.progress.lock().block(obstacle, reason, context.now());
    }

    /// Holds a partition whose records the target has refused. A refusal costs a session and shows only one partition. So
    /// all refused ones wait anew, and longer if they are many: otherwise their attempts leave no time for the others.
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
        // Only a copy of a copy can stem from a topic of another name.
        let asked = view.state_topics.is_empty().then_some(&names[..]);
        let target = context.target.metadata(asked).await.map_err(Target)?;
        self.note_origins(context, view, &target, (notes, book)).await?;
        let mut pairs = Vec::new();
        for (source, name) in view.topics.iter().zip(names) {
            let obstacle = Obstacle::Topic(source.name.clone());
            if self.looping.contains(&source.name) || self.is_held(&obstacle) {
                continue;
            }
            match topics::prepare(context, source, target.topic(&name)).await {
                Ok(copy) => {
                    context.progress.lock().unblock(&obstacle);
                    pairs.push((source, Topic { name, ..copy }));
                }
                // An error code concerns this topic alone.
                Err(Source(error) | Target(error)) if error.code().is_some() => {
                    self.hold(context, obstacle, error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        self.read_rules(context, pairs.iter().map(|(_, copy)| copy.name.clone()).collect()).await?;
        Ok(pairs.iter().flat_map(|(source, copy)| self.routes(source, copy)).collect())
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
        // Two mirrors may begin in opposite directions at once. Each writes before it looks, so one sees the other.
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

    /// Updates `looping`, and returns the notes that must change.
    fn judge<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        view: &SourceView,
        target: &Cluster,
        (notes, book): (&StateTable, &PositionBook),
    ) -> Vec<StateEntry> {
        let ids: BTreeMap<_, _> =
            target.topics.values().map(|one| (one.id.to_string(), &one.name)).collect();
        let (known, mut changes) = (std::mem::take(&mut self.looping), Vec::new());
        for topic in &view.topics {
            let (name, origins) =
                (context.options.target_name(&topic.name), self.upstream.origins(topic));
            let (key, own_id) = (origin_key(&name), topic.id.to_string());
            // Within one cluster, a topic may be copied to another name.
            let original = origins
                .iter()
                .find_map(|id| ids.get(id).filter(|at| *id != own_id || ***at == name));
            let note = notes.entries.get(&key);
            if let Some(original) = original {
                if !known.contains(&topic.name) {
                    tracing::warn!(
                        "the mirror leaves out topic \"{}\": its records come from topic \"{original}\" of the target",
                        topic.name,
                    );
                }
                self.looping.insert(topic.name.clone());
                changes.extend((note.is_some() && !book.has_topic(&name)).then_some((key, None)));
                continue;
            }
            let wanted = serde_json::Value::from_iter(origins).to_string();
            changes.extend((note != Some(&wanted)).then_some((key, Some(wanted))));
        }
        changes
    }

    async fn read_rules<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        names: Vec<Str>,
    ) -> MirrorResult {
        if names.is_empty() {
            return Ok(());
        }
        let rules = topics::rules(&context.target, &names).await.map_err(Target)?;
        for (name, _) in rules.iter().filter(|(_, rules)| rules.replaces_times) {
            if !self.rules.get(name).is_some_and(|known| known.replaces_times) {
                tracing::warn!(
                    "topic \"{name}\" in the target replaces the times of the copies; set its message.timestamp.type to CreateTime"
                );
            }
        }
        self.rules = rules;
        Ok(())
    }

    fn routes(&self, source: &Topic, copy: &Topic) -> Vec<Arc<CopyRoute>> {
        let rules = self.rules.get(&copy.name).copied().unwrap_or_default();
        let routes = source.partitions.iter().map(|partition| CopyRoute {
            source: TopicPartition::new(&source.name, partition.index),
            source_id: source.id,
            target: TopicPartition::new(&copy.name, partition.index),
            target_id: copy.id,
            leader: (partition.leader >= 0).then_some((partition.leader, partition.leader_epoch)),
            batch_bytes_max: rules.batch_bytes_max,
        });
        routes.map(Arc::new).collect()
    }
}

/// Reports the records that deleted topics have taken with them, and ends the other alarms about these topics.
fn forget_deleted<E: Env>(context: &MirrorContext<E>, view: &SourceView) {
    let mut progress = context.progress.lock();
    progress.note_deleted(|route| {
        view.topic(&route.source.topic).is_none_or(|topic| topic.id != route.source_id)
    });
    progress.keep_obstacles(|obstacle| match obstacle {
        Obstacle::Topic(name) => view.topic(name).is_some(),
        Obstacle::Reading(source) | Obstacle::Writing(source) => {
            view.topic(&source.topic).is_some()
        }
        Obstacle::Group(_) => true,
    });
}

const HELD_FOR: Duration = Duration::from_secs(30);
