//! The follower appends the records of the leader and truncates those that the leader does not have
//! (KIP-595, KIP-630).

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;

use crate::action::RaftAction;
use crate::message::{FetchAnswer, MetadataBatch, SnapshotAnswer};
use crate::offset::OffsetAndEpoch;
use crate::raft::Raft;
use crate::role::{RaftRole, SnapshotCopy};
use crate::voters::VoterSet;

impl Raft {
    pub(super) fn fetch_answered(
        &mut self,
        now_ms: i64,
        fetch: FetchAnswer,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let error = fetch.answer.error;
        if let Some(answered) = self.process_status(now_ms, fetch.answer, out) {
            return answered;
        }
        if error != ErrorCode::None || !matches!(self.role, RaftRole::Follower(_)) {
            return false;
        }
        if let Some(diverging) = fetch.diverging {
            if planted(Plant::CommittedBeforeCut) {
                self.commit(fetch.high_watermark.min(self.log.end), out);
            }
            self.truncate_to_leader(diverging, out);
        } else if let Some(snapshot) = fetch.snapshot {
            self.begin_snapshot(snapshot, out);
        } else {
            let before = (self.log.end, self.committed);
            self.append_fetched(fetch.batches, out);
            // The high watermark is not taken from a response that asks for a truncation (KAFKA-14704), because this log may still
            // differ from the leader's.
            self.commit(fetch.high_watermark.min(self.log.end), out);
            if before == (self.log.end, self.committed) && self.applied < self.committed {
                self.pause_fetches(now_ms);
            }
            self.end_blank_state(fetch.high_watermark, out);
        }
        self.fetched(now_ms);
        true
    }

    /// Pauses the fetches for a moment, or until this node has applied all committed records. A fetch reports the applied offset as
    /// its high watermark, so until then the leader would respond at once with nothing new.
    fn pause_fetches(&mut self, now_ms: i64) {
        let until_ms = now_ms + self.settings.retry_backoff_ms.max(1);
        if let RaftRole::Follower(follower) = &mut self.role {
            follower.paused_until_ms = Some(until_ms);
        }
    }

    pub(super) fn applied(&mut self, offset: i64) {
        self.applied = offset;
        if let RaftRole::Follower(follower) = &mut self.role
            && offset >= self.committed
        {
            follower.paused_until_ms = None;
        }
    }

    /// Records that the leader has answered.
    fn fetched(&mut self, now_ms: i64) {
        let due_ms = self.fetch_due(now_ms);
        self.missed_in = None;
        if let RaftRole::Follower(follower) = &mut self.role {
            follower.fetch_due_ms = due_ms;
            follower.has_fetched = true;
        }
    }

    /// Truncates the records that the leader does not have. Committed ones are never among them.
    fn truncate_to_leader(&mut self, diverging: OffsetAndEpoch, out: &mut Vec<RaftAction>) {
        let to = self.log.truncation(diverging);
        // Compare the lower of the two offsets with the committed records. If this log begins after the leader's diverging offset,
        // it cannot be truncated there, and the replica would otherwise repeat the fetch forever.
        let agreed = to.min(diverging.offset);
        if agreed < self.ever_committed() {
            return self.report_lost_records(agreed, out);
        }
        self.log.truncate(to);
        self.voters.truncate(to);
        out.push(RaftAction::Truncate(to));
    }

    /// Stops the node because the leader lacks committed records. This log is more complete than the leader's, and is not
    /// truncated.
    fn report_lost_records(&self, to: i64, out: &mut Vec<RaftAction>) {
        let leader = self.election.leader.map_or(-1, |id| id.0);
        let what = format!(
            "committed metadata records are missing on node {leader}, the leader of epoch {}: its metadata log \
             agrees with this one only up to offset {to}, and all records below offset {} were committed. Voters \
             were started from a backup, or without their disks. Do not delete this node's metadata: it may be \
             the newest copy. Start the voters with their own disks. If those are lost, stop all nodes and make a \
             new quorum with `ottla storage save-metadata` and `ottla storage recover-quorum`",
            self.election.epoch,
            self.ever_committed()
        );
        out.push(RaftAction::Fault { fatal: true, what });
    }

    /// Appends the batches that continue this log, up to the first that does not. The next fetch asks for
    /// the rest.
    fn append_fetched(&mut self, batches: Vec<MetadataBatch>, out: &mut Vec<RaftAction>) {
        let mut taken = Vec::with_capacity(batches.len());
        for batch in batches {
            let fits = batch.base_offset == self.log.end
                && batch.last_offset >= batch.base_offset
                && (self.log.last_epoch()..=self.election.epoch).contains(&batch.epoch);
            if !fits {
                let end = self.end();
                let what = format!(
                    "ignored a batch of the leader with offsets {} to {} of epoch {}: this metadata log ends at \
                     offset {} of epoch {}",
                    batch.base_offset, batch.last_offset, batch.epoch, end.offset, end.epoch
                );
                out.push(RaftAction::Fault { fatal: false, what });
                break;
            }
            self.log.append(batch.epoch, batch.count());
            if let Some((offset, voters)) = &batch.voters {
                self.voters.add(*offset, voters.clone());
            }
            taken.push(batch);
        }
        if !taken.is_empty() {
            out.push(RaftAction::Append(taken));
        }
    }

    fn begin_snapshot(&mut self, snapshot: OffsetAndEpoch, out: &mut Vec<RaftAction>) {
        if snapshot.offset < self.ever_committed() {
            return self.report_lost_records(snapshot.offset, out);
        }
        if snapshot.epoch < 0 {
            let what = format!(
                "ignored a snapshot of the leader that ends at offset {} of epoch {}: the epoch is invalid",
                snapshot.offset, snapshot.epoch
            );
            out.push(RaftAction::Fault { fatal: false, what });
            return;
        }
        if let RaftRole::Follower(follower) = &mut self.role {
            follower.copying = Some(SnapshotCopy { snapshot, position: 0, is_whole: false });
        }
    }

    pub(super) fn snapshot_answered(
        &mut self,
        now_ms: i64,
        piece: SnapshotAnswer,
        out: &mut Vec<RaftAction>,
    ) -> bool {
        let error = piece.answer.error;
        if let Some(answered) = self.process_status(now_ms, piece.answer, out) {
            return answered;
        }
        let RaftRole::Follower(follower) = &mut self.role else { return false };
        let Some(copying) = &mut follower.copying else { return true };
        let received = i64::try_from(piece.bytes.len()).unwrap_or(i64::MAX);
        let fits = error == ErrorCode::None
            && piece.snapshot == copying.snapshot
            && piece.position == copying.position
            && received > 0
            && copying.position + received <= piece.size;
        if !fits {
            // The leader has a newer snapshot, or cannot read this one. The next Fetch response says what to fetch instead.
            follower.copying = None;
            self.fetched(now_ms);
            return error == ErrorCode::None || error == ErrorCode::SnapshotNotFound;
        }
        let position = copying.position;
        copying.position += received;
        copying.is_whole = copying.position == piece.size;
        let snapshot = piece.snapshot;
        let last = copying.is_whole;
        out.push(RaftAction::WriteSnapshot { snapshot, position, bytes: piece.bytes, last });
        self.fetched(now_ms);
        true
    }

    /// The snapshot is on stable storage. The log restarts at its end.
    pub(super) fn snapshot_installed(
        &mut self,
        now_ms: i64,
        snapshot: OffsetAndEpoch,
        voters: Option<(i64, VoterSet)>,
        out: &mut Vec<RaftAction>,
    ) {
        let RaftRole::Follower(follower) = &mut self.role else { return };
        let awaited = SnapshotCopy { snapshot, position: 0, is_whole: true };
        if follower.copying.is_none_or(|copying| SnapshotCopy { position: 0, ..copying } != awaited)
        {
            return;
        }
        follower.copying = None;
        self.log.restart_at(snapshot);
        self.voters.restart(voters);
        out.push(RaftAction::RestartAt(snapshot));
        self.commit(snapshot.offset, out);
        self.fetched(now_ms);
    }

    /// The snapshot was damaged. The next fetch tells whether to copy it again.
    pub(super) fn snapshot_refused(&mut self, snapshot: OffsetAndEpoch) {
        if let RaftRole::Follower(follower) = &mut self.role
            && follower.copying.is_some_and(|copying| copying.snapshot == snapshot)
        {
            follower.copying = None;
        }
    }
}
