//! Heartbeats: they report that this broker is alive, how much metadata it has applied, and whether it wants to serve
//! or to stop.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::image::{BrokerRegistration, MetadataImage};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_protocol::private_fields::SlowBroker;
use ottla_protocol::private_fields::{DiskIgnoresCase, WantedMinInsyncReplicas};
use ottla_replica_manager::milliseconds;
use tokio::sync::watch;

use super::registration;
use super::slow_disks::SlowDisks;
use super::{LifecycleDriver, LifecycleError};

/// Pause between heartbeats while this broker waits for permission to serve or to stop.
const EAGER_PAUSE: Duration = Duration::from_millis(20);

impl<E: Env> LifecycleDriver<E> {
    /// Sends heartbeats until the broker is unfenced in this node's metadata.
    pub(super) async fn unfence(self: &Arc<Self>) -> Result<(), LifecycleError> {
        loop {
            let epoch = self.broker_epoch();
            // The broker epoch is the offset of the registration.
            let applied = self.metadata.applied_to(epoch + 1).await;
            applied.map_err(LifecycleError::Metadata)?;
            if self.is_unfenced() {
                // A single node is unfenced with its registration, before any heartbeat.
                *self.answered_at.lock() = Some(self.env.now());
                return Ok(());
            }
            match self.send_heartbeat(false).await {
                Some(answer) if answer.error_code == 0 => {}
                Some(answer) if is_stale(&answer) => self.register(self.time_limit()).await?,
                _ => {}
            }
            if !self.is_unfenced() {
                self.env.sleep(EAGER_PAUSE).await;
            }
        }
    }

    /// Whether the metadata has this registration of the broker, unfenced.
    pub(super) fn is_unfenced(&self) -> bool {
        let image = self.metadata.image();
        let broker = image.brokers.get(self.node.node_id);
        broker.is_some_and(|broker| broker.epoch == self.broker_epoch() && !broker.fenced)
    }

    /// Whether this broker has no way to report a failed data directory although other brokers could take over. That is so if it
    /// registered without directory ids.
    fn hides_failed_dirs(&self) -> bool {
        let brokers = &self.metadata.image().brokers;
        brokers.len() > 1 && brokers.get(self.node.node_id).is_some_and(|me| me.log_dirs.is_empty())
    }

    /// Sends one heartbeat. `None` if the controller did not answer in time.
    async fn send_heartbeat(&self, want_shut_down: bool) -> Option<BrokerHeartbeatResponse> {
        let has_hung_disk = !want_shut_down && self.wants_fence_for_hung_disk();
        if !has_hung_disk {
            self.clients.set_refusing(false);
        }
        let mut unknown_tagged_fields = self.next_reports();
        let slow = self.replicas.slow_brokers_report();
        if !slow.is_empty() {
            unknown_tagged_fields.push(SlowBroker::field(&slow));
        }
        let config = self.config.get();
        let configs = &self.metadata.image().configs;
        if config.is_controller() {
            unknown_tagged_fields.extend(
                configs
                    .min_isr_to_store(&config, self.node.node_id)
                    .map(WantedMinInsyncReplicas::field),
            );
        }
        unknown_tagged_fields.extend(self.node.disks_ignore_case.then(DiskIgnoresCase::field));
        unknown_tagged_fields.sort_unstable_by_key(|field| field.tag);
        let request = BrokerHeartbeatRequest {
            broker_id: self.node.node_id,
            broker_epoch: self.broker_epoch(),
            current_metadata_offset: self.metadata.applied() - 1,
            want_fence: has_hung_disk || !want_shut_down && self.wants_fence_for_full_disk(),
            want_shut_down,
            offline_log_dirs: self.data_dirs.offline(),
            cordoned_log_dirs: self.cordoned_log_dirs(),
            unknown_tagged_fields,
        };
        let metadata_offset = self.metadata.applied();
        let was_unfenced = self.is_unfenced();
        let answer = self.channel.call(request, self.answer_max()).await.ok()?;
        self.note_answer();
        // A broker that is not caught up has missed a fence, even if this heartbeat has ended it.
        let was_fenced = answer.is_fenced || !answer.is_caught_up;
        if is_stale(&answer) || answer.error_code == 0 && was_fenced {
            if was_unfenced && self.is_unfenced() {
                self.note_fenced(metadata_offset, want_shut_down);
            }
        } else if answer.error_code == 0 && self.has_applied_all_metadata() {
            self.replicas.note_current_roles(self.metadata.applied());
        }
        if has_hung_disk && answer.error_code == 0 && answer.is_fenced {
            self.clients.set_refusing(true);
        }
        Some(answer)
    }

    /// The metadata comes over another connection than the heartbeats. So after a silence, it counts as outdated until a further heartbeat.
    fn note_answer(&self) {
        let was_answered = self.answered_at.lock().is_some();
        if was_answered && !self.hears_controller() {
            self.is_catching_up.store(true, Ordering::SeqCst);
        } else if self.has_applied_all_metadata() {
            self.is_catching_up.store(false, Ordering::SeqCst);
        }
        *self.answered_at.lock() = Some(self.env.now());
    }

    fn has_applied_all_metadata(&self) -> bool {
        let quorum = self.raft.watch().borrow().clone();
        quorum.leader.is_some() && self.metadata.applied() >= quorum.high_watermark
    }

    /// Ends this broker's acknowledgements at once. The metadata would end them too, but it may arrive much later.
    fn note_fenced(&self, metadata_offset: i64, is_leaving: bool) {
        if self.replicas.note_fenced(metadata_offset) && !is_leaving {
            tracing::info!(
                "the controller has fenced this broker, so it takes no more records for the replicated partitions that it led"
            );
        }
    }

    /// Whether this broker would know if other brokers had taken over its partitions.
    pub(crate) fn has_current_metadata(&self) -> bool {
        self.hears_controller() && !self.is_catching_up.load(Ordering::SeqCst)
            || self.metadata.image().brokers.len() == 1
    }

    /// Whether a controller has answered this broker recently. If not, the broker's metadata may be outdated. With the default
    /// settings this becomes false two seconds before the controller fences the broker.
    pub(crate) fn hears_controller(&self) -> bool {
        let limit = self.interval() * 2 + self.answer_max();
        self.answered_at.lock().is_some_and(|at| self.env.now() - at <= limit)
    }

    /// Whether to ask for a fence because a disk call hangs and there are other brokers that can lead.
    fn wants_fence_for_hung_disk(&self) -> bool {
        let limit = milliseconds(self.config.get().ottla.disk_leadership_timeout_ms);
        let image = self.metadata.image();
        let others = image.live_brokers().any(|broker| broker.id != self.node.node_id);
        let wants_fence_for_hung_disk = others && self.env.longest_disk_call() >= limit;
        if self.has_hung_disk.swap(wants_fence_for_hung_disk, Ordering::Relaxed)
            != wants_fence_for_hung_disk
        {
            match wants_fence_for_hung_disk {
                true => tracing::error!(
                    "the disk does not answer; this broker gives up its leaderships until it does"
                ),
                false => tracing::info!(
                    "the disk answers again; this broker asks the controller to let it serve"
                ),
            }
        }
        wants_fence_for_hung_disk
    }

    /// Time limit for a response. The heartbeat interval may be too short to open a connection. A third of the
    /// session timeout leaves time for two more attempts.
    fn answer_max(&self) -> Duration {
        let session_ms = self.config.get().node.broker_session_timeout_ms;
        let session = Duration::from_millis(u64::try_from(session_ms).unwrap_or(0));
        self.interval().max(session / 3)
    }

    fn interval(&self) -> Duration {
        let ms = self.config.get().node.broker_heartbeat_interval_ms;
        Duration::from_millis(u64::try_from(ms).unwrap_or(0).max(1))
    }
}

/// Whether the controller has another registration of this broker, or none.
fn is_stale(answer: &BrokerHeartbeatResponse) -> bool {
    let code = ErrorCode::from_code_or_unknown(answer.error_code);
    matches!(code, ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered)
}

/// Completes when the metadata changes while another broker wants to stop. That broker has to wait until all others
/// have reported that they know the new leaders.
async fn other_broker_stops(images: &mut watch::Receiver<Arc<MetadataImage>>, own_id: i32) {
    loop {
        if images.changed().await.is_err() {
            return std::future::pending().await;
        }
        let image = images.borrow_and_update();
        let stops = |broker: &BrokerRegistration| {
            broker.id != own_id && broker.in_controlled_shutdown && !broker.fenced
        };
        if image.brokers.iter().any(stops) {
            return;
        }
    }
}

/// Completes when the controller may need this broker's log end offsets for an election.
async fn reports_due<E: Env>(driver: &LifecycleDriver<E>) {
    let mut images = driver.metadata.watch_image();
    while !driver.has_reports_due(&driver.metadata.image()) {
        if images.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
    driver.env.sleep(EAGER_PAUSE).await;
}

/// Completes when more directories have failed than were reported. The controller treats their replicas as online until it is told.
async fn directory_fails<E: Env>(driver: &LifecycleDriver<E>, reported: usize) {
    driver.data_dirs.until_offline(reported).await;
    driver.env.sleep(EAGER_PAUSE).await;
}

/// Completes when this broker has applied more metadata than `insufficient`, with which it was not caught up.
async fn catches_up<E: Env>(driver: &LifecycleDriver<E>, insufficient: Option<i64>) {
    match insufficient {
        Some(offset) if driver.metadata.applied_to(offset + 1).await.is_ok() => {
            driver.env.sleep(EAGER_PAUSE).await;
        }
        _ => std::future::pending().await,
    }
}

/// Sends heartbeats until the node stops. A node that cannot follow the metadata sends none, so that others take over
/// its partitions.
pub(super) async fn run<E: Env>(driver: Arc<LifecycleDriver<E>>) {
    tokio::select! {
        biased;
        () = driver.yield_to_successor() => std::future::pending().await,
        () = send_all(Arc::clone(&driver)) => {}
    }
}

async fn send_all<E: Env>(driver: Arc<LifecycleDriver<E>>) {
    let mut wants_shutdown = driver.wants_shutdown.subscribe();
    let mut images = driver.metadata.watch_image();
    let mut silent_since = None;
    let mut slow_disks = SlowDisks::default();
    let mut reported_dirs = 0;
    let mut insufficient_metadata = None;
    loop {
        let is_leaving = *wants_shutdown.borrow_and_update();
        let pause = if is_leaving { EAGER_PAUSE } else { driver.interval() };
        tokio::select! {
            biased;
            changed = wants_shutdown.changed(), if !is_leaving => if changed.is_err() { return },
            () = other_broker_stops(&mut images, driver.node.node_id) => {}
            () = reports_due(&driver) => {}
            () = directory_fails(&driver, reported_dirs) => {}
            () = catches_up(&driver, insufficient_metadata.take()) => {}
            () = driver.env.sleep(pause) => {}
        }
        let failed_dirs = driver.data_dirs.offline().len();
        if failed_dirs > 0 && driver.hides_failed_dirs() {
            driver.env.fail_node(
                "a log directory is offline, and the controller would go on counting on its replicas: this broker has \
                 registered below metadata.version 3.7. Restart the node: it goes on without that directory if it cannot read it",
            );
        }
        if driver.metadata.failed().is_some() || driver.env.is_node_failed() {
            return std::future::pending().await;
        }
        slow_disks.check(driver.env.now(), driver.node.node_id, &driver.data_dirs);
        let wants_shutdown_now = *driver.wants_shutdown.borrow();
        let applied = driver.metadata.applied();
        let answer = driver.send_heartbeat(wants_shutdown_now).await;
        match (&answer, silent_since) {
            (None, None) => {
                silent_since = Some(driver.env.now());
                tracing::warn!(
                    session_timeout_ms = driver.config.get().node.broker_session_timeout_ms,
                    "the controller does not answer heartbeats; if that lasts longer than the \
                     session timeout, other brokers take over this one's partitions"
                );
            }
            (Some(_), Some(since)) => {
                silent_since = None;
                let silent_s = (driver.env.now() - since).as_secs();
                tracing::info!(silent_s, "the controller answers heartbeats again");
            }
            _ => {}
        }
        let Some(answer) = answer else { continue };
        if answer.error_code == 0 {
            reported_dirs = failed_dirs;
            insufficient_metadata = (!answer.is_caught_up).then_some(applied);
        }
        if is_stale(&answer) {
            registration::register_again(&driver).await;
        } else if answer.error_code == 0 && answer.should_shut_down {
            driver.may_shut_down.send_replace(true);
            return;
        } else if answer.error_code == 0 {
            driver.heartbeat_answers.send_replace(());
        }
    }
}
