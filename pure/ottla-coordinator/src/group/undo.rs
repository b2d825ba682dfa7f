//! Undoes a command whose records could not be appended. All in-memory state is restored to what it was before the command: its
//! group, all other groups, and all timers.

use ottla_protocol::Str;

use crate::group::command::{GroupReply, GroupToken, MemberHeartbeat};
use crate::group::event::MemberEvent;
use crate::group::share::SavedJobs;
use crate::group::soft::SavedGroups;
use crate::machine::Decision;
use crate::timers::{Timer, TimerChanges};

/// A shard's decision. Its effects only tell why groups rebalance.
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
    /// No client repeats the work of a timer, so it fires again after a pause.
    Timer(Timer),
    /// The leader's assignment is lost, and the members of this group must not wait for it.
    Rebalance(Str),
    /// The heartbeat is handled again with only the changes that its member asked for. Otherwise new topics whose records are too
    /// large for a batch would block the whole group.
    Heartbeat(GroupToken, Box<MemberHeartbeat>),
}
