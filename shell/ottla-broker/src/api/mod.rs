//! The APIs of Kafka's protocol. Each API has a file in `handlers`, and `table.rs` lists them all. No handler calls another
//! handler. `authorization.rs` checks the client's ACLs first.

pub(crate) mod answer;
pub(crate) mod body;
pub(crate) mod principal;
pub(crate) mod context;
pub(crate) mod nodes;
mod operations;
mod view;
mod named_topic;
mod repeats;

mod share_groups;
mod audited;
mod access;
mod mutations;
pub(crate) mod throttle;

mod findings;
mod controller_builds;
mod activity;
mod traffic;
mod backup_call;
mod principals;
mod fetch_response;
pub(crate) mod record_times;

mod transaction;

mod log_starts;

mod streams;

mod share_call;

mod security_changes;
mod user_deletion;

pub(crate) mod handlers;
mod authorization;

pub(crate) mod table;

pub(crate) mod dispatch;

pub(crate) mod delegate;

mod local_configs;
pub(crate) mod forward;
