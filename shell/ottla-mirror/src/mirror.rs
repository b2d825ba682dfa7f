//! A mirror from its start to its end: one session after the other, beside the tasks that watch the source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI32;
use std::time::Duration;

use ottla_client::cluster::Cluster;
use ottla_client::{Client, Error};
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use tokio::sync::{Notify, oneshot, watch};

use crate::context::{FETCH_BYTES_MIN, MirrorContext, OwnedTask};
use crate::error::{MirrorError, MirrorResult};
use crate::groups;
use crate::options::MirrorOptions;
use crate::plan::RoutePlanner;
use crate::progress::{MirrorProgress, MirrorSide};
use crate::session::MirrorInstance;
use crate::survey::{self, SourceView};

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
        let (env, progress) = (source.env().clone(), MirrorProgress::default());
        let context = Arc::new(MirrorContext {
            env: env.clone(),
            source,
            target,
            options,
            progress: progress.clone(),
            outdated: Notify::new(),
            fetch_bytes: AtomicI32::new(FETCH_BYTES_MIN),
        });
        let ((stop, mut stopping), (report, ended)) = (watch::channel(false), oneshot::channel());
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
            context.progress.lock().note_ended();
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
    let cluster = meet_source(context).await?;
    let name = context.options.name.clone().or(cluster.cluster_id.as_deref().map(legal_name));
    let name = name.unwrap_or_else(|| "default".to_owned());
    let (views, view) = watch::channel(SourceView::new(&cluster, &context.options));
    drop(cluster);
    let count = view.borrow().topics.len();
    match (count, context.options.until_caught_up) {
        (0, true) => {
            return Err(MirrorError::Incomplete("no topic of the source matches".to_owned()));
        }
        (0, false) => {
            tracing::warn!("the mirror \"{name}\" starts, but no topic of the source matches yet")
        }
        _ => tracing::info!(topics = count, "the mirror \"{name}\" starts"),
    }
    let instance = MirrorInstance {
        context: Arc::clone(context),
        name,
        id: format!("\"{:016x}\"", context.env.random_u64()),
        has_claimed: false,
        was_refused: false,
        planner: RoutePlanner::default(),
        views: view,
        stop: stop.clone(),
        paced_until: context.now(),
    };
    tokio::select! {
        biased;
        copied = copy(instance) => copied?,
        never = survey::watch_topics(context, &views) => match never {},
        never = survey::watch_ends(context, &views) => match never {},
        never = groups::watch(context) => match never {},
    }
    if *stop.borrow() { Ok(()) } else { finish(context).await }
}

async fn meet_source<E: Env>(context: &MirrorContext<E>) -> MirrorResult<Arc<Cluster>> {
    loop {
        match context.source.metadata(None).await {
            Ok(cluster) => {
                context.progress.lock().note_up(MirrorSide::Source);
                return Ok(cluster);
            }
            Err(error) if is_hopeless(context, &error) => return Err(MirrorError::Source(error)),
            Err(error) => {
                context.progress.lock().note_down(MirrorSide::Source, &error, context.now())
            }
        }
        context.env.sleep(PAUSE_MAX).await;
    }
}

async fn copy<E: Env>(mut instance: MirrorInstance<E>) -> MirrorResult {
    let (context, mut pause) = (Arc::clone(&instance.context), PAUSE_MIN);
    loop {
        let began = context.now();
        let ended = match instance.open().await {
            Ok(session) => session.run().await,
            Err(error) => Err(error),
        };
        let (side, error) = match &ended {
            Err(MirrorError::Source(error)) => (MirrorSide::Source, error),
            Err(MirrorError::Target(error)) => (MirrorSide::Target, error),
            _ => return ended,
        };
        if is_hopeless(&context, error) {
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

/// The last steps of a mirror that was to catch up.
async fn finish<E: Env>(context: &MirrorContext<E>) -> MirrorResult {
    let translated = groups::translate_all(context, &mut BTreeMap::new()).await;
    let progress = context.progress.lock();
    let lost = progress.totals.lost;
    let loss = (lost > 0)
        .then(|| format!("up to {lost} records were lost; the lines with LOST say which"));
    let fault =
        progress.first_obstacle().or(loss).or(translated.err().map(|error| error.to_string()));
    fault.map_or(Ok(()), |fault| Err(MirrorError::Incomplete(fault)))
}

/// Whether the mirror's own settings must be wrong. Once it has worked, it waits for a person to mend the cluster.
fn is_hopeless<E: Env>(context: &MirrorContext<E>, error: &Error) -> bool {
    let is_refusal = match error.code() {
        Some(code) => REFUSALS.contains(&code),
        None => !error.is_retriable(),
    };
    is_refusal && !context.options.never_gives_up && !context.progress.lock().has_plan
}

/// A cluster's id may be any text.
fn legal_name(id: &str) -> String {
    id.chars()
        .take(200)
        .map(|c| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' })
        .collect()
}

const REFUSALS: [ErrorCode; 8] = [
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
/// Time for the last commit.
const STOP_MAX: Duration = Duration::from_secs(5);
