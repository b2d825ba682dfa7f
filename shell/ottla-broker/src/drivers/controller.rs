//! Runs the controller's state machine (`ottla-metadata`) while this node leads the metadata quorum. It takes commands, appends the
//! resulting records to the metadata log, and responds once they are committed and applied on this node.
//!
//! The state machine is ahead of the metadata image, because it includes records that are appended but not committed. It is created
//! from the image when this node becomes the leader, and dropped when the leadership ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_balance::{BalanceHistory, BalanceReport};
use ottla_env::{Env, Task};
use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Request};
use ottla_quorum::RaftDriver;
use ottla_replica_manager::NodeIdentity;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::NodeHandles;
use super::metadata::MetadataDriver;
use crate::config::ConfigCell;
use crate::meters::NodeMeters;

mod elections;

mod reassignments;

mod features;

mod leadership;

mod machine;

mod suspects;

mod token_sweep;

/// Time limit for live brokers to apply a change before the client gets its response. A slow or dead broker must not hold the
/// response up for longer.
const SEEN_MAX: Duration = Duration::from_secs(1);

/// Commands that may wait in the queue. Further callers wait until there is room.
const COMMANDS_MAX: usize = 1024;

/// A request that the active controller decides, whichever node received it.
pub(crate) trait ControllerRequest:
    Request<Response: Send> + Clone + Send + Sync + 'static
{
    /// Whether the response waits until every live broker has applied the change.
    const SEEN_EVERYWHERE: bool;

    fn into_command(self, version: i16) -> ControllerCommand;

    /// Converts the state machine's reply to the response. `None` if the reply belongs to another kind of request.
    fn response(reply: ControllerReply) -> Option<Self::Response>;

    /// The response if the controller rejected the whole request, or could not be reached.
    fn refused(&self, refusal: &Refusal, version: i16) -> Self::Response;

    /// Broker id and epoch, if this request is a heartbeat.
    fn heartbeat_of(&self) -> Option<(i32, i64)> {
        None
    }

    /// Lets `controller` decide the request. UpdateFeatures overrides this, because it may have to raise `kraft.version` first. So
    /// does ElectLeaders, because it may have to wait for the replicas' reports.
    fn decide<E: Env>(
        self,
        controller: &ControllerDriver<E>,
        version: i16,
    ) -> impl Future<Output = Self::Response> + Send {
        controller.ask_machine(self, version)
    }

    /// The error code of the whole response.
    fn outcome(response: &Self::Response) -> ErrorCode;
}

/// The controller of this node. It decides only while the node leads the quorum.
pub(crate) struct ControllerDriver<E: Env> {
    env: E,
    raft: Arc<RaftDriver<E>>,
    metadata: Arc<MetadataDriver<E>>,
    config: ConfigCell,
    meters: Arc<NodeMeters>,
    node: NodeIdentity,
    commands: CommandQueues<mpsc::Sender<Submission>>,
    /// The receiving ends of `commands`. `None` once the controller's task has started.
    queue: Mutex<Option<CommandQueues<mpsc::Receiver<Submission>>>>,
    /// The epoch in which this node is the active controller.
    active: watch::Sender<Option<i32>>,
    /// Brokers whose heartbeats arrive on a connection that is still open, each with its broker epoch.
    connected: Mutex<BTreeMap<i32, i64>>,
    /// The result of the balancer's last round.
    pub(super) balance_report: Mutex<BalanceReport>,
    /// `None` before the balancer's first round.
    pub(super) balance_history: Mutex<Option<Arc<BalanceHistory>>>,
}

/// The controller's two queues. If heartbeats waited behind the commands of clients, a burst of new topics could outlast the
/// brokers' sessions.
struct CommandQueues<Q> {
    /// The commands that say which brokers and replicas are alive. They go first, even before the timers that end sessions.
    membership: Q,
    others: Q,
}

/// A queued command for the controller's state machine.
struct Submission {
    queued_at: Option<ottla_env::MonoTime>,
    command: ControllerCommand,
    answer: oneshot::Sender<Result<Decided, ErrorCode>>,
}

/// The state machine's reply, and the last record that must be committed before the reply is sent.
struct Decided {
    reply: ControllerReply,
    epoch: i32,
    last_offset: i64,
    is_change: bool,
}

impl<E: Env> ControllerDriver<E> {
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        raft: Arc<RaftDriver<E>>,
        metadata: Arc<MetadataDriver<E>>,
    ) -> Arc<Self> {
        let NodeHandles { env, identity: node, config, meters, .. } = handles.clone();
        let (membership, membership_queue) = mpsc::channel(COMMANDS_MAX);
        let (others, others_queue) = mpsc::channel(COMMANDS_MAX);
        let commands = CommandQueues { membership, others };
        let queue = CommandQueues { membership: membership_queue, others: others_queue };
        let queue = Mutex::new(Some(queue));
        let active = watch::Sender::new(None);
        let connected = Mutex::default();
        Arc::new(Self {
            env,
            raft,
            metadata,
            config,
            meters,
            node,
            commands,
            queue,
            active,
            connected,
            balance_report: Mutex::default(),
            balance_history: Mutex::default(),
        })
    }

    /// Starts the task that follows the quorum's leadership, takes commands and runs the controller's timers.
    pub(crate) fn start(self: &Arc<Self>) -> Vec<Task> {
        let queue = self.queue.lock().take();
        let tasks = queue.map(|queue| {
            self.env.spawn_lasting_dedicated("controller", leadership::run(Arc::clone(self), queue))
        });
        tasks.into_iter().chain(self.start_token_sweep()).collect()
    }

    /// Whether this node is the active controller.
    pub(crate) fn is_active(&self) -> bool {
        self.active.borrow().is_some()
    }

    /// Returns a receiver for the epoch in which this node is the active controller.
    pub(super) fn watch_active(&self) -> watch::Receiver<Option<i32>> {
        self.active.subscribe()
    }

    /// Decides a request here. The response is NOT_CONTROLLER if this node does not lead the quorum.
    pub(crate) async fn answer<R: ControllerRequest>(
        &self,
        request: R,
        version: i16,
    ) -> R::Response {
        if let Some((broker_id, broker_epoch)) = request.heartbeat_of() {
            self.note_connected(broker_id, broker_epoch);
        }
        request.decide(self, version).await
    }

    async fn ask_machine<R: ControllerRequest>(&self, request: R, version: i16) -> R::Response {
        let command = request.clone().into_command(version);
        let refused = |code| request.refused(&Refusal::bare(code), version);
        match self.submit(command, R::SEEN_EVERYWHERE).await {
            Ok(ControllerReply::Refused(refusal)) => request.refused(&refusal, version),
            Ok(reply) => {
                R::response(reply).unwrap_or_else(|| refused(ErrorCode::UnknownServerError))
            }
            Err(code) => refused(code),
        }
    }

    /// Submits a command to the state machine. When this returns, the records are committed and applied on this node. With
    /// `seen_everywhere`, all live brokers have applied them too, or [`SEEN_MAX`] has passed.
    pub(crate) async fn submit(
        &self,
        command: ControllerCommand,
        seen_everywhere: bool,
    ) -> Result<ControllerReply, ErrorCode> {
        let (answer, decided) = oneshot::channel();
        let queue = match command {
            ControllerCommand::RegisterBroker { .. }
            | ControllerCommand::BrokerHeartbeat(_)
            | ControllerCommand::BrokerLost { .. }
            | ControllerCommand::AlterPartition { .. } => &self.commands.membership,
            _ => &self.commands.others,
        };
        let submission = Submission { queued_at: self.meters.now(), command, answer };
        queue.send(submission).await.map_err(|_| ErrorCode::NotController)?;
        let decided = decided.await.map_err(|_| ErrorCode::NotController)??;
        if decided.is_change && planted(Plant::MetadataAnsweredEarly) {
            return Ok(decided.reply);
        }
        // Wait even if the command changed nothing: the reply may depend on records that are not committed yet.
        self.raft.committed(decided.epoch, decided.last_offset).await?;
        if !decided.is_change {
            return Ok(decided.reply);
        }
        let end = decided.last_offset + 1;
        let applied = self.metadata.applied_to(end).await;
        applied.map_err(|_| ErrorCode::KafkaStorageError)?;
        if seen_everywhere && self.env.timeout(SEEN_MAX, self.seen_everywhere(end)).await.is_err() {
            tracing::debug!(
                offset = end,
                "a live broker did not apply a change of the metadata within 1 s; the client gets its \
                 answer anyway"
            );
        }
        Ok(decided.reply)
    }

    /// Waits until all live brokers have applied the records below `offset`. One that is fenced meanwhile does not count.
    async fn seen_everywhere(&self, offset: i64) {
        let mut images = self.metadata.watch_image();
        loop {
            let live = images
                .borrow_and_update()
                .brokers
                .iter()
                .filter(|broker| !broker.fenced)
                .map(|broker| broker.id)
                .collect::<Vec<i32>>();
            tokio::select! {
                biased;
                () = self.raft.seen_by(&live, offset) => return,
                changed = images.changed() => if changed.is_err() { return },
            }
        }
    }
}
