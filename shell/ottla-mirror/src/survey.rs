//! Watches the source: its topics, and the ends of their logs. It goes on while the target is gone.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::cluster::{Cluster, Topic};
use ottla_client::{Error, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};
use tokio::sync::watch;

use crate::context::{MirrorContext, offsets};
use crate::options::MirrorOptions;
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
}

impl SourceView {
    pub(crate) fn new(cluster: &Cluster, options: &MirrorOptions) -> Arc<SourceView> {
        let topics = || cluster.topics.values().filter(|topic| topic.error_code == 0);
        let is_chosen = |topic: &&Topic| !topic.is_internal && options.topics.has(&topic.name);
        let is_state =
            |topic: &&Topic| topic.name.starts_with(STATE_PREFIX) && topic.partitions.len() > 1;
        // A name in an answer would keep all of its bytes alive.
        let detached = |topic: &Topic| Topic { name: topic.name.detach(), ..topic.clone() };
        Arc::new(SourceView {
            topics: topics().filter(is_chosen).map(detached).collect(),
            state_topics: topics().filter(is_state).map(|topic| topic.name.detach()).collect(),
        })
    }

    pub(crate) fn topic(&self, name: &Str) -> Option<&Topic> {
        let at = self.topics.binary_search_by(|topic| topic.name.cmp(name)).ok()?;
        Some(&self.topics[at])
    }
}

/// Publishes each change of the view.
pub(crate) async fn watch_topics<E: Env>(
    context: &MirrorContext<E>,
    views: &watch::Sender<Arc<SourceView>>,
) -> Infallible {
    loop {
        context.env.sleep(TOPICS_PAUSE_MIN).await;
        let _due = context.env.timeout(TOPICS_EVERY, context.outdated.notified()).await;
        match context.source.metadata(None).await {
            Ok(cluster) => {
                context.progress.lock().note_up(MirrorSide::Source);
                let view = SourceView::new(&cluster, &context.options);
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
    loop {
        context.env.sleep(ENDS_EVERY).await;
        let view = Arc::clone(&views.borrow());
        let looked = look_at_ends(context, &view).await.and_then(|()| check_leaders(&view));
        let mut progress = context.progress.lock();
        match looked {
            Ok(()) => progress.note_up(MirrorSide::Leaders),
            // A deleted topic is no outage, and an outage of the whole source has its own line.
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
            served.map(|one| (Arc::clone(&one.route), one.offset)).collect(),
            progress.totals.is_target_up,
        )
    };
    let partitions: Vec<_> = routes.iter().map(|(route, _)| route.source.clone()).collect();
    let (source, now) = (&context.source, context.now());
    let ends = offsets(source, &partitions, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
    // While the target works, the readers find losses. They know which records are on their way.
    let waiting = if is_target_up { &[] } else { &partitions[..] };
    let starts = offsets(source, waiting, OffsetSpec::Earliest, Isolation::ReadCommitted).await?;
    let mut progress = context.progress.lock();
    for (route, position) in routes {
        if let Some(end) = ends.get(&route.source) {
            progress.note_end(&route, *end, now);
        }
        if let Some(start) = starts.get(&route.source).filter(|_| !progress.totals.is_target_up) {
            progress.note_loss(&route, position, *start);
        }
    }
    Ok(())
}

const TOPICS_EVERY: Duration = Duration::from_secs(5);
const TOPICS_PAUSE_MIN: Duration = Duration::from_millis(250);
const ENDS_EVERY: Duration = Duration::from_secs(1);
