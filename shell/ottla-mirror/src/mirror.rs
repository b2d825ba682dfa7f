//! Runs a mirror from start to end: one copy session after the other, beside the tasks that watch the source.
//!
//! A session is one stretch of copying with one transactional producer. A one-off mirror ends when it has caught up. Only one
//! instance at a time owns a mirror's name and copies.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::copying::walk::{MARKERS_MAX, offsets};
use ottla_client::{Client, Error, Isolation, OffsetSpec};
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_trees::CollectTree;
use tokio::sync::{oneshot, watch};

use crate::context::{MirrorContext, OwnedTask};
use crate::error::{MirrorError, MirrorResult};
use crate::groups::{self, GroupTranslator};
use crate::options::{MirrorOptions, NameRefusal};
use crate::plan::RoutePlanner;
use crate::progress::{MirrorProgress, MirrorSide, PartitionProgress};
use crate::report::{MirrorLine, MirrorVerdict};
use crate::session::MirrorInstance;
use crate::state_topic::state_topic;
use crate::survey::{self, SourceView};
use crate::{access, audit, lease, removals};

/// A running mirror. Dropping it ends it at once, as a kill would.
pub struct Mirror {
    progress: MirrorProgress,
    stop: watch::Sender<bool>,
    ended: oneshot::Receiver<MirrorResult>,
    _task: OwnedTask,
}

impl Mirror {
    /// Starts to copy. Neither cluster has to be reachable yet. The options must have passed [`MirrorOptions::check`].
    pub fn start<E: Env>(source: Client<E>, target: Client<E>, options: MirrorOptions) -> Mirror {
        let context = Arc::new(MirrorContext::new(source, target, options));
        let env = context.env.clone();
        let progress = context.progress.clone();
        let (stop, mut stopping) = watch::channel(false);
        let (report, ended) = oneshot::channel();
        let task = env.spawn("mirror", async move {
            let running = Box::pin(run(&context, stopping.clone()));
            let overdue = async {
                let _dropped_or_set = stopping.changed().await;
                let is_target_up = context.progress.lock().totals.is_target_up;
                context.env.sleep(if is_target_up { STOP_MAX } else { Duration::ZERO }).await;
            };
            let ended = tokio::select! {
                biased;
                ended = running => ended,
                () = overdue => Ok(()),
            };
            {
                let mut progress = context.progress.lock();
                progress.note_ended();
                progress.end_reason = ended.as_ref().err().map(MirrorError::to_string);
            }
            let _nobody_waits = report.send(ended);
        });
        Mirror { progress, stop, ended, _task: OwnedTask(task) }
    }

    pub fn progress(&self) -> &MirrorProgress {
        &self.progress
    }

    /// Asks the mirror to commit its transaction and to end.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits for the end. It may be cancelled, but must not be called again once it has returned.
    ///
    /// # Errors
    /// If the mirror has ended for another reason than [`Mirror::stop`] or a complete copy.
    pub async fn ended(&mut self) -> Result<(), MirrorError> {
        let vanished = |_| Err(MirrorError::Incomplete("the mirror's task has ended".to_owned()));
        (&mut self.ended).await.unwrap_or_else(vanished)
    }
}

async fn run<E: Env>(context: &Arc<MirrorContext<E>>, stop: watch::Receiver<bool>) -> MirrorResult {
    let view = meet_source(context).await?;
    announce(context, &view)?;
    let (views, view) = watch::channel(view);
    tokio::select! {
        biased;
        ended = take_turns(context, &view, &stop) => ended,
        never = survey::watch_topics(context, &views) => match never {},
        never = survey::watch_ends(context, &views) => match never {},
    }
}

fn announce<E: Env>(context: &MirrorContext<E>, view: &SourceView) -> MirrorResult {
    let name = context.name();
    let options = &context.options;
    if options.until_caught_up {
        // Fail at once for a topic name that is wrong or denied, and not only after a whole copy.
        if let Some(error) = view.hidden.values().find(|error| !error.is_retriable()) {
            return Err(MirrorError::Source(error.clone()));
        }
        if let Some((_, reason)) = view.lacking(options).into_iter().next() {
            return Err(MirrorError::Incomplete(reason));
        }
    }
    match view.topics.len() {
        0 if !options.until_caught_up => {
            tracing::warn!("the mirror \"{name}\" starts, but no topic of the source matches yet");
        }
        count => tracing::info!(topics = count, "the mirror \"{name}\" starts"),
    }
    for (topic, refusal) in view.refused.iter().filter(|one| one.1 == NameRefusal::Underscore) {
        tracing::warn!("the mirror leaves out topic \"{topic}\": {}", refusal.text());
    }
    Ok(())
}

/// Copies while this instance owns the mirror's name. Inside a node, it is on standby at other times.
async fn take_turns<E: Env>(
    context: &Arc<MirrorContext<E>>,
    views: &watch::Receiver<Arc<SourceView>>,
    stop: &watch::Receiver<bool>,
) -> MirrorResult {
    let name = context.name();
    let is_node = context.options.node_id.is_some();
    let state = state_topic(&name);
    let mut stopping = stop.clone();
    let mut is_start = true;
    loop {
        if is_node {
            tokio::select! {
                biased;
                _ = stopping.changed() => return Ok(()),
                () = lease::stand_by(context, &state, std::mem::take(&mut is_start)) => {}
            }
        }
        let instance = MirrorInstance {
            context: Arc::clone(context),
            name: name.clone(),
            id: format!("\"{:016x}\"", context.env.random_u64()),
            has_claimed: false,
            was_refused: false,
            planner: RoutePlanner::default(),
            views: views.clone(),
            stop: stop.clone(),
            paced_until: context.now(),
            patience: Duration::ZERO,
        };
        let work = async {
            tokio::select! {
                biased;
                copied = Box::pin(copy(instance)) => copied?,
                never = Box::pin(groups::watch(context, &state)) => match never {},
                never = Box::pin(access::watch(context)) => match never {},
                never = Box::pin(removals::watch(context)) => match never {},
            }
            let is_stopped = *stop.borrow();
            if is_stopped { Ok(()) } else { Box::pin(finish(context)).await }
        };
        let ended = tokio::select! {
            biased;
            ended = work => ended,
            never = lease::beat(context, &state) => match never {},
        };
        match ended {
            Err(MirrorError::Replaced(_)) if is_node => {
                let mut progress = context.progress.lock();
                progress.forget_plan();
                progress.keep_obstacles(|_| false);
            }
            Err(MirrorError::Replaced(_)) => return ended,
            _ => {
                lease::release(context, &state).await;
                return ended;
            }
        }
    }
}

async fn meet_source<E: Env>(context: &MirrorContext<E>) -> MirrorResult<Arc<SourceView>> {
    loop {
        match SourceView::look(context, None).await {
            Ok(view) => {
                context.progress.lock().note_up(MirrorSide::Source);
                return Ok(view);
            }
            Err(error) if is_misconfigured(context, &error) => {
                return Err(MirrorError::Source(error));
            }
            Err(error) => {
                context.progress.lock().note_down(MirrorSide::Source, &error, context.now())
            }
        }
        context.env.sleep(PAUSE_MAX).await;
    }
}

async fn copy<E: Env>(mut instance: MirrorInstance<E>) -> MirrorResult {
    let context = Arc::clone(&instance.context);
    let mut pause = PAUSE_MIN;
    loop {
        let began = context.now();
        let ended = match instance.open().await {
            Ok(session) => session.run().await,
            Err(error) => Err(error),
        };
        let (side, error) = match &ended {
            Err(MirrorError::Source(error)) => (MirrorSide::Lookups, error),
            Err(MirrorError::Target(error)) => (MirrorSide::Target, error),
            _ => return ended,
        };
        if is_misconfigured(&context, error) {
            return ended;
        }
        let was_refused = std::mem::take(&mut instance.was_refused);
        if !was_refused {
            context.progress.lock().note_down(side, error, context.now());
        }
        if *instance.stop.borrow() {
            return Ok(());
        }
        pause = if was_refused || context.now().since(began) > PAUSE_MAX {
            PAUSE_MIN
        } else {
            PAUSE_MAX.min(pause * 2)
        };
        context.env.sleep(pause).await;
    }
}

/// The last steps of a one-off mirror.
async fn finish<E: Env>(context: &MirrorContext<E>) -> MirrorResult {
    await_markers(context).await;
    let mut translator = GroupTranslator::new(&state_topic(&context.name()));
    let translated = translator.translate_all(context, true).await;
    access::copy(context, &mut None).await;
    let (mut lines, unaudited) = match audit::audit(context).await {
        Ok(lines) => (lines, None),
        Err(fault) => (Vec::new(), Some(format!("the copies cannot be checked {fault}"))),
    };
    lines.extend(translator.left_out.iter().map(|(name, refusal)| MirrorLine {
        verdict: MirrorVerdict::LeftOut,
        kind: "group",
        name: name.to_string(),
        detail: refusal.text().to_owned(),
    }));
    let missing = lines.iter().filter(|line| line.verdict == MirrorVerdict::Fault);
    let missing = Vec::from_iter(missing.map(|line| line.detail.clone()).chain(unaudited));
    let mut progress = context.progress.lock();
    progress.outcome.lines = lines;
    let lost = progress.totals.lost;
    let loss = (lost > 0)
        .then(|| format!("up to {lost} records were lost; the lines with LOST say which"));
    let obstacles = progress.obstacle_reasons().map(str::to_owned);
    let untranslated = translated.err().map(|error| error.to_string());
    let mut faults = obstacles.chain(loss).chain(untranslated).chain(missing);
    match (faults.next(), faults.count()) {
        (None, _) => Ok(()),
        (Some(fault), 0) => Err(MirrorError::Incomplete(fault)),
        (Some(fault), more) => {
            Err(MirrorError::Incomplete(format!("{fault}; the output has {more} more")))
        }
    }
}

/// Waits for the transaction markers. A commit is confirmed before they are written, and a consumer that starts after the mirror's
/// end must see all copies.
async fn await_markers<E: Env>(context: &MirrorContext<E>) {
    let end = |one: &PartitionProgress| {
        Some((one.route.target.clone(), one.copy.map.last()?.target_end()))
    };
    let mut ends = context.progress.lock().partitions.values().filter_map(end).collect_map();
    let deadline = context.now() + MARKERS_MAX;
    while !ends.is_empty() && context.now() < deadline {
        let asked = Vec::from_iter(ends.keys().cloned());
        // The copies are committed in any case, so a failure here is not an error.
        let stable = offsets(&context.target, &asked, OffsetSpec::Latest, Isolation::ReadCommitted);
        let stable = stable.await.unwrap_or_default();
        ends.retain(|at, end| stable.get(at).is_none_or(|stable| stable < end));
        if !ends.is_empty() {
            context.env.sleep(PAUSE_MIN).await;
        }
    }
}

/// Whether the error shows that the mirror's own settings are wrong, so that it should end. A mirror that has worked before does
/// not end, but waits for an operator to fix the cluster.
fn is_misconfigured<E: Env>(context: &MirrorContext<E>, error: &Error) -> bool {
    let is_refusal = match error.code() {
        Some(code) => REFUSALS.contains(&code),
        None => !error.is_retriable(),
    };
    // A plan needs only the source's bootstrap address, so it does not show that the advertised addresses work.
    let has_wrong_address = error.code() == Some(ErrorCode::InconsistentClusterId);
    let is_new =
        !context.progress.lock().has_plan || has_wrong_address && context.options.until_caught_up;
    is_refusal && is_new && !context.options.never_gives_up
}

const REFUSALS: [ErrorCode; 9] = [
    ErrorCode::InconsistentClusterId,
    ErrorCode::SaslAuthenticationFailed,
    ErrorCode::UnsupportedSaslMechanism,
    ErrorCode::IllegalSaslState,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::InvalidTransactionTimeout,
    ErrorCode::InvalidReplicationFactor,
];
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How long a stopping mirror may take for its last commit.
const STOP_MAX: Duration = Duration::from_secs(5);
