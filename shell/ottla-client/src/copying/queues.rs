//! Reads the progress of share groups (KIP-932) from the records of `__share_group_state`, and applies it to a mirrored or restored
//! topic.
//!
//! The start offset that a share coordinator stores lags behind the last acknowledgement, and records ("jobs") are finished out of
//! order. So copying only the start offset would deliver finished records again. The state batches say which records are finished.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::{
    FindCoordinatorRequest, ReadShareGroupStateRequest, ShareSnapshotKey, ShareSnapshotValue,
    ShareUpdateValue, WriteShareGroupStateRequest, read_share_group_state_request as read,
    write_share_group_state_request as write,
};
use ottla_protocol::records::Record;
use ottla_protocol::{DecodeError, Decoder, Message, Str, Uuid};

use crate::client::{Client, Lane, Target};
use crate::cluster::Topic;
use crate::error::{Error, Result};

/// The progress of share groups, by group, topic id and partition.
#[derive(Debug, Clone, Default)]
pub struct QueueStates(pub BTreeMap<(Str, Uuid, i32), QueueProgress>);

/// The progress of one share group in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueProgress {
    /// The stored start offset, if the group has begun.
    start: Option<i64>,
    /// The end of each range of finished offsets, by its start. The ranges may overlap.
    finished: BTreeMap<i64, i64>,
}

impl QueueStates {
    /// Applies the next record of the topic, if its group and its topic id are wanted.
    pub fn apply(
        &mut self,
        record: Record,
        is_wanted: impl Fn(&Str, Uuid) -> bool,
    ) -> Result<(), DecodeError> {
        let mut decoder = Decoder::new(record.key.unwrap_or_default());
        let kind = decoder.i16("type")?;
        if ![SNAPSHOT, UPDATE].contains(&kind) {
            return Ok(());
        }
        // The keys of snapshot records and of update records have the same fields.
        let key = ShareSnapshotKey::decode(&mut decoder, 0)?;
        if !is_wanted(&key.group_id, key.topic_id) {
            return Ok(());
        }
        let key = (key.group_id.detach(), key.topic_id, key.partition);
        if kind == SNAPSHOT {
            self.0.remove(&key);
        }
        match record.value {
            Some(value) => self.0.entry(key).or_default().apply(kind, value),
            None => Ok(()),
        }
    }
}

impl QueueProgress {
    fn apply(&mut self, kind: i16, value: Bytes) -> Result<(), DecodeError> {
        let mut decoder = Decoder::new(value);
        decoder.i16("version")?;
        let (start, batches): (_, Vec<_>) = if kind == SNAPSHOT {
            let value = ShareSnapshotValue::decode(&mut decoder, 0)?;
            let batches = value.state_batches.iter();
            let batches =
                batches.map(|one| (one.first_offset, one.last_offset, one.delivery_state));
            (value.start_offset, batches.collect())
        } else {
            let value = ShareUpdateValue::decode(&mut decoder, 0)?;
            let batches = value.state_batches.iter();
            let batches =
                batches.map(|one| (one.first_offset, one.last_offset, one.delivery_state));
            (value.start_offset, batches.collect())
        };
        if start >= 0 {
            self.start = Some(start);
        }
        for (first, last, _) in batches.into_iter().filter(|(.., state)| FINISHED.contains(state)) {
            let end = self.finished.entry(first).or_insert(first);
            *end = last.saturating_add(1).max(*end);
        }
        Ok(())
    }

    /// The offset of the first unfinished job, if the group has begun.
    pub fn start(&self) -> Option<i64> {
        self.start.map(|start| self.first_unfinished(start))
    }

    /// The first offset at or after `from` that is not finished.
    pub fn first_unfinished(&self, from: i64) -> i64 {
        let pass = |open: i64, (start, end): (&i64, &i64)| {
            if *start <= open { open.max(*end) } else { open }
        };
        self.finished.iter().fold(from, pass)
    }

    /// The finished offsets from `from` on, in order and without overlaps.
    pub fn finished_from(&self, from: i64) -> Vec<Range<i64>> {
        let ranges = self.finished.iter().map(|(start, end)| from.max(*start)..*end);
        joined(ranges)
    }
}

/// Joins ranges that touch, and drops empty ones. They must be in the order of their starts.
pub fn joined(ranges: impl Iterator<Item = Range<i64>>) -> Vec<Range<i64>> {
    let mut all = Vec::<Range<i64>>::new();
    for range in ranges.filter(|range| !range.is_empty()) {
        match all.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => all.push(range),
        }
    }
    all
}

/// Marks jobs as finished, as the leader of their partition would. This needs CLUSTER_ACTION on the cluster.
///
/// The group must have no members, and its start offset must have just been set. A leader that has loaded the state
/// before this write would not see it.
pub async fn finish_jobs<E: Env>(
    target: &Client<E>,
    group: &Str,
    (topic, partition): (&Topic, i32),
    finished: &[Range<i64>],
) -> Result<()> {
    let mut count = 0;
    for ranges in finished.chunks(WRITTEN_RANGES_MAX) {
        count += ranges.iter().map(|range| range.end - range.start).sum::<i64>();
        let mut backoff = target.backoff();
        while let Err(error) = write_state(target, group, (topic, partition), ranges, count).await {
            backoff.wait(error).await?;
        }
    }
    Ok(())
}

/// Adds ranges to the stored state, which then has `count` finished jobs.
async fn write_state<E: Env>(
    target: &Client<E>,
    group: &Str,
    (topic, partition): (&Topic, i32),
    finished: &[Range<i64>],
    count: i64,
) -> Result<()> {
    let doing = || format!("mark the finished jobs of \"{group}\" in {}-{partition}", topic.name);
    let unanswered = || Error::answer(-1, doing(), None);
    let coordinator = find_coordinator(target, format!("{group}:{}:{partition}", topic.id)).await?;
    let cluster = target.metadata(Some(std::slice::from_ref(&topic.name))).await?;
    let leader_epoch = cluster.leader(&topic.name, partition).map_or(0, |(_, epoch)| epoch);
    let partitions = vec![read::PartitionData { partition, leader_epoch, ..Default::default() }];
    let topics = vec![read::ReadStateData { topic_id: topic.id, partitions, ..Default::default() }];
    let request =
        ReadShareGroupStateRequest { group_id: group.clone(), topics, ..Default::default() };
    let response = target.call(coordinator, Lane::default(), &request, Duration::ZERO).await?;
    let state =
        response.results.iter().flat_map(|one| &one.partitions).next().ok_or_else(unanswered)?;
    Error::check(state.error_code, doing, state.error_message.as_deref())?;
    let batch = |range: &Range<i64>| write::StateBatch {
        first_offset: range.start,
        last_offset: range.end - 1,
        delivery_state: FINISHED[0],
        delivery_count: 1,
        ..Default::default()
    };
    let partitions = vec![write::PartitionData {
        partition,
        state_epoch: state.state_epoch,
        leader_epoch,
        start_offset: state.start_offset,
        delivery_complete_count: i32::try_from(count).unwrap_or(i32::MAX),
        state_batches: finished.iter().map(batch).collect(),
        ..Default::default()
    }];
    let topics =
        vec![write::WriteStateData { topic_id: topic.id, partitions, ..Default::default() }];
    let request =
        WriteShareGroupStateRequest { group_id: group.clone(), topics, ..Default::default() };
    let response = target.call(coordinator, Lane::default(), &request, Duration::ZERO).await?;
    let answer =
        response.results.iter().flat_map(|one| &one.partitions).next().ok_or_else(unanswered)?;
    Error::check(answer.error_code, doing, answer.error_message.as_deref())
}

async fn find_coordinator<E: Env>(target: &Client<E>, key: String) -> Result<Target> {
    let doing = || format!("find the share coordinator of {key}");
    let request = FindCoordinatorRequest {
        key_type: SHARE_KEY_TYPE,
        coordinator_keys: vec![Str::copy_from(&key)],
        ..Default::default()
    };
    let response = target.call(Target::Any, Lane::default(), &request, Duration::ZERO).await?;
    let found = response.coordinators.first().ok_or_else(|| Error::answer(-1, doing(), None))?;
    Error::check(found.error_code, doing, found.error_message.as_deref())?;
    Ok(Target::Broker(found.node_id))
}

pub use crate::admin::queue_setup::DEAD_LETTER_TOPIC;
/// A share coordinator stores a write as one record, and rejects more ranges than these.
const WRITTEN_RANGES_MAX: usize = 40_000;
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// The delivery states Acknowledged and Archived.
const FINISHED: [i8; 2] = [2, 4];
const SHARE_KEY_TYPE: i8 = 2;
