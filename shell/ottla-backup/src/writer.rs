//! Adds points to a backup.
//!
//! A point takes four steps: copy until little is left, find the cut, copy the rest, write the point. A failure of the
//! cluster repeats them, and keeps what was copied. Any other failure drops all state: the store has it.

use std::time::Duration;

use ottla_archive::chain::TopicChain;
use ottla_archive::names::{self, OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTIONS_TOPIC};
use ottla_archive::point::{BackupPoint, PointHead};
use ottla_client::Client;
use ottla_env::Env;
use ottla_protocol::ErrorCode;

use crate::copier::{CopyGoal, PackCopier, TopicCopy};
use crate::cut::{self, CutFinder, PointCut};
use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::source::{self, EARLIEST, LATEST, SourceLayout, SourcePlace};
use crate::vault::BackupVault;
use crate::{describe, retire, roll_call};

#[derive(Debug, Clone)]
pub struct BackupOptions {
    /// The age at which points expire.
    pub keep: Duration,
    /// The memory for records on their way to the store.
    pub memory_bytes: usize,
    /// The first point copies every topic again, and so needs no earlier pack.
    pub is_full: bool,
    /// A point fails once the cluster has sent nothing for so long.
    pub patience: Duration,
}

pub struct BackupWriter<E: Env> {
    pub(crate) client: Client<E>,
    pub(crate) vault: BackupVault<E>,
    options: BackupOptions,
    progress: BackupProgress,
    /// `None` after a failure.
    session: Option<WriterSession<E>>,
}

#[derive(Debug, Clone)]
pub struct CreatedPoint {
    pub head: PointHead,
    /// The longest time for which commits of transactions were held.
    pub pause: Duration,
    /// The point is stored, but the backup has missed records, or could not delete old objects.
    pub fault: Option<String>,
}

struct WriterSession<E: Env> {
    newest: Option<BackupPoint>,
    /// The highest number in the store. A damaged point may have it.
    last_number: u64,
    copier: PackCopier<E>,
    finder: CutFinder,
    /// Points until the packs are listed again. So that listing costs one request a point, however large the backup is.
    points_to_roll_call: u32,
}

impl Default for BackupOptions {
    fn default() -> BackupOptions {
        let (keep, patience) = (Duration::from_secs(7 * 24 * 3600), Duration::from_secs(30));
        BackupOptions { keep, memory_bytes: 128 << 20, is_full: false, patience }
    }
}

impl<E: Env> BackupWriter<E> {
    pub fn new(client: Client<E>, vault: BackupVault<E>, options: BackupOptions) -> Self {
        BackupWriter { client, vault, options, progress: BackupProgress::default(), session: None }
    }

    pub fn progress(&self) -> &BackupProgress {
        &self.progress
    }

    /// The time of the newest point.
    ///
    /// # Errors
    /// If the store fails, has the backup of another cluster, or the user lacks the right.
    pub async fn newest_ms(&mut self) -> BackupResult<Option<i64>> {
        let session = self.session().await?;
        Ok(self.session.insert(session).newest.as_ref().map(|point| point.head.time_ms))
    }

    /// Adds a point, and deletes those that have expired.
    ///
    /// # Errors
    /// If no point was added. The next call goes on with the packs that the store has.
    pub async fn create(&mut self) -> BackupResult<CreatedPoint> {
        let mut overtaken = 0;
        loop {
            let mut session = self.session().await?;
            match self.add_point(&mut session).await {
                Ok(created) => {
                    (self.session, self.options.is_full) = (Some(session), false);
                    return Ok(created);
                }
                Err(error) => {
                    let _the_first_error_counts = session.copier.settle().await;
                    // The write of a killed process, or one that timed out, may arrive late.
                    overtaken += 1;
                    if error != BackupError::Overtaken || overtaken == OVERTAKEN_MAX {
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
        let newest = self.newest_of(&numbers).await?;
        let cluster = self.client.metadata(Some(&[])).await?;
        if let Some(other) = newest.as_ref().map(|point| &point.head.cluster_id)
            && Some(other) != cluster.cluster_id.as_ref()
        {
            return Err(BackupError::Refused(format!(
                "{} has the backup of cluster {other}, and this is cluster {}; give each cluster a URL of its own",
                self.vault.url(),
                cluster.cluster_id.as_deref().unwrap_or("without an id")
            )));
        }
        match cut::hold(&self.client, &SourceLayout { cluster, places: Vec::new() }, Duration::ZERO)
            .await
        {
            Err(BackupError::Cluster(error)) if !error.is_retriable() => return Err(error.into()),
            _has_the_right => {}
        }
        let (client, vault, progress) =
            (self.client.clone(), self.vault.clone(), self.progress.clone());
        let mut copier = PackCopier::new(client, vault, progress, self.options.memory_bytes);
        for chain in newest.iter().flat_map(|point| &point.topics) {
            let mut chain = chain.clone();
            if self.options.is_full {
                chain.begin_anew(self.vault.env.wall_ms());
            }
            copier.topics.insert(chain.id, TopicCopy::new(chain));
        }
        let (finder, last_number) =
            (CutFinder::after(newest.as_ref()), numbers.last().copied().unwrap_or(0));
        Ok(WriterSession { newest, last_number, copier, finder, points_to_roll_call: 0 })
    }

    /// Whether the store has the points from `first` to `last`, and no later one. A store that has lost a point was emptied
    /// or replaced, and lacks its packs too.
    async fn has_last_points(&self, first: u64, last: u64) -> BackupResult<bool> {
        let found = self.vault.points_after(first.saturating_sub(1)).await?;
        Ok(found.into_iter().eq(first.max(1)..=last))
    }

    /// Only a full copy goes on behind a damaged point: that one may be of a later release.
    async fn newest_of(&self, numbers: &[u64]) -> BackupResult<Option<BackupPoint>> {
        for number in numbers.iter().rev() {
            match self.vault.point(*number).await {
                Err(BackupError::Damaged(_)) if self.options.is_full => {}
                Err(BackupError::Damaged(text)) => {
                    return Err(BackupError::Damaged(format!(
                        "{text}; `ottla backup create --full` goes on without it"
                    )));
                }
                point => return point?.ok_or(BackupError::Overtaken).map(Some),
            }
        }
        Ok(None)
    }

    async fn add_point(&self, session: &mut WriterSession<E>) -> BackupResult<CreatedPoint> {
        let (env, lost) = (&self.vault.env, self.replace_lost_packs(session).await?);
        let (mut moved, mut unsettled) = ((env.now(), self.progress.bytes()), 0);
        let (point, pause) = loop {
            let error = match self.take_point(session).await {
                Ok(taken) => break taken,
                Err(error) => error,
            };
            if self.progress.bytes() > moved.1 + MOVED_BYTES_MIN {
                moved = (env.now(), self.progress.bytes());
            }
            unsettled += u32::from(matches!(error, BackupError::Unsettled(_)));
            let may_pass = match &error {
                BackupError::Cluster(cause) => {
                    cause.is_retriable() || cause.code() == Some(ErrorCode::OffsetOutOfRange)
                }
                BackupError::Unsettled(_) => unsettled < UNSETTLED_MAX,
                _ => false,
            };
            if !may_pass || env.now().since(moved.0) > self.options.patience {
                return Err(error);
            }
            tracing::debug!(%error, "the backup repeats its point");
            env.sleep(RETRY_PAUSE).await;
        };
        let name = names::point(point.head.number);
        let bytes = point.encode().map_err(|why| self.vault.damaged(&name, &why))?;
        self.vault.create(&name, bytes).await?;
        // The number of an expired point is free again.
        if !self.has_last_points(session.last_number, point.head.number).await? {
            self.vault.delete(&[name]).await?;
            return Err(BackupError::Overtaken);
        }
        let missed =
            session.newest.as_ref().map(|earlier| point.missed_since(earlier)).unwrap_or_default();
        let keep_ms = i64::try_from(self.options.keep.as_millis()).unwrap_or(i64::MAX);
        let expired = retire::expire(&self.vault, &point, keep_ms).await;
        let lack = lost.or(missed_text(&missed)).or(session.copier.hole.take());
        let fault = lack.or(expired.err().map(|error| error.to_string()));
        let head = point.head.clone();
        session.copier.topics.retain(|id, _| point.topic_by_id(*id).is_some());
        session.copier.topics.values_mut().for_each(|topic| topic.compared.clear());
        (session.last_number, session.newest) = (head.number, Some(point));
        Ok(CreatedPoint { head, pause, fault })
    }

    /// Lets the next point copy the topics again that lack packs. Returns the text for the operator.
    async fn replace_lost_packs(
        &self,
        session: &mut WriterSession<E>,
    ) -> BackupResult<Option<String>> {
        session.points_to_roll_call = session.points_to_roll_call.saturating_sub(1);
        let is_due = session.points_to_roll_call == 0 && !self.options.is_full;
        let Some(newest) = session.newest.as_ref().filter(|_| is_due) else { return Ok(None) };
        let (ids, requests) = roll_call::incomplete_topics(&self.vault, newest).await?;
        session.points_to_roll_call = requests;
        let mut text = None;
        for id in ids {
            let Some(topic) = session.copier.topics.get_mut(&id) else { continue };
            topic.begin_anew(self.vault.env.wall_ms(), "the store has lost packs of it");
            text.get_or_insert(format!(
                "the store has lost packs of \"{}\", so earlier points may be broken. This one has a new copy. Look for a \
                 rule that deletes objects, and run `ottla backup verify`",
                topic.chain.name
            ));
        }
        Ok(text)
    }

    async fn take_point(
        &self,
        session: &mut WriterSession<E>,
    ) -> BackupResult<(BackupPoint, Duration)> {
        let mut rounds = 0;
        let (layout, places) = loop {
            let layout = SourceLayout::read(&self.client).await?;
            let places = layout.select(|topic| topic != TRANSACTIONS_TOPIC);
            rounds += 1;
            if self.catch_up(session, &layout, &places).await? < CAUGHT_UP_BYTES
                || rounds == ROUNDS_MAX
            {
                break (layout, places);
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
        // Packs that were just taken over may reach beyond the cut.
        if places.iter().any(|one| cut.ends[&one.key()] < session.copier.end_of(one)) {
            return Err(BackupError::Overtaken);
        }
        session.copier.copy(&places, &cut.ends, CopyGoal::Cut).await?;
        session.copier.flush().await?;
        let topics = self.finish_chains(session, &layout, &cut).await?;
        let mut point = BackupPoint { head: PointHead::default(), topics, settings };
        point.head = PointHead {
            number: session.last_number + 1,
            time_ms: cut.time_ms,
            cluster_id: layout.cluster.cluster_id.clone().unwrap_or_default(),
            has_whole_transactions: cut.is_whole,
            has_all_settings,
            ..totals(&point, session.newest.as_ref())
        };
        Ok((point, cut.pause))
    }

    /// Decides which chains go on, and copies up to the present ends. Returns the bytes.
    async fn catch_up(
        &self,
        session: &mut WriterSession<E>,
        layout: &SourceLayout,
        places: &[SourcePlace],
    ) -> BackupResult<u64> {
        let WriterSession { copier, newest, .. } = session;
        let compacted = describe::compacted_topics(&self.client, layout).await?;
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
            // The packs of a second writer may be newer than the first reading.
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
            let retention_ms = compacted.get(&topic.chain.name);
            topic.is_compacted = retention_ms.is_some();
            if topic.chain.is_outworn(topic.is_compacted, now_ms) {
                topic.begin_anew(now_ms, "the topic has removed much of what the backup holds");
            }
            let is_continued = |point: &&BackupPoint| {
                point
                    .topic_by_id(topic.chain.id)
                    .is_some_and(|old| old.based_ms == topic.chain.based_ms)
            };
            let copied_ms = newest.as_ref().filter(is_continued).map(|point| point.head.time_ms);
            let copied_ms =
                copied_ms.or(topic.resumed_from_ms).filter(|_| topic.chain.tip.is_some());
            topic.tombstones_until_ms =
                copied_ms.zip(retention_ms).map(|(at, ms)| at.saturating_add(*ms));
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

    /// The chains of the point, in the order of their ids.
    async fn finish_chains(
        &self,
        session: &mut WriterSession<E>,
        layout: &SourceLayout,
        cut: &PointCut,
    ) -> BackupResult<Vec<TopicChain>> {
        let mut chains = Vec::new();
        for topic in layout.cluster.topics.values() {
            let copy = session.copier.topics.get_mut(&topic.id).expect("each topic has its chain");
            for (index, (own, known)) in
                copy.chain.partitions.iter_mut().zip(&topic.partitions).enumerate()
            {
                (own.leader_epoch, own.replicas) = (known.leader_epoch, known.replicas.clone());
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
            chains.push(copy.chain.clone());
        }
        chains.sort_unstable_by_key(|chain| chain.id);
        Ok(chains)
    }
}

/// A head with the counts and sizes of a point.
fn totals(point: &BackupPoint, earlier: Option<&BackupPoint>) -> PointHead {
    let is_users =
        |one: &&TopicChain| ![OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTIONS_TOPIC].contains(&&*one.name);
    let added = |chain: &TopicChain| {
        let before = earlier.and_then(|point| point.topic_by_id(chain.id));
        let before =
            before.filter(|old| old.based_ms == chain.based_ms).map_or(0, |old| old.written_bytes);
        chain.written_bytes.saturating_sub(before)
    };
    PointHead {
        topics: point.topics.iter().filter(is_users).count() as u64,
        bytes: point.topics.iter().map(|chain| chain.bytes).sum(),
        added_bytes: point.topics.iter().map(added).sum(),
        missed: earlier
            .map_or(0, |earlier| point.missed_since(earlier).iter().map(|(_, count)| count).sum()),
        ..PointHead::default()
    }
}

fn missed_text(missed: &[(String, u64)]) -> Option<String> {
    let ((first, _), count) = (missed.first()?, missed.iter().map(|(_, count)| count).sum::<u64>());
    let others = if missed.len() > 1 { " and other partitions" } else { "" };
    Some(format!(
        "no point has {count} offsets of {first}{others}: they were deleted first. Make points more often"
    ))
}

const OVERTAKEN_MAX: u32 = 4;
const UNSETTLED_MAX: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The trickle of a cluster that is in use is no progress.
const MOVED_BYTES_MIN: u64 = 1 << 20;
/// A round that copies less leaves little for the time after the cut.
const CAUGHT_UP_BYTES: u64 = 8 << 20;
const ROUNDS_MAX: u32 = 3;
