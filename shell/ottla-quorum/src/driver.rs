//! Drives the consensus machine (`ottla-raft`) over the log `__cluster_metadata-0`. A loop waits for an event, then takes one
//! synchronous step. The state machine decides, and its actions are carried out in order.
//!
//! No action may overtake an earlier one, because the state machine puts a disk write before each message that depends on it.
//! Otherwise a vote could leave the node before it is on stable storage, and be given again after a crash.
//!
//! ```text
//!   peers' requests ──► ask ──┐                      ┌──► quorum-state, snapshots (blocking pool)
//!   peers' answers ──► step ──┼─► Core (a lock) ─► queue of actions ──► log, links to peers
//!   append, durable, time ────┘                      └──► replies, the view others watch
//! ```
//!
//! Actions that need no disk are carried out at once by the caller of the step. All others wait in the queue for the
//! loop.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_env::{Env, Task, WarningPause};
use ottla_log::{DataDir, PartitionLog};
use ottla_metadata::MetadataRecord;
use ottla_protocol::ErrorCode;
use ottla_raft::RaftEvent;
use ottla_raft::replica::Endpoints;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::host::QuorumHost;
use crate::metadata_log::MetadataLog;
use crate::start_error::RaftStartError;

mod append;
mod carry_out;
mod core;
pub(crate) mod damage;
mod describe;
mod election_file;
mod fetch;
mod history;
mod retry;
mod lineage;
mod links;
pub(crate) mod open;
mod outgoing;
mod voter_logs;
mod run;
mod seen;
mod serve;
pub(crate) mod snapshot;
mod clone_check;
mod voter_change;

#[cfg(test)]
mod tests;

pub use append::Unplaced;

use clone_check::CloneCheck;
use core::RaftCore;
use links::Links;
use seen::AppliedByNode;
use snapshot::SnapshotFile;

/// Time limit for the other voters to learn of an orderly stop.
const RESIGN_MAX: Duration = Duration::from_millis(500);

/// The state of the quorum as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QuorumView {
    pub epoch: i32,
    pub leader: Option<i32>,
    /// host:port of the leader's controller listener, if known.
    pub leader_address: Option<String>,
    /// This node is the leader, and has appended the first record of its epoch.
    pub is_me: bool,
    /// The offset of that first record. Valid while `is_me` is true.
    pub epoch_start: i64,
    /// All records below this offset are committed.
    pub high_watermark: i64,
    /// The first offset of this node's log. To read records before it, load the latest snapshot.
    pub log_start: i64,
    /// The end of this node's log.
    pub log_end: i64,
}

/// This node's replica of the metadata log, and its part in the quorum.
pub struct RaftDriver<E: Env> {
    env: E,
    data_dir: DataDir<E>,
    node_id: i32,
    log: MetadataLog<E>,
    /// The log's folder. It also has `quorum-state` and the snapshots.
    folder: PathBuf,
    /// The listener that voters and observers connect to: the first of `controller.listener.names`.
    listener: String,
    own_endpoints: Endpoints,
    links: Links<E>,
    clone_check: CloneCheck,
    host: Arc<dyn QuorumHost<E>>,
    core: Mutex<RaftCore>,
    view: watch::Sender<QuorumView>,
    seen: AppliedByNode,
    /// Wakes the loop: there is a new action, an append to wait for or an earlier deadline, or the driver has ended.
    work: Notify,
    /// Notified when the queue of actions is empty, or the driver has ended.
    drained: Notify,
    /// Wakes [`RaftDriver::resign`] when all voters know that this leader resigned.
    resignation_known: Notify,
    /// Rate-limits the warnings about failed reads, which a follower would otherwise cause with each fetch.
    read_warning: WarningPause,
    /// Whether all fetched snapshots provably continued this node's own metadata. `None` until a snapshot is fetched.
    is_history_unbroken: parking_lot::Mutex<Option<bool>>,
    /// A handle of this driver, for the tasks that it spawns to send requests to peers.
    this: Weak<Self>,
}

impl<E: Env> RaftDriver<E> {
    /// Opens the log and the files beside it, and restores this replica's state. A quorum of one has a leader when
    /// this returns. `bound` has the real port of each listener. `founds` allows an empty node to begin a new quorum.
    pub async fn open(
        env: E,
        config: &BrokerConfig,
        data_dir: DataDir<E>,
        host: Arc<dyn QuorumHost<E>>,
        bound: &[(String, SocketAddr)],
        founds: bool,
    ) -> Result<Arc<Self>, RaftStartError> {
        open::open(env, config, data_dir, host, bound, founds).await
    }

    /// Starts the driver's loop, the task that reports missing voters, and the check that this voter is not a clone.
    pub fn start(self: &Arc<Self>) -> Vec<Task> {
        let run = self.env.spawn_lasting("raft", run::run(Arc::clone(self)));
        let voter_logs = self.env.spawn_lasting("voter logs", voter_logs::run(Arc::clone(self)));
        vec![run, voter_logs, self.env.spawn("clone check", clone_check::run(Arc::clone(self)))]
    }

    /// Watches the state of the quorum.
    pub fn watch(&self) -> watch::Receiver<QuorumView> {
        self.view.subscribe()
    }

    /// Ids of the quorum's voters according to this node's log.
    pub fn voters(&self) -> Vec<i32> {
        self.core.lock().raft.voters().ids().into_iter().map(|id| id.0).collect()
    }

    /// This node's role in the quorum, whether it is a voter, and the node that got its vote in this epoch.
    pub fn part(&self) -> (ottla_raft::RoleName, bool, Option<i32>) {
        let raft = &self.core.lock().raft;
        (raft.role(), raft.is_voter(), raft.election().voted.map(|voted| voted.id.0))
    }

    /// The level of `kraft.version` according to this node's log.
    pub fn kraft_version(&self) -> i16 {
        self.core.lock().raft.kraft_version()
    }

    /// The metadata log. Readers must stop at the view's high watermark.
    pub fn log(&self) -> &Arc<PartitionLog<E>> {
        &self.log.partition
    }

    /// The newest snapshot.
    fn latest_snapshot(&self) -> Option<SnapshotFile> {
        let latest = self.core.lock().raft.log().latest_snapshot;
        latest.map(|at| SnapshotFile::new(&self.folder, at))
    }

    /// The offset of the next record if this node appends one.
    pub fn next_offset(&self) -> i64 {
        self.core.lock().raft.log().end
    }

    /// Appends records as one batch at offset `place`, as the leader of `epoch`, and returns the offset of the last one. If the log
    /// no longer ends at `place`, nothing is appended, because records may depend on their offset: a broker epoch is the offset of
    /// the registration. The records are encoded so that every node at this `metadata_version` can read them.
    pub async fn append(
        &self,
        epoch: i32,
        place: i64,
        records: &[MetadataRecord],
        metadata_version: i16,
    ) -> Result<i64, Unplaced> {
        append::append(self, epoch, place, records, metadata_version).await
    }

    /// Waits until the record at `offset`, appended in `epoch`, is committed. NotController if this node's leadership
    /// ended first: the record may be lost.
    pub async fn committed(&self, epoch: i32, offset: i64) -> Result<(), ErrorCode> {
        append::committed(self, epoch, offset).await
    }

    /// Waits until all `nodes` have reported in a fetch that they applied the records below `offset`. They report it
    /// as high watermark (KIP-1166), or by their fetch offset in versions without that field.
    pub async fn seen_by(&self, nodes: &[i32], offset: i64) {
        self.seen.reached(nodes, offset).await;
    }

    /// This node has applied all records below `offset`.
    pub fn applied(&self, offset: i64) {
        self.seen.note(self.node_id, offset);
        self.step(RaftEvent::Applied { offset });
    }

    /// Resigns and ends the driver, before an orderly stop. Waits until the other voters know, for at most
    /// [`RESIGN_MAX`].
    pub async fn resign(&self) {
        self.step(RaftEvent::Resign);
        let resigned = async {
            loop {
                let notified = self.resignation_known.notified();
                if !self.core.lock().raft.is_leaving() {
                    return;
                }
                notified.await;
            }
        };
        let _in_time = self.env.timeout(RESIGN_MAX, resigned).await;
        let mut core = self.core.lock();
        self.end(&mut core);
    }

    /// Ends the driver without telling the other voters, after a failed start.
    pub fn leave(&self) {
        self.end(&mut self.core.lock());
    }

    /// The time for the Raft state machine, in monotonic milliseconds.
    fn now_ms(&self) -> i64 {
        i64::try_from(self.env.now().as_millis()).unwrap_or(i64::MAX)
    }
}
