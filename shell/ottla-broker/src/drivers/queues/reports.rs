//! Reports records of a share group that will never be delivered, or not at their scheduled time, in the node's log and in `ottla
//! cluster health`.
//!
//! A *queue* is what Kafka calls a share-partition: the delivery state of one partition for one share group.

use ottla_env::{Env, WarningPause};
use ottla_queue::{DeadLetterCause, NoticeKind, QueueLimit, QueueNotice, SharedQueue};

use super::QueueDriver;
use super::led::{LedQueue, LedState};

pub(super) fn log_notices<E: Env>(queue: &LedQueue<E>, state: &mut LedState, is_last: bool) {
    let Some(machine) = &mut state.machine else { return };
    let fate = match state.settings.rules.has_dead_letters {
        true => "they become dead letters",
        false => "they are dropped, because the group has no topic for dead letters",
    };
    for QueueNotice { kind, records, offset } in machine.take_notices(is_last) {
        let text = match kind {
            NoticeKind::GivenUp(cause) => {
                let cause = match cause {
                    DeadLetterCause::Rejected => "a worker has rejected",
                    DeadLetterCause::DeliveryLimit => "failed at their last delivery",
                    DeadLetterCause::TimeToLive => "outlived their time to live",
                    DeadLetterCause::DueTime => {
                        "have a due time that is unreadable or beyond the retention"
                    }
                };
                &format!("a share group has given up records that {cause}; {fate}")
            }
            NoticeKind::Removed => {
                "retention or DeleteRecords has removed records that a share group has not finished"
            }
            NoticeKind::Unreadable => {
                "a share group ignores expiry times that it cannot read; write ISO 8601, or a number since 1970"
            }
            NoticeKind::Unschedulable => UNSCHEDULABLE,
        };
        let group = &queue.key.group;
        let partition = queue.partition.log.id();
        tracing::warn!(%group, %partition, records, first_offset = offset, "{text}");
    }
}

pub(super) fn log_limit<E: Env>(queue: &LedQueue<E>, state: &LedState, pause: &WarningPause) {
    if let Some(limit) = limit_of(state)
        && pause.is_over(&queue.env)
    {
        let group = &queue.key.group;
        let partition = queue.partition.log.id();
        tracing::warn!(%group, %partition, limit, "{AT_LIMIT}");
    }
}

const AT_LIMIT: &str =
    "waiting records of share groups hold up ready ones: add partitions, brokers or workers";
const UNSCHEDULABLE: &str = "jobs of share groups wait for a due time that is unreadable or beyond the retention, which \
    will delete them: raise the topic's retention.ms, or give the group dead letters";

fn limit_of(state: &LedState) -> Option<&'static str> {
    Some(match state.machine.as_ref()?.limit(state.upper)? {
        QueueLimit::StoredRanges => "the stored state is full",
        QueueLimit::Memory => "the memory for waiting records is full",
        QueueLimit::Keys => "too many records wait for their keys",
    })
}

impl<E: Env> QueueDriver<E> {
    /// Problems, each with the queues that have it.
    pub(crate) fn problems(&self) -> [(&'static str, Vec<String>); 2] {
        let mut limited = Vec::new();
        let mut unschedulable = Vec::new();
        for queue in self.all() {
            let place = || format!("{} of {}", queue.partition.log.id(), queue.key.group);
            queue.step(|state| {
                limited.extend(limit_of(state).map(|limit| format!("{} ({limit})", place())));
                let waits =
                    state.machine.as_ref().is_some_and(SharedQueue::has_unschedulable_records);
                unschedulable.extend(waits.then(place));
            });
        }
        [(AT_LIMIT, limited), (UNSCHEDULABLE, unschedulable)]
    }
}
