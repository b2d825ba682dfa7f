//! Judges the records in a copy that this mirror has not written, at the end of a one-off mirror.
//!
//! `verify` fails for such records, so a migration must fail too. The exception is the way back after a failover, which adds the last
//! records of the former primary to a standby that has had producers since. The way back moves no groups. A mirror inside a node feeds a
//! standby, and one that has only run with `--exit` does not. After a continuous command, the source must also have got no further record.
//!
//! A migration without groups can leave exactly the same traces. So the exception covers only additional records, and never missing ones.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_client::copying::walk::{RecordWalk, digest_of, first_newer, offsets};
use ottla_client::{Client, Error, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::ErrorCode;

use crate::context::MirrorContext;
use crate::foreign::ForeignOffsets;
use crate::offset_map::OffsetMap;
use crate::options::MirrorRole;
use crate::report::MirrorVerdict::{self, Differs, Fault};
use crate::route::CopyRoute;

/// One partition and its copy.
pub(crate) struct WriterCheck<'a, E: Env> {
    pub(crate) context: &'a MirrorContext<E>,
    pub(crate) route: &'a CopyRoute,
    pub(crate) map: &'a OffsetMap,
    pub(crate) foreign: &'a ForeignOffsets,
    /// The offsets that the copy has.
    pub(crate) log: &'a Range<i64>,
    /// The offsets that each partition of the source has.
    pub(crate) in_source: &'a BTreeMap<TopicPartition, Range<i64>>,
    pub(crate) is_compacted: bool,
}

type Finding = (MirrorVerdict, String);

impl<E: Env> WriterCheck<'_, E> {
    pub(crate) async fn verdicts(&self) -> Vec<Finding> {
        let unknown = |error: Error| {
            let detail = format!(
                "{} may have records twice, or those of another writer: {error}",
                self.route.target
            );
            if error.code() != Some(ErrorCode::TopicAuthorizationFailed) {
                return Some((Fault, detail));
            }
            // The offsets may hold only the mirror's own aborted copies, but only a reader can tell.
            if self.is_way_back_to_nodes() {
                return Some((Differs, detail));
            }
            let advice = "Allow the mirror to read the copy";
            Some((Fault, format!("{}. {advice}", detail.trim_end_matches('.'))))
        };
        let found = [self.earlier_records().await, self.later_records().await];
        found.into_iter().filter_map(|one| one.unwrap_or_else(unknown)).collect()
    }

    /// Judges the records before the mirror's first copy. Like `verify`, it accepts older ones that the source may have deleted.
    async fn earlier_records(&self) -> Result<Option<Finding>> {
        let target = &self.context.target;
        let copy = &self.route.target;
        let first = self.map.first_target().unwrap_or(self.log.end);
        let earlier = self.log.start..first.min(self.log.end);
        let own = first..self.log.end;
        let Some(oldest_ms) = self.first_time(earlier.clone()).await? else { return Ok(None) };
        // Retention may have removed the start of either copy, so look for the first record of each in the other.
        for (one, other) in [(&earlier, &own), (&own, &earlier)] {
            if let Some((first, second)) = repeated_start(target, copy, one, other).await? {
                // The cleaner removes the first copies. But those of a deleted topic may have keys that its restore lacks.
                if self.is_compacted {
                    let is_excused = self.has_keys_again(&earlier, &own).await?
                        || self.is_failover(oldest_ms).await?;
                    return Ok(Some(self.finding("before", !is_excused)));
                }
                let advice = copy_again(self.route);
                let fault = format!(
                    "{copy} has records twice, from offset {first} and from offset {second} on. Save those that only the target has, \
                     as after a failover or a restore of the source. Then {advice}"
                );
                return Ok(Some((Fault, fault)));
            }
        }
        let first_ms = self.first_time(own).await?.unwrap_or(-1);
        let has_deleted = self.in_source.get(&self.route.source).is_some_and(|log| log.start > 0)
            || self.foreign.unrestored.is_some();
        let is_excused = has_deleted
            && first_newer(target, copy, earlier, first_ms).await?.is_none()
            || self.is_failover(oldest_ms).await?;
        Ok(Some(self.finding("before", !is_excused)))
    }

    /// Whether each key that has a value after the `earlier` offsets also has a record among the `own` ones.
    async fn has_keys_again(&self, earlier: &Range<i64>, own: &Range<i64>) -> Result<bool> {
        let mut keys = BTreeSet::new();
        let mut walk =
            RecordWalk::new(&self.context.target, &self.route.target, earlier.start..own.end);
        while let Some(record) = walk.next().await? {
            match record.offset < earlier.end && record.value.is_some() {
                true => keys.insert(digest_of(&record.key)),
                false => keys.remove(&digest_of(&record.key)),
            };
        }
        Ok(keys.is_empty())
    }

    /// Whether a failover explains records of another writer from this time on.
    async fn is_failover(&self, time_ms: i64) -> Result<bool> {
        let role = self.context.progress.lock().role;
        if role == MirrorRole::Continuous && self.context.options.groups.is_empty() {
            return Ok(!self.has_source_gone_on(time_ms).await?);
        }
        Ok(self.is_way_back_to_nodes())
    }

    /// Whether this run follows a mirror inside the nodes, and moves no groups.
    fn is_way_back_to_nodes(&self) -> bool {
        self.context.progress.lock().role == MirrorRole::InNode
            && self.context.options.groups.is_empty()
    }

    /// Judges the records among and after the copies, which a test after a trial run leaves.
    async fn later_records(&self) -> Result<Option<Finding>> {
        let Some((first, last)) = self.map.first_target().zip(self.map.last()) else {
            return Ok(None);
        };
        let mut gaps = self.foreign.within(&(first.max(self.log.start)..self.log.end));
        // The marker of the last transaction follows the last copy.
        let tail = last.target_end().max(self.log.start)..self.log.end;
        gaps.extend((self.log.end > last.target_end() + 1).then_some(tail));
        let lost = self.foreign.unrestored.into_iter().chain(self.foreign.truncated);
        gaps.extend(lost.map(|(start, end)| start..end));
        for gap in gaps {
            if let Some(time_ms) = self.first_time(gap).await? {
                return Ok(Some(self.finding("after", !self.is_failover(time_ms).await?)));
            }
        }
        Ok(None)
    }

    /// The timestamp of the first committed record among these offsets of the copy. An open transaction counts as a new record.
    async fn first_time(&self, offsets: Range<i64>) -> Result<Option<i64>> {
        let mut walk = RecordWalk::new(&self.context.target, &self.route.target, offsets);
        let found = walk.next().await?.map(|record| record.timestamp);
        Ok(found.or((!walk.rest.is_empty()).then(|| self.context.env.wall_ms())))
    }

    /// Whether any partition of the source's topic has a record that is newer than this time.
    async fn has_source_gone_on(&self, time_ms: i64) -> Result<bool> {
        let source = &self.context.source;
        let of_topic = self.in_source.keys().filter(|one| one.topic == self.route.source.topic);
        let partitions = Vec::from_iter(of_topic.cloned());
        let spec = OffsetSpec::Timestamp(time_ms.saturating_add(1).max(0));
        for (one, from) in offsets(source, &partitions, spec, Isolation::ReadCommitted).await? {
            if from >= 0
                && first_newer(source, &one, from..self.in_source[&one].end, time_ms)
                    .await?
                    .is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn finding(&self, place: &str, is_fault: bool) -> Finding {
        let text = format!(
            "{} has records of another writer {place} this mirror's first copy",
            self.route.target
        );
        if !is_fault || self.context.options.allows_other_writers {
            return (Differs, text);
        }
        let advice = copy_again(self.route);
        (
            Fault,
            format!(
                "{text}, or copies that the source has lost. To keep them, as after a failover, add --allow-other-writers. If nobody \
                 needs them, {advice}"
            ),
        )
    }
}

/// If the first record in `one` range of offsets is in the `other` range too, returns both of its offsets.
async fn repeated_start<E: Env>(
    target: &Client<E>,
    copy: &TopicPartition,
    one: &Range<i64>,
    other: &Range<i64>,
) -> Result<Option<(i64, i64)>> {
    let Some(first) = RecordWalk::new(target, copy, one.clone()).next().await? else {
        return Ok(None);
    };
    let mut walk = RecordWalk::new(target, copy, other.clone());
    while let Some(record) = walk.next().await? {
        if record.timestamp == first.timestamp
            && record.key == first.key
            && record.value == first.value
        {
            return Ok(Some((first.offset, record.offset)));
        }
    }
    Ok(None)
}

pub(crate) fn copy_again(route: &CopyRoute) -> String {
    format!("delete topic \"{}\" in the target, and the mirror copies it again", route.target.topic)
}
