//! An async Kafka client: producer, consumer, share consumer and admin.
//!
//! All code is generic over the environment it runs in ([`ottla_env::Env`]), so the same client serves the command
//! line, tests and the simulator. Callers identify topics by name, not by id. Error texts say what to do next.
//!
//! Modules are listed lowest first: each uses only those above it.

pub mod error;
#[doc(hidden)]
pub mod extensions;
#[doc(hidden)]
pub mod wait_report;
#[doc(hidden)]
pub mod backup_call;
mod node_build;
pub mod login;
pub mod options;
#[doc(hidden)]
pub mod web;
#[doc(hidden)]
pub mod issuer;
pub mod bearer;
pub mod security;
mod backoff;
mod topic_partition;
pub mod connection;
pub mod cluster;
pub mod client;
mod slow_link;
pub mod partitioner;
pub mod offsets;
pub mod producer;
pub mod assignor;
pub mod consumer;
pub mod share;
pub mod admin;
#[doc(hidden)]
pub mod relay;
#[doc(hidden)]
pub mod copying;

pub use admin::{Admin, NewTopic};
pub use bearer::BearerLogin;
pub use client::{Client, CoordinatorKind, Lane, Target};
pub use connection::Connection;
pub use consumer::{ConsumedRecord, Consumer, ConsumerOptions, GroupProtocol};
pub use error::{Error, Result};
pub use login::{Login, LoginMechanism};
pub use node_build::NodeBuild;
pub use offsets::{ConsumedOffsets, Isolation, OffsetSpec};
pub use options::ClientOptions;
pub use producer::{
    Acks, CommitError, Delivered, Delivery, OpenTransaction, Producer, ProducerOptions,
    ProducerRecord, TransactionOptions, TransactionWriter,
};
pub use security::{ClientSecurity, ClientTls, TlsSettings, TokenLogin};
pub use share::{
    AckOutcome, LockedRecord, ShareAck, ShareAcquireMode, ShareConsumer, ShareConsumerOptions,
};
pub use topic_partition::TopicPartition;
