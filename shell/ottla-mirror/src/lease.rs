//! Lets the nodes of a cluster share one mirror: the owner writes a heartbeat, and another node takes over when that ends.
//!
//! The heartbeat only decides when a node tries to take over. It is the target's transactional fencing that keeps two owners from
//! copying a record twice.

use std::convert::Infallible;
use std::time::Duration;

use ottla_client::Result;
use ottla_env::Env;
use ottla_protocol::Str;
use serde::{Deserialize, Serialize};

use crate::context::{MirrorContext, has_topic};
use crate::progress::{MirrorSide, Obstacle};
use crate::state_topic::{NOTES, StateEntry, StateTable};

/// The value of the state topic's key [`ALIVE`].
#[derive(Serialize, Deserialize)]
struct OwnerHeartbeat {
    /// The id of the node that runs the mirror. `None` for the command `ottla mirror`.
    node: Option<i32>,
    /// The owner's prefix and patterns.
    topics: String,
    /// Makes each heartbeat differ from the last.
    time_ms: i64,
}

/// Waits until this node should claim the mirror's name. At startup it need not wait for the heartbeat of its own previous run to
/// expire.
pub(crate) async fn stand_by<E: Env>(context: &MirrorContext<E>, state: &Str, is_start: bool) {
    let mut notes = StateTable::new(state, NOTES);
    let mut last = None::<String>;
    let mut heard_at = context.now();
    loop {
        match look(context, &mut notes).await {
            Err(error) => {
                context.progress.lock().note_down(MirrorSide::Target, &error, context.now());
                // The owner may be unable to reach the target too, so the time of this outage does not count towards its heartbeat
                // timeout.
                heard_at = context.now();
            }
            Ok(None) => break,
            Ok(Some((text, owner))) => {
                let is_own_id = owner.node == context.options.node_id;
                let mut progress = context.progress.lock();
                let is_silent = context.now().since(heard_at) >= SILENCE_MAX;
                if last.is_none() && is_start && is_own_id {
                    break;
                } else if last.as_ref() != Some(&text) {
                    heard_at = context.now();
                    progress.note_standby();
                    let is_rival = is_own_id || owner.topics != context.options.selection();
                    match last.replace(text).filter(|_| is_rival) {
                        Some(_) => progress.block(Obstacle::Rival, RIVAL.to_owned(), heard_at),
                        None => progress.unblock(&Obstacle::Rival),
                    }
                } else if is_silent && progress.totals.is_source_up {
                    tracing::warn!(
                        "the instance that ran the mirror is silent; this node takes over"
                    );
                    break;
                }
                progress.note_up(MirrorSide::Target);
            }
        }
        context.env.sleep(LOOK_EVERY).await;
    }
    let mut progress = context.progress.lock();
    progress.totals.is_standby = false;
    progress.unblock(&Obstacle::Rival);
}

async fn look<E: Env>(
    context: &MirrorContext<E>,
    notes: &mut StateTable,
) -> Result<Option<(String, OwnerHeartbeat)>> {
    if !has_topic(&context.target, &notes.partition.topic).await? {
        return Ok(None);
    }
    notes.catch_up(&context.target).await?;
    let text = notes.entries.get(ALIVE);
    Ok(text.and_then(|text| Some((text.clone(), serde_json::from_str(text).ok()?))))
}

/// Writes heartbeats while this instance owns the name and reaches its source.
pub(crate) async fn beat<E: Env>(context: &MirrorContext<E>, state: &Str) -> Infallible {
    let mut notes = StateTable::new(state, NOTES);
    loop {
        context.env.sleep(BEAT_EVERY).await;
        let is_fit = {
            let progress = context.progress.lock();
            progress.is_owner && progress.totals.is_source_up
        };
        if is_fit && let Err(error) = notes.put(&context.target, &[heartbeat(context)]).await {
            tracing::debug!(%error, "the mirror cannot write its heartbeat");
        }
    }
}

pub(crate) fn heartbeat<E: Env>(context: &MirrorContext<E>) -> StateEntry {
    let own = OwnerHeartbeat {
        node: context.options.node_id,
        topics: context.options.selection(),
        time_ms: context.env.wall_ms(),
    };
    (ALIVE.to_owned(), serde_json::to_string(&own).ok())
}

/// Lets another node take over at once.
pub(crate) async fn release<E: Env>(context: &MirrorContext<E>, state: &Str) {
    let mut notes = StateTable::new(state, NOTES);
    let gone = [(ALIVE.to_owned(), None)];
    if std::mem::take(&mut context.progress.lock().is_owner) {
        let _silence_tells_too =
            context.env.timeout(RELEASE_MAX, notes.put(&context.target, &gone)).await;
    }
}

/// The key of the heartbeat. It is deleted when the owner stops.
pub(crate) const ALIVE: &str = "alive";
const RIVAL: &str = "another mirror with other topics, or of another cluster, uses the same name; \
                     give each its own ottla.mirror.name";
const BEAT_EVERY: Duration = Duration::from_secs(4);
const LOOK_EVERY: Duration = Duration::from_secs(2);
const SILENCE_MAX: Duration = Duration::from_secs(15);
const RELEASE_MAX: Duration = Duration::from_secs(1);
