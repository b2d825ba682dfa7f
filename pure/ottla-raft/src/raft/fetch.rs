//! The leader's responses to Fetch and FetchSnapshot. If the leader has nothing new, it delays the response (KIP-595, KIP-630).

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;

use crate::action::{FetchReply, RaftAction, RaftToken, ReadFrom};
use crate::log_view::Fetchable;
use crate::message::{FetchSnapshot, QuorumFetch};
use crate::raft::Raft;
use crate::role::RaftRole;
use crate::role::leader::DelayedFetch;

/// The maximum number of delayed fetches per replica. With a maximum of one, the fetches of a node and of a clone of it would keep
/// displacing each other, in a busy loop.
const DELAYED_MAX: usize = 8;

impl Raft {
    pub(super) fn fetch_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        fetch: QuorumFetch,
        out: &mut Vec<RaftAction>,
    ) {
        if let Some(error) = self.reject_fetch(&fetch) {
            let reply = self.empty_reply(error);
            out.push(RaftAction::ReplyFetch { token, reply });
            return;
        }
        self.note_fetch(now_ms, &fetch, out);
        let reply = self.reply_to(&fetch);
        if planted(Plant::LeaderCutsItself)
            && let Some(at) = reply.diverging
        {
            self.log.truncate(at.offset.max(self.log.start));
            out.push(RaftAction::Truncate(self.log.end));
        }
        let has_news = reply.diverging.is_some()
            || reply.snapshot.is_some()
            || fetch.at.offset < self.log.end
            || reply.high_watermark > fetch.high_watermark;
        if has_news || fetch.max_wait_ms == 0 {
            out.push(RaftAction::ReplyFetch { token, reply });
            return;
        }
        self.delay(now_ms, token, fetch, out);
    }

    fn reject_fetch(&self, fetch: &QuorumFetch) -> Option<ErrorCode> {
        let is_invalid = fetch.max_wait_ms < 0
            || fetch.at.offset < 0
            || fetch.at.epoch < 0
            || fetch.at.epoch > fetch.epoch
            || fetch.replica.id == self.me.id;
        if is_invalid { Some(ErrorCode::InvalidRequest) } else { self.reject_follower(fetch.epoch) }
    }

    /// The error for a fetch in `epoch`, or `None` if this replica is the leader of that epoch.
    fn reject_follower(&self, epoch: i32) -> Option<ErrorCode> {
        if epoch < self.election.epoch {
            Some(ErrorCode::FencedLeaderEpoch)
        } else if epoch > self.election.epoch {
            Some(ErrorCode::UnknownLeaderEpoch)
        } else if !matches!(self.role, RaftRole::Leader(_)) {
            Some(ErrorCode::NotLeaderOrFollower)
        } else {
            None
        }
    }

    /// Records the progress of the replica. Called when the fetch arrives, not when it is answered: a delayed response does not
    /// show that the replica is still alive.
    fn note_fetch(&mut self, now_ms: i64, fetch: &QuorumFetch, out: &mut Vec<RaftAction>) {
        if self.log.fetchable(fetch.at) == Fetchable::Valid
            && let RaftRole::Leader(leader) = &mut self.role
        {
            leader.fetched(&fetch.replica, fetch.at.offset, self.log.end, now_ms);
            leader.record_contact(&fetch.replica, now_ms, self.settings.check_quorum_ms());
            self.advance(now_ms, out);
        }
    }

    /// Builds the response from the current log.
    fn reply_to(&self, fetch: &QuorumFetch) -> FetchReply {
        let mut reply = self.empty_reply(ErrorCode::None);
        let mut fetchable = self.log.fetchable(fetch.at);
        if planted(Plant::DivergenceOverlooked) && matches!(fetchable, Fetchable::Diverging(_)) {
            fetchable = Fetchable::Valid;
        }
        match fetchable {
            Fetchable::Diverging(at) => reply.diverging = Some(at),
            Fetchable::Snapshot(at) => reply.snapshot = Some(at),
            Fetchable::Valid if fetch.at.offset < self.log.end => {
                let max_bytes = fetch.max_bytes;
                reply.read = Some(ReadFrom::Log { offset: fetch.at.offset, max_bytes });
            }
            Fetchable::Valid => {}
        }
        reply
    }

    pub(super) fn empty_reply(&self, error: ErrorCode) -> FetchReply {
        let high_watermark = match &self.role {
            RaftRole::Leader(leader) if error == ErrorCode::None => {
                leader.high_watermark.unwrap_or(-1)
            }
            _ => -1,
        };
        FetchReply {
            answer: self.answer(error),
            high_watermark,
            log_start: self.log.start,
            diverging: None,
            snapshot: None,
            read: None,
        }
    }

    /// Delays the response until there are new records, and at most for `max_wait_ms`.
    fn delay(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        fetch: QuorumFetch,
        out: &mut Vec<RaftAction>,
    ) {
        let longest_ms = self.settings.fetch_max_wait_ms.max(1);
        let due_ms = now_ms + fetch.max_wait_ms.min(longest_ms);
        let RaftRole::Leader(leader) = &mut self.role else { return };
        let replica = fetch.replica;
        leader.delayed.insert((replica, token), DelayedFetch { token, fetch, due_ms });
        let own = leader.delayed.range((replica, RaftToken(0))..=(replica, RaftToken(u64::MAX)));
        let surplus = own.map(|(key, _)| *key).nth_back(DELAYED_MAX);
        if let Some(older) = surplus.and_then(|key| leader.delayed.remove(&key)) {
            let reply = self.empty_reply(ErrorCode::None);
            out.push(RaftAction::ReplyFetch { token: older.token, reply });
        }
    }

    /// Answers the delayed fetches that get new records or a new high watermark, and those whose time is up.
    pub(super) fn answer_delayed(&mut self, now_ms: i64, out: &mut Vec<RaftAction>) {
        let end = self.log.end;
        let RaftRole::Leader(leader) = &mut self.role else { return };
        let high_watermark = leader.high_watermark.unwrap_or(-1);
        let is_due = |delayed: &DelayedFetch| {
            delayed.fetch.at.offset < end
                || high_watermark > delayed.fetch.high_watermark
                || delayed.due_ms <= now_ms
        };
        let due: Vec<_> =
            leader.delayed.iter().filter(|(_, p)| is_due(p)).map(|(key, _)| *key).collect();
        let due: Vec<DelayedFetch> =
            due.iter().filter_map(|key| leader.delayed.remove(key)).collect();
        for delayed in due {
            let reply = self.reply_to(&delayed.fetch);
            out.push(RaftAction::ReplyFetch { token: delayed.token, reply });
        }
    }

    /// Called when this replica stops leading. The followers then look for the new leader.
    pub(super) fn reject_delayed(&mut self, out: &mut Vec<RaftAction>) {
        let RaftRole::Leader(leader) = &mut self.role else { return };
        let delayed = std::mem::take(&mut leader.delayed);
        for delayed in delayed.into_values() {
            let reply = self.empty_reply(ErrorCode::NotLeaderOrFollower);
            out.push(RaftAction::ReplyFetch { token: delayed.token, reply });
        }
    }

    pub(super) fn snapshot_requested(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        wanted: &FetchSnapshot,
        out: &mut Vec<RaftAction>,
    ) {
        let error = match self.reject_follower(wanted.epoch) {
            Some(error) => error,
            None if wanted.position < 0 => ErrorCode::PositionOutOfRange,
            None if self.log.latest_snapshot != Some(wanted.snapshot) => {
                ErrorCode::SnapshotNotFound
            }
            None => ErrorCode::None,
        };
        let mut reply = self.empty_reply(error);
        if error == ErrorCode::None {
            let &FetchSnapshot { snapshot, position, max_bytes, .. } = wanted;
            reply.read = Some(ReadFrom::Snapshot { snapshot, position, max_bytes });
            if let RaftRole::Leader(leader) = &mut self.role {
                leader.record_contact(&wanted.replica, now_ms, self.settings.check_quorum_ms());
            }
        }
        out.push(RaftAction::ReplyFetch { token, reply });
    }
}
