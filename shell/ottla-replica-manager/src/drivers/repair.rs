//! Finds and repairs damage in the logs of this node (ADR 48). Each data directory has these tasks: the scrubber reads all files
//! and marks damage; another repairs the records that are marked as damaged; another deletes set-aside logs (`-stray` folders) once
//! their partition provably has their records.
//!
//! A repair fetches the records from any other replica as a consumer does, so brokers of Apache Kafka can supply them too. A leader
//! transfers its leadership to an intact replica, unless one round trip is enough for the repair.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, Task};
use ottla_log::{Damage, DataDir, PartitionLog, RepairError, SegmentPatch, WorkPiece};
use ottla_protocol::Uuid;
use ottla_trees::IndirectSort;

use crate::host::{HostCluster, ReplicaHandles};
use crate::partition::replica_context::ReplicaContext;

mod leadership_transfer;
mod redundant_strays;
mod scrubber;
mod source;

pub(crate) use scrubber::scrub_log;
pub use source::REPAIRING_REPLICA;
use source::RepairFetch;

/// Limits for the pause after an attempt that has repaired nothing. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Size of one fetch.
const PIECE_BYTES: u64 = 1 << 20;

/// The state that the scrubber and the repair tasks of one data directory share.
struct DirRepairs<E: Env> {
    handles: ReplicaHandles<E>,
    dir: DataDir<E>,
    cluster: Arc<dyn HostCluster<E>>,
    replicas: Arc<ReplicaContext<E>>,
}

type RepairedLog<E> = Arc<PartitionLog<E>>;

/// Starts the tasks of all directories.
pub fn start_repairs<E: Env>(
    handles: &ReplicaHandles<E>,
    cluster: &Arc<dyn HostCluster<E>>,
    replicas: &Arc<ReplicaContext<E>>,
) -> Vec<Task> {
    let env = &handles.env;
    let mut tasks = Vec::new();
    for dir in handles.data_dirs.iter().cloned() {
        let handles = handles.clone();
        let cluster = Arc::clone(cluster);
        let replicas = Arc::clone(replicas);
        let repairs = Arc::new(DirRepairs { handles, dir, cluster, replicas });
        tasks.push(env.spawn_lasting("hand-over", Arc::clone(&repairs).transfer_logs_with_gaps()));
        tasks.push(env.spawn_lasting("repair", Arc::clone(&repairs).repair_all()));
        tasks.push(env.spawn_lasting("scrubber", Arc::clone(&repairs).scrub_all()));
        tasks.push(env.spawn_lasting("leftovers", repairs.delete_redundant_strays()));
    }
    tasks
}

/// Runs a step on the pool for blocking calls.
async fn blocking<E: Env, T: Send + 'static>(
    env: &E,
    step: impl FnOnce() -> Result<T, RepairError> + Send + 'static,
) -> Result<T, RepairError> {
    env.run_blocking(step).await.unwrap_or(Err(RepairError::Outdated))
}

impl<E: Env> DirRepairs<E> {
    /// Runs until it is aborted.
    async fn repair_all(self: Arc<Self>) {
        let env = &self.handles.env;
        let mut pause = PAUSE_MIN;
        let mut known = Vec::new();
        loop {
            let logs =
                if self.dir.failed().is_none() { self.dir.damaged_logs() } else { Vec::new() };
            let began = env.now();
            let mut stuck = Vec::new();
            let mut has_repaired = false;
            for log in &logs {
                for damage in log.damage() {
                    match self.repair(log, &damage).await {
                        Ok(()) => has_repaired = true,
                        Err(RepairError::Outdated) => {}
                        Err(error) => {
                            self.note_stuck(log, &damage, &error, &known).await;
                            stuck.push(damage);
                        }
                    }
                }
            }
            known = stuck;
            self.save_marks().await;
            if logs.is_empty() {
                // Wake up regularly even without a notification. None is sent when a move between data directories ends and the
                // replica's new log is damaged.
                let _quiet = env.timeout(PAUSE_MAX, self.dir.damage_noted()).await;
                pause = PAUSE_MIN;
            } else if !has_repaired {
                // Pause at least as long as the attempt took, to spare a disk whose reads fail slowly.
                let is_noted =
                    env.timeout(pause.max(env.now().since(began)), self.dir.damage_noted()).await;
                pause = if is_noted.is_ok() { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
            }
        }
    }

    async fn save_marks(&self) {
        let dir = self.dir.clone();
        if let Err(error) = blocking(&self.handles.env, move || Ok(dir.save_marks()?)).await {
            tracing::debug!(%error, "cannot store the marks of damaged records; the next change retries it");
        }
    }

    /// Logs the first failure to repair this damage, and scrubs the rest of the segment, so that the operator sees all of its
    /// damage.
    async fn note_stuck(
        &self,
        log: &RepairedLog<E>,
        damage: &Damage,
        error: &RepairError,
        known: &[Damage],
    ) {
        if !known.contains(damage) {
            tracing::warn!(
                %error,
                "cannot repair {damage} now, and retries. If no replica has these records, put the file back from a backup, or \
                 give them up with `ottla cluster accept-loss {}:{}`",
                damage.id.topic, damage.id.partition
            );
            let _retried =
                scrubber::scrub_segment(&self.handles.env, log, damage.offsets.start).await;
        }
    }

    /// Makes one attempt to repair a damaged range. After [`RepairError::Outdated`] the log has changed, and the caller retries
    /// later.
    async fn repair(&self, log: &RepairedLog<E>, damage: &Damage) -> Result<(), RepairError> {
        let Some(patch) = self.begin_patch(log, damage).await? else {
            // Scrub the segment again: its indexes may have been built while it was damaged, and it may have more damage.
            let _retried =
                scrubber::scrub_segment(&self.handles.env, log, damage.offsets.start).await;
            return Ok(());
        };
        if log.id().topic_id == Uuid::ONE {
            self.cluster.renew_snapshot().await;
            return Err(RepairError::Outdated);
        }
        let offset = patch.wanted().start;
        let mut patch = Some(patch);
        let mut failure = RepairError::Unfit("the partition has no other replica");
        let mut differing = Vec::new();
        for source in self.sources(log) {
            let patch = match patch.take() {
                Some(patch) => patch,
                None => self.begin_patch(log, damage).await?.ok_or(RepairError::Outdated)?,
            };
            match self.patch(log, source, patch).await {
                Ok(()) => return Ok(()),
                // Patching the file has failed, so fetch the whole segment instead. Writing a new file also avoids sectors that
                // cannot be written.
                Err(RepairError::Differs | RepairError::Disk(_)) => differing.push(source),
                Err(RepairError::Outdated) => return Err(RepairError::Outdated),
                Err(error) => failure = error,
            }
        }
        let offset = offset.max(damage.offsets.start);
        for source in differing {
            self.transfer_leadership(
                log,
                source,
                offset..damage.offsets.end.max(offset + 1),
                false,
            )
            .await;
            match self.refetch_segment(log, source, offset).await {
                Ok(()) | Err(RepairError::Outdated) => return Err(RepairError::Outdated),
                Err(error) => failure = error,
            }
        }
        if damage.offsets.start >= log.offsets().high_watermark {
            self.give_up_uncommitted(log).await;
        }
        if !damage.is_accepted {
            return Err(failure);
        }
        let log = Arc::clone(log);
        blocking(&self.handles.env, move || log.begin_rewrite(offset, false)?.drop_damage())
            .await?;
        Err(RepairError::Outdated)
    }

    async fn begin_patch(
        &self,
        log: &RepairedLog<E>,
        damage: &Damage,
    ) -> Result<Option<SegmentPatch<E>>, RepairError> {
        let log = Arc::clone(log);
        let offsets = damage.offsets.clone();
        blocking(&self.handles.env, move || log.begin_patch(&offsets)).await
    }

    /// The other replicas, those in sync first.
    fn sources(&self, log: &RepairedLog<E>) -> Vec<i32> {
        let image = self.cluster.image();
        let Some(state) = image.topics.partition(log.id().topic_id, log.id().partition) else {
            return Vec::new();
        };
        let mut others: Vec<i32> = state
            .replicas
            .iter()
            .copied()
            .filter(|id| *id != self.handles.identity.node_id)
            .collect();
        others.indirect_sort_by_key(|id| !state.isr.contains(id));
        others
    }

    /// Overwrites the damaged bytes with those of `source`. Readers are waiting for this, so it does not pause for appends.
    async fn patch(
        &self,
        log: &RepairedLog<E>,
        source: i32,
        mut patch: SegmentPatch<E>,
    ) -> Result<(), RepairError> {
        // The damaged part includes records below the local log start offset, which no replica serves.
        if patch.wanted().start < log.offsets().local_log_start_offset.get() {
            return Err(RepairError::Differs);
        }
        if patch.wanted_bytes() > PIECE_BYTES {
            self.transfer_leadership(log, source, patch.wanted(), false).await;
        }
        loop {
            // The patch accepts only batches with this log's leader epochs, so the batches need not be committed.
            let question = RepairFetch {
                takes_uncommitted: true,
                ..RepairFetch::records(patch.wanted(), patch.wanted_bytes().min(PIECE_BYTES))
            };
            let records = self.ask(source, log.id(), &question).await?.records;
            let taken =
                blocking(&self.handles.env, move || Ok((patch.take(&records)?, patch))).await?;
            let (false, rest) = taken else { return Ok(()) };
            patch = rest;
        }
    }

    /// Fetches the segment with `offset` again from `source`; in a compacted log, all closed segments. The new files come into use
    /// with the next checkpoint.
    async fn refetch_segment(
        &self,
        log: &RepairedLog<E>,
        source: i32,
        offset: i64,
    ) -> Result<(), RepairError> {
        let env = &self.handles.env;
        let own = Arc::clone(log);
        let mut rewrite = blocking(env, move || own.begin_rewrite(offset, true)).await?;
        loop {
            let answer = self
                .ask(source, log.id(), &RepairFetch::records(rewrite.wanted(), PIECE_BYTES))
                .await;
            let began = env.now();
            let bytes = answer.as_ref().map_or(0, |answer| answer.records.len() as u64);
            // `rewrite` is also dropped on the blocking pool, because dropping it deletes its files.
            let step = move || {
                let answer = answer?;
                Ok((!rewrite.take(&answer.records, answer.high_watermark)?).then_some(rewrite))
            };
            let Some(rest) = blocking(env, step).await? else { return Ok(()) };
            rewrite = rest;
            log.give_way(WorkPiece { began, bytes }).await;
        }
    }
}
