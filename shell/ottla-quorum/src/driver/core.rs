//! The state under the driver's lock: the Raft state machine, and its actions that are not carried out yet.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_raft::message::{QuorumRequest, ResponseStatus, VoteAnswer};
use ottla_raft::{FetchReply, OffsetAndEpoch, Raft, RaftAction, RaftEvent, RaftToken, RoleName};
use tokio::sync::oneshot;

use super::RaftDriver;

/// The maximum number of actions that may wait for a slow or full disk. While more are queued, peers get BROKER_NOT_AVAILABLE.
const WAITING_MAX: usize = 10_000;

/// The Raft state machine and its pending actions.
pub(super) struct RaftCore {
    pub(super) raft: Raft,
    /// Pending work, carried out in this order.
    pub(super) queue: VecDeque<RaftWork>,
    /// The loop is carrying out work that it took from the queue. New work must wait for it.
    pub(super) is_busy: bool,
    /// The appends that are not durable yet, oldest first. Each has its position in the write-ahead log, and the end of the
    /// metadata log once that position is durable.
    pub(super) undurable: VecDeque<(u64, OffsetAndEpoch)>,
    /// Requests that the state machine has not answered yet.
    pub(super) reply_senders: BTreeMap<RaftToken, oneshot::Sender<RaftReply>>,
    pub(super) last_token: u64,
    /// When the loop will next run the state machine's timers.
    pub(super) alarm_ms: i64,
    /// The disk failed or this node stops: the state machine gets no more events.
    pub(super) is_over: bool,
}

/// An entry of the driver's queue: an action of the state machine, or a batch to append. See [`RaftDriver::do_now`].
pub(super) enum RaftWork {
    Act(RaftAction),
    /// A batch of the active controller. The state machine has reserved its offsets from `base_offset` on.
    Append {
        base_offset: i64,
        epoch: i32,
        batch: Bytes,
    },
}

/// The state machine's reply to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RaftReply {
    Vote(VoteAnswer),
    Plain(ResponseStatus),
    Fetch(FetchReply),
}

impl RaftCore {
    pub(super) fn new(raft: Raft) -> Self {
        Self {
            raft,
            queue: VecDeque::new(),
            is_busy: false,
            undurable: VecDeque::new(),
            reply_senders: BTreeMap::new(),
            last_token: 0,
            alarm_ms: i64::MAX,
            is_over: false,
        }
    }

    /// Whether all earlier work is complete.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && !self.is_busy
    }
}

impl<E: Env> RaftDriver<E> {
    /// Gives the state machine one event, and carries out its actions.
    pub(super) fn step(&self, event: RaftEvent) {
        let mut core = self.core.lock();
        if core.is_over {
            return;
        }
        let mut actions = Vec::new();
        core.raft.handle(self.now_ms(), event, &mut actions);
        self.take(&mut core, actions);
    }

    /// Gives the state machine a peer's request and waits for the reply. `None` if this node stops or has too much work queued.
    pub(super) async fn ask(&self, request: QuorumRequest) -> Option<RaftReply> {
        self.ask_with(|token| RaftEvent::Request { token, request }).await
    }

    /// Like `ask`, for any event that the state machine replies to.
    pub(super) async fn ask_with(
        &self,
        event: impl FnOnce(RaftToken) -> RaftEvent,
    ) -> Option<RaftReply> {
        let (reply_sender, answer) = oneshot::channel();
        {
            let mut core = self.core.lock();
            if core.is_over || core.queue.len() >= WAITING_MAX {
                return None;
            }
            core.last_token += 1;
            let token = RaftToken(core.last_token);
            core.reply_senders.insert(token, reply_sender);
            let event = event(token);
            self.note_fetch(&core, &event);
            let mut actions = Vec::new();
            core.raft.handle(self.now_ms(), event, &mut actions);
            self.take(&mut core, actions);
        }
        answer.await.ok()
    }

    /// Notes how far a node has applied the log, as its fetch reports.
    fn note_fetch(&self, core: &RaftCore, event: &RaftEvent) {
        let RaftEvent::Request { request: QuorumRequest::Fetch(fetch), .. } = event else { return };
        let epoch = core.raft.election().epoch;
        if core.raft.role() == RoleName::Leader && fetch.epoch == epoch {
            let has_no_high_watermark = fetch.high_watermark == i64::MAX;
            let seen = if has_no_high_watermark { fetch.at.offset } else { fetch.high_watermark };
            self.seen.note(fetch.replica.id.0, seen);
        }
    }

    /// Carries out actions while no earlier work is pending and no disk is needed. Queues the rest for the loop.
    pub(super) fn take(&self, core: &mut RaftCore, actions: Vec<RaftAction>) {
        for action in actions {
            let work = RaftWork::Act(action);
            if core.is_idle() {
                if let Some(blocked) = self.do_now(core, work) {
                    core.queue.push_back(blocked);
                }
            } else {
                core.queue.push_back(work);
            }
        }
        self.after_step(core);
    }

    /// Updates the view and wakes the loop after a step.
    fn after_step(&self, core: &mut RaftCore) {
        let leads = core.raft.role() == RoleName::Leader;
        self.view.send_if_modified(|view| {
            let ended = view.is_me && !leads;
            if ended {
                (view.is_me, view.leader, view.leader_address) = (false, None, None);
            }
            ended
        });
        if !core.raft.is_leaving() {
            self.resignation_known.notify_one();
        }
        if !core.queue.is_empty() || core.raft.deadline_ms() < core.alarm_ms {
            self.work.notify_one();
        }
    }

    /// Tells the state machine how much of the log is durable. `ottla.flush=none` does not apply to metadata: a quorum that lost
    /// committed metadata in a power cut would contradict its brokers.
    pub(super) fn note_durable(&self) {
        let durable = self.data_dir.stable();
        let mut core = self.core.lock();
        let mut reached = None;
        while core.undurable.front().is_some_and(|(lsn, _)| *lsn <= durable) {
            reached = core.undurable.pop_front().map(|(_, at)| at);
        }
        if core.is_over {
            return;
        }
        let Some(at) = reached else { return };
        let mut actions = Vec::new();
        core.raft.handle(self.now_ms(), RaftEvent::Durable { at }, &mut actions);
        self.take(&mut core, actions);
    }

    /// Ends the driver after a disk error: this replica cannot know which of its writes are stored.
    pub(super) fn fail(&self, error: &dyn std::fmt::Display) {
        self.end_for(
            &mut self.core.lock(),
            &format!("the metadata log cannot be written: {error}"),
        );
    }

    /// Ends the driver and marks the node as failed, because without the quorum it would get no more metadata. The next startup
    /// recovers from the files on the disk.
    pub(super) fn end_for(&self, core: &mut RaftCore, why: &str) {
        self.end(core);
        self.env.fail_node(why);
        tracing::error!(
            why,
            "this node left the metadata quorum and cannot work without it; fix the cause and \
             restart it"
        );
    }

    pub(super) fn end(&self, core: &mut RaftCore) {
        core.is_over = true;
        core.queue.clear();
        core.reply_senders.clear();
        self.view.send_modify(|view| {
            (view.is_me, view.leader, view.leader_address) = (false, None, None);
        });
        self.work.notify_one();
        self.drained.notify_waiters();
    }

    /// The error for callers after the driver has ended.
    pub(super) fn over(&self) -> ErrorCode {
        if self.data_dir.failed().is_some() {
            ErrorCode::KafkaStorageError
        } else {
            ErrorCode::NotController
        }
    }
}
