//! Checks the position of a stream that reconnects. A restore or an unclean election may have removed records that it has sent, and
//! given their offsets to new ones, which the stream would skip (ADR 63).

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use ottla_client::copying::walk::offsets;
use ottla_client::{
    Admin, ConsumedRecord, Consumer, ConsumerOptions, Isolation, OffsetSpec, TopicPartition,
};
use ottla_env::Env;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::work::WorkOwner;
use ottla_http_records::reading;
use ottla_trees::CollectTree;

use super::position::{StreamOffsets, StreamPosition};
use super::tail;

/// Returns the partitions that were truncated below the position, each with the offset at which the stream must go on. `starts` and
/// `ends` are the offsets of the logs.
pub(super) async fn find(
    call: &HttpCall,
    partitions: &[TopicPartition],
    position: &StreamPosition,
    starts: &StreamOffsets,
    ends: &StreamOffsets,
) -> HttpResult<StreamOffsets> {
    let newest_ms = position.newest_ms.unwrap_or(i64::MAX);
    let later = match newest_ms.checked_add(1).map(OffsetSpec::Timestamp) {
        Some(spec) => {
            offsets(&call.client()?, partitions, spec, Isolation::ReadUncommitted).await?
        }
        None => Default::default(),
    };
    let mut common = position
        .offsets
        .iter()
        .filter_map(|(at, offset)| Some((*at, *offset.min(ends.get(at)?))))
        .collect_map();
    let is_passed = |common: &StreamOffsets, partition: i32, offset: i64| {
        starts
            .get(&partition)
            .zip(common.get(&partition))
            .is_some_and(|(start, end)| (*start..*end).contains(&offset))
    };
    // The search by time also finds markers and aborted records, so only a read proves a newer record.
    let suspects = later.iter().filter(|(one, from)| is_passed(&common, one.partition, **from));
    let suspects =
        suspects.map(|(one, from)| (one.clone(), *from..common[&one.partition])).collect_map();
    common.extend(first_where(call, suspects, |record| record.timestamp > newest_ms).await?);
    // The new records may have older timestamps. Then nothing tells where they begin.
    if let Some(last) = position.last
        && is_passed(&common, last.partition, last.offset)
        && let Some(one) = partitions.iter().find(|one| one.partition == last.partition)
    {
        let place = BTreeMap::from([(one.clone(), last.offset..last.offset + 1)]);
        let read = first_where(call, place, |record| record.fingerprint() != last.fingerprint);
        // The record may be in a tier that is down, which must not keep the stream from the new records.
        if let Ok(Ok(replaced)) = call.node()?.env.timeout(LOOKUP_MAX, read).await {
            common.extend(replaced.keys().map(|partition| (*partition, starts[partition])));
        }
    }
    common.retain(|partition, offset| *offset < position.offsets[partition]);
    Ok(common)
}

/// The largest timestamp in these partitions. `None` if it is not found quickly, because a stream of new records must also begin
/// while the tier is down.
pub(super) async fn newest_ms(call: &HttpCall, partitions: &[TopicPartition]) -> Option<i64> {
    let admin = Admin::new(call.client().ok()?);
    let wanted =
        Vec::from_iter(partitions.iter().map(|one| (one.clone(), OffsetSpec::MaxTimestamp)));
    let listing = admin.list_offsets(&wanted, Isolation::ReadUncommitted);
    let found = admin.client().env().timeout(LOOKUP_MAX, listing).await.ok()?.ok()?;
    Some(found.values().map(|one| one.timestamp).fold(0, i64::max))
}

/// The offset of the first committed record that passes `test`, in each range that has one. The read stays within the memory for HTTP.
async fn first_where(
    call: &HttpCall,
    mut ranges: BTreeMap<TopicPartition, Range<i64>>,
    test: impl Fn(&ConsumedRecord) -> bool,
) -> HttpResult<StreamOffsets> {
    let node = call.node()?;
    let owner = WorkOwner::Caller(call.caller.clone());
    let options = ConsumerOptions {
        fetch_max_wait: Duration::ZERO,
        partition_max_bytes: FETCH_BYTES,
        ..tail::reader_options()
    };
    let mut consumer = Consumer::new(call.client()?, options);
    consumer.assign(ranges.keys().cloned());
    ranges.iter().try_for_each(|(one, offsets)| consumer.seek(one, offsets.start))?;
    let deadline = node.env.now() + READ_MAX;
    let mut found = StreamOffsets::new();
    while let Some(unread) = ranges.keys().next() {
        if node.env.now() >= deadline {
            return Err(HttpError::new(
                503,
                format!("cannot read {unread} to check the position of the stream; try again"),
            ));
        }
        for record in reading::poll(&mut consumer, (node, &owner), POLL_MAX).await? {
            let offsets = ranges.get(&TopicPartition::new(&record.topic, record.partition));
            if offsets.is_some_and(|offsets| offsets.contains(&record.offset)) && test(&record) {
                found.entry(record.partition).or_insert(record.offset);
            }
        }
        ranges.retain(|one, offsets| {
            let end = offsets.end.min(consumer.end_offset(one).unwrap_or(i64::MAX));
            !found.contains_key(&one.partition) && consumer.position(one) < Some(end)
        });
        consumer.assign(ranges.keys().cloned());
    }
    Ok(found)
}

const FETCH_BYTES: i32 = 16 << 10;
const LOOKUP_MAX: Duration = Duration::from_secs(2);
const POLL_MAX: Duration = Duration::from_millis(5);
const READ_MAX: Duration = Duration::from_secs(30);
