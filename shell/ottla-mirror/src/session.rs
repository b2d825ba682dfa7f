//! One stretch of copying with one producer. Any error ends it. The next session fences this one, and goes on from the
//! positions that the target has committed, so no session needs to know the outcome of a failed request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_client::relay::{BatchRelay, RelayFailure};
use ottla_client::{Error, Isolation, OffsetSpec, TopicPartition};
use ottla_env::{Env, MonoTime};
use ottla_protocol::{ErrorCode, Str};
use tokio::sync::{mpsc, watch};

use crate::context::{FETCH_BYTES_MAX, FETCH_BYTES_MIN, MirrorContext, OwnedTask, offsets};
use crate::error::MirrorError::{Source, Target};
use crate::error::{MirrorError, MirrorResult};
use crate::offset_map::OffsetRun;
use crate::plan::RoutePlanner;
use crate::positions::PositionBook;
use crate::progress::{MirrorSide, Obstacle};
use crate::reader::{LeaderReader, SourceCursor, next_size};
use crate::route::{CopyRoute, Parcel};
use crate::state_topic::{NOTES, POSITIONS, STATE_PREFIX, StateTable, pack};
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
    /// Holding a sender keeps the channel open without readers.
    parcels: (mpsc::Sender<Vec<Parcel>>, mpsc::Receiver<Vec<Parcel>>),
    /// Records and bytes of the open transaction.
    written: (u64, u64),
    /// The offsets that a mirror with an end has yet to reach.
    goals: BTreeMap<TopicPartition, i64>,
}

impl<E: Env> MirrorInstance<E> {
    /// Fences all earlier sessions, and reads their positions.
    pub(crate) async fn open(&mut self) -> MirrorResult<MirrorSession<'_, E>> {
        let context = Arc::clone(&self.context);
        let (target, topic) = (&context.target, Str::from(format!("{STATE_PREFIX}{}", self.name)));
        topics::prepare_state(&context, &topic).await.map_err(Target)?;
        let mut notes = StateTable::new(&topic, NOTES);
        notes.catch_up(target).await.map_err(Target)?;
        // The claim comes before the fence. So a fenced instance sees it, and does not fence its successor in turn.
        if !self.has_claimed || !notes.entries.contains_key(OWNER) {
            let claim = [(OWNER.to_owned(), Some(self.id.clone()))];
            notes.append(target, &claim).await.map_err(Target)?;
            self.has_claimed = true;
        }
        self.check_owner(&notes)?;
        let id = format!("ottla-mirror-{}", self.name).into();
        let relay = BatchRelay::open(target.clone(), id, TRANSACTION_MAX).await.map_err(Target)?;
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
            written: (0, 0),
            goals: BTreeMap::new(),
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
        self.find_goals().await?;
        let env = self.context.env.clone();
        let mut review_at = next_review(&env);
        let (mut commit_at, mut commit_after) = (None::<MonoTime>, COMMIT_AFTER_MIN);
        while !*self.instance.stop.borrow() && !self.has_reached_goals() {
            let (now, paced_until) = (env.now(), self.instance.paced_until);
            if commit_at.is_some_and(|at| at <= now.max(paced_until)) {
                self.commit(false).await?;
                // On a slow link, longer transactions spread the round trips of a commit over more records.
                commit_after = (env.now().since(now) * 4).clamp(COMMIT_AFTER_MIN, COMMIT_AFTER_MAX);
                commit_at = None;
                continue;
            }
            if review_at <= now {
                self.commit(true).await?;
                self.review().await?;
                (review_at, commit_at) = (next_review(&env), None);
                continue;
            }
            let wake_at = commit_at.map_or(now + LOOK_EVERY, |at| at.min(now + LOOK_EVERY));
            let is_paced = paced_until > now;
            tokio::select! {
                biased;
                _ = self.instance.stop.changed() => break,
                Ok(()) = self.instance.views.changed() => review_at = now,
                () = env.sleep_until(if is_paced { wake_at.min(paced_until) } else { wake_at }) => {}
                Some(parcels) = self.parcels.1.recv(), if !is_paced => {
                    commit_at.get_or_insert(env.now() + commit_after);
                    self.write(parcels).await?;
                }
            }
        }
        self.commit(true).await
    }

    /// Looks at both clusters, and gives the readers their new partitions. No transaction may be open.
    async fn review(&mut self) -> MirrorResult {
        let context = Arc::clone(&self.context);
        self.notes.catch_up(&context.target).await.map_err(Target)?;
        self.instance.check_owner(&self.notes)?;
        let view = Arc::clone(&self.instance.views.borrow_and_update());
        let planner = &mut self.instance.planner;
        let mut routes = planner.plan(&context, &view, (&mut self.notes, &self.book)).await?;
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
            opened.into_iter().map(|(route, (at, map))| (Arc::clone(route), at.offset, map));
        let mut progress = context.progress.lock();
        progress.follow(shown.collect(), context.now());
        progress.note_up(MirrorSide::Target);
        self.goals.retain(|source, _| progress.partitions.contains_key(source));
        drop(progress);
        routes.retain(|route| !is_held(route));
        if self.routes.as_ref() != Some(&routes) {
            self.routes = Some(routes);
            self.start_readers(cursors);
        }
        Ok(())
    }

    /// The new channel drops all that the old readers had fetched and the session has not written.
    fn start_readers(&mut self, cursors: BTreeMap<i32, Vec<SourceCursor>>) {
        self.readers.clear();
        self.parcels = mpsc::channel(1);
        let readers = i32::try_from(cursors.len()).unwrap_or(i32::MAX);
        for (leader, cursors) in cursors {
            let reader =
                LeaderReader { context: Arc::clone(&self.context), leader, readers, cursors };
            let reading = reader.run(self.parcels.0.clone());
            self.readers.push(OwnedTask(self.context.env.spawn("mirror-read", reading)));
        }
    }

    async fn write(&mut self, parcels: Vec<Parcel>) -> MirrorResult {
        let mut batches = Vec::new();
        for Parcel { route, batches: own, .. } in &parcels {
            batches.extend(own.iter().map(|batch| (route.target.clone(), batch.bytes.clone())));
        }
        let bytes: u64 = batches.iter().map(|(_, bytes)| bytes.len() as u64).sum();
        let began = self.context.now();
        let mut bases = match self.relay.write(batches).await {
            Ok(bases) => bases.into_iter(),
            Err(failure) => return Err(self.refused(&parcels, failure)),
        };
        for Parcel { route, batches, next } in &parcels {
            let mut runs = Vec::new();
            for (batch, base) in batches.iter().zip(&mut bases) {
                runs.extend(
                    batch.runs.iter().map(|run| OffsetRun { target: base + run.target, ..*run }),
                );
                self.written.0 += batch.records;
            }
            if !runs.is_empty() {
                self.context.progress.lock().unblock(&Obstacle::Writing(route.source.clone()));
            }
            let lost = self.book.advance(route, &runs, *next);
            self.context.progress.lock().totals.lost += lost;
            if self.goals.get(&route.source).is_some_and(|goal| *goal <= next.offset) {
                self.goals.remove(&route.source);
            }
        }
        self.written.1 += bytes;
        self.pace(bytes, began);
        Ok(())
    }

    /// Sets the time and the size of the next write.
    fn pace(&mut self, bytes: u64, began: MonoTime) {
        let context = &self.context;
        let mut size = context.fetch_bytes.load(Ordering::Relaxed);
        if bytes > 0 {
            size = next_size(size, context.now().since(began));
        }
        if let rate @ 1.. = context.options.bytes_per_second {
            self.instance.paced_until = began + Duration::from_secs_f64(bytes as f64 / rate as f64);
            size = size.min(i32::try_from(rate / 4).unwrap_or(i32::MAX));
        }
        context.fetch_bytes.store(size.clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX), Ordering::Relaxed);
    }

    /// Holds a partition back if its own records or rights are the cause.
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
        let positions = TopicPartition::new(&self.notes.partition.topic, POSITIONS);
        let batches = pack(&self.book.entries(with_maps), self.context.env.wall_ms());
        let batches = batches.into_iter().map(|batch| (positions.clone(), batch)).collect();
        self.relay.write(batches).await.map_err(|failure| Target(failure.error))?;
        self.relay.commit().await.map_err(Target)?;
        let (records, bytes) = std::mem::take(&mut self.written);
        let mut progress = self.context.progress.lock();
        progress.totals.records += records;
        progress.totals.bytes += bytes;
        self.book.committed(|route, offset, map| progress.note_commit(route, offset, map));
        Ok(())
    }

    async fn find_goals(&mut self) -> MirrorResult {
        if self.context.options.until_caught_up {
            let all = Vec::from_iter(self.context.progress.lock().partitions.keys().cloned());
            let ends = |seen| offsets(&self.context.source, &all, OffsetSpec::Latest, seen);
            // Committed records may stand behind an open transaction.
            self.goals = ends(Isolation::ReadUncommitted).await.map_err(Source)?;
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

/// The time varies, so that two mirrors that have both yielded a topic do not claim it at the same moment again.
fn next_review(env: &impl Env) -> MonoTime {
    env.now() + REVIEW_EVERY + Duration::from_millis(env.random_u64() % 2000)
}

/// The key of the note with the id of the newest instance.
const OWNER: &str = "owner";
/// Errors with which a leader would answer the same batch again.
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
const ABORT_MAX: Duration = Duration::from_secs(2);
const COMMIT_AFTER_MIN: Duration = Duration::from_millis(100);
const COMMIT_AFTER_MAX: Duration = Duration::from_secs(2);
const REVIEW_EVERY: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_secs(1);
