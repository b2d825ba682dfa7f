//! `GroupStep`: the context that all group transitions share while one command is handled. It collects the command's decision: the
//! records to write and the responses to send.

use ottla_protocol::Str;

use crate::group::command::{GroupClient, GroupReply, GroupToken};
use crate::group::event::{MemberEvent, MemberEventKind};
use crate::group::undo::GroupDecision;
use crate::machine::Completion;
use crate::now::Now;
use crate::record::CoordinatorRecord;
use crate::settings::GroupSettings;
use crate::timers::{GroupTimers, Timer};

/// Time, limits and timers, and the decision as it is built.
pub(crate) struct GroupStep<'a> {
    pub(crate) now: Now,
    pub(crate) settings: &'a GroupSettings,
    pub(crate) timers: &'a mut GroupTimers,
    pub(crate) decision: &'a mut GroupDecision,
}

impl GroupStep<'_> {
    pub(crate) fn complete(&mut self, token: GroupToken, reply: GroupReply) {
        self.decision.completions.push(Completion { token, reply });
    }

    /// Adds a record to the decision. If in-memory state depends on the record, the caller must have saved that state with
    /// `LiveGroups::save` before changing it, so that a failed write can be undone.
    pub(crate) fn append(&mut self, record: CoordinatorRecord) {
        self.decision.records.push(record);
    }

    /// Reports a member event: why a group rebalances, or why a client cannot join it.
    pub(crate) fn report(
        &mut self,
        group: &Str,
        member_id: &Str,
        client: &GroupClient,
        kind: MemberEventKind,
    ) {
        self.decision.effects.push(MemberEvent {
            group: group.detach(),
            member_id: member_id.detach(),
            client: GroupClient {
                client_id: client.client_id.detach(),
                client_host: client.client_host.detach(),
            },
            kind,
        });
    }

    pub(crate) fn schedule(&mut self, timer: Timer, after_ms: i32) {
        self.timers.schedule(self.now, timer, i64::from(after_ms));
    }
}
