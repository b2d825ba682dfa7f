//! `ControllerSoftState`: state of the controller that is not replicated. A new controller can rebuild it.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_protocol::Str;

use super::entropy::Entropy;
use super::move_throttle;
use super::reported_logs::ReportedLogs;
use super::sessions::BrokerSessions;
use super::slow_brokers::SlowBrokerReports;
use super::tick::Clocks;
use super::unfinished::UnfinishedWork;
use crate::image::MetadataImage;

#[derive(Debug, Clone)]
pub struct ControllerSoftState {
    /// Id of the controller's node.
    pub node_id: i32,
    /// Configuration of that node, including the cluster's dynamic values.
    pub config: Arc<BrokerConfig>,
    /// Cluster id that brokers must have. `None` if it is not checked.
    pub cluster_id: Option<Str>,
    /// Ids of the quorum's voters, including this node.
    pub voters: Vec<i32>,
    /// The quorum's level of `kraft.version`.
    pub kraft_version: i16,
    /// The wall-clock time, from which the minimum for new producer ids is computed. `None` if this controller has bootstrapped the
    /// cluster: it then knows all allocated ids, and counts from 0 as Kafka does.
    pub wall_ms: Option<i64>,
    /// Brokers whose heartbeats arrive on a connection that is still open, each with its broker epoch.
    pub connected: BTreeMap<i32, i64>,
    /// The file system of this node or of a broker is case-insensitive, so that `Orders-0` and `orders-0` are the same directory.
    pub disks_ignore_case: bool,
    pub(super) entropy: Entropy,
    pub(super) sessions: BrokerSessions,
    pub(super) logs: ReportedLogs,
    pub(super) slow: SlowBrokerReports,
    pub(super) unfinished: UnfinishedWork,
    /// `None` before the first command.
    pub(super) clocks: Option<Clocks>,
    /// How far the bumping of leader epochs for a restarted broker has come: its broker epoch, and the number of partitions done.
    pub(super) renewal: Option<(i64, usize)>,
}

impl ControllerSoftState {
    /// `seed` is the seed for random topic ids. It must be different in every process.
    pub fn new(node_id: i32, config: Arc<BrokerConfig>, seed: [u64; 4]) -> Self {
        Self {
            node_id,
            config,
            cluster_id: None,
            voters: vec![node_id],
            kraft_version: 0,
            wall_ms: None,
            disks_ignore_case: false,
            connected: BTreeMap::new(),
            entropy: Entropy::new(seed),
            sessions: BrokerSessions::default(),
            logs: ReportedLogs::default(),
            slow: SlowBrokerReports::default(),
            unfinished: UnfinishedWork::unknown(),
            clocks: None,
            renewal: None,
        }
    }

    /// Updates the state from the time and the image. At the first call all sessions start, and all brokers
    /// and partitions are marked to be checked.
    pub(super) fn follow(&mut self, image: &MetadataImage, now_ms: i64) {
        self.sessions.follow(&image.brokers, image.next_offset, now_ms);
        self.unfinished.mark_all(&image.brokers);
        let clocks = self.clocks.get_or_insert(Clocks::new(now_ms));
        if !move_throttle::is_idle(image) {
            clocks.throttle_used_ms = now_ms;
        }
    }

    pub(super) fn session_timeout_ms(&self) -> i64 {
        i64::from(self.config.node.broker_session_timeout_ms)
    }

    /// Time since the last heartbeat of the broker.
    pub(super) fn silent_ms(&self, broker: i32, now_ms: i64) -> i64 {
        self.sessions.silent_ms(broker, now_ms)
    }

    pub(super) fn has_live_session(&self, broker: i32, now_ms: i64) -> bool {
        self.sessions.is_live(broker, now_ms, self.session_timeout_ms())
    }
}
