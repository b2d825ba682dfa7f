//! Carries out the steps of tiered storage for one replica, such as uploads, local retention and the deletion of objects.
//!
//! A log is *attached* once it has learned its log start offset from the bucket. To *evict* is to delete local segments whose
//! records are in the bucket. A *listing* asks the object store for the names of a partition's objects.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_log::retention::Breach;
use ottla_log::{LogError, PartitionLog, ReadView, RemovalReason, TieredPrefix};
use ottla_tier::{TierObject, TierStep, TieredLog, is_small_upload};

use super::TierDriver;
use crate::partition::registry::HostedPartition;
use crate::tier::TierFault;

impl<E: Env> TierDriver<E> {
    /// Returns whether the step has changed anything.
    pub(super) async fn carry_out(
        &self,
        partition: &HostedPartition<E>,
        view: ReadView,
        facts: &TieredLog,
        step: TierStep,
    ) -> Result<bool, TierFault> {
        let tier = &self.tier;
        let log = &partition.log;
        let objects = tier.of(log.id());
        match step {
            TierStep::Attach => self.attach(log, facts).await?,
            TierStep::List => {
                let listed = (partition.leader_epoch(), tier.env.now());
                tier.list(&objects, 0).await?;
                self.with_schedule(partition, |own| {
                    (own.listed, own.has_failed) = (Some(listed), false)
                });
            }
            TierStep::Expire(offset, breach) => {
                let why = match breach {
                    Breach::Time => RemovalReason::RetentionTime,
                    Breach::Size => RemovalReason::RetentionSize,
                    Breach::LogStart => RemovalReason::LeaderLogStart,
                };
                return self.expire(partition, offset, why).await;
            }
            TierStep::Leave => {
                return self
                    .expire(partition, facts.whole_start, RemovalReason::TierDisabled)
                    .await;
            }
            TierStep::Evict => return self.evict(log, facts.whole_start).await,
            TierStep::Delete { start, names } => {
                let has_claim = tier.renew_claim().await?.is_some();
                // The renewal may have found another generation in use.
                let has_records = names.iter().any(|name| TierObject::parse(name).is_some());
                if !has_claim || has_records && tier.keeps_objects(partition.topic_id()) {
                    return Ok(false);
                }
                // Record the new log start offset first, or the next leader would report the deleted objects as lost.
                if let Some(start) = start {
                    tier.bucket
                        .put(&objects.path(&TierObject::start_name(start)), Bytes::new())
                        .await?;
                }
                let paths: Vec<String> = names.iter().map(|name| objects.path(name)).collect();
                if !paths.is_empty() {
                    tier.bucket.delete(&paths).await?;
                }
                objects.known.lock().catalogue.note_deleted(start, &names);
            }
            TierStep::Upload(due) => {
                let is_small = is_small_upload(facts, &due);
                tier.upload(log, view, facts, due).await?;
                self.note_upload(partition, is_small);
            }
        }
        Ok(true)
    }

    /// Attaches a log to tiered storage: loads the state of the records below its local log start offset from the bucket. If that
    /// offset is 0, the object store is not called.
    async fn attach(&self, log: &Arc<PartitionLog<E>>, facts: &TieredLog) -> Result<(), TierFault> {
        let objects = self.tier.of(log.id());
        let log_start = facts.local_log_start;
        let mut front = TieredPrefix { start: log.whole_start(), ..TieredPrefix::default() };
        // A log whose topic has only just been tiered keeps its start. Objects below it can only be those of a copy of the cluster.
        if log_start > 0 && !facts.was_untiered {
            self.tier.list(&objects, 0).await?;
            if !objects.known.lock().catalogue.proves_start(facts) {
                return Err(TierFault::Missing(format!(
                    "the store has no records of {id}, whose local records begin at offset {log_start}: check ottla.tier.url and \
                     its mount. If no earlier records exist, confirm that with kafka-delete-records up to offset {log_start}",
                    id = log.id()
                )));
            }
            let found =
                objects.known.lock().catalogue.front(facts).map(|(at, one)| (at, one.clone()));
            if let Some((start, last)) = found {
                (front.start, front.epochs) =
                    (start, self.tier.read_index(&objects, &last).await?.epochs);
                tracing::info!(partition = %log.id(), start, "found the start of this log in the tier");
            }
        }
        self.change(log, move |log| log.attach(log_start, &front)).await
    }

    /// Deletes local segments whose records are in the tier. First it proves that they are, with a fresh listing and with a read,
    /// because the credentials may allow only writes.
    async fn evict(&self, log: &Arc<PartitionLog<E>>, from: i64) -> Result<bool, TierFault> {
        let objects = self.tier.of(log.id());
        self.tier.list(&objects, from).await?;
        let Some(facts) = log.tiered().filter(|facts| facts.whole_start >= from) else {
            return Ok(false);
        };
        let evicted: Vec<TierObject> = {
            let catalogue = &objects.known.lock().catalogue;
            catalogue.evicted(&facts).into_iter().take(EVICTIONS_MAX).cloned().collect()
        };
        for object in &evicted {
            match self.tier.agrees_with(log, &facts, object).await {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(fault @ TierFault::Failed(_)) => return Err(fault),
                // Forget the object, so that the leader uploads these records again.
                Err(fault) => {
                    objects.known.lock().catalogue.forget(object);
                    return Err(fault);
                }
            }
        }
        let Some(last) = evicted.last().cloned() else { return Ok(false) };
        self.change(log, move |log| log.evict_to(facts.whole_start, &last)).await?;
        Ok(log.whole_start() > from)
    }

    async fn expire(
        &self,
        partition: &HostedPartition<E>,
        offset: i64,
        why: RemovalReason,
    ) -> Result<bool, TierFault> {
        self.change(&partition.log, move |log| log.expire_tiered(offset, why)).await?;
        partition.watchers().wake_all();
        Ok(true)
    }

    async fn change(
        &self,
        log: &Arc<PartitionLog<E>>,
        change: impl FnOnce(&Arc<PartitionLog<E>>) -> Result<(), LogError> + Send + 'static,
    ) -> Result<(), TierFault> {
        let log = Arc::clone(log);
        let changed = self.tier.env.run_blocking(move || change(&log)).await;
        changed.map_err(TierFault::of)?.map_err(TierFault::of)
    }

    /// Reads damaged objects again from time to time, so that the health finding ends once the operator has restored them.
    pub(super) async fn check_damaged(&self) {
        loop {
            self.tier.env.sleep(CHECK_PAUSE_MIN).await;
            for (partition, facts) in self.tiered() {
                let objects = self.tier.of(partition.log.id());
                let now = self.tier.env.now();
                let first = {
                    let damaged = &mut objects.known.lock().damaged;
                    damaged.retain(|(one, _)| one.offsets.end > facts.log_start_offset);
                    damaged.first().map(|(one, _)| one.clone())
                };
                let is_due = self.with_schedule(&partition, |own| {
                    let is_due = first.is_some() && own.checks.until <= now;
                    match first {
                        None => own.checks = Default::default(),
                        Some(_) if is_due => own.checks.lengthen(now, CHECK_PAUSE_MAX),
                        Some(_) => {}
                    }
                    is_due
                });
                if is_due && let Some(object) = first {
                    self.tier.check_again(&objects, &object).await;
                }
            }
        }
    }
}

/// Limit for the objects whose records one step removes from the disk.
const EVICTIONS_MAX: usize = 32;
const CHECK_PAUSE_MIN: Duration = Duration::from_secs(10);
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(3600);
