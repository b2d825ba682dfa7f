//! The survey: tasks that poll the source cluster for its topics and their end offsets. They keep running while the target cluster
//! is unreachable.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::cluster::{Cluster, Topic};
use ottla_client::copying::creation::find;
use ottla_client::copying::walk::offsets;
use ottla_client::{Error, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;
use tokio::sync::watch;

use crate::context::{MirrorContext, pause_after};
use crate::options::{MirrorOptions, NameRefusal, SCHEMAS};
use crate::progress::MirrorSide;
use crate::route::CopyRoute;
use crate::state_topic::STATE_PREFIX;

/// The part of the source's metadata that matters to the mirror.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourceView {
    /// The chosen topics.
    pub(crate) topics: Vec<Topic>,
    /// The state topics of the mirrors that write to the source.
    pub(crate) state_topics: Vec<Str>,
    /// Chosen topics that the source does not describe, for lack of a right for example. They are not deleted.
    pub(crate) hidden: BTreeMap<Str, Error>,
    /// The patterns that match no topic.
    pub(crate) unmatched: Vec<Str>,
    /// The topics that a pattern matches, and that are left out all the same.
    pub(crate) refused: Vec<(Str, NameRefusal)>,
}

impl SourceView {
    /// Reads the source's metadata. The full topic list omits the topics that the mirror may not describe, so this also asks by
    /// name for the topics that the user has named and for those of the `earlier` view.
    pub(crate) async fn look<E: Env>(
        context: &MirrorContext<E>,
        earlier: Option<&SourceView>,
    ) -> Result<Arc<SourceView>> {
        let options = &context.options;
        let mut cluster = context.source.metadata(None).await?;
        let known = earlier
            .iter()
            .flat_map(|view| view.topics.iter().map(|one| &one.name).chain(view.hidden.keys()));
        let named = options
            .topics
            .unmatched(listed(&cluster).map(Str::as_str))
            .into_iter()
            .filter_map(|(_, name)| name);
        let missing = known.cloned().chain(named).filter(|name| cluster.topic(name).is_none());
        let missing = Vec::from_iter(missing.collect_set());
        if !missing.is_empty() {
            // The client's own metadata may change in between, and must not hide a topic.
            let asked = context.source.metadata(Some(&missing)).await?;
            let answers = missing
                .iter()
                .filter_map(|name| Some((name.clone(), asked.topics.get(name)?.clone())));
            Arc::make_mut(&mut cluster).topics.extend(answers);
        }
        Ok(SourceView::new(&cluster, options))
    }

    pub(crate) fn new(cluster: &Cluster, options: &MirrorOptions) -> Arc<SourceView> {
        let topics = || cluster.topics.values().filter(|topic| topic.error_code == 0);
        let is_chosen =
            |name: &Str| options.topics.has(name) && options.target_name(name) != SCHEMAS;
        let is_state =
            |topic: &&Topic| topic.name.starts_with(STATE_PREFIX) && topic.partitions.len() > 1;
        // Copy the name, because a string from a response would keep its whole buffer alive.
        let detached = |topic: &Topic| Topic { name: topic.name.detach(), ..topic.clone() };
        let fault = |name: &Str| Some((name.detach(), find(cluster, name).err()?));
        let refusal = |name: &Str| {
            let refusal = options.topics.refusal(name).filter(|one| *one != NameRefusal::NoPattern);
            Some((name.detach(), refusal.filter(|_| *name != SCHEMAS)?))
        };
        let unmatched =
            options.topics.unmatched::<Str>(listed(cluster).map(Str::as_str)).into_iter();
        Arc::new(SourceView {
            topics: topics()
                .filter(|one| !one.is_internal && is_chosen(&one.name))
                .map(detached)
                .collect(),
            state_topics: topics().filter(is_state).map(|topic| topic.name.detach()).collect(),
            hidden: cluster
                .topics
                .keys()
                .filter(|name| is_chosen(name))
                .filter_map(fault)
                .collect_map(),
            unmatched: unmatched.map(|(pattern, _)| pattern).collect(),
            refused: listed(cluster).filter_map(refusal).collect(),
        })
    }

    pub(crate) fn topic(&self, name: &Str) -> Option<&Topic> {
        let at = self.topics.binary_search_by(|topic| topic.name.cmp(name)).ok()?;
        Some(&self.topics[at])
    }

    /// The names and patterns that the mirror cannot find or does not copy, although the user has given them.
    pub(crate) fn lacking(&self, options: &MirrorOptions) -> Vec<(Str, String)> {
        let idle = self.unmatched.iter().map(|pattern| {
            (pattern.clone(), format!("no topic of the source matches \"{pattern}\", or none that the mirror may describe"))
        });
        let is_wanted = |(name, refusal): &&(Str, NameRefusal)| {
            *refusal == NameRefusal::Internal && options.topics.spells(name)
        };
        let refused = self.refused.iter().filter(is_wanted).map(|(name, refusal)| {
            (name.clone(), format!("topic \"{name}\" is left out: {}", refusal.text()))
        });
        let schemas =
            options.topics.spells(SCHEMAS) && options.without_schemas && options.prefix.is_empty();
        let schemas = schemas.then(|| {
            (
                SCHEMAS.into(),
                format!("topic \"{SCHEMAS}\" is named, but the schemas are turned off"),
            )
        });
        let mut lacking = Vec::from_iter(idle.chain(refused).chain(schemas));
        if lacking.is_empty()
            && self.topics.is_empty()
            && self.hidden.is_empty()
            && !options.topics.has(SCHEMAS)
        {
            lacking.push(("*".into(), "no topic of the source matches".to_owned()));
        }
        lacking
    }
}

/// The names of the topics that exist, or may exist.
fn listed(cluster: &Cluster) -> impl Iterator<Item = &Str> + Clone {
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    cluster.topics.values().filter(move |one| one.error_code != unknown).map(|one| &one.name)
}

/// Publishes each change of the view.
pub(crate) async fn watch_topics<E: Env>(
    context: &MirrorContext<E>,
    views: &watch::Sender<Arc<SourceView>>,
) -> Infallible {
    let mut pause = TOPICS_EVERY;
    loop {
        context.env.sleep(TOPICS_PAUSE_MIN).await;
        let due = std::mem::replace(&mut pause, TOPICS_EVERY);
        let _due = context.env.timeout(due, context.outdated.notified()).await;
        let earlier = Arc::clone(&views.borrow());
        let began = context.now();
        match SourceView::look(context, Some(&earlier)).await {
            Ok(view) => {
                context.progress.lock().note_up(MirrorSide::Source);
                pause = pause_after(TOPICS_EVERY, context.now().since(began));
                views.send_if_modified(|known| {
                    *std::mem::replace(known, Arc::clone(&view)) != *view
                });
            }
            Err(error) => {
                context.progress.lock().note_down(MirrorSide::Source, &error, context.now())
            }
        }
    }
}

/// Keeps the lag current, and reports a leader that is missing or out of reach.
pub(crate) async fn watch_ends<E: Env>(
    context: &MirrorContext<E>,
    views: &watch::Sender<Arc<SourceView>>,
) -> Infallible {
    let mut pause = ENDS_EVERY;
    loop {
        context.env.sleep(std::mem::replace(&mut pause, ENDS_EVERY)).await;
        let view = Arc::clone(&views.borrow());
        let began = context.now();
        let looked = look_at_ends(context, &view).await.and_then(|()| check_leaders(&view));
        let mut progress = context.progress.lock();
        match looked {
            Ok(()) => {
                progress.note_up(MirrorSide::Leaders);
                pause = pause_after(ENDS_EVERY, context.now().since(began));
            }
            // A deleted topic is not an outage, and an outage of the whole source is reported separately.
            Err(_) if *views.borrow() != view || !progress.totals.is_source_up => {}
            Err(error) => progress.note_down(MirrorSide::Leaders, &error, context.now()),
        }
    }
}

fn check_leaders(view: &SourceView) -> Result<()> {
    for topic in &view.topics {
        if let Some(partition) = topic.partitions.iter().find(|one| one.leader < 0) {
            let doing = format!("read {}", TopicPartition::new(&topic.name, partition.index));
            return Err(Error::answer(ErrorCode::LeaderNotAvailable.code(), doing, None));
        }
    }
    Ok(())
}

async fn look_at_ends<E: Env>(context: &MirrorContext<E>, view: &SourceView) -> Result<()> {
    let is_served = |route: &CopyRoute| {
        let topic = view.topic(&route.source.topic).filter(|topic| topic.id == route.source_id);
        topic
            .and_then(|topic| topic.partition(route.source.partition))
            .is_some_and(|one| one.leader >= 0)
    };
    let (routes, is_target_up): (Vec<_>, _) = {
        let progress = context.progress.lock();
        let served = progress.partitions.values().filter(|one| is_served(&one.route));
        (
            served.map(|one| (Arc::clone(&one.route), one.copy.offset)).collect(),
            progress.totals.is_target_up,
        )
    };
    let partitions: Vec<_> = routes.iter().map(|(route, _)| route.source.clone()).collect();
    let source = &context.source;
    let now = context.now();
    // Records after an open transaction are acknowledged too, and the target lacks them. So use the high watermark.
    let ends = offsets(source, &partitions, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    // While the target is up, the readers detect lost records, because only they know which records are in flight.
    let waiting = if is_target_up { &[] } else { &partitions[..] };
    let starts = offsets(source, waiting, OffsetSpec::Earliest, Isolation::ReadCommitted).await?;
    {
        let mut progress = context.progress.lock();
        for (route, position) in &routes {
            if let Some(end) = ends.get(&route.source) {
                progress.note_end(route, *end, now);
            }
            if let Some(start) = starts.get(&route.source).filter(|_| !progress.totals.is_target_up)
            {
                progress.note_loss(route, (*position, *start), now);
            }
        }
    }
    look_at_transactions(context, &partitions).await?;
    look_at_held(context, view).await
}

/// Finds the partitions that have stood still for long because a transaction is open.
async fn look_at_transactions<E: Env>(
    context: &MirrorContext<E>,
    served: &[TopicPartition],
) -> Result<()> {
    let late = {
        let progress = context.progress.lock();
        let now = context.now();
        let is_late = |source: &&TopicPartition| {
            let partition = progress.partitions.get(source).filter(|one| one.lag() > Some(0));
            partition.is_some_and(|one| now.since(one.complete_at) > TRANSACTION_USUAL_MAX)
        };
        Vec::from_iter(served.iter().filter(is_late).cloned())
    };
    let stable =
        offsets(&context.source, &late, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
    for (source, one) in &mut context.progress.lock().partitions {
        one.waits_for_transaction = stable.get(source).is_some_and(|at| *at <= one.copy.offset);
    }
    Ok(())
}

/// Counts the lag of the topics that are blocked until an operator acts.
async fn look_at_held<E: Env>(context: &MirrorContext<E>, view: &SourceView) -> Result<()> {
    let mut held = context.progress.lock().held.clone();
    held.retain(|source, _| view.topic(&source.topic).is_some());
    let partitions = Vec::from_iter(held.keys().cloned());
    let find = |spec| offsets(&context.source, &partitions, spec, Isolation::ReadUncommitted);
    let starts = find(OffsetSpec::Earliest).await?;
    let ends = find(OffsetSpec::Latest).await?;
    let lag = |(source, (position, _)): (&TopicPartition, &(i64, _))| {
        u64::try_from(ends.get(source)? - position.max(starts.get(source)?)).ok()
    };
    context.progress.lock().held_lag = held.iter().filter_map(lag).sum();
    Ok(())
}

const TOPICS_EVERY: Duration = Duration::from_secs(5);
const TOPICS_PAUSE_MIN: Duration = Duration::from_millis(250);
/// The default of `transaction.timeout.ms`.
const TRANSACTION_USUAL_MAX: Duration = Duration::from_secs(60);
const ENDS_EVERY: Duration = Duration::from_secs(1);
