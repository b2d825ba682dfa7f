//! Coordinators as replicated state machines: groups in `__consumer_offsets`, transactions in `__transaction_state`, and the
//! progress of share groups in `__share_group_state`. A shard is the state machine of one partition of such a topic. The driver is
//! the broker's code that feeds a shard with commands and writes its records.
//!
//! ```text
//!   request ──► handle(&self, &mut Soft, now, Command) ──► Decision { records, completions }
//!                  ▲                                          │
//!                  │ hard state, changed only by              │ the driver appends them,
//!                  └──────────── replay ◄─────────────────────┘ replays them, waits for
//!                                                               them, then answers
//! ```
//!
//! `GroupShard` is the replicated state: it depends on the records alone. `GroupSoftState` holds the rebalances in progress
//! and the timers. It is lost with the process, and clients then start the rebalance again. Nothing here reads a clock,
//! a random number, a socket or a disk.
//!
//! If the records of a decision cannot be appended, `revert` restores the soft state from the decision's `undo` (ADR 29).

pub mod now;

pub mod assignor;

pub mod settings;

pub mod record;

pub mod timers;

pub mod machine;

pub mod group;

pub mod txn;

pub mod share_state;

pub use group::command::{GroupClient, GroupReply, GroupToken, MemberHeartbeat, ShardCommand};
pub use group::committed::LogStartOffsets;
pub use group::event::{MemberEvent, MemberEventKind};
pub use group::history::RebalanceHistory;
pub use group::shard::GroupShard;
pub use group::soft::GroupSoftState;
pub use group::streams::{StreamsCommand, StreamsHeartbeat, StreamsOptions, StreamsReply};
pub use group::undo::{GroupDecision, GroupUndo};
pub use machine::{
    Completion, CoordinatorMachine, Decision, DecisionOf, RequestToken, TransactionalProducer,
};
pub use now::Now;
pub use ottla_pattern::NamePattern;
pub use ottla_protocol::private_fields::JobStamp;
pub use record::{CoordinatorRecord, GroupRecordError};
pub use settings::{
    ConsumerGroupTimes, GroupSettings, ShareGroupSettings, StreamsSettings, TransactionSettings,
};
pub use share_state::operation::{StateAnswer, StateOperation, StateRequest};
pub use share_state::progress::{RECORD_RANGES_MAX, STATE_RANGES_MAX, ShareProgress, StateRange};
pub use share_state::records::ShareStateKey;
pub use share_state::shard::{ShareStateCommand, ShareStateSettings, ShareStateShard};
pub use txn::command::{DueMarkers, TransactionCommand, TransactionReply};
pub use txn::list::TransactionSelection;
pub use txn::shard::TransactionShard;
pub use txn::transaction::{Transaction, TransactionPartitions, TransactionState};
