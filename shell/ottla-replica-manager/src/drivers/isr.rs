//! The task that changes ISRs. It sends the changes that leaders on this node propose to the controller (AlterPartition), one
//! request at a time, and passes the responses back. Every few seconds each leader checks its followers, which also recovers from a
//! lost response. The task also stores the high watermarks in the logs, so that they survive a restart, and closes partitions whose
//! disk has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, Task};
use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use ottla_protocol::messages::{AlterPartitionRequest, alter_partition_response};
use ottla_protocol::private_fields::{LeadershipOffer, SlowBroker};
use ottla_protocol::{ErrorCode, RawTaggedField, Uuid};
use ottla_replica::IsrMember;
use ottla_replica::leader::{AlterOutcome, Altered, Proposal};
use ottla_trees::CollectTree;

use crate::host::HostCluster;
use crate::identity::SharedConfig;
use crate::partition::registry::{HostedPartition, PartitionRegistry};
use crate::partition::replica_context::PartitionKey;

mod changes;
mod slow_replicas;

use changes::{IsrBefore, IsrChanges};

/// Limit for partitions in a request.
pub(super) const PARTITIONS_MAX: usize = 2000;
/// Limits for the pause between two checks of the leaders.
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(5);
const CHECK_PAUSE_MIN: Duration = Duration::from_millis(10);
/// Pause between two writes of the high watermarks, as in Kafka.
const STORE_PAUSE: Duration = Duration::from_secs(5);
/// Changes within this time are logged together.
const LOG_PAUSE: Duration = Duration::from_secs(1);

/// The task that changes ISRs.
pub struct IsrDriver<E: Env> {
    env: E,
    registry: Arc<PartitionRegistry<E>>,
    config: SharedConfig,
    cluster: Arc<dyn HostCluster<E>>,
}

impl<E: Env> IsrDriver<E> {
    pub fn new(
        env: E,
        registry: Arc<PartitionRegistry<E>>,
        config: SharedConfig,
        cluster: Arc<dyn HostCluster<E>>,
    ) -> Arc<Self> {
        Arc::new(Self { env, registry, config, cluster })
    }

    /// Runs until it is aborted.
    pub fn start(self: &Arc<Self>) -> Task {
        let driver = Arc::clone(self);
        self.env.spawn_lasting("isr", async move {
            // The slow-replica checks continue while a request waits for the controller.
            tokio::select! {
                biased;
                () = driver.run() => {}
                () = driver.run_slow_replica_checks() => {}
            }
        })
    }

    async fn run(&self) {
        let mut next_check = self.env.sleep_until(self.env.now());
        let mut next_store = self.env.sleep(STORE_PAUSE);
        let mut next_log = self.env.sleep(LOG_PAUSE);
        let mut changes = IsrChanges::default();
        loop {
            tokio::select! {
                biased;
                () = self.registry.node_wide().proposed() => {
                    let is_first = changes.is_empty();
                    self.send_proposals(&mut changes).await;
                    if is_first {
                        next_log = self.env.sleep(LOG_PAUSE);
                    }
                }
                () = &mut next_log, if !changes.is_empty() => changes.log(),
                () = &mut next_check => {
                    let pause = self.tick();
                    next_check = self.env.sleep(pause);
                }
                () = &mut next_store => {
                    self.store_high_watermarks();
                    next_store = self.env.sleep(STORE_PAUSE);
                }
            }
        }
    }

    /// Runs the timers of every leader. Returns the pause until the next check.
    fn tick(&self) -> Duration {
        let mut next_ms = i64::MAX;
        for topic in self.registry.topics() {
            for partition in topic.partitions().filter(|partition| partition.leads_others()) {
                next_ms = next_ms.min(partition.tick().unwrap_or(i64::MAX));
            }
        }
        let left = next_ms.saturating_sub(self.registry.node_wide().now_ms());
        let left = Duration::from_millis(u64::try_from(left).unwrap_or(0));
        // Check at half of `replica.lag.time.max.ms` as Kafka does, or earlier if a leader has a deadline.
        let lag_ms = self.config.get().replication.replica_lag_time_max_ms;
        let usual = Duration::from_millis(u64::try_from(lag_ms / 2).unwrap_or(0));
        left.min(usual).clamp(CHECK_PAUSE_MIN, CHECK_PAUSE_MAX)
    }

    /// Stores the high watermarks, and closes partitions whose disk has failed.
    fn store_high_watermarks(&self) {
        for topic in self.registry.topics() {
            for partition in topic.partitions() {
                if partition.log.is_offline() {
                    partition.close(ErrorCode::KafkaStorageError);
                } else if let Err(error) = partition.log.note_high_watermark() {
                    let partition = partition.log.id();
                    tracing::debug!(
                        %partition, %error,
                        "cannot store the high watermark; the next attempt is in 5 s"
                    );
                }
            }
        }
    }

    async fn send_proposals(&self, changes: &mut IsrChanges) {
        let mut proposals = self.registry.node_wide().take_proposals();
        while !proposals.is_empty() {
            let rest = match proposals.keys().nth(PARTITIONS_MAX).copied() {
                Some(at) => proposals.split_off(&at),
                None => BTreeMap::new(),
            };
            self.send(&proposals, changes).await;
            proposals = rest;
        }
    }

    fn request(&self, proposals: &BTreeMap<PartitionKey, Proposal>) -> AlterPartitionRequest {
        let me = self.registry.node_wide().me();
        let mut request = AlterPartitionRequest {
            broker_id: me.id,
            broker_epoch: me.broker_epoch,
            ..AlterPartitionRequest::default()
        };
        if proposals.values().any(|proposal| proposal.successor.is_some()) {
            let node_wide = self.registry.node_wide();
            node_wide.slow_brokers.lock().note_leadership_transfer(me.id, node_wide.now_ms());
            let own = SlowBroker { node_id: me.id, has_slow_disk: true };
            request.unknown_tagged_fields.push(SlowBroker::field(&[own]));
        }
        for ((topic_id, index), proposal) in proposals {
            add_partition(&mut request, *topic_id, partition_request(*index, proposal));
        }
        request
    }

    async fn send(&self, proposals: &BTreeMap<PartitionKey, Proposal>, changes: &mut IsrChanges) {
        // Read the old ISRs before sending, because the metadata image with the new ISRs may arrive before the controller's
        // response.
        let isr_before = self.isr_before(proposals);
        let answered = self.cluster.change_isr(self.request(proposals)).await;
        let follows_silence = answered.as_ref().is_ok_and(|answered| answered.follows_silence);
        let response = match answered.map(|answered| answered.response) {
            Ok(response) if response.error_code == 0 => Some(response),
            Ok(response) => {
                let error = ErrorCode::from_code_or_unknown(response.error_code);
                tracing::debug!(
                    %error,
                    "the controller rejected a change of in-sync replicas; the leader retries"
                );
                None
            }
            Err(error) => {
                tracing::debug!(
                    %error,
                    "the controller did not answer a request to change in-sync replicas; the \
                     leader retries"
                );
                None
            }
        };
        let answers = response.iter().flat_map(|response| &response.topics).flat_map(|topic| {
            topic.partitions.iter().map(|one| ((topic.topic_id, one.partition_index), one))
        });
        let answers: BTreeMap<PartitionKey, _> = answers.collect_map();
        for (key, proposal) in proposals {
            let Some(partition) = self.partition(*key) else { continue };
            let outcome = answers
                .get(key)
                .map_or(AlterOutcome::Unknown, |answer| outcome(answer, follows_silence));
            if let (AlterOutcome::Stored { isr, .. }, Some(isr_before)) =
                (&outcome, isr_before.get(key))
            {
                changes.add(isr_before, &proposal.isr, isr);
            }
            let code = answers.get(key).map(|answer| answer.error_code);
            if let Some(successor) = proposal.successor
                && code == Some(ErrorCode::NewLeaderElected.code())
            {
                changes.add_leadership_transfer(successor);
            }
            partition.altered(Altered {
                leader_epoch: proposal.leader_epoch,
                partition_epoch: proposal.partition_epoch,
                outcome,
            });
        }
    }

    fn isr_before(
        &self,
        proposals: &BTreeMap<PartitionKey, Proposal>,
    ) -> BTreeMap<PartitionKey, IsrBefore> {
        let now_ms = self.registry.node_wide().now_ms();
        let isr_before = proposals.keys().filter_map(|key| {
            let partition = self.partition(*key)?;
            Some((*key, partition.with_leader(|leader| IsrBefore::of(leader, now_ms))?))
        });
        isr_before.collect_map()
    }

    fn partition(&self, (topic_id, index): (Uuid, i32)) -> Option<Arc<HostedPartition<E>>> {
        self.registry.topic_by_id(topic_id)?.partition(index).cloned()
    }
}

/// Adds a partition to the request. The partitions of one topic must be added one after another.
pub(super) fn add_partition(
    request: &mut AlterPartitionRequest,
    topic_id: Uuid,
    partition: PartitionData,
) {
    match request.topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
        Some(topic) => topic.partitions.push(partition),
        None => {
            let partitions = vec![partition];
            request.topics.push(TopicData { topic_id, partitions, ..Default::default() });
        }
    }
}

/// The part of a request that keeps a partition's ISR, and only carries a private field to the controller. It fails if the partition
/// changes meanwhile. It needs no broker epochs, because all of its brokers are in the ISR already.
pub(super) fn unchanged_isr(
    index: i32,
    state: &PartitionRegistration,
    field: RawTaggedField,
) -> PartitionData {
    let proposal = Proposal {
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        isr: state.isr.iter().copied().map(IsrMember::bare).collect(),
        successor: None,
    };
    PartitionData { unknown_tagged_fields: vec![field], ..partition_request(index, &proposal) }
}

fn partition_request(index: i32, proposal: &Proposal) -> PartitionData {
    let members = proposal.isr.iter().map(|member| BrokerState {
        broker_id: member.id,
        broker_epoch: member.broker_epoch,
        ..BrokerState::default()
    });
    let offer =
        proposal.successor.map(|successor| LeadershipOffer { successor, lacks_records: false });
    PartitionData {
        unknown_tagged_fields: offer.map(|offer| offer.field()).into_iter().collect(),
        partition_index: index,
        leader_epoch: proposal.leader_epoch,
        new_isr_with_epochs: members.collect(),
        partition_epoch: proposal.partition_epoch,
        ..PartitionData::default()
    }
}

/// If an earlier attempt got no response (`follows_silence`), a rejection is not final, because that attempt may still succeed.
fn outcome(
    answer: &alter_partition_response::PartitionData,
    follows_silence: bool,
) -> AlterOutcome<'_> {
    match ErrorCode::from_code_or_unknown(answer.error_code) {
        ErrorCode::None => AlterOutcome::Stored {
            leader_epoch: answer.leader_epoch,
            partition_epoch: answer.partition_epoch,
            isr: &answer.isr,
        },
        ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted if !follows_silence => {
            AlterOutcome::Refused
        }
        _ => AlterOutcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_after_an_unanswered_attempt_leaves_the_outcome_unknown() {
        let error_code = ErrorCode::IneligibleReplica.code();
        let refusal = alter_partition_response::PartitionData { error_code, ..Default::default() };
        assert_eq!(outcome(&refusal, false), AlterOutcome::Refused);
        assert_eq!(outcome(&refusal, true), AlterOutcome::Unknown);
    }
}
