//! Tests use the controller like its driver: they call `handle`, replay the records and check the reply.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_protocol::messages::BeginTransactionRecord;
use ottla_protocol::messages::broker_registration_request::{Feature, Listener};
use ottla_protocol::{Str, Uuid};

use super::*;
use crate::image::{PartitionId, PartitionRegistration, SUPPORTED};

mod log_lines;
mod alter_configs;
mod alter_partition;
mod assign_dirs;
mod balance;
mod cluster;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod elect_leaders;
mod failed_disks;
mod failover;
mod full_stop;
mod internal_topics;
mod kafkas_decisions;
mod known_bugs;
mod lifecycle;
mod most_data;
mod partition_change;
mod placement;
mod random_cluster;
mod random_commands;
mod reassign;
mod registration;
mod restore;
mod scram_users;
mod sessions;
mod slow_brokers;
mod tick;
mod unregister;
mod update_features;

/// A controller with its log and its clock.
pub(super) struct World {
    pub(super) controller: Controller,
    pub(super) soft: ControllerSoftState,
    pub(super) log: Vec<MetadataRecord>,
    pub(super) now_ms: i64,
    /// Lines for the controller's log.
    pub(super) log_lines: Vec<LogLine>,
}

impl World {
    /// A cluster without brokers or records.
    pub(super) fn empty() -> Self {
        let config = Arc::new(BrokerConfig::defaults());
        Self {
            controller: Controller::default(),
            soft: ControllerSoftState::new(0, config, [7, 7, 7, 7]),
            log: Vec::new(),
            now_ms: 0,
            log_lines: Vec::new(),
        }
    }

    /// A bootstrapped cluster with the brokers 0 to `brokers - 1`.
    pub(super) fn of(brokers: i32) -> Self {
        let mut world = Self::empty();
        world.run(ControllerCommand::Bootstrap(Vec::new()));
        for id in 0..brokers {
            world.run(registering(id));
        }
        world
    }

    pub(super) fn run(&mut self, command: ControllerCommand) -> ControllerReply {
        let cause = Cause::of(&command);
        let decision = self.controller.handle(&mut self.soft, self.now_ms, command);
        let ControllerDecision { records, reply } = decision;
        self.log_lines.extend(account(
            self.controller.image(),
            &self.soft,
            self.now_ms,
            cause,
            &records,
        ));
        assert!(records.len() <= RECORDS_MAX + RECORDS_MAX / 2, "the number of records is limited");
        for record in records {
            let bytes = record.encode().expect("a decided record can be written");
            let read = MetadataRecord::decode(bytes).expect("a written record can be read");
            assert_eq!(read, record, "nothing is lost on the way to the log");
            self.controller.replay(&record).expect("the decided record can be applied");
            self.log.push(record);
        }
        reply
    }

    pub(super) fn image(&self) -> &MetadataImage {
        self.controller.image()
    }

    pub(super) fn topic(&mut self, name: &'static str, partitions: i32) {
        let wanted =
            NewInternalTopic { num_partitions: partitions, ..NewInternalTopic::auto(name.into()) };
        assert_eq!(
            self.run(ControllerCommand::EnsureTopics(vec![wanted])),
            ControllerReply::EnsureTopics(vec![Ok(())])
        );
    }
}

/// Registration of a broker that runs in the only controller's process.
pub(super) fn registering(broker_id: i32) -> ControllerCommand {
    ControllerCommand::RegisterBroker {
        request: registration(broker_id),
        version: 4,
        unfence: true,
    }
}

pub(super) fn registration(broker_id: i32) -> BrokerRegistrationRequest {
    let features = SUPPORTED.iter().map(|known| Feature {
        name: known.name.into(),
        min_supported_version: known.min,
        max_supported_version: known.max,
        ..Default::default()
    });
    BrokerRegistrationRequest {
        broker_id,
        incarnation_id: Uuid::from_u128(1000 + broker_id as u128),
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
            ..Default::default()
        }],
        features: features.collect(),
        log_dirs: vec![Uuid::from_u128(500 + broker_id as u128)],
        ..Default::default()
    }
}

pub(super) fn text(message: &str) -> Option<Str> {
    Some(Str::copy_from(message))
}
