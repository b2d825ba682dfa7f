//! The APIs of Kafka's protocol. Each API has a file with its handler. `table.rs` lists them all. No handler calls
//! another handler. `guard.rs` checks the rights of the client first.

pub(crate) mod answer;
pub(crate) mod body;
pub(crate) mod principal;
pub(crate) mod context;
pub(crate) mod nodes;
mod operations;
mod view;
mod named_topic;
mod repeats;
mod audited;
mod access;
mod mutations;
pub(crate) mod throttle;

mod metadata;
mod alter_configs;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_topic_partitions;
mod describe_user_scram_credentials;
mod incremental_alter_configs;
mod list_config_resources;
pub(crate) mod api_versions;
mod delete_records;
mod findings;
mod describe_log_dirs;
mod describe_producers;
pub(crate) mod fetch;
mod fetch_response;
mod init_producer_id;
pub(crate) mod record_times;
pub(crate) mod list_offsets;
mod get_telemetry_subscriptions;
mod push_telemetry;
mod offset_for_leader_epoch;
pub(crate) mod produce;
mod sasl_authenticate;
mod sasl_handshake;

mod transaction;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod describe_transactions;
mod end_txn;
mod list_transactions;
mod txn_offset_commit;
mod write_txn_markers;

mod find_coordinator;
mod join_group;
mod sync_group;
mod heartbeat;
mod leave_group;
mod offset_commit;
mod offset_fetch;
mod offset_delete;
mod list_groups;
mod describe_groups;
mod delete_groups;
mod consumer_group_describe;
mod consumer_group_heartbeat;

mod allocate_producer_ids;
mod alter_partition;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_user_scram_credentials;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod broker_registration;
mod controller_registration;
mod elect_leaders;
mod list_partition_reassignments;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod vote;
mod begin_quorum_epoch;
mod end_quorum_epoch;
mod fetch_snapshot;
mod describe_quorum;
mod add_raft_voter;
mod remove_raft_voter;
mod update_raft_voter;

mod alter_client_quotas;
mod describe_client_quotas;
mod delegation_tokens;
mod describe_delegation_token;
mod security_changes;

mod create_acls;
mod delete_acls;
mod describe_acls;

mod guard;

pub(crate) mod table;

pub(crate) mod dispatch;

mod envelope;

mod local_configs;
pub(crate) mod forward;
