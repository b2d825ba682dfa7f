//! An async Kafka client: producer, consumer, share consumer and admin.
//!
//! All code is generic over the environment it runs in ([`ottla_env::Env`]), so the same client serves the command
//! line, tests and the simulator. Callers identify topics by name, not by id. Error texts say what to do next.
//!
//! # Produce
//!
//! [`ottla_env::os::run`] starts a runtime and provides the environment of a real program.
//!
//! ```no_run
//! use ottla_client::{Client, ClientOptions, Producer, ProducerOptions, ProducerRecord};
//!
//! async fn produce<E: ottla_env::Env>(env: E) -> ottla_client::Result<()> {
//!     let client = Client::connect(env, ClientOptions::new("localhost:9092")).await?;
//!     let producer = Producer::new(client, ProducerOptions::default())?;
//!     let record = ProducerRecord::new("orders", "paid").with_key("order-1");
//!     let delivered = producer.send_and_wait(record).await?;
//!     println!("partition {}, offset {}", delivered.partition, delivered.offset);
//!     producer.close().await;
//!     Ok(())
//! }
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     ottla_env::os::run(Some(2), async move |env| produce(env).await)??;
//!     Ok(())
//! }
//! ```
//!
//! # Consume
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use ottla_client::{Consumer, ConsumerOptions, OffsetSpec};
//! use ottla_protocol::Str;
//!
//! # async fn consume<E: ottla_env::Env>(client: ottla_client::Client<E>) -> ottla_client::Result<()> {
//! let options = ConsumerOptions {
//!     group: Some(Str::from("billing")),
//!     reset: Some(OffsetSpec::Earliest),
//!     ..ConsumerOptions::default()
//! };
//! let mut consumer = Consumer::new(client, options);
//! consumer.subscribe([Str::from("orders")])?;
//! for record in consumer.poll(Duration::from_secs(5)).await? {
//!     println!("{}: {:?}", record.offset, record.value);
//! }
//! // Commits the offsets of the records above, and leaves the group.
//! consumer.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Administer
//!
//! ```no_run
//! use ottla_client::{Admin, NewTopic};
//!
//! # async fn administer<E: ottla_env::Env>(client: ottla_client::Client<E>) -> ottla_client::Result<()> {
//! let admin = Admin::new(client);
//! let validate_only = false;
//! admin.create_topic(&NewTopic::new("orders").partitions(3), validate_only).await?;
//! for listing in admin.list_groups().await? {
//!     println!("{} is {}", listing.group, listing.state);
//! }
//! # Ok(())
//! # }
//! ```

// Modules are listed lowest first: each uses only those above it.

#![warn(missing_docs)]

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
#[doc(hidden)]
pub mod fetching;
#[doc(hidden)]
pub mod partition_reader;
pub mod producer;
pub mod assignor;
pub mod consumer;
pub mod share;
pub mod admin;
#[doc(hidden)]
pub mod relay;
#[doc(hidden)]
pub mod copying;
#[cfg(feature = "common-calls")]
#[doc(hidden)]
pub mod common_calls;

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
#[doc(hidden)]
pub use ottla_cursor as cursor;
pub use producer::{
    Acks, CommitError, Delivered, Delivery, OpenTransaction, Producer, ProducerOptions,
    ProducerRecord, TransactionOptions, TransactionWriter,
};
pub use security::{ClientSecurity, ClientTls, KerberosLogin, TlsSettings, TokenLogin};
pub use share::{
    AckOutcome, LockedRecord, ShareAck, ShareAcquireMode, ShareConsumer, ShareConsumerOptions,
};
pub use topic_partition::TopicPartition;
