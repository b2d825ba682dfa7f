//! `Controller`: decides about changes of the cluster's metadata. `handle` decides and changes nothing;
//! `replay` applies records and decides nothing. Time and random numbers are arguments.
//!
//! All functions below this module that `handle` calls read the image and return records and a reply.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterConfigsRequest, AlterConfigsResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterPartitionRequest,
    AlterPartitionResponse, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationRequest, ControllerRegistrationRequest,
    CreateAclsRequest, CreateAclsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    CreateTopicsRequest, CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, ElectLeadersRequest, ElectLeadersResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, UnregisterBrokerRequest,
    UnregisterControllerRequest, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use ottla_protocol::private_fields::{DiskIgnoresCase, WantedMinInsyncReplicas};

use crate::image::{DelegationToken, MetadataImage, ReplayError};
use crate::record::MetadataRecord;

mod log_lines;
mod acls;
mod quotas;
mod after_crash;
mod alter_partition;
mod assign_dirs;
mod assignment;
mod balance;
mod bootstrap;
mod config_changes;
mod configs;
mod cordon;
mod create_topic;
mod elect_leaders;
mod entropy;
mod fencing;
mod heartbeat;
mod internal_topics;
mod later_logs;
mod leaders;
mod min_isr;
mod most_data;
mod move_throttle;
mod partition_change;
mod partitions;
mod placer;
mod producer_ids;
mod reassign;
mod reassignment;
mod refusal;
mod registration;
mod renewal;
mod reported_logs;
mod divergence;
mod scram_users;
mod sessions;
mod slow_brokers;
mod soft;
mod tick;
mod tokens;
mod topics;
mod unfinished;
mod unregister;
mod update_features;
mod updates;

pub use balance::BalancerChange;
pub use bootstrap::BOOTSTRAP_NAME;
pub use internal_topics::NewInternalTopic;
pub use later_logs::{EPOCHS_SKIPPED, report_later_logs};
pub use log_lines::{Cause, LogLine, account};
pub use producer_ids::{PRODUCER_ID_BLOCK, ProducerIdBlock};
pub use soft::ControllerSoftState;
pub use tokens::{TokenChange, TokenCommand};

/// The maximum number of records that one command may write, as in Kafka, so that they fit into one batch.
pub const RECORDS_MAX: usize = 10_000;

/// A command for the controller.
#[derive(Debug, Clone, PartialEq)]
pub enum ControllerCommand {
    /// Writes the first records of a cluster, unless it has some. The argument holds the records that the
    /// directory was formatted with. They override this node's own defaults.
    Bootstrap(Vec<MetadataRecord>),
    /// Registers a broker. It is fenced until its heartbeats show that it has read the metadata.
    RegisterBroker {
        request: BrokerRegistrationRequest,
        version: i16,
        /// True if the broker runs in this process and the process is the whole quorum. It has then read
        /// the metadata, so it is unfenced at once, and its session never expires.
        unfence: bool,
    },
    BrokerHeartbeat(BrokerHeartbeatRequest),
    /// The broker's machine refuses connections to all its listeners, so the process is gone. Other brokers
    /// take over its partitions before its session expires.
    BrokerLost {
        broker_id: i32,
        broker_epoch: i64,
    },
    /// Handles expired timers. Due at [`Controller::deadline_ms`].
    Tick,
    AlterPartition {
        request: AlterPartitionRequest,
        version: i16,
    },
    /// An unclean election is rejected with REQUEST_TIMED_OUT while the controller still waits for a replica to report its log end
    /// offset. The caller then retries.
    ElectLeaders(ElectLeadersRequest),
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest),
    ListPartitionReassignments(ListPartitionReassignmentsRequest),
    /// Begins and cancels reassignments for the balancer.
    Balance(Vec<BalancerChange>),
    AssignReplicasToDirs(AssignReplicasToDirsRequest),
    UnregisterBroker(UnregisterBrokerRequest),
    RegisterController(ControllerRegistrationRequest),
    UnregisterController(UnregisterControllerRequest),
    /// Changes feature levels. For `kraft.version` the controller only checks that all nodes support the level, because the Raft
    /// layer stores that level itself.
    UpdateFeatures {
        request: UpdateFeaturesRequest,
        version: i16,
    },
    /// Starts new leader epochs for partitions of a broker that restarted. Its old process may have acknowledged records that are
    /// lost, and two different records must never have the same offset and leader epoch. The reply says how many partitions are
    /// left for the next command.
    RenewLeaderEpochs {
        broker_id: i32,
    },
    ChangeToken(TokenCommand),
    /// Removes the delegation tokens that have expired at this wall-clock time.
    SweepTokens {
        wall_ms: i64,
    },
    CreateTopics(CreateTopicsRequest),
    /// Creates topics for a broker: auto-created ones and internal ones.
    EnsureTopics(Vec<NewInternalTopic>),
    DeleteTopics {
        request: DeleteTopicsRequest,
        version: i16,
    },
    CreatePartitions(CreatePartitionsRequest),
    AlterConfigs(AlterConfigsRequest),
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest),
    AlterUserScramCredentials(AlterUserScramCredentialsRequest),
    AlterClientQuotas(AlterClientQuotasRequest),
    CreateAcls(CreateAclsRequest),
    DeleteAcls(DeleteAclsRequest),
    AllocateProducerIds {
        broker_id: i32,
        broker_epoch: i64,
    },
}

/// The reply to a command. It may be sent once the command's records are committed.
#[derive(Debug, Clone, PartialEq)]
pub enum ControllerReply {
    Done,
    Registered {
        broker_epoch: i64,
    },
    BrokerHeartbeat(BrokerHeartbeatResponse),
    AlterPartition(AlterPartitionResponse),
    ElectLeaders(ElectLeadersResponse),
    AlterPartitionReassignments(AlterPartitionReassignmentsResponse),
    ListPartitionReassignments(ListPartitionReassignmentsResponse),
    /// One result per change, in the order of the command.
    Balanced(Vec<Result<(), Refusal>>),
    AssignReplicasToDirs(AssignReplicasToDirsResponse),
    UpdateFeatures(UpdateFeaturesResponse),
    Remaining(usize),
    /// A delegation token after its change.
    Token(DelegationToken),
    CreateTopics(CreateTopicsResponse),
    /// One result per topic, in the order of the command.
    EnsureTopics(Vec<Result<(), Refusal>>),
    DeleteTopics(DeleteTopicsResponse),
    CreatePartitions(CreatePartitionsResponse),
    AlterConfigs(AlterConfigsResponse),
    IncrementalAlterConfigs(IncrementalAlterConfigsResponse),
    AlterUserScramCredentials(AlterUserScramCredentialsResponse),
    AlterClientQuotas(AlterClientQuotasResponse),
    CreateAcls(CreateAclsResponse),
    DeleteAcls(DeleteAclsResponse),
    ProducerIds(ProducerIdBlock),
    Refused(Refusal),
}

pub use quotas::quota_result;
pub use refusal::Refusal;

/// The records that a command writes, and its reply. The records are atomic: either all are committed, or none.
#[derive(Debug, Clone, PartialEq)]
pub struct ControllerDecision {
    pub records: Vec<MetadataRecord>,
    pub reply: ControllerReply,
}

impl ControllerDecision {
    fn answer(reply: ControllerReply) -> Self {
        Self { records: Vec::new(), reply }
    }

    fn refuse(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::answer(ControllerReply::Refused(Refusal::new(code, message)))
    }
}

/// The replicated state machine. Its replicated state is the image.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Controller {
    image: MetadataImage,
    /// The metadata image as it was when the open metadata transaction (KIP-868) began. `None` if no transaction is open.
    before_transaction: Option<Box<MetadataImage>>,
}

impl Controller {
    /// Builds the state machine from a snapshot with all records below `next_offset`.
    pub fn from_snapshot(
        records: &[MetadataRecord],
        next_offset: i64,
    ) -> Result<Self, (&'static str, ReplayError)> {
        let mut machine = Self::default();
        for record in records {
            machine.replay(record).map_err(|error| (record.name(), error))?;
        }
        machine.image.next_offset = next_offset;
        Ok(machine)
    }

    /// The metadata that brokers may read. It excludes the records of an open transaction.
    pub fn image(&self) -> &MetadataImage {
        self.before_transaction.as_deref().unwrap_or(&self.image)
    }

    /// Offset of the next record in the log.
    pub fn next_offset(&self) -> i64 {
        self.image.next_offset
    }

    /// Decides about one command. `now_ms` must never decrease; it is monotonic time, not wall-clock time.
    pub fn handle(
        &self,
        soft: &mut ControllerSoftState,
        now_ms: i64,
        command: ControllerCommand,
    ) -> ControllerDecision {
        soft.follow(&self.image, now_ms);
        let decision = self.decide(soft, now_ms, command);
        soft.unfinished.follow(&self.image, &decision.records);
        if let Some(clocks) = soft.clocks.as_mut()
            && !decision.records.is_empty()
        {
            clocks.written_ms = now_ms;
        }
        decision
    }

    /// Time of the next [`ControllerCommand::Tick`]. A time in the past means now.
    pub fn deadline_ms(&self, soft: &ControllerSoftState) -> Option<i64> {
        tick::deadline_ms(&self.image, soft)
    }

    fn decide(
        &self,
        soft: &mut ControllerSoftState,
        now_ms: i64,
        command: ControllerCommand,
    ) -> ControllerDecision {
        let image = &self.image;
        match command {
            ControllerCommand::Bootstrap(formatted) => bootstrap::handle(image, soft, formatted),
            ControllerCommand::RegisterBroker { request, version, unfence } => {
                let asked = registration::RegistrationCommand { request, version, unfence };
                registration::register(image, soft, now_ms, asked)
            }
            ControllerCommand::BrokerHeartbeat(request) => {
                let fields = &request.unknown_tagged_fields;
                soft.disks_ignore_case |= DiskIgnoresCase::is_among(fields);
                let mut decision = heartbeat::heartbeat(image, soft, now_ms, &request);
                if decision.records.is_empty() {
                    decision.records = min_isr::follow_file(
                        image,
                        soft,
                        request.broker_id,
                        WantedMinInsyncReplicas::among(fields),
                    );
                }
                decision
            }
            ControllerCommand::BrokerLost { broker_id, broker_epoch } => {
                heartbeat::lost(image, soft, broker_id, broker_epoch)
            }
            ControllerCommand::Tick => tick::tick(image, soft, now_ms),
            ControllerCommand::AlterPartition { request, version } => {
                alter_partition::alter(image, soft, &request, version)
            }
            ControllerCommand::ElectLeaders(request) => elect_leaders::elect(image, soft, &request),
            ControllerCommand::AlterPartitionReassignments(request) => {
                reassign::alter(image, soft, &request)
            }
            ControllerCommand::ListPartitionReassignments(asked) => {
                reassign::list(image, soft, &asked)
            }
            ControllerCommand::Balance(changes) => balance::change(image, soft, changes),
            ControllerCommand::AssignReplicasToDirs(request) => {
                assign_dirs::assign(image, soft, &request)
            }
            ControllerCommand::UnregisterBroker(request) => {
                unregister::broker(image, soft, request.broker_id)
            }
            ControllerCommand::RegisterController(request) => {
                unregister::register_controller(image, request)
            }
            ControllerCommand::UnregisterController(request) => {
                unregister::controller(image, soft, request.controller_id)
            }
            ControllerCommand::UpdateFeatures { request, version } => {
                update_features::update(image, soft, &request, version)
            }
            ControllerCommand::RenewLeaderEpochs { broker_id } => {
                renewal::renew_leader_epochs(image, soft, broker_id)
            }
            ControllerCommand::ChangeToken(command) => tokens::change(image, soft, command),
            ControllerCommand::SweepTokens { wall_ms } => tokens::sweep(image, wall_ms),
            ControllerCommand::CreateTopics(request) => topics::create(image, soft, request),
            ControllerCommand::EnsureTopics(topics) => internal_topics::ensure(image, soft, topics),
            ControllerCommand::DeleteTopics { request, version } => {
                topics::delete(image, soft, &request, version)
            }
            ControllerCommand::CreatePartitions(asked) => partitions::create(image, soft, asked),
            ControllerCommand::AlterConfigs(request) => configs::alter(image, soft, &request),
            ControllerCommand::IncrementalAlterConfigs(request) => {
                configs::incremental_alter(image, soft, &request)
            }
            ControllerCommand::AlterUserScramCredentials(request) => {
                scram_users::alter(image, &request)
            }
            ControllerCommand::AlterClientQuotas(request) => quotas::alter(image, &request),
            ControllerCommand::CreateAcls(request) => acls::create(image, soft, &request),
            ControllerCommand::DeleteAcls(request) => acls::delete(image, soft, &request),
            ControllerCommand::AllocateProducerIds { broker_id, broker_epoch } => {
                producer_ids::allocate(image, soft, broker_id, broker_epoch)
            }
        }
    }

    /// Applies one committed record. Records come in the order of the log. After an error the caller must
    /// stop, because the log cannot be trusted.
    pub fn replay(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::BeginTransaction(_) => {
                if self.before_transaction.is_some() {
                    return Err(ReplayError::Transaction(
                        "it begins a transaction while another one is open",
                    ));
                }
                self.before_transaction = Some(Box::new(self.image.clone()));
            }
            MetadataRecord::EndTransaction(_) => {
                if self.before_transaction.take().is_none() {
                    return Err(ReplayError::Transaction(
                        "it ends a transaction, but none is open",
                    ));
                }
            }
            MetadataRecord::AbortTransaction(_) => match self.before_transaction.take() {
                Some(before) => {
                    let next_offset = self.image.next_offset;
                    self.image = *before;
                    self.image.next_offset = next_offset;
                }
                None => {
                    let what = "it aborts a transaction, but none is open";
                    return Err(ReplayError::Transaction(what));
                }
            },
            record => self.image.apply(record)?,
        }
        self.image.next_offset += 1;
        Ok(())
    }

    /// Skips records without metadata, such as a change of the quorum's leader.
    pub fn skip_to(&mut self, next_offset: i64) {
        self.image.next_offset = self.image.next_offset.max(next_offset);
    }

    /// Replaces the controller's image with a clone of `committed` if both are at the same offset. The two are equal then, and
    /// clones share their memory, so this only saves memory.
    pub fn share(&mut self, committed: &MetadataImage) {
        let same = self.image.next_offset == committed.next_offset;
        if same && self.before_transaction.is_none() {
            self.image = committed.clone();
        }
    }

    /// Whether the log ends inside a transaction that will never be completed.
    pub fn has_open_transaction(&self) -> bool {
        self.before_transaction.is_some()
    }
}

#[cfg(test)]
mod tests;
