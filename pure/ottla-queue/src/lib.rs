//! The part of share groups (KIP-932) that runs on the leader of a partition: it decides which worker gets which record,
//! and what the share coordinator must store. Begin to read in `queue`. ADR 45 has the reasons.
//!
//! A module uses only modules that stand before it in this file.

mod refusal;

mod rules;

mod counts;

mod spans;

mod order;

mod header_time;

mod reading;

mod dead_letters;

mod notices;

mod queue;

mod sessions;

pub use counts::{QueueCounts, QueueTotals};
pub use dead_letters::{DeadLetterBatch, DeadRange, DeathCause};
pub use notices::{NoticeKind, QueueLimit, QueueNotice};
pub use queue::{AckRange, AcquireTerms, QueueStep, QueueTime, RetryPause, SharedQueue};
pub use reading::LogReading;
pub use refusal::QueueRefusal;
pub use rules::{QueueRules, RetryBackoff, TimeRule};
pub use sessions::{SessionPartition, ShareSessionKey, ShareSessionTable, ShareTurn};
pub use spans::LockHolder;
