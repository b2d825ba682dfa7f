//! Context of the transitions during one command.

use crate::group::command::{GroupReply, GroupToken};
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

    /// If state in memory depends on the record, `LiveGroups::save` must have saved it before it changed.
    pub(crate) fn append(&mut self, record: CoordinatorRecord) {
        self.decision.records.push(record);
    }

    pub(crate) fn schedule(&mut self, timer: Timer, after_ms: i32) {
        self.timers.schedule(self.now, timer, i64::from(after_ms));
    }
}
