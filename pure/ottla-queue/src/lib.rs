//! The part of share groups (KIP-932) that runs on the leader of a partition: it decides which consumer gets which record, and what
//! the share coordinator must store. Start reading in `queue`. ADR 45 has the reasons for the design.
//!
//! A queue is what Kafka calls a share partition: one partition as one share group sees it. A worker is a share consumer. A record
//! is finished once it is accepted or archived.
//!
//! A module uses only modules that stand before it in this file.

mod refusal;

mod rules;

mod counts;

mod spans;

mod stall;

mod order;

mod header_time;

mod reading;

mod dead_letters;

mod notices;

mod queue;

mod sessions;

pub use counts::{QueueCounts, QueueTotals};
pub use dead_letters::{DeadLetterBatch, DeadLetterCause, DeadRange};
pub use notices::{NoticeKind, QueueLimit, QueueNotice};
pub use queue::{AckRange, AcquireParams, QueueStep, QueueTime, RetryPause, SharedQueue};
pub use reading::LogReading;
pub use refusal::QueueRefusal;
pub use rules::{QueueRules, RetryBackoff, TimeRule};
pub use sessions::{SessionPartition, ShareSessionContext, ShareSessionKey, ShareSessionTable};
pub use spans::LockHolder;
pub use stall::{QueueWork, StallClock};
