//! Compares the records for `verify`. It also works while a mirror runs: the target must then get all records that the source had
//! when `verify` began.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_client::cluster::Topic;
use ottla_client::copying::comparison::{PartitionComparison, UnreadableSide};
use ottla_client::copying::description::DescribedSettings;
use ottla_client::copying::walk::{RecordWalk, first_record};
use ottla_env::Env;

use super::{MirrorInspection, counted};
use crate::audit::{PartitionLogs, describe_pairs, logs, shape_verdicts};
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::lease::ALIVE;
use crate::positions::PositionBook;
use crate::progress::CommittedCopy;
use crate::report::MirrorVerdict;
use crate::route::CopyRoute;
use crate::state_topic::{NOTES, StateTable};

impl<E: Env> MirrorInspection<'_, E> {
    pub(super) async fn records(&mut self, pairs: &[(&Topic, Topic)]) -> MirrorResult {
        let context = self.context;
        let sources = Vec::from_iter(pairs.iter().map(|(source, _)| *source));
        let copies = Vec::from_iter(pairs.iter().map(|(_, copy)| copy));
        let routes = Vec::from_iter(
            pairs.iter().map(|(source, copy)| CopyRoute::all(source, copy, usize::MAX)),
        );
        let due = logs(&context.source, &sources).await.map_err(Source)?;
        let mut book = self.await_mirror(&routes.concat(), &due).await?;
        // Read the target's offsets first, so that every copy in that range has its original within the source's range.
        let in_target = logs(&context.target, &copies).await.map_err(Target)?;
        let in_source = logs(&context.source, &sources).await.map_err(Source)?;
        let shown = routes.iter().flatten().map(|route| (Arc::clone(route), book.open(route).1));
        context.progress.lock().follow(shown.collect(), Vec::new(), context.now());
        let both = Vec::from_iter(sources.iter().copied().zip(copies.iter().copied()));
        let topics = pairs.iter().zip(&routes).zip(describe_pairs(context, &both).await?);
        for (((original, copy), routes), sides) in topics {
            let thing = ("topic", original.name.as_str());
            let Some(sides) = self.checked(thing, sides)? else { continue };
            let is_compacted = sides.0.settings.has_policy("compact");
            let mut total = Some(0);
            for route in routes {
                let logs = [&due, &in_source, &in_target];
                let count =
                    self.compare((route, &book.open(route).1), logs, &sides.0.settings).await?;
                total = total.zip(count).map(|(total, count)| total + count);
            }
            for added in
                copy.partitions.iter().filter(|one| original.partition(one.index).is_none())
            {
                let at = TopicPartition::new(&copy.name, added.index);
                let first = first_record(&context.target, &at, in_target[&at].clone()).await;
                let first = self.checked(thing, first.map_err(Target))?;
                total = total.filter(|_| first == Some(None));
                if let Some(Some(offset)) = first {
                    let fault = format!(
                        "the source lacks partition {at}, which has a record at offset {offset} in the target"
                    );
                    self.add(MirrorVerdict::Fault, thing, fault);
                }
            }
            let shape = shape_verdicts(&sides.0, &sides.1);
            if let Some(total) = total
                && shape.iter().all(|(verdict, _)| *verdict != MirrorVerdict::Fault)
            {
                let unit = if is_compacted { "key" } else { "record" };
                self.add(MirrorVerdict::Ok, thing, counted(total, unit));
            }
            shape.into_iter().for_each(|(verdict, detail)| self.add(verdict, thing, detail));
        }
        Ok(())
    }

    /// Returns the number of equal records or keys, unless the partition has a fault.
    async fn compare(
        &mut self,
        (route, copied): (&CopyRoute, &CommittedCopy),
        [due, in_source, in_target]: [&PartitionLogs; 3],
        settings: &DescribedSettings,
    ) -> MirrorResult<Option<u64>> {
        let context = self.context;
        let CopyRoute { source, target, .. } = route;
        let originals = RecordWalk::new(&context.source, source, in_source[source].clone());
        let copies = RecordWalk::new(&context.target, target, in_target[target].clone());
        let copier = &mut self.copier;
        let mut note_schema = |named| {
            copier.note_named(named);
        };
        let mut comparison =
            PartitionComparison::new(originals, copies, due[source].end, &mut note_schema);
        comparison.deleted_copies = copies_below(copied, in_source[source].start);
        // A restored topic begins at offset 0 again, whatever its predecessor had deleted.
        if let Some(first) = copied.foreign.unrestored.and(copied.map.first_target()) {
            comparison.start += first;
        }
        let compared = match settings.has_policy("compact") {
            true => comparison.by_key(settings.has_policy("delete")).await,
            false => comparison.in_order().await,
        };
        let compared = compared.map_err(|side| match side {
            UnreadableSide::Source(error) => Source(error),
            UnreadableSide::Target(error) => Target(error),
        });
        let thing = ("topic", source.topic.as_str());
        let compared = self.checked(thing, compared)?;
        Ok(compared
            .and_then(|one| one.map_err(|fault| self.add(MirrorVerdict::Fault, thing, fault)).ok()))
    }

    /// Waits as long as a running mirror makes progress towards these end offsets. Returns the mirror's positions in the source.
    async fn await_mirror(
        &self,
        routes: &[Arc<CopyRoute>],
        due: &PartitionLogs,
    ) -> MirrorResult<PositionBook> {
        let context = self.context;
        let Some(state) = &self.state else { return self.positions().await };
        let mut notes = StateTable::new(state, NOTES);
        notes.catch_up(&context.target).await.map_err(Target)?;
        let mut least = i64::MAX;
        let mut moved_at = context.now();
        loop {
            let book = self.positions().await?;
            let lag = |route: &Arc<CopyRoute>| {
                (due[&route.source].end - book.position(route).max(0)).max(0)
            };
            let lag: i64 = routes.iter().map(lag).sum();
            if lag < least {
                (least, moved_at) = (lag, context.now());
            }
            if lag == 0
                || !notes.entries.contains_key(ALIVE)
                || context.now().since(moved_at) > STANDSTILL_MAX
            {
                return Ok(book);
            }
            context.env.sleep(LOOK_EVERY).await;
        }
    }
}

/// The offsets at which the mirror has put the copies of the source's offsets below `start`.
fn copies_below(CommittedCopy { map, foreign, .. }: &CommittedCopy, start: i64) -> Vec<Range<i64>> {
    let end = map.forgotten_at(start).map(|gap| gap.target.end).or(map.translate(start));
    map.first_target().zip(end).map_or_else(Vec::new, |(first, end)| foreign.outside(&(first..end)))
}

const LOOK_EVERY: Duration = Duration::from_secs(1);
const STANDSTILL_MAX: Duration = Duration::from_secs(10);
