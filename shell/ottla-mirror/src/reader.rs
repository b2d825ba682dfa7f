//! Fetches the partitions of one leader in the source cluster, and passes the batches to the session, which writes them to the
//! target. A reader is at most one fetch ahead of the session.
//!
//! A cursor is the reader's state for one partition, with the position (the next offset to read). A parcel is the result of one
//! fetch for one partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client::cursor::{CursorEvent, CursorOptions, Divergence, PartitionCursor};
use ottla_client::partition_reader::{PartitionReader, ReadLimits, ReadStep};
use ottla_client::{Error, Isolation, Result};
use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use tokio::sync::mpsc;

use crate::context::{FETCH_BYTES_MIN, MirrorContext};
use crate::progress::Obstacle;
use crate::repack::{FormerCopies, SourcePosition, repack};
use crate::restored::{MatchOutcome, copy_from, match_records};
use crate::route::{CopyRoute, Parcel};

pub(crate) struct LeaderReader<E: Env> {
    pub(crate) context: Arc<MirrorContext<E>>,
    pub(crate) leader: i32,
    /// The number of readers. They share the bytes of a fetch.
    pub(crate) readers: i32,
    /// The cursors, in the order in which the next fetch lists their partitions.
    pub(crate) cursors: Vec<SourceCursor>,
}

pub(crate) struct SourceCursor {
    route: Arc<CopyRoute>,
    reader: PartitionReader,
    /// Set while the next records may be in the target already.
    former: Option<FormerCopies>,
    /// The leader has accepted the position, and the session knows that.
    is_confirmed: bool,
    has_got_records: bool,
    /// After an error, the partition is left out of fetches until this time. Otherwise its error would make every fetch return at
    /// once.
    rests_until: Option<MonoTime>,
    /// The position after fetched records that were not passed on, because the target may have them already.
    unmatched_to: Option<SourcePosition>,
    /// The end offset of a topic whose restore may be under way, and the time since which it has not risen.
    restored_to: Option<(i64, MonoTime)>,
}

impl<E: Env> LeaderReader<E> {
    /// Runs until the session has gone.
    pub(crate) async fn run(mut self, session: mpsc::Sender<Vec<Parcel>>) {
        let mut bytes_max = FETCH_BYTES_MIN;
        let mut pause = Duration::ZERO;
        loop {
            if !pause.is_zero() {
                self.context.env.sleep(pause).await;
            }
            let share = self.context.fetch_bytes.load(Ordering::Relaxed) / self.readers;
            bytes_max = bytes_max.min(share).max(FETCH_BYTES_MIN);
            let began = self.context.now();
            let (parcels, bytes) = match self.next_parcels(bytes_max).await {
                Ok(fetched) => fetched,
                Err(error) => {
                    tracing::debug!(%error, leader = self.leader, "the mirror cannot fetch");
                    self.context.outdated.notify_one();
                    (bytes_max, pause) = (FETCH_BYTES_MIN, REST);
                    continue;
                }
            };
            pause = if bytes < TRICKLE_BYTES { TRICKLE_PAUSE } else { Duration::ZERO };
            if pause.is_zero() {
                bytes_max = next_size(bytes_max, self.context.now().since(began));
            }
            if !parcels.is_empty() && session.send(parcels).await.is_err() {
                return;
            }
        }
    }

    /// Fetches once, and returns the parcels and the number of fetched bytes.
    async fn next_parcels(&mut self, bytes_max: i32) -> Result<(Vec<Parcel>, usize)> {
        let now = self.context.now();
        let mut awake = Vec::from_iter(self.cursors.iter_mut().filter(|one| one.is_awake(now)));
        // The first fetch of a partition does not wait for records.
        let is_new = awake.iter().any(|one| !one.is_confirmed);
        let limits = ReadLimits {
            max_bytes: bytes_max,
            partition_max_bytes: bytes_max,
            max_wait: if is_new { Duration::ZERO } else { FETCH_WAIT },
            isolation: Isolation::ReadCommitted,
        };
        let mut readers = Vec::from_iter(awake.iter_mut().map(|one| &mut one.reader));
        let steps = self.context.source.read_from(self.leader, &mut readers, limits).await?;
        let bytes = steps.iter().map(|step| step.bytes).sum();
        let reactions = awake.into_iter().zip(steps);
        let mut parcels =
            Vec::from_iter(reactions.filter_map(|(one, step)| one.react(&self.context, step)));
        // The first partitions of a fetch may fill the response, and only the very first may exceed the size limit. So move the
        // partitions that got records to the end, to give the others a turn.
        self.cursors.sort_by_key(|cursor| cursor.has_got_records);
        for cursor in &mut self.cursors {
            cursor.has_got_records = false;
            if let Some(fetched_to) = cursor.unmatched_to.take() {
                parcels.extend(Box::pin(cursor.match_former(&self.context, fetched_to)).await);
            }
        }
        Ok((parcels, bytes))
    }
}

impl SourceCursor {
    pub(crate) fn new(route: Arc<CopyRoute>, position: SourcePosition) -> SourceCursor {
        let cursor = PartitionCursor::new(position.in_log(), CURSOR_OPTIONS);
        SourceCursor {
            reader: PartitionReader::new(
                route.source.clone(),
                route.source_id,
                route.leader_epoch(),
                cursor,
            ),
            route,
            former: position.former,
            is_confirmed: false,
            has_got_records: false,
            rests_until: None,
            unmatched_to: None,
            restored_to: None,
        }
    }

    fn position(&self) -> SourcePosition {
        SourcePosition::new(self.reader.cursor.position(), self.former)
    }

    fn is_awake(&self, now: MonoTime) -> bool {
        self.rests_until.is_none_or(|at| at <= now)
    }

    fn react<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        ReadStep { event, ends, .. }: ReadStep,
    ) -> Option<Parcel> {
        let source = &self.route.source;
        let position = self.position();
        let offset = position.offset;
        let unreadable = |error| Some(format!("cannot read {source} at offset {offset}: {error}"));
        let fault = match event {
            CursorEvent::Checking | CursorEvent::Unproven { is_shorter: false, .. } => return None,
            CursorEvent::Doubt => None,
            CursorEvent::Damaged(error) => unreadable(error),
            CursorEvent::Rejected(code) => {
                let error = self.reader.failure(code, None);
                (!is_passing(&error)).then(|| error.to_string())
            }
            CursorEvent::Gap(gap) => {
                if offset < 0 && gap.end > 0 {
                    tracing::warn!(
                        "the copy of {source} begins at offset {}: the source has removed all before",
                        gap.end
                    );
                }
                context.progress.lock().note_loss(&self.route, (offset, gap.end), context.now());
                return self.jump(gap.end);
            }
            CursorEvent::Unproven { from: common, is_shorter: true }
            | CursorEvent::Divergence(Divergence::From(common) | Divergence::OtherRecord(common)) =>
            {
                if matches!(event, CursorEvent::Unproven { .. }) {
                    self.reader.warn_of_unproven_loss();
                }
                context.progress.lock().note_truncation(&self.route, offset, common);
                return self.jump(common);
            }
            CursorEvent::Batches(batches) => {
                match repack(batches, position, self.batch_bytes_max(context)) {
                    Err(error) => unreadable(error),
                    Ok((_, next)) if next == position && self.is_confirmed => return None,
                    Ok((batches, next)) if next.former.is_some() && !batches.is_empty() => {
                        self.unmatched_to = Some(next);
                        self.has_got_records = true;
                        return None;
                    }
                    Ok((batches, next)) => {
                        let mut progress = context.progress.lock();
                        let high_watermark = ends.map_or(-1, |ends| ends.high_watermark);
                        progress.note_end(&self.route, high_watermark, context.now());
                        progress.unblock(&Obstacle::Reading(source.clone()));
                        self.has_got_records = next != position;
                        self.is_confirmed = true;
                        self.reader.cursor.advance_to(next.in_log());
                        return Some(Parcel { batches, ..self.empty_parcel() });
                    }
                }
            }
        };
        match fault {
            Some(fault) => context.progress.lock().block(
                Obstacle::Reading(source.clone()),
                fault,
                context.now(),
            ),
            None => context.outdated.notify_one(),
        }
        self.rest(context);
        None
    }

    /// The maximum size of a batch for the target. Larger batches are split, so that a slow link can carry each within one
    /// transaction.
    fn batch_bytes_max<E: Env>(&self, context: &MirrorContext<E>) -> usize {
        let slice = context.fetch_bytes.load(Ordering::Relaxed).unsigned_abs() as usize;
        self.route.batch_bytes_max.min(slice)
    }

    fn jump(&mut self, offset: i64) -> Option<Parcel> {
        self.reader.cursor.move_to(offset);
        self.is_confirmed = false;
        Some(self.empty_parcel())
    }

    fn empty_parcel(&self) -> Parcel {
        Parcel {
            route: Arc::clone(&self.route),
            batches: Vec::new(),
            matched: Vec::new(),
            next: self.position(),
        }
    }

    /// Moves past the fetched records that the target has from a deleted topic of this name.
    async fn match_former<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        fetched_to: SourcePosition,
    ) -> Option<Parcel> {
        let from = self.position().offset;
        let source = self.route.source.clone();
        let mut outcome =
            match_records(context, &self.route, from..fetched_to.offset, fetched_to.former?).await;
        let now = context.now();
        if let Ok(MatchOutcome::Undecided { source_end }) = outcome {
            self.restored_to.take_if(|(end, _)| *end != source_end);
            if now.since(self.restored_to.get_or_insert((source_end, now)).1) >= RESTORE_PAUSE_MAX {
                outcome = Ok(copy_from(from));
            }
        }
        match outcome {
            Ok(MatchOutcome::Decided { runs, next, former }) => {
                context.progress.lock().unblock(&Obstacle::Reading(source));
                let moved = self.reader.cursor.position().moved_to(next);
                self.reader.cursor.advance_to(if next == fetched_to.offset {
                    fetched_to.in_log()
                } else {
                    moved
                });
                self.former = former;
                return Some(Parcel { matched: runs, ..self.empty_parcel() });
            }
            Err(error) if !is_passing(&error) => {
                let fault = format!(
                    "{source} may be restored, and the mirror cannot tell which of its records the target has: {error}"
                );
                context.progress.lock().block(Obstacle::Reading(source), fault, now);
            }
            Ok(MatchOutcome::Undecided { .. }) | Err(_) => {}
        }
        self.rest(context);
        None
    }

    fn rest<E: Env>(&mut self, context: &MirrorContext<E>) {
        self.rests_until = Some(context.now() + REST);
        self.reader.reconnect();
        self.is_confirmed = false;
    }
}

/// Whether the error is transient: new metadata or a short wait will end it.
fn is_passing(error: &Error) -> bool {
    error.is_retriable() && error.code() != Some(ErrorCode::CorruptMessage)
}

/// The size of the next transfer: it should take about a second, far from any time limit.
pub(crate) fn next_size(bytes: i32, took: Duration) -> i32 {
    match took.as_secs() {
        0 => bytes.saturating_mul(2),
        1..4 => bytes,
        _ => bytes / 2,
    }
}

const FETCH_WAIT: Duration = Duration::from_millis(500);
const REST: Duration = Duration::from_millis(500);
/// After a fetch with fewer bytes the reader pauses, so that a slow producer does not cause one fetch per record.
const TRICKLE_BYTES: usize = 8 << 10;
const TRICKLE_PAUSE: Duration = Duration::from_millis(20);
/// A deposed leader is fenced long before a minute is over.
const CURSOR_OPTIONS: CursorOptions =
    CursorOptions { compares_time: true, doubt_ms: 0, old_leader_doubt_ms: 60_000 };
/// A partition that has got no record for this long is not being restored.
const RESTORE_PAUSE_MAX: Duration = Duration::from_secs(30);
