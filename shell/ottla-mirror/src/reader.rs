//! Fetches the partitions of one leader in the source cluster, and passes the batches to the session, which writes them to the
//! target. A reader is at most one fetch ahead of the session.
//!
//! A cursor is the reader's state for one partition, with the position (the next offset to read). A parcel is the result of one
//! fetch for one partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client::copying::walk::offsets;
use ottla_client::{Admin, Error, Isolation, Lane, OffsetSpec, Result, Target};
use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::{EpochEndOffset, PartitionData};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use tokio::sync::mpsc;

use crate::context::{FETCH_BYTES_MIN, MirrorContext};
use crate::progress::Obstacle;
use crate::repack::{SourcePosition, repack};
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
    position: SourcePosition,
    /// The position is outside the log, or not known yet.
    is_out_of_range: bool,
    /// The log was checked for truncation by timestamp, and cannot have been replaced since.
    is_compared: bool,
    /// An offset below the position that holds a record which the mirror has not read. It shows that the log was truncated and has
    /// grown again.
    unread: Option<i64>,
    /// The leader has accepted the position, and the session knows that.
    is_confirmed: bool,
    has_got_records: bool,
    /// After an error, the partition is left out of fetches until this time. Otherwise its error would make every fetch return at
    /// once.
    rests_until: Option<MonoTime>,
    /// Since when a leader with an epoch older than the position's has rejected the position.
    doubted_since: Option<MonoTime>,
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
                    self.cursors.iter_mut().for_each(|cursor| cursor.is_compared = false);
                    continue;
                }
            };
            pause = if bytes < TRICKLE_BYTES { TRICKLE_PAUSE } else { Duration::ZERO };
            if pause.is_zero() {
                bytes_max = next_size(bytes_max, self.context.now().since(began));
            }
            let answered_at = self.context.now();
            if !parcels.is_empty() && session.send(parcels).await.is_err() {
                return;
            }
            // While no fetch is in flight, the reader would not notice a restart of the leader. So check the logs again after a
            // long pause.
            if self.context.now().since(answered_at) > UNWATCHED_MAX {
                self.cursors.iter_mut().for_each(|cursor| cursor.is_compared = false);
            }
        }
    }

    /// Fetches once, and returns the parcels and the number of fetched bytes.
    async fn next_parcels(&mut self, bytes_max: i32) -> Result<(Vec<Parcel>, usize)> {
        let now = self.context.now();
        let is_awake = |cursor: &SourceCursor| cursor.rests_until.is_none_or(|at| at <= now);
        let awake =
            Vec::from_iter((0..self.cursors.len()).filter(|at| is_awake(&self.cursors[*at])));
        let out_of_range =
            Vec::from_iter(awake.iter().copied().filter(|at| self.cursors[*at].is_out_of_range));
        if awake.is_empty() {
            return Ok((Vec::new(), 0));
        }
        self.compare_times(&awake).await?;
        if !out_of_range.is_empty() {
            return Ok((self.find_places(&out_of_range).await?, 0));
        }
        let request = |version| self.request(&awake, bytes_max, version);
        let to = (Target::Broker(self.leader), FETCH_LANE);
        let response = self.context.source.call_on_slow_link(to, true, request).await?;
        Error::check(response.error_code, || "fetch".to_owned(), None)?;
        let answers = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes =
            answers.filter_map(|answer| answer.records.as_ref()).map(|records| records.len()).sum();
        let mut parcels = self.take(response);
        for cursor in &mut self.cursors {
            if let Some(fetched_to) = cursor.unmatched_to.take() {
                parcels.extend(Box::pin(cursor.match_former(&self.context, fetched_to)).await);
            }
        }
        Ok((parcels, bytes))
    }

    fn request(&self, awake: &[usize], bytes_max: i32, version: i16) -> FetchRequest {
        let mut topics = Vec::<FetchTopic>::new();
        for SourceCursor { route, position, .. } in awake.iter().map(|at| &self.cursors[*at]) {
            let partition = FetchPartition {
                partition: route.source.partition,
                current_leader_epoch: route.leader.map_or(-1, |(_, epoch)| epoch),
                fetch_offset: position.offset,
                last_fetched_epoch: if version >= EPOCH_VERSION { position.epoch } else { -1 },
                partition_max_bytes: bytes_max,
                ..Default::default()
            };
            match topics.last_mut().filter(|last| last.topic == route.source.topic) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(FetchTopic {
                    topic: route.source.topic.clone(),
                    topic_id: route.source_id,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
        }
        // The first fetch of a partition does not wait for records.
        let is_new = awake.iter().any(|at| !self.cursors[*at].is_confirmed);
        FetchRequest {
            max_wait_ms: if is_new { 0 } else { FETCH_WAIT.as_millis() as i32 },
            min_bytes: 1,
            max_bytes: bytes_max,
            isolation_level: READ_COMMITTED,
            topics,
            ..Default::default()
        }
    }

    fn take(&mut self, response: FetchResponse) -> Vec<Parcel> {
        let mut answers = BTreeMap::new();
        for topic in &response.responses {
            // A fetch response identifies a topic either by name or by id, depending on its version.
            let key = |index| (topic.topic.as_str(), topic.topic_id.as_u128(), index);
            answers.extend(topic.partitions.iter().map(|one| (key(one.partition_index), one)));
        }
        let mut parcels = Vec::new();
        for cursor in &mut self.cursors {
            let source = &cursor.route.source;
            let id = cursor.route.source_id.as_u128();
            let by_id = answers.get(&("", id, source.partition));
            let answer =
                by_id.or(answers.get(&(source.topic.as_str(), 0, source.partition))).copied();
            cursor.has_got_records = false;
            parcels.extend(answer.and_then(|answer| cursor.take(&self.context, answer)));
        }
        // The first partitions of a fetch may fill the response, and only the very first may exceed the size limit. So move the
        // partitions that got records to the end, to give the others a turn.
        self.cursors.sort_by_key(|cursor| cursor.has_got_records);
        parcels
    }

    /// Detects truncation by timestamps. A single node keeps its leader epoch even if it loses records, but a record below the
    /// position that is newer than all copied ones reveals the truncation.
    async fn compare_times(&mut self, awake: &[usize]) -> Result<()> {
        let mut wanted = Vec::new();
        for cursor in awake.iter().map(|at| &self.cursors[*at]).filter(|one| !one.is_compared) {
            let later = cursor.position.newest_ms.checked_add(1).filter(|ms| *ms > 0);
            wanted.extend(later.map(|ms| (cursor.route.source.clone(), OffsetSpec::Timestamp(ms))));
        }
        let admin = Admin::new(self.context.source.clone());
        let found = admin.list_offsets(&wanted, Isolation::ReadUncommitted).await?;
        for at in awake {
            let cursor = &mut self.cursors[*at];
            if !std::mem::replace(&mut cursor.is_compared, true) {
                let read = cursor.position.gaps_end..cursor.position.offset;
                let first_later = found.get(&cursor.route.source).map(|one| one.offset);
                cursor.unread = first_later.filter(|offset| read.contains(offset));
            }
        }
        Ok(())
    }

    /// Moves cursors that are outside their logs to the nearer end.
    async fn find_places(&mut self, out_of_range: &[usize]) -> Result<Vec<Parcel>> {
        let context = &self.context;
        let wanted =
            Vec::from_iter(out_of_range.iter().map(|at| self.cursors[*at].route.source.clone()));
        let isolation = Isolation::ReadUncommitted;
        let starts = offsets(&context.source, &wanted, OffsetSpec::Earliest, isolation).await?;
        let ends = offsets(&context.source, &wanted, OffsetSpec::Latest, isolation).await?;
        let mut parcels = Vec::new();
        for at in out_of_range {
            let cursor = &mut self.cursors[*at];
            let source = &cursor.route.source;
            match starts.get(source).zip(ends.get(source)) {
                Some((start, end)) => parcels.extend(cursor.find_place(context, *start, *end)),
                None => cursor.rest(context),
            }
        }
        Ok(parcels)
    }
}

impl SourceCursor {
    pub(crate) fn new(route: Arc<CopyRoute>, position: SourcePosition) -> SourceCursor {
        SourceCursor {
            route,
            position,
            is_out_of_range: position.offset < 0,
            is_compared: false,
            unread: None,
            is_confirmed: false,
            has_got_records: false,
            rests_until: None,
            doubted_since: None,
            unmatched_to: None,
            restored_to: None,
        }
    }

    fn take<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        answer: &PartitionData,
    ) -> Option<Parcel> {
        let source = &self.route.source;
        let fault = match Error::check(answer.error_code, || format!("read {source}"), None) {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                self.is_out_of_range = true;
                return None;
            }
            Err(error) if is_passing(&error) => None,
            Err(error) => Some(error.to_string()),
            Ok(()) if answer.diverging_epoch.end_offset >= 0 => {
                return self.step_back(context, self.last_common(&answer.diverging_epoch));
            }
            Ok(()) if self.unread.is_some() => {
                return self.step_back(context, self.position.offset);
            }
            Ok(()) => match repack(answer, self.position, self.batch_bytes_max(context)) {
                Err(error) => Some(format!(
                    "cannot read {source} at offset {}: {error}",
                    self.position.offset
                )),
                Ok((_, next)) if next == self.position && self.is_confirmed => return None,
                Ok((batches, next)) if next.former.is_some() && !batches.is_empty() => {
                    self.unmatched_to = Some(next);
                    self.has_got_records = true;
                    return None;
                }
                Ok((batches, next)) => {
                    let mut progress = context.progress.lock();
                    progress.note_end(&self.route, answer.high_watermark, context.now());
                    progress.unblock(&Obstacle::Reading(source.clone()));
                    self.has_got_records = next != self.position;
                    (self.position, self.is_confirmed, self.doubted_since) = (next, true, None);
                    return Some(Parcel { batches, ..self.empty_parcel() });
                }
            },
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

    /// The end of the records that the leader's log and the copy have in common.
    fn last_common(&self, leaders: &EpochEndOffset) -> i64 {
        let SourcePosition { offset, epoch, epoch_start, .. } = self.position;
        leaders.end_offset.min(if leaders.epoch < epoch { epoch_start } else { offset })
    }

    fn find_place<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        start: i64,
        end: i64,
    ) -> Option<Parcel> {
        let offset = self.position.offset;
        self.is_out_of_range = false;
        if offset < start {
            if offset < 0 && start > 0 {
                let source = &self.route.source;
                tracing::warn!(
                    "the copy of {source} begins at offset {start}: the source has removed all before"
                );
            }
            context.progress.lock().note_loss(&self.route, (offset, start), context.now());
            return self.jump(start);
        }
        // The leader knows no epoch as late as the position's, so it has none of that epoch's records.
        let lacks_epoch = self.is_ahead_of_leader();
        if offset > end || lacks_epoch {
            let common = if lacks_epoch { self.position.epoch_start.min(end) } else { end };
            return self.step_back(context, common.max(start));
        }
        self.rest(context);
        None
    }

    /// Goes back after the source's log was truncated.
    fn step_back<E: Env>(&mut self, context: &MirrorContext<E>, end: i64) -> Option<Parcel> {
        // A deposed leader has a short log too. Rewinding to its end offset would copy records twice, so wait first.
        if self.is_ahead_of_leader()
            && context.now().since(*self.doubted_since.get_or_insert(context.now())) < DOUBT_MAX
        {
            context.outdated.notify_one();
            self.rest(context);
            return None;
        }
        let end = self.unread.map_or(end, |unread| unread.min(end));
        if end < self.position.offset {
            context.progress.lock().note_truncation(&self.route, self.position.offset, end);
        }
        self.jump(end)
    }

    fn is_ahead_of_leader(&self) -> bool {
        self.route.leader.is_some_and(|(_, epoch)| (0..self.position.epoch).contains(&epoch))
    }

    fn jump(&mut self, offset: i64) -> Option<Parcel> {
        (self.position, self.is_confirmed, self.unread) =
            (self.position.moved_to(offset), false, None);
        Some(self.empty_parcel())
    }

    fn empty_parcel(&self) -> Parcel {
        Parcel {
            route: Arc::clone(&self.route),
            batches: Vec::new(),
            matched: Vec::new(),
            next: self.position,
        }
    }

    /// Moves past the fetched records that the target has from a deleted topic of this name.
    async fn match_former<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        fetched_to: SourcePosition,
    ) -> Option<Parcel> {
        let from = self.position.offset;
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
                // Skipped records were not read, so their timestamps must not count as a sign of a truncation.
                let moved = SourcePosition { gaps_end: next, ..self.position.moved_to(next) };
                let position = if next == fetched_to.offset { fetched_to } else { moved };
                self.position = SourcePosition { former, ..position };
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
        (self.is_compared, self.is_confirmed) = (false, false);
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

const FETCH_LANE: Lane = Lane(2);
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// The first version of Fetch with which the leader checks the epoch of the last batch.
const EPOCH_VERSION: i16 = 12;
const READ_COMMITTED: i8 = 1;
const UNWATCHED_MAX: Duration = Duration::from_secs(1);
const REST: Duration = Duration::from_millis(500);
/// After a fetch with fewer bytes the reader pauses, so that a slow producer does not cause one fetch per record.
const TRICKLE_BYTES: usize = 8 << 10;
const TRICKLE_PAUSE: Duration = Duration::from_millis(20);
/// How long a leader with an old epoch is distrusted. A deposed leader is fenced long before this time is over.
const DOUBT_MAX: Duration = Duration::from_secs(60);
/// A partition that has got no record for this long is not being restored.
const RESTORE_PAUSE_MAX: Duration = Duration::from_secs(30);
