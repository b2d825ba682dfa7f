//! The records' part of `verify`. It works while a mirror runs: that must bring all that the source had at the start.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_client::cluster::Topic;
use ottla_env::Env;

use super::topics::logs;
use super::{MirrorInspection, counted};
use crate::compare::{self, ComparedOffsets};
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::lease::ALIVE;
use crate::positions::PositionBook;
use crate::report::MirrorVerdict;
use crate::retention::POLICY;
use crate::route::CopyRoute;
use crate::settings::{self, TOPICS};
use crate::state_topic::{NOTES, StateTable};
use crate::walk::first_record;

type PartitionLogs = BTreeMap<TopicPartition, Range<i64>>;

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
        // In this order, the source has the original of each copy.
        let in_target = logs(&context.target, &copies).await.map_err(Target)?;
        let in_source = logs(&context.source, &sources).await.map_err(Source)?;
        let shown = routes.iter().flatten().map(|route| (Arc::clone(route), book.open(route).1));
        context.progress.lock().follow(shown.collect(), Vec::new(), context.now());
        let names = Vec::from_iter(sources.iter().map(|one| one.name.clone()));
        let described = settings::describe(&context.source, TOPICS, &names, Some(&[POLICY])).await;
        let topics = pairs.iter().zip(&routes).zip(described.map_err(Source)?);
        for (((original, copy), routes), settings) in topics {
            let thing = ("topic", original.name.as_str());
            let Some(settings) = self.checked(thing, settings.map_err(Source))? else { continue };
            let does =
                |what| settings.values.get(POLICY).is_some_and(|policy| policy.contains(what));
            let mut total = Some(0);
            for route in routes {
                let (source, mut target) =
                    (in_source[&route.source].clone(), in_target[&route.target].clone());
                let has_removed = source.start > 0;
                if has_removed && !does("compact") {
                    let first = book.open(route).1.map.translate(source.start);
                    target.start = target.start.max(first.unwrap_or(0));
                }
                let offsets = ComparedOffsets { source, due: due[&route.source].end, target };
                let compared = match does("compact") {
                    true => {
                        compare::by_key(context, route, offsets, has_removed && does("delete"))
                            .await
                    }
                    false => compare::in_order(context, route, offsets).await,
                };
                let compared = self.checked(thing, compared)?;
                let count = compared.and_then(|one| {
                    one.map_err(|fault| self.add(MirrorVerdict::Fault, thing, fault)).ok()
                });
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
            if let Some(total) = total {
                let unit = if does("compact") { "key" } else { "record" };
                self.add(MirrorVerdict::Ok, thing, counted(total, unit));
            }
        }
        Ok(())
    }

    /// Waits while a running mirror gets nearer to these ends. Returns its positions.
    async fn await_mirror(
        &self,
        routes: &[Arc<CopyRoute>],
        due: &PartitionLogs,
    ) -> MirrorResult<PositionBook> {
        let context = self.context;
        let Some(state) = &self.state else { return self.positions().await };
        let mut notes = StateTable::new(state, NOTES);
        notes.catch_up(&context.target).await.map_err(Target)?;
        let (mut least, mut moved_at) = (i64::MAX, context.now());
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

const LOOK_EVERY: Duration = Duration::from_secs(1);
const STANDSTILL_MAX: Duration = Duration::from_secs(10);
