//! The controller's task: follows the quorum's leadership, and in between runs commands and timers.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_metadata::controller::{ControllerCommand, ControllerSoftState};
use ottla_protocol::messages::AbortTransactionRecord;
use ottla_protocol::{ErrorCode, Str};
use ottla_quorum::{QuorumView, Unplaced};
use tokio::sync::mpsc;

use super::machine::ControllerMachine;
use super::{CommandQueues, ControllerDriver, Decided, Submission};
use crate::security::users;

/// Pause before a new leader retries to become the active controller, and before a failed timer is retried.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs until the node stops.
pub(super) async fn run<E: Env>(
    driver: Arc<ControllerDriver<E>>,
    mut commands: CommandQueues<mpsc::Receiver<Submission>>,
) {
    let mut view = driver.raft.watch();
    let mut images = driver.metadata.watch_image();
    let mut machine: Option<ControllerMachine> = None;
    // The last epoch for which a failed start was logged: one line for each epoch.
    let mut logged_epoch = None;
    loop {
        let now = view.borrow_and_update().clone();
        if machine.as_ref().is_some_and(|running| !now.is_me || running.epoch != now.epoch) {
            machine = None;
            driver.lost();
        }
        if machine.is_none() && now.is_me {
            let gained = driver.gain(&now).await;
            if let Err(code) = gained
                && logged_epoch.replace(now.epoch) != Some(now.epoch)
            {
                tracing::warn!(
                    error = code.name(),
                    epoch = now.epoch,
                    "this node leads the metadata quorum, but cannot start as the active \
                     controller; it retries"
                );
            }
            machine = gained.ok().flatten();
            if driver.metadata.failed().is_some() {
                // This node cannot apply the metadata log. It must not lead or vote, so that another controller can.
                driver.raft.resign().await;
                return std::future::pending().await;
            }
            if machine.is_none() {
                driver.env.sleep(RETRY_PAUSE).await;
                continue;
            }
        }
        if let Some(running) = &mut machine {
            running.controller.share(&images.borrow_and_update());
        }
        let due = driver.due(machine.as_ref());
        let submission = tokio::select! {
            biased;
            changed = view.changed() => if changed.is_err() { return } else { continue },
            changed = images.changed() => if changed.is_err() { return } else { continue },
            submission = commands.membership.recv() => submission,
            () = due => {
                // A tick runs the controller's timers and has no reply. If it fails, the timers remain due and are retried after a
                // pause.
                if driver.decide(&mut machine, ControllerCommand::Tick).await.is_err() {
                    driver.env.sleep(RETRY_PAUSE).await;
                }
                continue;
            }
            submission = commands.others.recv() => submission,
        };
        let Some(Submission { queued_at, command, answer }) = submission else { return };
        let began = driver.meters.lap(queued_at, &driver.meters.controller_queue);
        let _gone = answer.send(driver.decide(&mut machine, command).await);
        driver.meters.lap(began, &driver.meters.controller_work);
    }
}

impl<E: Env> ControllerDriver<E> {
    async fn decide(
        &self,
        machine: &mut Option<ControllerMachine>,
        command: ControllerCommand,
    ) -> Result<Decided, ErrorCode> {
        let running = machine.as_mut().ok_or(ErrorCode::NotController)?;
        let decided = self.step(running, command).await;
        if let Err(ErrorCode::NotController) = decided {
            *machine = None;
            self.lost();
        }
        decided
    }

    /// Completes at the controller's next deadline; never if there is none.
    fn due(&self, machine: Option<&ControllerMachine>) -> impl Future<Output = ()> + Send + use<E> {
        let deadline = machine.and_then(|running| running.controller.deadline_ms(&running.soft));
        let wait = deadline.map(|deadline_ms| {
            let left = u64::try_from(deadline_ms.saturating_sub(self.now_ms())).unwrap_or(0);
            self.env.sleep(Duration::from_millis(left))
        });
        async move {
            match wait {
                Some(wait) => wait.await,
                None => std::future::pending().await,
            }
        }
    }

    fn lost(&self) {
        self.active.send_replace(None);
        tracing::info!(
            node = self.node.node_id,
            "this node stopped being the active controller: it lost the leadership of the metadata \
             quorum"
        );
    }

    /// Becomes the active controller once this node has applied all records of earlier leaders. `None` if the leadership ends
    /// before that.
    async fn gain(
        self: &Arc<Self>,
        view: &QuorumView,
    ) -> Result<Option<ControllerMachine>, ErrorCode> {
        let mut views = self.raft.watch();
        let epoch = view.epoch;
        let lost = async {
            let _ = views.wait_for(|now| !now.is_me || now.epoch != epoch).await;
        };
        let begun = tokio::select! {
            biased;
            applied = self.metadata.applied_to(view.epoch_start + 1) => match applied {
                Ok(()) => self.begin(view).await,
                Err(_) => Err(ErrorCode::KafkaStorageError),
            },
            () = lost => return Ok(None),
        };
        let machine = begun?;
        self.active.send_replace(Some(epoch));
        let node = self.node.node_id;
        tracing::info!(node, epoch, "this node is the active controller now");
        self.suspect_all();
        Ok(Some(machine))
    }

    async fn begin(&self, view: &QuorumView) -> Result<ControllerMachine, ErrorCode> {
        let mut controller = self.metadata.machine().await;
        let epoch = view.epoch;
        let mut last_offset = view.epoch_start;
        if controller.has_open_transaction() {
            // Abort the open metadata transaction, because the leader that began it is gone and cannot complete it.
            let reason = Some("The controller changed".into());
            let abort: MetadataRecord =
                AbortTransactionRecord { reason, ..Default::default() }.into();
            let level = controller.image().features.metadata_version();
            let place = self.raft.next_offset();
            let appended =
                self.raft.append(epoch, place, std::slice::from_ref(&abort), level).await;
            last_offset = appended.map_err(Unplaced::code)?;
            let replayed = controller.replay(&abort);
            replayed.map_err(|_| ErrorCode::UnknownServerError)?;
            controller.skip_to(last_offset + 1);
        }
        let mut seed = [0; 4];
        seed.fill_with(|| self.env.random_u64());
        let mut soft = ControllerSoftState::new(self.node.node_id, self.config.get(), seed);
        soft.cluster_id = Some(Str::copy_from(&self.node.cluster_id));
        soft.disks_ignore_case = self.node.disks_ignore_case;
        let changes_min_isr =
            controller.image().configs.min_isr_to_store(&soft.config, self.node.node_id).is_some();
        let is_founder = controller.image().features.is_empty();
        let mut machine = ControllerMachine { epoch, controller, soft, last_offset, is_founder };
        // A new cluster has no records yet: write the first ones.
        if is_founder {
            let formatted = self.raft.formatted().await.map_err(|error| {
                tracing::error!(
                    %error,
                    "cannot start the new cluster: the records that this data directory was \
                     formatted with are unreadable; restore the file, or format the directory \
                     again"
                );
                ErrorCode::KafkaStorageError
            })?;
            let first = [users::first_records(&self.env, &self.config.get()), formatted].concat();
            self.step(&mut machine, ControllerCommand::Bootstrap(first)).await?;
        } else if changes_min_isr {
            self.step(&mut machine, ControllerCommand::Bootstrap(Vec::new())).await?;
        }
        Ok(machine)
    }
}
