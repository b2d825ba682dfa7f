//! Undoes a command whose records could not be appended. All in-memory state is restored to what it was before the command: its
//! group, all other groups, and all timers.

use ottla_protocol::Str;

use crate::group::command::{GroupReply, GroupToken, MemberHeartbeat};
use crate::group::event::MemberEvent;
use crate::group::share::SavedJobs;
use crate::group::soft::SavedGroups;
use crate::machine::Decision;
use crate::timers::{Timer, TimerChanges};

/// The result of one command of the group coordinator. Its effects are member events, which only report why groups rebalance.
pub type GroupDecision = Decision<GroupReply, MemberEvent, GroupUndo>;

/// The parts of the state in memory that a command has changed, as they were before it.
#[derive(Debug, Default)]
pub struct GroupUndo {
    pub(crate) groups: SavedGroups,
    pub(crate) share_jobs: SavedJobs,
    pub(crate) timers: TimerChanges,
    pub(crate) after_undo: Option<AfterUndo>,
}

/// The step that follows an undo. If there is none, the command's client gets an error and retries.
#[derive(Debug)]
pub(crate) enum AfterUndo {
    /// The timer fires again after a pause, because no client would retry its work.
    Timer(Timer),
    /// The group with this id rebalances, because its leader's assignment could not be stored and the members must not wait for it.
    Rebalance(Str),
    /// The heartbeat is handled again with only the changes that its member asked for. Otherwise new topics whose records are too
    /// large for a batch would block the whole group.
    Heartbeat(GroupToken, Box<MemberHeartbeat>),
}
