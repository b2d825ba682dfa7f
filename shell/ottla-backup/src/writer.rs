//! Adds restore points to a backup.
//!
//! Making a restore point takes four steps: copy until little is left, find consistent end offsets (the cut), copy the rest, and
//! write the restore point. After a failure of the cluster the steps are repeated, and what was copied is kept. After any other
//! failure all state is dropped and read from the store again.
//!
//! A restore point is one state of the cluster. Its records are in packs, which are objects with record batches. The packs of a
//! topic form a chain, which each restore point extends. A full restore point starts new chains.

use std::time::Duration;

use ottla_archive::chain::TopicChain;
use ottla_archive::expiry::{self, ExpiryCheck, RetentionWish};
use ottla_archive::names::{self, TRANSACTIONS_TOPIC};
use ottla_archive::pins::{PointPin, RecordLoss};
use ottla_archive::point::{BackupPoint, PointHead, StoreLoss};
use ottla_client::Client;
use ottla_client::backup_call::BACKUP_LOSS_SHOWN_FOR;
use ottla_client::copying::description::{DescribedSettings, LeavingReplicas};
use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use ottla_trees::IndirectSort;

use crate::copier::{CopyGoal, PackCopier, TopicCopy};
use crate::cut::{self, CutFinder, PointCut};
use crate::error::{BackupError, BackupResult};
use crate::lost_records::{self, loss_advice};
use crate::pins::record_losses;
use crate::progress::BackupProgress;
use crate::review::review;
use crate::source::{self, EARLIEST, LATEST, SourceLayout, SourcePlace};
use crate::succession::ClusterHistory;
use crate::totals::{missed_text, totals};
use crate::vault::BackupVault;
use crate::{describe, merge, missing_packs, retire, succession};

mod copies;
mod failures;

#[derive(Debug, Clone)]
pub struct BackupOptions {
    /// The age at which restore points expire.
    pub keep: RetentionWish,
    /// The writer lowers the retention only after it has run for this long.
    pub shortens_after: Duration,
    /// The memory for records on their way to the store.
    pub memory_bytes: usize,
    /// The first restore point copies every topic again, and so needs no earlier pack.
    pub is_full: bool,
    /// A restore point fails once the cluster has sent nothing for this long.
    pub patience: Duration,
}

pub struct BackupWriter<E: Env> {
    pub(crate) client: Client<E>,
    pub(crate) vault: BackupVault<E>,
    pub(crate) options: BackupOptions,
    progress: BackupProgress,
    began: MonoTime,
    /// The state that was read from the store or built since. It is `None` at first and after a failure.
    session: Option<WriterSession<E>>,
    /// The highest number of a restore point that this writer has seen.
    highest_number: u64,
    /// A message that the store has lost objects. It is kept until a restore point has reported it.
    loss: Option<String>,
    /// See [`BackupWriter::recent_loss`]. It outlasts the session, so that a failure does not hide it.
    recent_loss: Option<String>,
    /// False from a full copy that the cluster could not serve until the next restore point.
    resumes_full_copies: bool,
}

#[derive(Debug, Clone)]
pub struct CreatedPoint {
    pub head: PointHead,
    /// The longest time for which commits of transactions were held.
    pub pause: Duration,
    /// The restore point is stored, but the backup has missed records, or could not delete old objects.
    pub fault: Option<String>,
}

struct WriterSession<E: Env> {
    newest: Option<BackupPoint>,
    /// The highest restore point number in the store, even if that restore point is damaged.
    last_number: u64,
    copier: PackCopier<E>,
    finder: CutFinder,
    /// The number of restore points until the packs are listed again to find missing ones. It is chosen so that listing costs one
    /// request per restore point, however large the backup is.
    points_until_pack_check: u32,
    /// Says that the store has lost or damaged packs.
    loss: Option<String>,
    /// The losses of records in the cluster that nobody has accepted yet.
    record_losses: Vec<RecordLoss>,
    /// The restore point that is being made has been sent to the store, and may arrive there even if the write has failed.
    is_point_sent: bool,
}

impl Default for BackupOptions {
    fn default() -> BackupOptions {
        BackupOptions {
            keep: RetentionWish::Unchanged,
            shortens_after: Duration::ZERO,
            memory_bytes: 128 << 20,
            is_full: false,
            patience: Duration::from_secs(30),
        }
    }
}

impl<E: Env> BackupWriter<E> {
    pub fn new(client: Client<E>, vault: BackupVault<E>, options: BackupOptions) -> Self {
        BackupWriter {
            began: vault.env.now(),
            client,
            vault,
            options,
            progress: BackupProgress::default(),
            session: None,
            highest_number: 0,
            resumes_full_copies: true,
            loss: None,
            recent_loss: None,
        }
    }

    pub fn progress(&self) -> &BackupProgress {
        &self.progress
    }

    /// The time of the newest restore point.
    ///
    /// # Errors
    /// If the store fails, has the backup of another cluster, or the user lacks the right.
    pub async fn newest_ms(&mut self) -> BackupResult<Option<i64>> {
        let session = self.session().await?;
        self.note_losses(&session);
        Ok(self.session.insert(session).newest.as_ref().map(|point| point.head.time_ms))
    }

    /// Notes that the store is known to have had a restore point, so that an empty store is reported as data loss. This does not
    /// apply to a full restore point, which is a deliberate new start.
    pub(crate) fn expect_point(&mut self) {
        let is_empty = self.session.as_ref().is_none_or(|session| session.last_number == 0);
        if is_empty && !self.options.is_full {
            self.highest_number = self.highest_number.max(1);
            self.session = None;
        }
    }

    /// What the cluster has lost, and what the store has lost recently.
    pub(crate) fn recent_loss(&self) -> Option<String> {
        self.recent_loss.clone()
    }

    /// What a writer knows of losses is outdated once another has taken over.
    pub(crate) fn forget_losses(&mut self) {
        self.session = None;
        self.recent_loss = None;
    }

    fn note_losses(&mut self, session: &WriterSession<E>) {
        let of_store = self.loss_in(session.newest.as_ref()).map(|loss| loss.text.to_string());
        let losses = session.record_losses.first().map(loss_advice).into_iter().chain(of_store);
        self.recent_loss = join_faults(losses);
    }

    fn loss_in(&self, point: Option<&BackupPoint>) -> Option<StoreLoss> {
        let shown_ms = BACKUP_LOSS_SHOWN_FOR.as_secs().cast_signed() * 1000;
        point?
            .loss
            .clone()
            .filter(|loss| self.vault.env.wall_ms().saturating_sub(loss.time_ms) < shown_ms)
    }

    /// Sets whether the next restore point copies every topic again, or continues the chains in the store.
    pub(crate) fn set_full(&mut self, is_full: bool) {
        self.options.is_full = is_full;
        self.session = None;
    }

    /// Adds a restore point, and deletes those that have expired.
    ///
    /// # Errors
    /// If no restore point was added. The next call goes on with the packs that the store has.
    pub async fn create(&mut self) -> BackupResult<CreatedPoint> {
        let mut attempts = 0;
        loop {
            let mut session = self.session().await?;
            let outcome = self.add_point(&mut session).await;
            self.note_losses(&session);
            match outcome {
                Ok(mut created) => {
                    let loss = self.loss.take().or(session.loss.take());
                    created.fault = loss.or(created.fault);
                    self.highest_number = created.head.number;
                    self.session = Some(session);
                    self.options.is_full = false;
                    self.resumes_full_copies = true;
                    return Ok(created);
                }
                Err(error) => {
                    self.loss = self.loss.take().or(session.loss.take());
                    let _the_first_error_counts = session.copier.settle().await;
                    attempts += 1;
                    if !self.prepare_retry(&session, &error).await || attempts == ATTEMPTS_MAX {
                        return Err(error);
                    }
                }
            }
        }
    }

    async fn session(&mut self) -> BackupResult<WriterSession<E>> {
        if let Some(session) = self.session.take()
            && self.has_last_points(session.last_number, session.last_number).await?
        {
            return Ok(session);
        }
        let numbers = self.vault.points_after(0).await?;
        let last_number = numbers.last().copied().unwrap_or(0);
        if std::mem::replace(&mut self.highest_number, last_number) > last_number {
            self.loss = Some(LOST_POINTS.to_owned());
        }
        let newest = self.newest_of(&numbers).await?;
        if newest.as_ref().map_or(0, |point| point.head.number) != last_number {
            tracing::warn!(
                "point {last_number} of {} is damaged, so the backup goes on without it; see `ottla backup verify`",
                self.vault.url()
            );
        }
        let cluster = self.client.metadata(Some(&[])).await?;
        succession::check_cluster(self.vault.url(), newest.as_ref(), &cluster, &[])?;
        match cut::hold(&self.client, &SourceLayout { cluster, places: Vec::new() }, Duration::ZERO)
            .await
        {
            Err(BackupError::Cluster(error)) if !error.is_retriable() => return Err(error.into()),
            _has_the_right => {}
        }
        let client = self.client.clone();
        let vault = self.vault.clone();
        let progress = self.progress.clone();
        let mut copier = PackCopier::new(client, vault, progress, self.options.memory_bytes);
        for chain in newest.iter().flat_map(|point| &point.topics) {
            let mut chain = chain.clone();
            if self.options.is_full {
                chain.partitions.clear();
                chain.begin_anew(self.vault.env.wall_ms());
            }
            copier.topics.insert(chain.id, TopicCopy::new(chain));
        }
        copier.resumes_full_copies = self.resumes_full_copies;
        let record_losses = record_losses(&self.vault).await?;
        let finder = CutFinder::after(newest.as_ref());
        Ok(WriterSession {
            newest,
            last_number,
            copier,
            finder,
            points_until_pack_check: 0,
            record_losses,
            is_point_sent: false,
            loss: None,
        })
    }

    /// Whether the store has the restore points from `first` to `last`, and no later one. A store that has lost a point was emptied
    /// or replaced, and lacks its packs too.
    async fn has_last_points(&self, first: u64, last: u64) -> BackupResult<bool> {
        let found = self.vault.points_after(first.saturating_sub(1)).await?;
        Ok(found.into_iter().eq(first.max(1)..=last))
    }

    /// Reads the newest restore point that is not damaged.
    pub(crate) async fn newest_of(&self, numbers: &[u64]) -> BackupResult<Option<BackupPoint>> {
        for number in numbers.iter().rev() {
            match self.vault.point(*number).await {
                Err(BackupError::Damaged(_)) => {}
                point => return point?.ok_or(BackupError::Overtaken).map(Some),
            }
        }
        Ok(None)
    }

    async fn expiry_check(&self, newest: Option<&BackupPoint>) -> BackupResult<ExpiryCheck> {
        let is_early = self.vault.env.now().since(self.began) < self.options.shortens_after;
        let wish = match self.options.keep {
            RetentionWish::Exactly(ms) if is_early => RetentionWish::AtLeast(ms),
            wish => wish,
        };
        let keep_ms = succession::retention_ms(&self.vault, newest, wish).await?;
        let is_shortened = newest.and_then(|point| point.head.keep_ms) > Some(keep_ms);
        Ok(ExpiryCheck { now_ms: self.vault.env.wall_ms(), keep_ms, is_shortened })
    }

    async fn add_point(&self, session: &mut WriterSession<E>) -> BackupResult<CreatedPoint> {
        session.is_point_sent = false;
        session.copier.is_full = self.options.is_full;
        self.replace_lost_packs(session).await?;
        if !session.record_losses.is_empty() {
            session.record_losses = record_losses(&self.vault).await?;
        }
        let check = self.expiry_check(session.newest.as_ref()).await?;
        let (mut point, pause) = self.take_point_with_retries(session).await?;
        point.head.keep_ms = Some(check.keep_ms);
        if let Some(previous) = &session.newest {
            expiry::count_time(&mut point.head, &previous.head, check.keep_ms);
        }
        point.note_deleted(session.newest.as_ref());
        point.loss = match self.loss.as_ref().or(session.loss.as_ref()) {
            Some(text) => Some(StoreLoss { time_ms: point.head.time_ms, text: text.into() }),
            None if self.options.is_full => None,
            None => self.loss_in(session.newest.as_ref()),
        };
        let name = names::point(point.head.number);
        let bytes = point.encode().map_err(|why| self.vault.damaged(&name, &why))?;
        session.is_point_sent = true;
        self.vault.create(&name, bytes).await?;
        // The write may have succeeded only because another writer's restore point with this number has already expired.
        if !self.has_last_points(session.last_number, point.head.number).await? {
            self.vault.delete(&[name]).await?;
            return Err(BackupError::Overtaken);
        }
        let missed =
            session.newest.as_ref().map(|earlier| point.missed_since(earlier)).unwrap_or_default();
        let check = ExpiryCheck { now_ms: point.head.time_ms, ..check };
        let expired = retire::expire(&self.vault, &point, check, false).await;
        let previous = session.newest.as_ref().map(|earlier| earlier.head.number);
        let new_loss = session.record_losses.last().filter(|loss| Some(loss.point) == previous);
        let lack =
            new_loss.map(loss_advice).or(missed_text(&missed)).or(session.copier.hole.take());
        let fault = lack.or(expired.err().map(|error| error.to_string()));
        let head = point.head.clone();
        session.copier.topics.retain(|id, _| point.topic_by_id(*id).is_some());
        session.copier.topics.values_mut().for_each(|topic| topic.compared.clear());
        (session.last_number, session.newest) = (head.number, Some(point));
        Ok(CreatedPoint { head, pause, fault })
    }

    /// Makes a restore point, with retries. Only attempts without progress count against the retry limits. An attempt has made
    /// progress if it has copied much, or has found further topics that need a full copy. A slow attempt is not a failure, however
    /// long a quota makes it.
    async fn take_point_with_retries(
        &self,
        session: &mut WriterSession<E>,
    ) -> BackupResult<(BackupPoint, Duration)> {
        let env = &self.vault.env;
        session.copier.restarted.clear();
        let mut bytes = self.progress.bytes();
        let mut restarted = 0;
        let mut failing_since = None;
        let mut unsettled = 0;
        loop {
            let error = match self.take_point(session).await {
                Ok(taken) => return Ok(taken),
                Err(error) => error,
            };
            let has_restarted =
                std::mem::replace(&mut restarted, session.copier.restarted.len()) < restarted;
            if has_restarted || self.progress.bytes() > bytes + MOVED_BYTES_MIN {
                bytes = self.progress.bytes();
                failing_since = None;
            }
            unsettled += u32::from(matches!(error, BackupError::Unsettled(_)) && !has_restarted);
            let may_pass = match &error {
                BackupError::Cluster(cause) => {
                    cause.is_retriable() || cause.code() == Some(ErrorCode::OffsetOutOfRange)
                }
                BackupError::Unsettled(_) => unsettled < UNSETTLED_MAX,
                _ => false,
            };
            let since = *failing_since.get_or_insert(env.now());
            if !may_pass || env.now().since(since) > self.options.patience {
                return Err(error);
            }
            tracing::debug!(%error, "the backup repeats its point");
            env.sleep(RETRY_PAUSE).await;
        }
    }

    /// Finds the topics that have lost packs, and makes the next restore point copy them in full again.
    async fn replace_lost_packs(&self, session: &mut WriterSession<E>) -> BackupResult {
        session.points_until_pack_check = session.points_until_pack_check.saturating_sub(1);
        let is_due = session.points_until_pack_check == 0 && !self.options.is_full;
        let Some(newest) = session.newest.as_ref().filter(|_| is_due) else { return Ok(()) };
        let (ids, requests) = missing_packs::incomplete_topics(&self.vault, newest).await?;
        session.points_until_pack_check = requests;
        for id in ids {
            let Some(topic) = session.copier.topics.get_mut(&id) else { continue };
            topic.begin_anew(self.vault.env.wall_ms(), "the store has lost packs of it");
            session.loss.get_or_insert(format!(
                "the store has lost packs of \"{}\", so earlier points may be broken. This one has a new copy. Look for a \
                 rule that deletes objects, and run `ottla backup verify`",
                topic.chain.name
            ));
        }
        Ok(())
    }

    async fn take_point(
        &self,
        session: &mut WriterSession<E>,
    ) -> BackupResult<(BackupPoint, Duration)> {
        let mut rounds = 0;
        let (layout, places, directories, history) = loop {
            let layout = SourceLayout::read(&self.client).await?;
            let directories = describe::directories(&self.client, &layout).await?;
            succession::check_cluster(
                self.vault.url(),
                session.newest.as_ref(),
                &layout.cluster,
                &directories,
            )?;
            let history = ClusterHistory::read(&self.client, &layout).await?;
            let places = layout.select(|topic| topic != TRANSACTIONS_TOPIC);
            self.check_history(session, &history, &layout).await?;
            rounds += 1;
            if self.catch_up(session, &layout, &places).await? < CAUGHT_UP_BYTES
                || rounds == ROUNDS_MAX
            {
                break (layout, places, directories, history);
            }
        };
        let cut = session.finder.find(&self.client, &layout).await?;
        let (settings, has_all_settings) = describe::settings(&self.client, &layout).await?;
        if let Some(place) =
            places.iter().find(|one| cut.ends[&one.key()] < session.copier.end_of(one))
        {
            return Err(BackupError::Unsettled(format!("{place} was truncated")));
        }
        session.copier.resume(&cut.ends).await?;
        // Packs that were just adopted from another writer may reach beyond the chosen end offsets.
        if places.iter().any(|one| cut.ends[&one.key()] < session.copier.end_of(one)) {
            return Err(BackupError::Overtaken);
        }
        session.copier.copy(&places, &cut.ends, CopyGoal::Cut).await?;
        session.copier.flush().await?;
        merge::merge_small_packs(&self.vault, &mut session.copier, &mut session.loss).await?;
        let topics = self.finish_chains(session, &layout, &cut).await?;
        // The pin is written first, so that no restore point lacks records without it.
        if let Some(earlier) = &session.newest
            && let Some(loss) = lost_records::find(
                &self.client,
                &self.vault,
                &session.copier,
                &places,
                earlier,
                !history.continues(earlier),
            )
            .await?
        {
            self.vault.put(&PointPin::Loss(loss.point).name(), loss.encode()).await?;
            session.record_losses.push(loss);
        }
        let mut point = BackupPoint { topics, settings, directories, ..BackupPoint::default() };
        describe::mark_node_defaults(&mut point);
        point.head = PointHead {
            number: session.last_number + 1,
            time_ms: cut.time_ms,
            cluster_id: layout.cluster.cluster_id.clone().unwrap_or_default(),
            has_whole_transactions: cut.is_whole,
            has_all_settings,
            ..totals(&point, session.newest.as_ref())
        };
        history.describe(&mut point, session.newest.as_ref());
        Ok((point, cut.pause))
    }

    /// Decides which chains are continued and which start again, and copies up to the current end offsets. Returns the number of
    /// copied bytes.
    async fn catch_up(
        &self,
        session: &mut WriterSession<E>,
        layout: &SourceLayout,
        places: &[SourcePlace],
    ) -> BackupResult<u64> {
        let WriterSession { copier, newest, .. } = session;
        let retentions = describe::retentions(&self.client, layout).await?;
        let starts = source::offsets(&self.client, places, EARLIEST).await?;
        let ends = source::offsets(&self.client, places, LATEST).await?;
        let now_ms = self.vault.env.wall_ms();
        for topic in layout.cluster.topics.values() {
            let fresh = || TopicCopy::new(TopicChain::new(topic.name.detach(), topic.id, now_ms));
            let partitions =
                &mut copier.topics.entry(topic.id).or_insert_with(fresh).chain.partitions;
            if partitions.len() > topic.partitions.len() {
                return Err(BackupError::Unsettled(format!(
                    "a broker lacks partitions of \"{}\"",
                    topic.name
                )));
            }
            partitions.resize_with(topic.partitions.len(), Default::default);
        }
        copier.resume(&ends).await?;
        let is_short =
            |copier: &PackCopier<E>, place: &SourcePlace| ends[&place.key()] < copier.end_of(place);
        if places.iter().any(|place| is_short(copier, place)) {
            // Read the end offsets again before assuming a truncation: the packs of a second writer may be newer than the first
            // reading.
            let again = source::offsets(&self.client, places, LATEST).await?;
            layout.confirm(&self.client).await?;
            for place in places {
                if again[&place.key()] < copier.end_of(place) {
                    let topic = copier.topics.get_mut(&place.topic_id).expect("it was added above");
                    topic.begin_anew(now_ms, &format!("{place} was truncated"));
                }
            }
        }
        for topic in copier.topics.values_mut() {
            let usual = DescribedSettings::default();
            review(
                topic,
                retentions.get(&topic.chain.name).unwrap_or(&usual),
                newest.as_ref(),
                now_ms,
            );
        }
        copier.resume(&ends).await?;
        for ((id, index), start) in starts {
            copier
                .topics
                .entry(id)
                .and_modify(|topic| topic.chain.partitions[index].raise_start(start));
        }
        copier.copy(places, &ends, CopyGoal::CatchUp).await
    }

    /// The chains of the restore point, in the order of their ids.
    async fn finish_chains(
        &self,
        session: &mut WriterSession<E>,
        layout: &SourceLayout,
        cut: &PointCut,
    ) -> BackupResult<Vec<TopicChain>> {
        let mut chains = Vec::new();
        let topics = Vec::from_iter(layout.cluster.topics.values());
        let leaving = LeavingReplicas::find(&self.client, &topics).await;
        for topic in topics {
            let mut staying = leaving.staying(topic);
            let copy = session.copier.topics.get_mut(&topic.id).expect("each topic has its chain");
            for (index, (own, known)) in
                copy.chain.partitions.iter_mut().zip(&topic.partitions).enumerate()
            {
                own.leader_epoch = known.leader_epoch;
                own.replicas = std::mem::take(&mut staying[index]);
                // A restored cluster forgets all transactional ids, which fences the producers of the source.
                if topic.name == *TRANSACTIONS_TOPIC {
                    let end = cut.ends[&(topic.id, index)];
                    (own.stored_from, own.start, own.end) = (end, end, end);
                }
            }
            let earlier = session.newest.as_ref().and_then(|point| point.topic_by_id(topic.id));
            let earlier = earlier.filter(|old| old.based_ms == copy.chain.based_ms);
            copy.chain.has_grown |= earlier.is_some_and(|old| old.tip != copy.chain.tip);
            let starts =
                |chain: &TopicChain| Vec::from_iter(chain.partitions.iter().map(|one| one.start));
            let has_deleted = copy.chain.partitions.iter().any(|one| one.start > one.stored_from);
            if has_deleted && earlier.map(starts) != Some(starts(&copy.chain)) {
                match retire::trim(&self.vault, &mut copy.chain).await {
                    Err(BackupError::Damaged(reason)) => {
                        copy.begin_anew(self.vault.env.wall_ms(), &reason);
                        return Err(BackupError::Unsettled(reason));
                    }
                    trimmed => trimmed?,
                }
            }
            chains.push(TopicChain { inherited: copy.inherited.clone(), ..copy.chain.clone() });
        }
        chains.indirect_sort_by_key(|chain| chain.id);
        Ok(chains)
    }
}

pub(crate) fn join_faults(faults: impl Iterator<Item = String>) -> Option<String> {
    faults.reduce(|first, second| format!("{first}; also, {second}"))
}

const LOST_POINTS: &str = "the store has lost its newest points or all of them. Look for a rule or a person that \
                           deletes objects, or a folder that is not mounted, and run `ottla backup verify`";
const ATTEMPTS_MAX: u32 = 4;
const UNSETTLED_MAX: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// An attempt that copies less counts as no progress, because a cluster in use always has a few new records.
const MOVED_BYTES_MIN: u64 = 1 << 20;
/// Once a round copies less than this, the copy is close enough to the end to choose the final end offsets.
const CAUGHT_UP_BYTES: u64 = 8 << 20;
const ROUNDS_MAX: u32 = 3;
