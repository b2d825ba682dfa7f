//! Transfers the leadership of a partition whose log is damaged or has gaps. The new leader must have served the affected records,
//! and must know of no damage or gap in its own log. So the leadership never goes back and forth.
//!
//! A *gap* is a range of offsets in a log whose segment files are missing.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AlterPartitionRequest;
use ottla_protocol::messages::alter_partition_request::TopicData;
use ottla_protocol::private_fields::LeadershipOffer;

use super::source::RepairFetch;
use super::{DirRepairs, RepairedLog};
use crate::drivers::isr::unchanged_isr;

/// Pause between two checks for gaps.
const CHECK_PAUSE: Duration = Duration::from_secs(2);
/// How long to wait for the controller's response. After that the repair continues without it.
const ANSWER_MAX: Duration = Duration::from_secs(2);

impl<E: Env> DirRepairs<E> {
    /// Transfers the leadership of logs with gaps. Only a follower can fill a gap, because it must truncate its log to do so. Runs
    /// until it is aborted.
    pub(super) async fn transfer_logs_with_gaps(self: Arc<Self>) {
        loop {
            self.handles.env.sleep(CHECK_PAUSE).await;
            for loss in self.dir.losses() {
                let Some(log) = self.dir.partition(loss.id.topic_id, loss.id.partition) else {
                    continue;
                };
                for source in self.sources(&log) {
                    if self.transfer_leadership(&log, source, loss.offsets.clone(), true).await {
                        break;
                    }
                }
            }
        }
    }

    /// Returns whether `successor` leads in place of this node. With `lacks_records`, this replica leaves the ISR.
    pub(super) async fn transfer_leadership(
        &self,
        log: &RepairedLog<E>,
        successor: i32,
        offsets: Range<i64>,
        lacks_records: bool,
    ) -> bool {
        let Some(request) = self.offer(log, LeadershipOffer { successor, lacks_records }) else {
            return false;
        };
        let answer = self.ask(successor, log.id(), &RepairFetch::records(offsets.clone(), 1)).await;
        if !answer.is_ok_and(|answer| {
            answer.is_whole && ottla_log::has_records_below(&answer.records, offsets.end)
        }) {
            return false;
        }
        let is_done = self.send(request).await;
        if is_done {
            tracing::info!(
                "broker {successor} leads {} in place of this node: it has the offsets {} to {}",
                log.id(),
                offsets.start,
                offsets.end - 1
            );
        }
        is_done
    }

    /// Transfers the leadership because of damaged records that are not committed and that no replica can supply. No follower could
    /// ever fetch past them, so nothing would be committed again. This is safe: every eligible replica has all committed records,
    /// and this replica truncates the others as a follower.
    pub(super) async fn give_up_uncommitted(&self, log: &RepairedLog<E>) {
        for successor in self.sources(log) {
            if let Some(request) =
                self.offer(log, LeadershipOffer { successor, lacks_records: false })
                && self.send(request).await
            {
                return tracing::info!(
                    "broker {successor} leads {} in place of this node, whose uncommitted records are damaged",
                    log.id()
                );
            }
        }
    }

    /// Returns whether the controller has elected the successor.
    async fn send(&self, request: AlterPartitionRequest) -> bool {
        let response = self.cluster.transfer_leadership(request, ANSWER_MAX).await;
        let mut answers =
            response.iter().flat_map(|one| &one.topics).flat_map(|one| &one.partitions);
        answers.any(|one| one.error_code == ErrorCode::NewLeaderElected.code())
    }

    /// The AlterPartition request that transfers the leadership. `None` unless this node is the leader, and the successor is in
    /// sync or eligible. The request fails if the partition changes meanwhile.
    fn offer(&self, log: &RepairedLog<E>, offer: LeadershipOffer) -> Option<AlterPartitionRequest> {
        let image = self.cluster.image();
        let id = log.id();
        let me = self.replicas.me();
        let state = image.topics.partition(id.topic_id, id.partition)?;
        if state.leader != me.id || !state.may_lead(offer.successor) {
            return None;
        }
        let partition = unchanged_isr(id.partition, state, offer.field());
        let topic =
            TopicData { topic_id: id.topic_id, partitions: vec![partition], ..Default::default() };
        Some(AlterPartitionRequest {
            broker_id: me.id,
            broker_epoch: me.broker_epoch,
            topics: vec![topic],
            ..Default::default()
        })
    }
}
