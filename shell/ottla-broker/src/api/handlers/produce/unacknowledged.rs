//! The state of a Produce request between its append and its response, like Kafka's `DelayedProduce`.

use std::sync::Arc;

use ottla_client::wait_report::WaitCause;
use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::ProduceResponse;
use ottla_protocol::{Encoder, ErrorCode};
use ottla_replica_manager::Ticket;

use super::{EarlyAppends, NONE, failure};
use crate::api::answer::{Envelope, RequestError};
use crate::log::WalPositions;
use crate::meters::{AwaitedThing, NodeMeters};

/// The wait of a request for other replicas.
pub(crate) struct ReplicaWait {
    pub(super) ticket: Arc<Ticket>,
    /// Position in the response of each append for which the ticket waits.
    pub(super) places: Vec<(usize, usize)>,
}

/// A request whose records are appended and not yet committed. It is answered when the write-ahead logs of this node are durable up
/// to the positions in `mark`, and `awaited` is done.
pub(crate) struct Unacknowledged<E: Env> {
    pub(crate) mark: WalPositions,
    pub(crate) deadline: MonoTime,
    pub(super) envelope: Envelope,
    pub(super) response: ProduceResponse,
    pub(super) awaited: Option<ReplicaWait>,
    pub(super) early: EarlyAppends<E>,
}

impl<E: Env> Unacknowledged<E> {
    /// Whether the wait for other replicas is over, with or without success.
    pub(crate) fn is_replicated(&self) -> bool {
        self.awaited.as_ref().is_none_or(|awaited| awaited.ticket.is_done())
    }

    /// What the response is waiting for: other replicas, or this node's disk.
    pub(crate) fn awaited_thing(&self) -> AwaitedThing {
        match self.awaited.as_ref().filter(|awaited| !awaited.ticket.is_done()) {
            Some(awaited) => AwaitedThing::Replicas(Arc::clone(&awaited.ticket)),
            None => AwaitedThing::Known(WaitCause::Disk),
        }
    }

    pub(crate) fn throttle(&mut self, wait_ms: i32) {
        self.response.throttle_time_ms = wait_ms;
    }

    /// Writes the response. If there is an `error`, every partition gets it whose records are not known to be committed.
    pub(crate) fn answer(
        mut self,
        error: Option<ErrorCode>,
        meters: &NodeMeters,
        encoder: &mut Encoder,
    ) -> Result<(), RequestError> {
        // The positions of the committed partitions, in the order of the response.
        let mut committed = Vec::new();
        if let Some(ReplicaWait { ticket, places }) = &self.awaited {
            for (place, (topic, partition)) in places.iter().enumerate() {
                let topic_at = *topic;
                let answered =
                    &mut self.response.responses[topic_at].partition_responses[*partition];
                match ticket.outcome(place) {
                    Some(Ok(())) => committed.push((topic_at, *partition)),
                    Some(Err(failed)) => *answered = failure(answered.index, failed, NONE, None),
                    None => {}
                }
            }
        }
        if let Some(error) = error {
            for (topic_at, topic) in self.response.responses.iter_mut().enumerate() {
                for (at, answered) in topic.partition_responses.iter_mut().enumerate() {
                    if answered.error_code == 0 && committed.binary_search(&(topic_at, at)).is_err()
                    {
                        *answered = failure(answered.index, error, NONE, None);
                    }
                }
            }
        } else {
            for early in &self.early {
                if let Err(deposed) = early.partition.confirm_early_ack(early.epoch, early.offset) {
                    let (topic_at, at) = early.place;
                    let answered = &mut self.response.responses[topic_at].partition_responses[at];
                    *answered = failure(answered.index, deposed, NONE, None);
                }
            }
        }
        let partitions =
            self.response.responses.iter().flat_map(|topic| &topic.partition_responses);
        partitions.for_each(|answered| meters.produce_errors.count(answered.error_code));
        self.envelope.write(encoder, &self.response)
    }
}
