//! Raises `kraft.version` from 0 to 1 at run time. From then on the log holds the voters (KIP-853). Until
//! then the configuration names them without directory ids, so each voter has reported its own to the
//! leader.

use ottla_protocol::ErrorCode;

use crate::action::{RaftAction, RaftToken};
use crate::raft::Raft;
use crate::role::RaftRole;
use crate::voters::{Voter, VoterSet};

impl Raft {
    pub(super) fn upgrade(
        &mut self,
        now_ms: i64,
        token: RaftToken,
        version: i16,
        dry: bool,
        out: &mut Vec<RaftAction>,
    ) {
        let set = match self.upgraded(version) {
            Ok(Some(set)) if !dry => set,
            nothing_to_do => {
                let error = nothing_to_do.err().unwrap_or(ErrorCode::None);
                let reply = self.answer(error);
                return out.push(RaftAction::Reply { token, reply });
            }
        };
        let base_offset = self.log.end;
        let epoch = self.election.epoch;
        self.log.append(epoch, 2);
        self.voters.add(base_offset + 1, set.clone());
        let check_quorum_ms = self.settings.check_quorum_ms();
        if let RaftRole::Leader(leader) = &mut self.role {
            leader.set_voters_with_directories(&set);
            leader.check_quorum_due_ms = now_ms + check_quorum_ms;
            leader.changing = Some(token);
        }
        out.push(RaftAction::AppendVoters { base_offset, epoch, voters: set, is_first: true });
        self.advance(now_ms, out);
        self.answer_delayed(now_ms, out);
    }

    /// The voter set that the upgrade writes to the log. `None` if the quorum already has that `kraft.version`.
    fn upgraded(&self, version: i16) -> Result<Option<VoterSet>, ErrorCode> {
        let RaftRole::Leader(leader) = &self.role else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        if version == self.kraft_version() {
            return Ok(None);
        }
        let (_, highest) = self.kraft_versions;
        if version < self.kraft_version() || version > highest {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        // A leader does not know what is committed until a record of its own epoch is.
        if leader.high_watermark.is_none() {
            return Err(ErrorCode::RequestTimedOut);
        }
        let reported_voter = |voter: &Voter| match voter.key.id == self.me.id {
            true => Some(self.as_voter()),
            false => leader.reported.get(&voter.key.id).cloned(),
        };
        let mut voters = Vec::new();
        for voter in self.voters.latest().iter() {
            // Reject the upgrade while a voter has not reported its directory id. A voter that supports KIP-853 will do so soon.
            let named = reported_voter(voter).ok_or(ErrorCode::InvalidUpdateVersion)?;
            let reachable = self.check_supports(&named, version);
            reachable.map_err(|_| ErrorCode::InvalidUpdateVersion)?;
            voters.push(named);
        }
        Ok(Some(VoterSet::new(voters)))
    }
}
