//! Checks the member epoch of OffsetCommit and OffsetFetch. A member must use its current epoch. An older epoch is accepted for
//! partitions that the member has owned since that epoch, because a commit may be sent while the heartbeat response with the new
//! epoch is in flight.

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::Uuid;
use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::group::ConsumerGroup;
use super::member::ConsumerMember;

/// First version of OffsetCommit in which a client can handle STALE_MEMBER_EPOCH.
const MEMBER_EPOCH_VERSION: i16 = 9;

impl ConsumerGroup {
    pub(crate) fn check_commit(
        &self,
        version: i16,
        image: &MetadataImage,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let asked = request.generation_id_or_member_epoch;
        if asked < 0 && self.is_empty() {
            // The commit comes from a consumer that assigns its own partitions, and is not a member of the group.
            return Ok(());
        }
        if self.member(&request.member_id).is_none() && planted(Plant::RemovedMemberCommits) {
            return Ok(());
        }
        let member = self.member(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.classic.is_none() && version < MEMBER_EPOCH_VERSION {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let held = Vec::from_iter(member.assigned.keys().chain(member.revoking.keys()).copied());
        if holds_replaced_topic(&held, image, request) {
            // Clients would retry STALE_MEMBER_EPOCH without end, and never give the partitions up.
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        if asked == member.epoch {
            return Ok(());
        }
        let had_already = request.topics.iter().all(|topic| {
            topic.partitions.iter().all(|partition| {
                let since = member.assignment_epoch(topic.topic_id, partition.partition_index);
                since.is_some_and(|since| since <= asked)
            })
        });
        if asked < member.epoch && had_already { Ok(()) } else { Err(stale(member)) }
    }

    pub(crate) fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let Some(member_id) = &request.member_id else {
            // The request names no member, so it comes from an admin client or uses an older version of OffsetFetch.
            return if request.member_epoch < 0 { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
        };
        let member = self.member(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if request.member_epoch == member.epoch { Ok(()) } else { Err(stale(member)) }
    }
}

fn stale(member: &ConsumerMember) -> ErrorCode {
    match member.classic {
        Some(_) => ErrorCode::IllegalGeneration,
        None => ErrorCode::StaleMemberEpoch,
    }
}

/// Whether a member that has partitions of the topics `held` commits for a topic that has replaced one of them under the same name.
/// Its offset would skip records of the new topic. The image may be older than the request.
fn holds_replaced_topic(
    held: &[Uuid],
    image: &MetadataImage,
    request: &OffsetCommitRequest,
) -> bool {
    let mut others = request.topics.iter().filter(|topic| !held.contains(&topic.topic_id));
    others.any(|topic| {
        let is_replaced = |id| image.topics.by_id(id).is_none_or(|old| old.name == topic.name);
        topic.topic_id != Uuid::ZERO && held.iter().copied().any(is_replaced)
    })
}
