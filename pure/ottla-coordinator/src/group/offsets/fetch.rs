//! OffsetFetch: the committed offsets of one group. A group that does not exist has none.

use std::collections::BTreeSet;

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::group::committed::CommittedOffset;
use crate::group::hard::{Hard, StoredGroup};
use crate::group::records::readable_fields;

/// Returned if no offset was committed.
const INVALID_OFFSET: i64 = -1;
/// A partition whose metadata is longer than this is answered only once, however often a request names it. This bounds the size of
/// the response.
const REPEATED_METADATA_MAX: usize = 64;

/// Response for the requested partitions, or for all partitions with an offset. With `require_stable`, an offset that
/// an open transaction may replace is an error.
pub(crate) fn fetch(
    hard: &Hard,
    image: &MetadataImage,
    require_stable: bool,
    request: &OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let group = &request.group_id;
    let checked = match hard.groups().get(group) {
        Some(StoredGroup::Streams(known)) => known.check_fetch(request),
        Some(StoredGroup::Consumer(known)) => known.check_fetch(request),
        Some(StoredGroup::Classic(_) | StoredGroup::Share(_)) | None => Ok(()),
    };
    if let Err(error) = checked {
        let group_id = group.clone();
        let error_code = error.code();
        return OffsetFetchResponseGroup { group_id, error_code, ..Default::default() };
    }
    let committed = hard.offsets().committed();
    let mut answered = BTreeSet::new();
    let mut answer = |topic: &Str, index: i32, offset: Option<&CommittedOffset>| {
        let is_long = offset.is_some_and(|o| o.metadata.len() > REPEATED_METADATA_MAX);
        if is_long && !answered.insert((topic.clone(), index)) {
            return no_offset(index, ErrorCode::InvalidRequest);
        }
        let require_stable = require_stable && !planted(Plant::UnstableOffsetsServed);
        if require_stable && hard.offsets().is_pending(group, topic, index) {
            no_offset(index, ErrorCode::UnstableOffsetCommit)
        } else {
            offset.map_or_else(|| no_offset(index, ErrorCode::None), |o| found(index, o))
        }
    };
    let topics = match &request.topics {
        Some(asked) => asked
            .iter()
            .map(|topic| OffsetFetchResponseTopics {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions: topic
                    .partition_indexes
                    .iter()
                    .map(|index| {
                        let offset = committed.get(group, &topic.name, *index);
                        let same = offset.filter(|o| is_same_topic(o.topic_id, topic.topic_id));
                        answer(&topic.name, *index, same)
                    })
                    .collect(),
                ..Default::default()
            })
            .collect(),
        None => committed
            .of_group(group)
            .into_iter()
            .flatten()
            .filter_map(|(name, partitions)| {
                // A topic may be recreated under the same name before the tombstones of its old offsets are written, so compare the
                // topic ids.
                let current = image.topics.id_of(name).unwrap_or(Uuid::ZERO);
                let same = partitions.iter().filter(|(_, o)| is_same_topic(o.topic_id, current));
                Some(OffsetFetchResponseTopics {
                    name: name.clone(),
                    topic_id: same.clone().next()?.1.topic_id,
                    partitions: same.map(|(i, o)| answer(name, *i, Some(o))).collect(),
                    ..Default::default()
                })
            })
            .collect(),
    };
    OffsetFetchResponseGroup { group_id: group.clone(), topics, ..Default::default() }
}

/// An offset of a deleted topic does not count for a new topic of the same name. A zero id is unknown and matches.
pub(super) fn is_same_topic(committed: Uuid, asked: Uuid) -> bool {
    committed == asked || committed == Uuid::ZERO || asked == Uuid::ZERO
}

fn found(partition_index: i32, offset: &CommittedOffset) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: offset.offset,
        committed_leader_epoch: offset.leader_epoch,
        metadata: Some(offset.metadata.clone()),
        unknown_tagged_fields: readable_fields(offset).collect(),
        ..Default::default()
    }
}

fn no_offset(partition_index: i32, error: ErrorCode) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: INVALID_OFFSET,
        committed_leader_epoch: -1,
        metadata: Some(Str::default()),
        error_code: error.code(),
        ..Default::default()
    }
}
