//! Gives groups in the target the translated offsets that they have in the source.
//!
//! It leaves a group alone while that has members in the target. It moves no offset past a record of another writer. It
//! moves an offset back only if the mirror had set it, and the group has gone back in the source.
//!
//! The offset map translates source offsets to target offsets. Another writer is a producer other than the mirror that writes to
//! the target topic. The state topic is where the mirror keeps its own state in the target.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::Resource;
use ottla_client::copying::walk::{first_record, offset};
use ottla_client::offsets::Committed;
use ottla_client::{Isolation, OffsetSpec, TopicPartition};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::context::{MirrorContext, pause_after};
use crate::error::MirrorError::{Incomplete, Source, Target};
use crate::error::MirrorResult;
use crate::finished_jobs;
use crate::foreign::ForeignOffsets;
use crate::group_offsets::{OffsetsOfGroup, SourceGroup};
use crate::offset_map::ForgottenRuns;
use crate::options::NameRefusal;
use crate::progress::Obstacle;
use crate::refine::refine;
use crate::route::CopyRoute;
use crate::settings;
use crate::share_starts::ShareStarts;
use crate::state_topic::{NOTES, StateEntry, StateTable};

/// The start of the warning for a group whose offset in the target was not set by the mirror, and lies after records that the group
/// has not read.
pub(crate) const AHEAD: &str = "is ahead in the target";

pub(crate) struct GroupTranslator {
    /// Stores the offsets that the mirror has set. The commit metadata belongs to the group, so it cannot be used to mark them.
    notes: StateTable,
    /// The offsets of each group that need no further request to the target.
    settled: BTreeMap<Str, Vec<GroupPlace>>,
    /// Records of other writers in the target, past which no group's offset is moved.
    barriers: BTreeSet<(TopicPartition, i64)>,
    /// The groups that a pattern matches, and that are left out all the same.
    pub(crate) left_out: BTreeMap<Str, NameRefusal>,
}

/// A group's offset in one partition of the source, and all that the mirror knows about its copy.
#[derive(PartialEq, Eq)]
pub(crate) struct GroupPlace {
    pub(crate) route: Arc<CopyRoute>,
    offset: i64,
    metadata: Str,
    /// The target offset according to the offset map. `None` before the first copy.
    pub(crate) translated: Option<i64>,
    forgotten: Option<ForgottenRuns>,
    foreign: ForeignOffsets,
}

/// The changes that a group needs in the target.
#[derive(Default)]
pub(crate) struct GroupMoves {
    pub(crate) offsets: OffsetsOfGroup,
    /// For each partition whose offset is to be set, the source offset from which it was translated.
    origins: BTreeMap<TopicPartition, i64>,
    /// Why the group will read records again.
    pub(crate) warnings: Vec<String>,
}

/// The value of the state topic's key `group/TOPIC/GROUP`: the offsets in the source and in the target, by partition.
type NotedOffsets = BTreeMap<i32, (i64, i64)>;

pub(crate) async fn watch<E: Env>(context: &MirrorContext<E>, state: &Str) -> Infallible {
    let mut translator = GroupTranslator::new(state);
    let mut pause = GROUPS_EVERY;
    for round in 0..=u64::MAX {
        context.env.sleep(std::mem::replace(&mut pause, GROUPS_EVERY)).await;
        // The target may have lost or expired offsets that have not changed in the source.
        if round % ROUNDS_REMEMBERED == 0 {
            translator.settled.clear();
        }
        let is_target_up = context.progress.lock().totals.is_target_up;
        let began = context.now();
        if !is_target_up {
            continue;
        }
        match translator.translate_all(context, false).await {
            Ok(()) => {
                let took = context.now().since(began);
                pause = pause_after(GROUPS_EVERY, took).max(took);
            }
            // An outage of the source is reported elsewhere.
            Err(_) if !context.progress.lock().totals.is_source_up => {}
            Err(error) => {
                let reason = format!("the offsets of groups cannot be translated {error}");
                context.progress.lock().block(Obstacle::Groups, reason, context.now());
            }
        }
    }
    std::future::pending().await
}

impl GroupTranslator {
    pub(crate) fn new(state: &Str) -> GroupTranslator {
        GroupTranslator::with_notes(StateTable::new(state, NOTES))
    }

    pub(crate) fn with_notes(notes: StateTable) -> GroupTranslator {
        GroupTranslator {
            notes,
            settled: BTreeMap::new(),
            barriers: BTreeSet::new(),
            left_out: BTreeMap::new(),
        }
    }

    /// Translates the offsets of all groups. In a mirror's last round, a group that cannot be updated is a failure.
    pub(crate) async fn translate_all<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        is_last: bool,
    ) -> MirrorResult {
        if context.options.groups.is_empty() {
            return Ok(());
        }
        if self.notes.next == 0 {
            self.notes.catch_up(&context.target).await.map_err(Target)?;
        }
        let mut groups = SourceGroup::list(&context.source).await.map_err(Source)?;
        self.note_left_out(context, &groups);
        groups.retain(|one| context.options.groups.has(&one.name));
        let names = groups.iter().map(|one| &one.name).collect_set();
        self.settled.retain(|name, _| names.contains(name));
        context.progress.lock().keep_obstacles(|obstacle| match obstacle {
            Obstacle::Group(name) => names.contains(name),
            _ => true,
        });
        for group in &groups {
            let obstacle = Obstacle::Group(group.name.clone());
            let fault = match self.translate(context, group, is_last).await {
                Err(fault) if fault.cause().is_some_and(|one| one.is_retriable()) => {
                    return Err(fault);
                }
                // The group has members in the target, so it has already switched over.
                Err(Target(error))
                    if error.code() == Some(ErrorCode::NonEmptyGroup) && !is_last =>
                {
                    None
                }
                translated => translated.err(),
            };
            match fault {
                Some(Incomplete(reason)) => {
                    context.progress.lock().block(obstacle, reason, context.now())
                }
                Some(fault) => {
                    context.progress.lock().block(obstacle, fault.to_string(), context.now())
                }
                None => context.progress.lock().unblock(&obstacle),
            }
        }
        for (pattern, fault) in unmatched(context, &groups).await? {
            match fault {
                _ if !is_last => {}
                Some(fault) => {
                    context.progress.lock().block(Obstacle::Group(pattern), fault, context.now())
                }
                None => tracing::warn!(
                    "no group of the source that the mirror may describe matches \"{pattern}\""
                ),
            }
        }
        context.progress.lock().unblock(&Obstacle::Groups);
        Ok(())
    }

    /// Names the groups that a pattern matches, and that are left out because their name begins with an underscore.
    fn note_left_out<E: Env>(&mut self, context: &MirrorContext<E>, groups: &[SourceGroup]) {
        let known = std::mem::take(&mut self.left_out);
        for SourceGroup { name, .. } in groups {
            let refusal = context.options.groups.refusal(name);
            if let Some(refusal @ (NameRefusal::Underscore | NameRefusal::Internal)) = refusal {
                if !known.contains_key(name) {
                    tracing::warn!("the mirror leaves out group \"{name}\": {}", refusal.text());
                }
                self.left_out.insert(name.detach(), refusal);
            }
        }
    }

    async fn translate<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        group: &SourceGroup,
        is_last: bool,
    ) -> MirrorResult {
        let mut offsets = group.offsets(&context.source).await.map_err(Source)?;
        let jobs = match is_last {
            true => group.advance_to_unfinished(context, &mut offsets).await.map_err(Source)?,
            false => ShareStarts::default(),
        };
        let places = places(context, &offsets);
        if places.is_empty() || self.settled.get(&group.name) == Some(&places) {
            return Ok(());
        }
        let configured = async {
            let (missing, warning) = group.missing_settings(context).await?;
            let resource = Resource::Group(group.name.clone());
            settings::change(context, &resource, &missing).await.map_err(Target).map(|()| warning)
        };
        // Go on after this failure: share consumers without their settings do less harm than without their offsets.
        let configured: MirrorResult<_> = configured.await;
        // The start offset that the source reports for a share group may lag behind the exact one, which a one-off mirror has set.
        // Moving the group back would run its finished jobs again.
        if group.is_share
            && !is_last
            && places.iter().any(|one| self.is_behind_note(&group.name, one))
        {
            group.advance_to_unfinished(context, &mut offsets).await.map_err(Source)?;
        }
        let mut moves = self.moves(context, group, &self::places(context, &offsets)).await?;
        if !moves.offsets.is_empty() {
            group.set_offsets(&context.target, &moves.offsets).await.map_err(Target)?;
            let entries = self.entries(&group.name, &moves);
            self.notes.put(&context.target, &entries).await.map_err(Target)?;
        }
        moves.warnings.extend(finished_jobs::copy(context, group, &jobs).await?);
        // Only the operator can know whether the group has read those records in the target.
        if let Some(ahead) = moves.warnings.iter().find(|one| is_last && one.starts_with(AHEAD)) {
            return Err(Incomplete(format!("group \"{}\" {ahead}", group.name)));
        }
        let is_first = !self.settled.contains_key(&group.name);
        for warning in moves.warnings.iter().filter(|_| is_first || !moves.offsets.is_empty()) {
            tracing::warn!("group \"{}\" {warning}", group.name);
        }
        if let Some(warning) = configured?.filter(|_| is_first) {
            tracing::warn!("group \"{}\" {warning}", group.name);
        }
        self.settled.insert(group.name.clone(), places);
        Ok(())
    }

    /// Reads the group in the target, and decides. It changes nothing there.
    pub(crate) async fn moves<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        group: &SourceGroup,
        places: &[GroupPlace],
    ) -> MirrorResult<GroupMoves> {
        let in_target = group.offsets(&context.target).await.map_err(Target)?;
        let mut moves = GroupMoves::default();
        let mut noted = BTreeMap::new();
        for place in places {
            let at = &place.route.target;
            let noted =
                noted.entry(&at.topic).or_insert_with(|| self.noted(&group.name, &at.topic));
            let existing = in_target.get(at);
            let origin = existing.and_then(|existing| origin(existing, noted.get(&at.partition)));
            let next = self.next_offset(context, place, (existing, origin), &mut moves.warnings);
            if let Some((offset, metadata)) = next.await? {
                moves.offsets.insert(at.clone(), Committed { offset, leader_epoch: -1, metadata });
                moves.origins.insert(at.clone(), place.offset);
            }
        }
        Ok(moves)
    }

    /// Returns the offset to set in the target, with its metadata. `origin` is the source offset from which the mirror translated
    /// the offset that the group has there now.
    async fn next_offset<E: Env>(
        &mut self,
        context: &MirrorContext<E>,
        place: &GroupPlace,
        (existing, origin): (Option<&Committed>, Option<i64>),
        warnings: &mut Vec<String>,
    ) -> MirrorResult<Option<(i64, Str)>> {
        let at = &place.route.target;
        let Some(mut wanted) = place.translated else {
            if existing.is_some() {
                return Ok(None);
            }
            // Without an offset, a consumer would begin at the end, and miss the first records.
            let start =
                offset(&context.target, at, OffsetSpec::Earliest, Isolation::ReadUncommitted);
            return Ok(Some((start.await.map_err(Target)?, place.metadata.clone())));
        };
        if let Some(gap) = &place.forgotten {
            match refine(context, &place.route, place.offset, gap).await? {
                Some(exact) => wanted = exact,
                None if existing.is_some_and(|one| one.offset > wanted) => {}
                None => warnings.push(format!(
                    "may repeat up to {} records of {at}: the mirror cannot find the copy of its next record",
                    gap.target.end - wanted,
                )),
            }
        }
        if let Some(existing) = existing.filter(|existing| wanted <= existing.offset) {
            if origin.is_none() && wanted < existing.offset {
                let skipped = first_record(&context.target, at, wanted..existing.offset);
                warnings.extend(skipped.await.map_err(Target)?.map(|first| {
                    format!("{AHEAD}: it skips the records of {at} from offset {first} on. Reset it there, or leave it out of --group if it has read them")
                }));
            }
            let is_due = origin.is_some_and(|origin| match wanted < existing.offset {
                true => place.offset < origin,
                false => existing.metadata != place.metadata,
            });
            return Ok(is_due.then(|| (wanted, place.metadata.clone())));
        }
        let from = existing.map_or(0, |existing| existing.offset);
        for part in place.foreign.within(&(from..wanted)) {
            let first = match self.barriers.contains(&(at.clone(), part.start)) {
                true => Some(part.start),
                false => first_record(&context.target, at, part).await.map_err(Target)?,
            };
            if let Some(first) = first {
                if self.barriers.len() >= BARRIERS_MAX {
                    self.barriers.clear();
                }
                self.barriers.insert((at.clone(), first));
                warnings.push(format!(
                    "stays at offset {first} of {at} in the target, where another writer has put records that it has not read"
                ));
                return Ok((existing.is_none() || first > from).then(|| (first, Str::default())));
            }
        }
        Ok(Some((wanted, place.metadata.clone())))
    }

    /// Whether the group's offset in the source is lower than the one that a mirror has translated last.
    fn is_behind_note(&self, group: &Str, place: &GroupPlace) -> bool {
        let at = &place.route.target;
        self.noted(group, &at.topic)
            .get(&at.partition)
            .is_some_and(|(origin, _)| place.offset < *origin)
    }

    fn noted(&self, group: &Str, topic: &Str) -> NotedOffsets {
        let text = self.notes.entries.get(&note_key(group, topic));
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    fn entries(&self, group: &Str, moves: &GroupMoves) -> Vec<StateEntry> {
        let mut topics = BTreeMap::new();
        for (at, origin) in &moves.origins {
            let noted = topics.entry(&at.topic).or_insert_with(|| self.noted(group, &at.topic));
            noted.insert(at.partition, (*origin, moves.offsets[at].offset));
        }
        let entry = |(topic, noted)| (note_key(group, topic), serde_json::to_string(&noted).ok());
        topics.into_iter().map(entry).collect()
    }
}

/// The group's offsets in the partitions that are copied.
pub(crate) fn places<E: Env>(
    context: &MirrorContext<E>,
    offsets: &OffsetsOfGroup,
) -> Vec<GroupPlace> {
    let progress = context.progress.lock();
    let place = |(source, committed): (&TopicPartition, &Committed)| {
        let partition = progress.partitions.get(source)?;
        let offset = committed.offset;
        Some(GroupPlace {
            route: Arc::clone(&partition.route),
            offset,
            metadata: committed.metadata.detach(),
            translated: partition.copy.map.translate(offset),
            forgotten: partition.copy.map.forgotten_at(offset),
            foreign: partition.copy.foreign.clone(),
        })
    };
    offsets.iter().filter_map(place).collect()
}

/// The patterns that match none of these groups. A pattern that is a plain name is returned with the reason why its group is
/// missing.
pub(crate) async fn unmatched<E: Env>(
    context: &MirrorContext<E>,
    groups: &[SourceGroup],
) -> MirrorResult<Vec<(Str, Option<String>)>> {
    let mut found = Vec::new();
    for (pattern, name) in
        context.options.groups.unmatched(groups.iter().map(|one| one.name.as_str()))
    {
        let Some(name) = name else {
            found.push((pattern, None));
            continue;
        };
        // ListGroups omits the groups that the mirror may not describe, so ask for this group by name.
        let named = SourceGroup { name, is_share: false };
        let fault = match named.offsets(&context.source).await {
            Err(error) if error.is_retriable() => return Err(Source(error)),
            Err(error) => Source(error).to_string(),
            Ok(_) => format!("the source has no group \"{}\"", named.name),
        };
        found.push((pattern, Some(fault)));
    }
    Ok(found)
}

/// The source offset from which the mirror translated the `existing` offset. `None` if a consumer has committed that offset.
fn origin(existing: &Committed, noted: Option<&(i64, i64)>) -> Option<i64> {
    let marked = existing.metadata.strip_prefix(MARK).and_then(|text| text.parse().ok());
    marked.or(noted.filter(|(_, target)| *target == existing.offset).map(|(source, _)| *source))
}

fn note_key(group: &Str, topic: &Str) -> String {
    format!("group/{topic}/{group}")
}

/// Release 0.3 marked a translated offset with commit metadata that has this prefix, followed by the source offset.
const MARK: &str = "ottla-mirror:";
const GROUPS_EVERY: Duration = Duration::from_secs(5);
const ROUNDS_REMEMBERED: u64 = 120;
const BARRIERS_MAX: usize = 100_000;
