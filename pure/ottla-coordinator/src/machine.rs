//! The interface that the state machines of all coordinators share. A shard is the state machine of one partition of a
//! coordinator's topic. The driver is the broker's code that replays that partition into the shard, passes it commands, writes its
//! records and sends its replies.

use std::fmt::Display;
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_protocol::ErrorCode;

use crate::now::Now;
use crate::record::CoordinatorRecord;

/// Identifies a request until it is answered. The driver knows the client that waits for the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestToken(pub u64);

/// The response to the request with this token.
#[derive(Debug, Clone, PartialEq)]
pub struct Completion<R> {
    pub token: RequestToken,
    pub reply: R,
}

/// The producer in whose transaction records are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionalProducer {
    pub id: i64,
    pub epoch: i16,
}

/// The result of one command. The driver appends `records`, replays them, and waits until everything appended so far is committed.
/// Then it sends `completions` and carries out `effects`.
#[derive(Debug)]
pub struct Decision<R, F, U> {
    pub records: Vec<CoordinatorRecord>,
    pub completions: Vec<Completion<R>>,
    /// If true, the records may be split into several batches, because each is valid without those after it. If false,
    /// all must be written in one batch.
    pub separable: bool,
    /// The records belong to this producer's transaction, and count when it is committed.
    pub producer: Option<TransactionalProducer>,
    /// Work outside of the shard that must not begin before the records are committed.
    pub effects: Vec<F>,
    /// The state in memory as it was before the command, for [`CoordinatorMachine::revert`].
    pub undo: U,
}

impl<R, F, U: Default> Default for Decision<R, F, U> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            completions: Vec::new(),
            separable: false,
            producer: None,
            effects: Vec::new(),
            undo: U::default(),
        }
    }
}

impl<R, F, U> Decision<R, F, U> {
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.completions.is_empty() && self.effects.is_empty()
    }
}

/// A decision of the machine `M`.
pub type DecisionOf<M> = Decision<
    <M as CoordinatorMachine>::Reply,
    <M as CoordinatorMachine>::Effect,
    <M as CoordinatorMachine>::Undo,
>;

/// A replicated state machine: the state of one partition of a coordinator's topic.
pub trait CoordinatorMachine: Sized + Send + 'static {
    type Settings: Send;
    /// State that is not replicated. It is lost with the process.
    type Soft: Default + Send;
    type Command: Send;
    type Reply: Send;
    /// Work that the driver carries out after a decision's records are committed.
    type Effect: Send;
    /// The changes of one command to the state that is not replicated.
    type Undo: Default + Send;
    type RecordError: Display;

    fn create(settings: Self::Settings) -> Self;

    /// Applies the record at `record_offset` of the log. `producer_id` is the batch's if the batch is transactional,
    /// otherwise -1.
    ///
    /// # Errors
    /// The record cannot be read. The shard must not be served.
    fn replay(
        &mut self,
        record_offset: i64,
        producer_id: i64,
        record: &CoordinatorRecord,
    ) -> Result<(), Self::RecordError>;

    /// Applies the control record that ends a producer's transaction.
    fn end_transaction(&mut self, producer_id: i64, commit: bool);

    /// Called while the shard's log is replayed, at a gap: a range of offsets whose segment files are missing, and whose loss the
    /// operator has accepted. The missing records may have replaced any state that was replayed so far. The log still has the
    /// markers of the transactions that ended in the gap.
    fn skip_missing(&mut self) {}

    /// Starts the shard after its log has been replayed.
    fn begin(&self, soft: &mut Self::Soft, now: Now) -> DecisionOf<Self>;

    /// Decides on a command. Leaves the replicated state unchanged.
    fn handle(&self, soft: &mut Self::Soft, now: Now, command: Self::Command) -> DecisionOf<Self>;

    /// Undoes the last decision, because its records could not be appended.
    ///
    /// Its completions and effects are dropped, so requests that were waiting before it keep waiting. The driver answers the
    /// command's own request with `error`, unless the returned decision answers it. The returned decision may have records too, and
    /// is undone in the same way if they fail. The decision that this second undo returns has no records.
    fn revert(
        &self,
        soft: &mut Self::Soft,
        now: Now,
        undo: Self::Undo,
        error: ErrorCode,
    ) -> DecisionOf<Self>;

    /// Time of the next timer, in milliseconds of the monotonic clock.
    fn deadline(soft: &Self::Soft) -> Option<i64>;

    /// The command that handles the earliest timer that is due.
    fn timeout(image: Arc<MetadataImage>) -> Self::Command;

    /// The command that unloads the shard, because this node no longer leads its partition.
    fn unload() -> Self::Command;
}
