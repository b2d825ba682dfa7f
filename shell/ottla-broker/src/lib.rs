//! A node of Ottla: a Kafka broker, a KRaft controller, or both. Begin to read in `broker`, which starts and stops the parts.
//!
//! `net` accepts connections, `api` handles their requests, and `drivers` has the background tasks. The replicas on this node are
//! in `ottla-replica-manager`, and their records in `ottla-log`. The decisions are made by state machines in `pure/`; these
//! crates do their I/O. A module uses only modules that stand before it in this file.
//!
//! # The states of a node
//!
//! ```text
//! opening ─► joining ─► serving ─► leaving ─► draining ─► stopped
//!    └──────────┴──────────┴─► failed
//! ```
//!
//! - **Opening.** The node binds its sockets, finds or chooses its cluster id (`founding`), and recovers its data directories.
//! - **Joining.** The controller listeners open first, because the metadata quorum needs them. The node replays the metadata log.
//!   A broker then registers, replays up to its own registration, takes its roles, and waits until it is unfenced.
//! - **Serving.** The listeners for clients accept connections. The controller may fence the broker again: when its heartbeats
//!   stop, or when it asks for that because a disk is full or hangs. Other brokers then lead its partitions.
//! - **Leaving.** In a controlled shutdown the broker still serves, while the controller moves its leaderships to others.
//! - **Draining.** The node takes no new requests and answers those in progress. After a time limit it closes the remaining
//!   connections (`phase`). Then it resigns from the quorum, ends its tasks, and makes its logs durable.
//! - **Failed.** A long-lived task has ended or panicked, a data directory that the node needs is offline, a disk call has
//!   exceeded `ottla.disk.timeout.ms`, or a metadata record cannot be applied. The node has to be stopped, and its next start
//!   recovers as after a crash.
//!
//! # The invariants of a node
//!
//! The simulator checks the invariants here and below. Those with the note "asserted" also end a node that breaks them.
//!
//! - A metadata image is published only after this node has applied it (asserted). So a handler that finds a setting or a replica in
//!   the image can rely on the setting being in force, and on the replica being open unless its disk is offline.
//! - A broker takes no role and removes no record before the image contains the registration of this very process
//!   (asserted). An older image may predate the logs on the disk, and acting on it could delete the only copy of their records.
//! - A failed node acknowledges nothing, because its state in memory may no longer match its disks.
//! - A connection answers its requests in order (asserted). Only Produce requests overlap: each is appended at once, and answered later.
//! - The controller and the coordinators reply only when the records on which the reply depends are committed. Otherwise the
//!   next leader could lack a change that a client believes to be stored.
//!
//! # The states of a hosted partition
//!
//! A `HostedPartition` is a partition with a replica on this node. Only the metadata gives it a role, always with a leader epoch.
//!
//! | role | who appends | what advances the high watermark |
//! |--|--|--|
//! | `Nothing`: no role yet, removed, or on a failed disk | nobody | nothing |
//! | `Alone`: leader without followers | clients | the write to this node's disk |
//! | `Leader` | clients | the lowest durable offset in the ISR |
//! | `Follower` | the replica fetcher | the leader's fetch responses |
//!
//! Independently of its role, a replica may be in these conditions:
//!
//! - Its log has a *gap* (offsets whose files are missing) or *damage* (bytes that fail their checks). It fetches those records
//!   from another replica, and a leader transfers its leadership if that is necessary.
//! - It is being *moved* to another data directory. A copy follows it, and then replaces its log. The role and the waiting
//!   requests carry over to a new `HostedPartition`, so a task that keeps one must check `PartitionRegistry::is_current`.
//! - It is *tiered*: the records below its local log start offset are only in the object store.
//!
//! # The invariants of a hosted partition
//!
//! - log start offset ≤ local log start offset ≤ last stable offset ≤ high watermark ≤ log end offset. Consumers get no record
//!   at or above the high watermark. Both are asserted.
//! - Role and leader epoch change together (asserted), under a lock that is held while the log is told of the change. Every
//!   append names its epoch, so an append that began under one leadership cannot succeed under the next.
//! - A wait for a commit belongs to one leader epoch, and fails when that epoch ends (asserted). The next leader may put another
//!   record at the same offset, so a high watermark that passes it later proves nothing.
//! - A follower fetches only from the durable end of its log, and never from beyond a gap that is still to be filled
//!   (asserted). The leader takes the fetch offset as proof that the follower has every earlier record.
//! - A log is deleted only if committed metadata proves that it is no longer needed (asserted). In doubt it is *set aside*: moved
//!   to a `-stray` folder (ADR 25).
//! - No empty log is created for a replica that may be on a missing disk, because it could be elected and make the other
//!   replicas truncate their records (ADR 30).

mod line_limit;

mod security;

mod config;

mod phase;

mod log;

mod resource_limits;

mod memory_account;

pub mod activity;

mod meters;

mod loggers;

mod telemetry;

mod backups;

mod home;

mod founding;

mod rejected_batches;

mod refusal_log;

mod new_producers;

mod fetch_session;

mod record_times;

mod size_settings;

mod drivers;

pub mod apply_status;

mod node;

mod api;

mod stall_watch;

mod net;

mod metrics;

pub mod callers;

mod node_tasks;

mod broker;

pub mod storage;

#[cfg(feature = "fuzzing")]
pub mod fuzzing;

pub use broker::{Broker, Claim, StartError, check_security};
pub use drivers::lifecycle::LifecycleError;
pub use founding::FormatError;
pub use home::find_metadata;
pub use loggers::Loggers;
pub use metrics::{Dialects, Monitor, PageOptions, metrics_reference};
pub use net::gate::LentPlace;
pub use security::sources::{https_settings, security_towards_brokers};
