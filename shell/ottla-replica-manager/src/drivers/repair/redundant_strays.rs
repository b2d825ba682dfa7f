//! Deletes a set-aside log (a `-stray` folder) once its partition provably has its records: all replicas are in sync, and the
//! leader has committed the log's last batch and reports no gap in its range. Two logs that have the same batch in the same leader
//! epoch are equal up to that batch.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::{Scope, resolve};
use ottla_env::{Env, MonoTime};
use ottla_log::{AsideLog, AsideReason, RepairError, TopicIdPartition};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::records::BatchHeader;

use super::source::{DELETED, RepairFetch};
use super::{DirRepairs, blocking};

/// Limits for the pause between two checks of a log. The pause doubles after each check that fails.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// The last batch of one set-aside log, and when to check the log again.
struct StrayCheck {
    last: Option<BatchHeader>,
    due: MonoTime,
    pause: Duration,
}

impl<E: Env> DirRepairs<E> {
    /// Runs until it is aborted.
    pub(super) async fn delete_redundant_strays(self: Arc<Self>) {
        let env = &self.handles.env;
        let mut known = BTreeMap::<PathBuf, StrayCheck>::new();
        loop {
            env.sleep(PAUSE_MIN).await;
            let aside = self.dir.aside();
            let mut before = std::mem::take(&mut known);
            for log in aside {
                let mut leftover = before.remove(&log.path);
                let is_due = leftover.as_ref().is_none_or(|leftover| leftover.due <= env.now());
                if let Some(leader) = self.witness_for(&log)
                    && is_due
                {
                    leftover = self.drop_if_proven(&log, leader, leftover).await;
                }
                known.extend(leftover.map(|leftover| (log.path, leftover)));
            }
        }
    }

    /// Returns the leader to ask whether a set-aside log is redundant. `None` if the log is of a kind that must be kept, or if a
    /// replica of its partition is out of sync or known to lack records.
    fn witness_for(&self, aside: &AsideLog) -> Option<i32> {
        use AsideReason::{Damaged, NotAssigned, Truncated, UnknownSegments};
        let image = self.cluster.image();
        let state = image.topics.partition(aside.topic_id, aside.partition)?;
        let own = self.handles.data_dirs.partition(aside.topic_id, aside.partition);
        let is_whole = own.is_none_or(|own| {
            !own.awaits_records()
                && own.gaps().iter().all(|gap| gap.offsets.end <= aside.offsets.start)
        });
        let is_copy = matches!(aside.reason, Damaged | NotAssigned | Truncated | UnknownSegments);
        (is_copy && is_whole && state.has_leader() && state.isr.len() == state.replicas.len())
            .then_some(state.leader)
    }

    async fn drop_if_proven(
        &self,
        aside: &AsideLog,
        leader: i32,
        known: Option<StrayCheck>,
    ) -> Option<StrayCheck> {
        let env = &self.handles.env;
        let dir = self.dir.clone();
        let log = aside.clone();
        let (last, pause) = match known {
            Some(StrayCheck { last, pause, .. }) => (last, (pause * 2).min(PAUSE_MAX)),
            None => (blocking(env, move || Ok(dir.last_aside_batch(&log)?)).await.ok()?, PAUSE_MIN),
        };
        if self.is_redundant(aside, last, leader).await && self.witness_for(aside) == Some(leader) {
            let dir = self.dir.clone();
            let log = aside.clone();
            let _stopping = env.run_blocking(move || dir.drop_redundant(&log)).await;
        }
        Some(StrayCheck { last, due: env.now() + pause, pause })
    }

    /// Whether `leader` has all records of a set-aside log. Without a `last` batch the folder has only damaged bytes, and it is
    /// enough that the leader has those offsets.
    async fn is_redundant(&self, aside: &AsideLog, last: Option<BatchHeader>, leader: i32) -> bool {
        let id = TopicIdPartition {
            topic: aside.topic.clone().into(),
            topic_id: aside.topic_id,
            partition: aside.partition,
        };
        let image = self.cluster.image();
        let policy = self.setting(&image, aside, "cleanup.policy").unwrap_or_default();
        let end = last.map_or(0, |last| last.next_offset()).max(aside.offsets.end);
        let (from, last_epoch) = match last {
            // In a compacted topic the cleaner may have removed the last batch. So let the leader check the batch's leader epoch
            // instead of comparing the batch.
            Some(last) if policy.contains("compact") => {
                (last.next_offset(), last.partition_leader_epoch)
            }
            Some(last) => (last.base_offset, -1),
            None => (end, -1),
        };
        let question = RepairFetch {
            offsets: aside.offsets.start..end,
            from,
            max_bytes: 1,
            last_epoch,
            takes_uncommitted: false,
        };
        match (self.ask(leader, &id, &question).await, last) {
            (Ok(answer), _) if answer.high_watermark < end => false,
            (Ok(_), None) => true,
            // A leader forgets the epochs below its log start offset, so its response counts only if the batch is not below that.
            (Ok(answer), Some(last)) if last_epoch >= 0 => answer.log_start <= last.base_offset,
            (Ok(answer), Some(last)) => BatchHeader::parse(&answer.records) == Ok(last),
            // The leader has deleted these offsets. The log is redundant if retention would have removed its records from any
            // replica.
            (Err(RepairError::Unfit(DELETED)), Some(last))
                if policy.contains("delete") && last.max_timestamp >= 0 =>
            {
                let kept_ms = self
                    .setting(&image, aside, "retention.ms")
                    .and_then(|text| text.trim().parse::<i64>().ok());
                let is_expired = |kept_ms| {
                    (0..self.handles.env.wall_ms().saturating_sub(last.max_timestamp))
                        .contains(&kept_ms)
                };
                let own = self.handles.data_dirs.partition(id.topic_id, id.partition);
                kept_ms.is_some_and(is_expired) && own.is_some_and(|own| own.deleted_to() >= end)
            }
            (Err(_), _) => false,
        }
    }

    fn setting(
        &self,
        image: &MetadataImage,
        aside: &AsideLog,
        name: &'static str,
    ) -> Option<String> {
        let config = self.handles.config.get();
        let overrides = image.configs.topic(&aside.topic);
        resolve::scoped_text(Scope::Topic, &config.layers, overrides, name)
            .map(|text| text.to_string())
    }
}
