//! A session: one stretch of copying with one transactional producer. Any error ends it. The next session fences this one, and
//! resumes from the positions that the target has committed, so no session needs to know the outcome of a failed request.
//!
//! A route is a source partition with its copy in the target, and its position is the next source offset to copy. Readers fetch
//! from the source, and send parcels, which each hold the batches of one partition. A one-off mirror ends when it has caught up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::copying::walk::{first_record, offsets};
use ottla_client::relay::{BatchRelay, RelayFailure};
use ottla_client::{Error, Isolation, OffsetSpec, TopicPartition};
use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use tokio::sync::{mpsc, watch};

use crate::context::{FETCH_BYTES_MAX, FETCH_BYTES_MIN, MirrorContext, OwnedTask, pause_after};
use crate::error::MirrorError::{Source, Target};
use crate::error::{MirrorError, MirrorResult};
use crate::lease;
use crate::offset_map::OffsetRun;
use crate::options::MirrorRole;
use crate::plan::RoutePlanner;
use crate::positions::PositionBook;
use crate::progress::{MirrorSide, Obstacle};
use crate::reader::{LeaderReader, SourceCursor, next_size};
use crate::route::{CopyRoute, Parcel, take_slice};
use crate::state_topic::{NOTES, POSITIONS, StateTable, pack, state_topic, transactional_id};
use crate::survey::SourceView;
use crate::topics;

/// One run of a mirror. It outlasts its sessions.
pub(crate) struct MirrorInstance<E: Env> {
    pub(crate) context: Arc<MirrorContext<E>>,
    pub(crate) name: String,
    /// Tells this instance from others of the same name.
    pub(crate) id: String,
    pub(crate) has_claimed: bool,
    /// The last session has ended because of one partition, and not because of an outage.
    pub(crate) was_refused: bool,
    pub(crate) planner: RoutePlanner,
    pub(crate) views: watch::Receiver<Arc<SourceView>>,
    pub(crate) stop: watch::Receiver<bool>,
    /// The rate limit allows the next bytes at this time.
    pub(crate) paced_until: MonoTime,
    /// The extra time that the last write was allowed. If that write failed, the next transactions get the same extra time.
    pub(crate) patience: Duration,
}

pub(crate) struct MirrorSession<'a, E: Env> {
    instance: &'a mut MirrorInstance<E>,
    context: Arc<MirrorContext<E>>,
    relay: BatchRelay<E>,
    notes: StateTable,
    book: PositionBook,
    /// The routes that the readers work on.
    routes: Option<Vec<Arc<CopyRoute>>>,
    readers: Vec<OwnedTask>,
    /// The channel from the readers. The session holds a sender too, so that the channel stays open when there are no readers.
    parcels: (mpsc::Sender<Vec<Parcel>>, mpsc::Receiver<Vec<Parcel>>),
    /// The parcels that were received and are not written yet. On a slow link, one fetch fills many transactions.
    waiting: VecDeque<Parcel>,
    /// The leader in the source from which the last records came.
    last_leader: Option<i32>,
    /// Records and bytes of the open transaction.
    written: (u64, u64),
    /// The offsets that a one-off mirror has yet to reach.
    goals: BTreeMap<TopicPartition, i64>,
    /// The partitions whose entry in `goals` has been set.
    aimed: BTreeSet<TopicPartition>,
}

impl<E: Env> MirrorInstance<E> {
    /// Fences all earlier sessions, and reads their positions.
    pub(crate) async fn open(&mut self) -> MirrorResult<MirrorSession<'_, E>> {
        let context = Arc::clone(&self.context);
        let target = &context.target;
        let topic = state_topic(&self.name);
        topics::prepare_state(&context, &topic).await.map_err(Target)?;
        let mut notes = StateTable::new(&topic, NOTES);
        notes.catch_up(target).await.map_err(Target)?;
        // Write the ownership claim before fencing the old producer. Then a fenced instance sees the claim, and does not fence its
        // successor in turn.
        if !self.has_claimed || !notes.entries.contains_key(OWNER) {
            let role = earlier_role(&notes).max(context.options.role());
            context.progress.lock().role = role;
            let role = (ROLE.to_owned(), serde_json::to_string(&role).ok());
            let claim =
                [role, (OWNER.to_owned(), Some(self.id.clone())), lease::heartbeat(&context)];
            notes.append(target, &claim).await.map_err(Target)?;
            self.has_claimed = true;
        }
        self.check_owner(&notes)?;
        context.progress.lock().is_owner = true;
        let id = transactional_id(&self.name);
        let limit = TRANSACTION_MAX + self.patience;
        let relay = BatchRelay::open(target.clone(), id, limit).await.map_err(Target)?;
        let mut positions = StateTable::new(&topic, POSITIONS);
        positions.catch_up(target).await.map_err(Target)?;
        let invalid = |fault| Target(Error::Invalid(format!("in topic \"{topic}\", {fault}")));
        let book = PositionBook::load(&positions.entries).map_err(invalid)?;
        context.fetch_bytes.store(FETCH_BYTES_MIN, Ordering::Relaxed);
        Ok(MirrorSession {
            instance: self,
            context,
            relay,
            notes,
            book,
            routes: None,
            readers: Vec::new(),
            parcels: mpsc::channel(1),
            waiting: VecDeque::new(),
            last_leader: None,
            written: (0, 0),
            goals: BTreeMap::new(),
            aimed: BTreeSet::new(),
        })
    }

    fn check_owner(&self, notes: &StateTable) -> MirrorResult {
        match notes.entries.get(OWNER) {
            Some(owner) if *owner == self.id => Ok(()),
            Some(_) => Err(MirrorError::Replaced(self.name.clone())),
            None => {
                Err(Target(Error::Invalid(format!("{} has lost its records", notes.partition))))
            }
        }
    }
}

impl<E: Env> MirrorSession<'_, E> {
    /// Copies until the mirror is stopped, or has reached its goals.
    pub(crate) async fn run(mut self) -> MirrorResult {
        let ended = self.copy().await;
        self.readers.clear();
        if ended.is_err() {
            let _tried = self.context.env.timeout(ABORT_MAX, self.relay.abort()).await;
        }
        ended
    }

    async fn copy(&mut self) -> MirrorResult {
        self.review().await?;
        self.read_gaps().await;
        let env = self.context.env.clone();
        let mut review_at = next_review(&env, Duration::ZERO);
        let mut commit_at = None::<MonoTime>;
        let mut commit_after = COMMIT_AFTER_MIN;
        while !*self.instance.stop.borrow() && !self.has_reached_goals() {
            let now = env.now();
            let paced_until = self.instance.paced_until;
            if commit_at.is_some_and(|at| at <= now.max(paced_until)) {
                self.commit(false).await?;
                // On a slow link, longer transactions spread the round trips of a commit over more records.
                commit_after = (env.now().since(now) * 4).clamp(COMMIT_AFTER_MIN, COMMIT_AFTER_MAX);
                commit_at = None;
                continue;
            }
            if review_at <= now {
                self.commit(true).await?;
                let began = env.now();
                self.review().await?;
                (review_at, commit_at) = (next_review(&env, env.now().since(began)), None);
                continue;
            }
            let wake_at = commit_at.map_or(now + LOOK_EVERY, |at| at.min(now + LOOK_EVERY));
            let is_paced = paced_until > now;
            tokio::select! {
                biased;
                _ = self.instance.stop.changed() => break,
                Ok(()) = self.instance.views.changed() => review_at = now,
                () = env.sleep_until(if is_paced { wake_at.min(paced_until) } else { wake_at }) => {}
                Some(parcels) = self.parcels.1.recv(), if self.waiting.is_empty() => {
                    self.waiting = parcels.into();
                }
                () = std::future::ready(()), if !is_paced && !self.waiting.is_empty() => {
                    commit_at.get_or_insert(env.now() + commit_after);
                    self.write().await?;
                }
            }
        }
        self.commit(true).await
    }

    /// Checks both clusters for changes, and gives the readers their new partitions. No transaction may be open.
    async fn review(&mut self) -> MirrorResult {
        let context = Arc::clone(&self.context);
        self.notes.catch_up(&context.target).await.map_err(Target)?;
        self.instance.check_owner(&self.notes)?;
        let view = Arc::clone(&self.instance.views.borrow_and_update());
        let planner = &mut self.instance.planner;
        let mut routes = planner.plan(&context, &view, (&mut self.notes, &self.book)).await?;
        if context.options.until_caught_up {
            for route in &routes {
                if let Some(reason) = self.book.replaced_source(route) {
                    let obstacle = Obstacle::Replaced(route.source.topic.clone());
                    context.progress.lock().block(obstacle, reason, context.now());
                }
            }
        }
        let opened: Vec<_> = routes.iter().map(|route| (route, self.book.open(route))).collect();
        let mut cursors = BTreeMap::<i32, Vec<SourceCursor>>::new();
        let is_held = |route: &CopyRoute| planner.is_held(&Obstacle::Writing(route.source.clone()));
        for (route, (position, _)) in opened.iter().filter(|(route, _)| !is_held(route)) {
            if let Some((leader, _)) = route.leader {
                cursors
                    .entry(leader)
                    .or_default()
                    .push(SourceCursor::new(Arc::clone(route), *position));
            }
        }
        let shown =
            opened.into_iter().map(|(route, (_, copy))| (Arc::clone(route), copy)).collect();
        let without_route = planner.without_route(&context, (&view, &self.book), &routes);
        {
            let mut progress = context.progress.lock();
            progress.follow(shown, without_route, context.now());
            progress.note_up(MirrorSide::Target);
            progress.note_up(MirrorSide::Lookups);
            self.goals.retain(|source, _| progress.partitions.contains_key(source));
            self.aimed.retain(|source| progress.partitions.contains_key(source));
        }
        routes.retain(|route| !is_held(route));
        if self.routes.as_ref() != Some(&routes) {
            self.routes = Some(routes);
            self.start_readers(cursors);
        }
        self.find_goals().await
    }

    /// Reads the offset ranges between the mirror's batches in the target, to learn whether other producers have written there.
    /// This happens before there are too many such ranges to remember.
    async fn read_gaps(&mut self) {
        for route in self.routes.iter().flatten() {
            for gap in self.book.open(route).1.foreign.crowded() {
                match first_record(&self.context.target, &route.target, gap.clone()).await {
                    Ok(first) => self.book.settle(route, &gap, first),
                    // The range stays unread. That is no error, because only a mirror that copies group offsets needs the
                    // permission to read the target's topics.
                    Err(error) => return tracing::debug!(%error, "the mirror cannot read a gap"),
                }
            }
        }
    }

    /// Starts a reader for each leader. It also replaces the channel, which drops all that the old readers had fetched and the
    /// session has not written.
    fn start_readers(&mut self, cursors: BTreeMap<i32, Vec<SourceCursor>>) {
        self.readers.clear();
        self.parcels = mpsc::channel(1);
        self.waiting.clear();
        let readers = i32::try_from(cursors.len()).unwrap_or(i32::MAX);
        for (leader, cursors) in cursors {
            let reader =
                LeaderReader { context: Arc::clone(&self.context), leader, readers, cursors };
            let reading = reader.run(self.parcels.0.clone());
            self.readers.push(OwnedTask(self.context.env.spawn("mirror-read", reading)));
        }
    }

    /// Writes as many of the waiting batches as the link takes in about a second.
    async fn write(&mut self) -> MirrorResult {
        let size = self.context.fetch_bytes.load(Ordering::Relaxed).unsigned_abs();
        let parcels = take_slice(&mut self.waiting, size as usize);
        let mut batches = Vec::new();
        for Parcel { route, batches: own, .. } in &parcels {
            batches.extend(own.iter().map(|batch| (route.target.clone(), batch.bytes.clone())));
        }
        for (to, batch) in &batches {
            let unreadable =
                |error| Source(Error::Invalid(format!("cannot read a batch for {to}: {error}")));
            self.instance.planner.schemas.look_at(batch).map_err(unreadable)?;
        }
        let bytes: u64 = batches.iter().map(|(_, bytes)| bytes.len() as u64).sum();
        let began = self.context.now();
        let mut bases = match self.send(batches).await {
            Ok(bases) => bases.into_iter(),
            Err(failure) => return Err(self.refused(&parcels, failure)),
        };
        for Parcel { route, batches, matched, next } in &parcels {
            if let Some(last) = matched.last() {
                self.book.continue_predecessor(route, last.target_end());
            }
            let mut runs = matched.clone();
            let mut places = Vec::new();
            for (batch, base) in batches.iter().zip(&mut bases) {
                runs.extend(
                    batch.runs.iter().map(|run| OffsetRun { target: base + run.target, ..*run }),
                );
                places.push(base..base.saturating_add_unsigned(batch.records));
                self.written.0 += batch.records;
                self.last_leader = route.leader.map(|(leader, _)| leader);
            }
            if !runs.is_empty() {
                self.context.progress.lock().unblock(&Obstacle::Writing(route.source.clone()));
            }
            self.book.note_batches(route, &places);
            let lost = self.book.advance(route, &runs, *next);
            self.context.progress.lock().add_lost(lost, began);
            if self.goals.get(&route.source).is_some_and(|goal| *goal <= next.offset) {
                self.goals.remove(&route.source);
            }
        }
        assert_eq!(bases.next(), None, "each batch that was written belongs to a position");
        self.written.1 += bytes;
        self.pace(bytes, began);
        Ok(())
    }

    /// Writes batches to the target. A record cannot be split, so a write may be far larger than what the link is known to carry in
    /// time. Such a write gets the timeout that it would need on the slowest supported link.
    async fn send(
        &mut self,
        batches: Vec<(TopicPartition, Bytes)>,
    ) -> Result<Vec<i64>, RelayFailure> {
        let bytes: u64 = batches.iter().map(|(_, bytes)| bytes.len() as u64).sum();
        let usual = u64::from(self.context.fetch_bytes.load(Ordering::Relaxed).unsigned_abs());
        let seconds = if bytes > 2 * usual { bytes / SLOWEST_BYTES_PER_SECOND } else { 0 };
        let patience = Duration::from_secs(seconds).min(PATIENCE_MAX);
        self.relay.set_patience(patience);
        if !batches.is_empty() {
            self.instance.patience = patience;
        }
        self.relay.write(batches).await
    }

    /// Sets the time and the size of the next write.
    fn pace(&mut self, bytes: u64, began: MonoTime) {
        let context = &self.context;
        let mut size = context.fetch_bytes.load(Ordering::Relaxed);
        let next = next_size(size, context.now().since(began));
        // A small, fast write proves nothing about the link's speed.
        if next < size || bytes >= u64::from(size.unsigned_abs() / 4) {
            size = next;
        }
        if let rate @ 1.. = context.options.bytes_per_second {
            self.instance.paced_until = began + Duration::from_secs_f64(bytes as f64 / rate as f64);
            size = size.min(i32::try_from(rate / 4).unwrap_or(i32::MAX));
        }
        context.fetch_bytes.store(size.clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX), Ordering::Relaxed);
    }

    /// Handles a write that the target has rejected. Pauses the partition if its own records or permissions are the cause.
    fn refused(
        &mut self,
        parcels: &[Parcel],
        RelayFailure { partition, error }: RelayFailure,
    ) -> MirrorError {
        let parcel = parcels.iter().find(|one| Some(&one.route.target) == partition.as_ref());
        if let Some(parcel) =
            parcel.filter(|_| error.code().is_some_and(|code| LASTING.contains(&code)))
        {
            let source = parcel.route.source.clone();
            self.instance.planner.hold_refused(&self.context, source, error.to_string());
            self.instance.was_refused = true;
        }
        Target(error)
    }

    async fn commit(&mut self, with_maps: bool) -> MirrorResult {
        if self.written.0 > 0 {
            self.copy_schemas().await?;
        }
        let positions = TopicPartition::new(&self.notes.partition.topic, POSITIONS);
        let entries = self.book.entries(with_maps);
        assert!(
            self.written.0 == 0 || !entries.is_empty(),
            "one transaction has the copies and their positions"
        );
        let batches = pack(&entries, self.context.env.wall_ms());
        let batches = batches.into_iter().map(|batch| (positions.clone(), batch)).collect();
        self.send(batches).await.map_err(|failure| Target(failure.error))?;
        self.relay.commit().await.map_err(Target)?;
        let (records, bytes) = std::mem::take(&mut self.written);
        let mut progress = self.context.progress.lock();
        progress.totals.records += records;
        progress.totals.bytes += bytes;
        self.book.committed(|route, copy| progress.note_commit(route, copy));
        Ok(())
    }

    /// The records of the open transaction may use schemas that are newer than the last review.
    async fn copy_schemas(&mut self) -> MirrorResult {
        let near = self.last_leader.map_or(ottla_client::Target::Any, ottla_client::Target::Broker);
        if self.instance.planner.schemas.follow(&self.context, near).await? {
            return Ok(());
        }
        self.instance.was_refused = true;
        Err(Target(Error::Invalid(
            "the open transaction has records without their schema".to_owned(),
        )))
    }

    async fn find_goals(&mut self) -> MirrorResult {
        if self.context.options.until_caught_up {
            let mut all = Vec::from_iter(self.context.progress.lock().partitions.keys().cloned());
            all.retain(|source| self.aimed.insert(source.clone()));
            let ends = |seen| offsets(&self.context.source, &all, OffsetSpec::Latest, seen);
            // Committed records may lie after an open transaction, so use the high watermark.
            self.goals.extend(ends(Isolation::ReadUncommitted).await.map_err(Source)?);
            let stable = ends(Isolation::ReadCommitted).await.map_err(Source)?;
            if let Some((source, at)) =
                stable.iter().find(|(one, at)| self.goals.get(one) > Some(at))
            {
                tracing::warn!(
                    "the mirror waits for the end of the source's transaction at offset {at} of {source}"
                );
            }
        }
        Ok(())
    }

    fn has_reached_goals(&self) -> bool {
        self.context.options.until_caught_up && {
            let progress = self.context.progress.lock();
            self.goals.keys().all(|source| progress.is_blocked(source))
        }
    }
}

/// Releases before 0.6.0 have not noted the role. Their mirror may have fed a standby.
fn earlier_role(notes: &StateTable) -> MirrorRole {
    let unnoted =
        if notes.entries.contains_key(OWNER) { MirrorRole::Continuous } else { MirrorRole::OneOff };
    notes.entries.get(ROLE).and_then(|text| serde_json::from_str(text).ok()).unwrap_or(unnoted)
}

/// Returns the time of the next review. It has jitter, so that two mirrors that have both backed off from a topic do not claim it
/// at the same moment again.
fn next_review(env: &impl Env, took: Duration) -> MonoTime {
    env.now() + pause_after(REVIEW_EVERY, took) + Duration::from_millis(env.random_u64() % 2000)
}

/// The key of the state topic entry with the id of the newest instance.
const OWNER: &str = "owner";
const ROLE: &str = "role";
/// The errors that a leader would return again for the same batch, so that a retry is useless.
const LASTING: [ErrorCode; 8] = [
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidTimestamp,
    ErrorCode::CorruptMessage,
    ErrorCode::UnsupportedCompressionType,
    ErrorCode::UnsupportedForMessageFormat,
    ErrorCode::TopicAuthorizationFailed,
];
/// The target aborts the transaction of a mirror that has vanished after this time.
const TRANSACTION_MAX: Duration = Duration::from_secs(60);
/// The slowest link that the mirror allows for: about half of 50 kbit/s.
const SLOWEST_BYTES_PER_SECOND: u64 = 3000;
/// The maximum extra time for a write. It stays below the 15 minutes that brokers allow for a transaction by default.
const PATIENCE_MAX: Duration = Duration::from_secs(14 * 60);
const ABORT_MAX: Duration = Duration::from_secs(2);
const COMMIT_AFTER_MIN: Duration = Duration::from_millis(100);
const COMMIT_AFTER_MAX: Duration = Duration::from_secs(2);
const REVIEW_EVERY: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_secs(1);
