//! Transactions: records in many partitions, and offsets of a group, that become visible together or never.
//!
//! ```no_run
//! # use ottla_client::{Client, ProducerRecord, TransactionOptions, TransactionWriter};
//! # async fn write<E: ottla_env::Env>(client: Client<E>) -> Result<(), Box<dyn std::error::Error>> {
//! let mut writer = TransactionWriter::open(client, TransactionOptions::new("copier-1")).await?;
//! let transaction = writer.begin().await?;
//! transaction.send(ProducerRecord::new("orders", "a")).await?;
//! transaction.send(ProducerRecord::new("stock", "b")).await?;
//! transaction.commit().await?;
//! # Ok(())
//! # }
//! ```
//!
//! `examples/copy.rs` reads, writes and commits the offsets of what it has read in one transaction.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};

use super::link::{LinkRefusal, ProducerIdentity};
use super::{Delivery, Producer, ProducerOptions, ProducerRecord, ProducerShared, TransactionLink};
use crate::client::Client;
use crate::error::{Error, Result};
use crate::offsets::ConsumedOffsets;

/// The settings of a [`TransactionWriter`].
#[derive(Debug, Clone)]
pub struct TransactionOptions {
    /// Names the application's producer across restarts. Only the newest producer with an id can write: the others are
    /// fenced.
    pub transactional_id: Str,
    /// The coordinator aborts a transaction that takes longer.
    pub timeout: Duration,
    /// The settings for batching and sending the records.
    pub producer: ProducerOptions,
}

impl TransactionOptions {
    /// Default options with this transactional id.
    pub fn new(transactional_id: impl Into<Str>) -> TransactionOptions {
        TransactionOptions {
            transactional_id: transactional_id.into(),
            timeout: Duration::from_secs(60),
            producer: ProducerOptions::default(),
        }
    }
}

/// Writes transactions, one after the other.
pub struct TransactionWriter<E: Env> {
    producer: Producer<E>,
    state: Arc<WriterState<E>>,
    /// Number of the last transaction.
    number: u64,
}

/// An open transaction. If it is dropped without a commit, it is aborted.
#[must_use = "a transaction that is not committed is aborted"]
pub struct OpenTransaction<'a, E: Env> {
    writer: &'a TransactionWriter<E>,
    is_ended: bool,
}

/// Why a transaction was not committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitError {
    /// Nothing of the transaction was committed. The next one may begin.
    Aborted(Error),
    /// Nothing was committed, and this writer cannot continue: another one has taken over its transactional id, for
    /// example.
    Fatal(Error),
    /// The coordinator did not answer in time, so the transaction is either committed or aborted.
    /// [`TransactionWriter::was_committed`] finds out.
    Unknown(Error),
}

/// State that the writer shares with the task that aborts a dropped transaction.
struct WriterState<E: Env> {
    producer: Arc<ProducerShared<E>>,
    phase: tokio::sync::Mutex<TransactionPhase>,
}

#[derive(Debug, Clone)]
enum TransactionPhase {
    /// The last transaction has ended. With `must_renew`, the next one needs a new epoch: that fences late requests, and
    /// begins the sequences anew.
    Ended { committed: bool, must_renew: bool },
    /// The transaction with this number is open.
    Open(u64),
    /// A commit was requested and not answered.
    Undecided,
    /// The coordinator rejects this producer.
    Fatal(Error),
}

impl<E: Env> TransactionWriter<E> {
    /// Fences the producer that used the transactional id before, and aborts its open transaction.
    ///
    /// # Errors
    /// If the settings contradict each other, or the coordinator does not answer or rejects them.
    pub async fn open(client: Client<E>, options: TransactionOptions) -> Result<Self> {
        if !options.producer.idempotent {
            return Err(Error::Invalid("transactions need an idempotent producer".to_owned()));
        }
        let link = TransactionLink::open(client.clone(), options.transactional_id, options.timeout)
            .await?;
        let identity = link.producer().await;
        let producer = Producer::start(client, options.producer, Some(link))?;
        let state = WriterState {
            producer: producer.shared.clone(),
            phase: tokio::sync::Mutex::new(ENDED),
        };
        state.continue_as(identity);
        Ok(TransactionWriter { producer, state: Arc::new(state), number: 0 })
    }

    /// Begins a transaction. Aborts the last one first, if it was dropped or its outcome is unknown.
    ///
    /// # Errors
    /// If the coordinator cannot be reached, or rejects this writer for good.
    pub async fn begin(&mut self) -> Result<OpenTransaction<'_, E>> {
        let mut phase = self.state.phase.lock().await;
        self.state.end_last(&mut phase).await?;
        let is_upgraded = self.state.link().begin().await && self.number > 0;
        // The marker of the last transaction may not be written yet. In the KIP-890 protocol records do not wait for it, so without
        // a new epoch they could become part of that transaction.
        if let TransactionPhase::Ended { must_renew, .. } = &mut *phase {
            *must_renew |= is_upgraded;
        }
        self.state.renew_if_due(&mut phase).await?;
        self.number += 1;
        *phase = TransactionPhase::Open(self.number);
        drop(phase);
        Ok(OpenTransaction { writer: self, is_ended: false })
    }

    /// Whether the last transaction was committed. If that is not decided yet, it is aborted.
    ///
    /// # Errors
    /// Those of [`TransactionWriter::begin`].
    pub async fn was_committed(&mut self) -> Result<bool> {
        let mut phase = self.state.phase.lock().await;
        self.state.end_last(&mut phase).await
    }

    /// Closes the writer. Aborts the last transaction first, if it was dropped or its outcome is unknown.
    ///
    /// # Errors
    /// If the coordinator cannot be reached. Then it aborts the transaction after its time-out.
    pub async fn close(mut self) -> Result<()> {
        if matches!(&*self.state.phase.lock().await, TransactionPhase::Fatal(_)) {
            return Ok(());
        }
        self.was_committed().await.map(|_| ())
    }
}

impl<E: Env> OpenTransaction<'_, E> {
    /// Queues a record for sending, as [`Producer::send`] does. Neither this result nor the [`Delivery`] need be looked
    /// at: the commit fails if a record was not delivered.
    ///
    /// # Errors
    /// Those of [`Producer::send`], and the error that keeps the transaction from being committed.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery> {
        let state = &self.writer.state;
        if let Some(failure) = state.failure() {
            return Err(failure);
        }
        let sent = self.writer.producer.send(record).await;
        sent.inspect_err(|error| state.producer.state.lock().fail_transaction(error))
    }

    /// Commits offsets of a group with this transaction; see [`crate::Consumer::consumed_offsets`].
    ///
    /// # Errors
    /// If the group does not accept them, for example because its partitions belong to another member by now. Then the
    /// transaction cannot be committed either.
    pub async fn commit_offsets(&self, consumed: &ConsumedOffsets) -> Result<()> {
        if consumed.offsets.is_empty() {
            return Ok(());
        }
        let state = &self.writer.state;
        let committed = state.link().commit_offsets(consumed).await;
        committed.inspect_err(|error| state.producer.state.lock().fail_transaction(error))
    }

    /// Commits the transaction, once all of its records are delivered.
    ///
    /// # Errors
    /// If it was not committed, or if that is not known.
    pub async fn commit(mut self) -> Result<(), CommitError> {
        let committed = self.writer.state.commit().await;
        self.is_ended = true;
        committed
    }

    /// Aborts the transaction.
    ///
    /// # Errors
    /// If the coordinator cannot be reached, or rejects this writer for good. Nothing is committed in any case.
    pub async fn abort(mut self) -> Result<()> {
        let mut phase = self.writer.state.phase.lock().await;
        let aborted = self.writer.state.abort(&mut phase).await;
        self.is_ended = true;
        aborted
    }
}

impl<E: Env> Drop for OpenTransaction<'_, E> {
    fn drop(&mut self) {
        if self.is_ended {
            return;
        }
        let state = self.writer.state.clone();
        let number = self.writer.number;
        let task = async move {
            let mut phase = state.phase.lock().await;
            let is_last = match &*phase {
                TransactionPhase::Open(open) => *open == number,
                phase => matches!(phase, TransactionPhase::Undecided),
            };
            // If this fails, the next `begin` or the coordinator aborts the transaction.
            if is_last && let Err(error) = state.end_last(&mut phase).await {
                tracing::debug!(%error, "could not abort a dropped transaction");
            }
        };
        drop(self.writer.producer.shared.client.env().spawn("transaction-abort", task));
    }
}

impl<E: Env> Drop for WriterState<E> {
    fn drop(&mut self) {
        self.link().close();
    }
}

impl<E: Env> WriterState<E> {
    fn link(&self) -> &TransactionLink<E> {
        self.producer.transaction.as_ref().expect("the producer of a writer is transactional")
    }

    fn failure(&self) -> Option<Error> {
        self.producer.state.lock().failure.clone()
    }

    fn continue_as(&self, identity: ProducerIdentity) {
        let mut state = self.producer.state.lock();
        state.set_producer_id(identity);
    }

    async fn commit(&self) -> Result<(), CommitError> {
        let is_done = |state: &super::Accumulator| state.unfinished == 0 || state.failure.is_some();
        self.producer.flush_until(is_done).await;
        let mut phase = self.phase.lock().await;
        if let Some(failure) = self.failure() {
            return Err(self.give_up(&mut phase, failure).await);
        }
        if !self.link().has_begun() {
            *phase = TransactionPhase::Ended { committed: true, must_renew: false };
            return Ok(());
        }
        let open = std::mem::replace(&mut *phase, TransactionPhase::Undecided);
        let LinkRefusal { error, is_repeated } = match self.link().end(true).await {
            Ok(next) => {
                // The older protocol keeps the epoch.
                next.into_iter().for_each(|identity| self.continue_as(identity));
                *phase = TransactionPhase::Ended { committed: true, must_renew: false };
                return Ok(());
            }
            Err(refusal) => refusal,
        };
        match error.code() {
            Some(ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable) => {
                *phase = open;
                Err(self.give_up(&mut phase, error).await)
            }
            _ if !is_rejection(&error) => Err(CommitError::Unknown(error)),
            _ => {
                *phase = TransactionPhase::Fatal(error.clone());
                // The commit may have been carried out before another producer took over.
                let fate = if is_repeated { CommitError::Unknown } else { CommitError::Fatal };
                Err(fate(error))
            }
        }
    }

    /// Aborts a transaction that cannot be committed.
    async fn give_up(&self, phase: &mut TransactionPhase, reason: Error) -> CommitError {
        match (self.abort(phase).await, phase) {
            (Err(error), TransactionPhase::Fatal(_)) => CommitError::Fatal(error),
            // If the coordinator was not reached, the next `begin` aborts the transaction.
            _ => CommitError::Aborted(reason),
        }
    }

    /// Ends a transaction that is open or undecided. Returns whether the last transaction was committed.
    async fn end_last(&self, phase: &mut TransactionPhase) -> Result<bool> {
        match phase {
            TransactionPhase::Ended { committed, .. } => Ok(*committed),
            TransactionPhase::Open(_) => self.abort(phase).await.map(|()| false),
            TransactionPhase::Undecided => self.decide(phase).await,
            TransactionPhase::Fatal(error) => Err(error.clone()),
        }
    }

    async fn abort(&self, phase: &mut TransactionPhase) -> Result<()> {
        let aborted = Error::Invalid("the transaction was aborted".to_owned());
        self.producer.state.lock().fail_transaction(&aborted);
        self.producer.flush_until(|state| state.unfinished == 0).await;
        let mut ended = ENDED;
        if self.link().has_begun() {
            ended = match self.link().end(false).await {
                Ok(next) => self.ended(false, next),
                // The coordinator has not heard of the transaction.
                Err(refusal) if refusal.error.code() == Some(ErrorCode::InvalidTxnState) => {
                    self.ended(false, None)
                }
                Err(refusal) => return Err(fail_if_rejected(phase, refusal)),
            }
        }
        self.producer.state.lock().failure = None;
        *phase = ended;
        Ok(())
    }

    /// Aborts a transaction whose commit was not answered. The coordinator refuses that if it is committed.
    async fn decide(&self, phase: &mut TransactionPhase) -> Result<bool> {
        let (committed, next) = match self.link().end(false).await {
            Ok(next) => (false, next),
            Err(refusal) if refusal.error.code() == Some(ErrorCode::InvalidTxnState) => {
                match self.link().end(true).await {
                    Ok(next) => (true, next),
                    Err(refusal) => return Err(fail_if_rejected(phase, refusal)),
                }
            }
            Err(refusal) => return Err(fail_if_rejected(phase, refusal)),
        };
        *phase = self.ended(committed, next);
        Ok(committed)
    }

    /// Applies the producer id and epoch that EndTxn returned. The protocol before KIP-890 returns none; then the next transaction
    /// must request a new epoch.
    fn ended(&self, committed: bool, next: Option<ProducerIdentity>) -> TransactionPhase {
        next.into_iter().for_each(|identity| self.continue_as(identity));
        TransactionPhase::Ended { committed, must_renew: next.is_none() }
    }

    /// Requests a new epoch if the last transaction ended without one. A failure does not change that transaction's outcome.
    async fn renew_if_due(&self, phase: &mut TransactionPhase) -> Result<()> {
        let TransactionPhase::Ended { committed, must_renew: true } = *phase else { return Ok(()) };
        let identity =
            self.link().renew().await.map_err(|refusal| fail_if_rejected(phase, refusal))?;
        self.continue_as(identity);
        *phase = TransactionPhase::Ended { committed, must_renew: false };
        Ok(())
    }
}

/// The phase before the first transaction. It is also the phase after aborting a transaction that never reached the coordinator, so
/// that no new epoch is needed.
const ENDED: TransactionPhase = TransactionPhase::Ended { committed: false, must_renew: false };

/// Whether the coordinator has rejected the producer, so that a retry does not help.
fn is_rejection(error: &Error) -> bool {
    let code = error.code().filter(|code| *code != ErrorCode::UnknownServerError);
    code.is_some_and(|code| !code.is_retriable())
}

/// Returns the error of a failed request. If the coordinator has rejected the producer, also moves it to the fatal phase.
fn fail_if_rejected(phase: &mut TransactionPhase, refusal: LinkRefusal) -> Error {
    if is_rejection(&refusal.error) {
        *phase = TransactionPhase::Fatal(refusal.error.clone());
    }
    refusal.error
}

impl From<CommitError> for Error {
    fn from(error: CommitError) -> Error {
        match error {
            CommitError::Aborted(error)
            | CommitError::Fatal(error)
            | CommitError::Unknown(error) => error,
        }
    }
}

impl fmt::Display for CommitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommitError::Aborted(error) => write!(f, "the transaction was aborted: {error}"),
            CommitError::Fatal(error) => {
                write!(f, "the transaction was aborted, and its producer cannot continue: {error}")
            }
            CommitError::Unknown(error) => {
                write!(f, "it is unknown whether the transaction was committed: {error}")
            }
        }
    }
}

impl std::error::Error for CommitError {}
