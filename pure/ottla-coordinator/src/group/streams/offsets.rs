//! Checks the member epoch of OffsetCommit and OffsetFetch. A member must use its current epoch. An older epoch is accepted for
//! tasks that the member has owned since that epoch, because a commit may be sent while the heartbeat response with the new epoch
//! is in flight.

use ottla_protocol::messages::OffsetCommitRequest;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::{ErrorCode, Str};

use super::group::StreamsGroup;
use super::member::StreamsMember;
use super::task::TaskRole;

/// First version of OffsetCommit in which a client can handle STALE_MEMBER_EPOCH.
const MEMBER_EPOCH_VERSION: i16 = 9;

impl StreamsGroup {
    pub(crate) fn check_commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let asked = request.generation_id_or_member_epoch;
        if asked < 0 && self.is_empty() {
            // The commit comes from an admin client, or from a consumer that assigns its own partitions.
            return Ok(());
        }
        let member = self.members.get(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if version < MEMBER_EPOCH_VERSION {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let had_already = || {
            request.topics.iter().all(|topic| {
                topic.partitions.iter().all(|partition| {
                    let since = self.active_since(member, &topic.name, partition.partition_index);
                    since.is_some_and(|since| since <= asked)
                })
            })
        };
        let known = member.progress.epoch;
        let is_valid = asked == known || (asked < known && had_already());
        if is_valid { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    pub(crate) fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        let Some(member_id) = &request.member_id else {
            // The request names no member, so it comes from an admin client or uses an older version of OffsetFetch.
            return if request.member_epoch < 0 { Ok(()) } else { Err(ErrorCode::UnknownMemberId) };
        };
        let member = self.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        let is_current = request.member_epoch == member.progress.epoch;
        if is_current { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    /// Epoch in which the member got the active task that reads this partition, if it has it.
    fn active_since(&self, member: &StreamsMember, topic: &Str, partition: i32) -> Option<i32> {
        let task = (self.topology.as_ref()?.readers.get(topic)?.clone(), partition);
        let active = member.progress.holdings(&task).find(|held| held.role == TaskRole::Active);
        active.map(|held| held.since)
    }
}
