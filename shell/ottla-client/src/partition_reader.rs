//! Drives cursors, one round trip at a time: it sends the requests that they ask for, and passes the answers to them. The mirror, the lake,
//! backups and views read through it, and keep only their reactions (ADR 71).

use std::any::Any;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_cursor::{CursorEvent, CursorStep, PartitionCursor};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Uuid};

use crate::client::{Client, Lane, Target};
use crate::error::{Error, Result};
use crate::fetching::{FetchPlan, PartitionFetch};
use crate::offsets::Isolation;
use crate::topic_partition::TopicPartition;

/// A cursor with the partition that it reads.
pub struct PartitionReader {
    pub partition: TopicPartition,
    /// Zero if it is unknown.
    pub topic_id: Uuid,
    /// The epoch of the leader that the reader expects, or -1.
    pub leader_epoch: i32,
    pub cursor: PartitionCursor,
    /// The connection and the leader epoch of the last answer. A log can lose records only with a restart or a new leader epoch.
    session: Option<(Weak<dyn Any + Send + Sync>, i32)>,
}

/// The limits of one fetch.
#[derive(Debug, Clone, Copy)]
pub struct ReadLimits {
    /// A larger first batch is still returned.
    pub max_bytes: i32,
    pub partition_max_bytes: i32,
    pub max_wait: Duration,
    pub isolation: Isolation,
}

/// The result of one round trip for one reader.
#[derive(Debug)]
pub struct ReadStep {
    pub event: CursorEvent,
    /// The ends of the log, if the leader has accepted the fetch.
    pub ends: Option<LogEnds>,
    /// The size of the fetched records.
    pub bytes: usize,
    /// Whether the cursor was still comparing the log with its position.
    pub was_checking: bool,
    /// Whether such a comparison has begun, gone on or ended.
    pub has_checked: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct LogEnds {
    pub last_stable_offset: i64,
    pub high_watermark: i64,
}

impl PartitionReader {
    pub fn new(
        partition: TopicPartition,
        topic_id: Uuid,
        leader_epoch: i32,
        cursor: PartitionCursor,
    ) -> PartitionReader {
        PartitionReader { partition, topic_id, leader_epoch, cursor, session: None }
    }

    /// Begins the checks again, because the log may be replaced before the next answer.
    pub fn reconnect(&mut self) {
        self.session = None;
        self.cursor.reconnect();
    }

    /// The error that a code means for a read of this partition.
    pub fn failure(&self, code: ErrorCode, cause: Option<&str>) -> Error {
        let offset = self.cursor.position().offset;
        Error::answer(code.code(), format!("read {} at offset {offset}", self.partition), cause)
    }

    /// Warns that the loss which the caller is about to report rests on the leader's word alone ([`CursorEvent::Unproven`]).
    pub fn warn_of_unproven_loss(&self) {
        tracing::warn!(
            "compaction has removed all batches of {} that could confirm the truncation that its leader reports. A replica that was \
             copied after the compaction reports the same without a loss, so check for an unclean election, a restore or a replaced disk",
            self.partition
        );
    }

    fn next_step(&self) -> CursorStep {
        self.cursor.next_step(self.leader_epoch)
    }

    fn next_fetch(&self, max_bytes: i32) -> Option<PartitionFetch> {
        let CursorStep::Fetch(point) = self.next_step() else { return None };
        Some(PartitionFetch {
            partition: self.partition.clone(),
            topic_id: self.topic_id,
            leader_epoch: self.leader_epoch,
            point,
            max_bytes,
        })
    }
}

impl<E: Env> Client<E> {
    /// Takes the next step of readers that have the same leader, and returns the results in their order. The first readers may fill the
    /// response.
    ///
    /// # Errors
    /// If the leader does not answer. All readers then begin their checks again.
    #[doc(hidden)]
    pub async fn read_from(
        &self,
        leader: i32,
        readers: &mut [&mut PartitionReader],
        limits: ReadLimits,
    ) -> Result<Vec<ReadStep>> {
        // The cluster fences a broker that hangs long before a fetch from it would time out.
        let fenced = async {
            let mut is_alive = leader >= 0;
            while is_alive {
                self.env().sleep(FENCED_CHECK_PAUSE).await;
                is_alive = self.cluster().brokers.contains_key(&leader);
            }
            let doing = format!("fetch from broker {leader}");
            Error::answer(ErrorCode::LeaderNotAvailable.code(), doing, None)
        };
        let steps = tokio::select! {
            biased;
            error = fenced => Err(error),
            steps = self.take_steps(Target::Broker(leader), readers, limits) => steps,
        };
        steps.inspect_err(|_| readers.iter_mut().for_each(|reader| reader.reconnect()))
    }

    /// Takes a reader through its checks. Returns the event that has ended them.
    ///
    /// # Errors
    /// If the leader does not tell.
    #[doc(hidden)]
    pub async fn check_position(
        &self,
        leader: i32,
        reader: &mut PartitionReader,
    ) -> Result<CursorEvent> {
        for _ in 0..CHECK_STEPS_MAX {
            let step = self.read_from(leader, &mut [reader], CHECK_LIMITS).await?.remove(0);
            match step.event {
                CursorEvent::Rejected(code) => return Err(reader.failure(code, None)),
                CursorEvent::Damaged(error) => {
                    let cause = error.to_string();
                    return Err(reader.failure(ErrorCode::CorruptMessage, Some(&cause)));
                }
                CursorEvent::Gap(_) | CursorEvent::Divergence(_) | CursorEvent::Unproven { .. } => {
                    return Ok(step.event);
                }
                _ if reader.cursor.is_verified() => return Ok(step.event),
                CursorEvent::Checking if step.has_checked => {}
                // For example, a leader answers without records while it loads them from the tier.
                _ => self.env().sleep(CHECK_PAUSE).await,
            }
        }
        Err(reader.failure(ErrorCode::RequestTimedOut, Some("its leader sends no records")))
    }

    async fn take_steps(
        &self,
        leader: Target,
        readers: &mut [&mut PartitionReader],
        limits: ReadLimits,
    ) -> Result<Vec<ReadStep>> {
        let mut steps = Vec::from_iter(readers.iter().map(|reader| ReadStep {
            event: CursorEvent::Checking,
            ends: None,
            bytes: 0,
            was_checking: !reader.cursor.is_verified(),
            has_checked: false,
        }));
        self.fetch_for(leader, readers, limits, &mut steps).await?;
        let mut lookups = Vec::new();
        let mut their_steps = Vec::new();
        for (reader, step) in readers.iter_mut().zip(&mut steps) {
            if matches!(step.event, CursorEvent::Checking)
                && !matches!(reader.next_step(), CursorStep::Fetch(_))
            {
                lookups.push((&reader.partition, reader.leader_epoch, &mut reader.cursor));
                their_steps.push(step);
            }
        }
        if !lookups.is_empty() {
            for (event, step) in self.look_up_for(lookups).await?.into_iter().zip(their_steps) {
                step.event = event;
                step.has_checked = true;
            }
        }
        Ok(steps)
    }

    async fn fetch_for(
        &self,
        leader: Target,
        readers: &mut [&mut PartitionReader],
        limits: ReadLimits,
        steps: &mut [ReadStep],
    ) -> Result<()> {
        let ReadLimits { max_bytes, partition_max_bytes, max_wait, isolation } = limits;
        let (indexes, wanted): (Vec<_>, Vec<_>) = (readers.iter().enumerate())
            .filter_map(|(index, reader)| Some((index, reader.next_fetch(partition_max_bytes)?)))
            .unzip();
        if wanted.is_empty() {
            return Ok(());
        }
        // The other readers wait for a lookup, which comes after this fetch.
        let max_wait = if wanted.len() < readers.len() { Duration::ZERO } else { max_wait };
        let plan = FetchPlan { max_wait, isolation, ..FetchPlan::new(wanted, max_bytes) };
        let first_connection = self.connection(leader, READ_LANE).await?;
        let turn = first_connection.fetch_turn.lock().await;
        let (answers, connection) = self.fetch_with_connection((leader, READ_LANE), &plan).await?;
        drop(turn);
        let connection: Arc<dyn Any + Send + Sync> = connection;
        let connection = Arc::downgrade(&connection);
        let is_empty =
            answers.iter().flatten().flat_map(|one| &one.records).all(|bytes| bytes.is_empty());
        for ((index, requested), answer) in indexes.into_iter().zip(&plan.partitions).zip(answers) {
            let reader = &mut *readers[index];
            let step = &mut steps[index];
            let Some(answer) = answer else {
                step.event = CursorEvent::Rejected(ErrorCode::LeaderNotAvailable);
                continue;
            };
            // A check goes on over a new connection. Under a quota, each fetch may outlast a SASL session.
            if reader.session.as_ref().is_some_and(|(earlier, epoch)| {
                reader.cursor.is_verified() && !earlier.ptr_eq(&connection)
                    || *epoch != reader.leader_epoch
            }) {
                reader.reconnect();
                step.was_checking = true;
            }
            if reader.next_step() == CursorStep::Fetch(requested.point) {
                reader.session = Some((connection.clone(), reader.leader_epoch));
            }
            let view = self.leader_view(reader.leader_epoch);
            step.event = reader.cursor.accept(requested.point, &answer, view);
            step.bytes = answer.records.as_ref().map_or(0, |records| records.len());
            step.ends = (answer.error_code == 0 && answer.diverging_epoch.end_offset < 0)
                .then_some(LogEnds {
                    last_stable_offset: answer.last_stable_offset,
                    high_watermark: answer.high_watermark,
                });
            let is_same_step = |reader: &PartitionReader| {
                reader.next_step() == CursorStep::Fetch(requested.point)
                    && !reader.cursor.is_verified()
            };
            let end = match isolation {
                Isolation::ReadCommitted => answer.last_stable_offset,
                Isolation::ReadUncommitted => answer.high_watermark,
            };
            if is_empty
                && matches!(step.event, CursorEvent::Checking)
                && is_same_step(reader)
                && end == reader.cursor.position().offset
            {
                step.event = reader.cursor.skip_comparison(view);
            }
            step.has_checked =
                if reader.cursor.is_verified() { step.was_checking } else { !is_same_step(reader) };
        }
        Ok(())
    }
}

/// A separate connection for these fetches, so that a large response does not delay other requests.
const READ_LANE: Lane = Lane(2);
const FENCED_CHECK_PAUSE: Duration = Duration::from_secs(1);
const CHECK_LIMITS: ReadLimits = ReadLimits {
    max_bytes: 1,
    partition_max_bytes: 1,
    max_wait: Duration::ZERO,
    isolation: Isolation::ReadUncommitted,
};
const CHECK_STEPS_MAX: u32 = 100;
const CHECK_PAUSE: Duration = Duration::from_millis(100);
