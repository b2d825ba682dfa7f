//! The controller's state machine during one leadership of the quorum. Every command passes through [`ControllerDriver::step`].

use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::controller::{
    Cause, Controller, ControllerCommand, ControllerDecision, ControllerSoftState, LogLine, account,
};
use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_quorum::Unplaced;

use super::{ControllerDriver, Decided};

/// The state machine. Its state includes records that are appended but not yet committed.
pub(super) struct ControllerMachine {
    pub(super) epoch: i32,
    pub(super) controller: Controller,
    pub(super) soft: ControllerSoftState,
    /// Offset of the last record that the machine's state includes.
    pub(super) last_offset: i64,
    /// This leadership wrote the first records of the cluster, so the metadata is not from a backup.
    pub(super) is_founder: bool,
}

/// Logs decisions only once they are committed. A leader whose process was paused may still decide although the cluster has another
/// controller, and such decisions are never committed.
async fn log_once_committed(
    committed: impl Future<Output = Result<(), ErrorCode>>,
    lines: Vec<LogLine>,
) {
    if committed.await.is_err() {
        return;
    }
    for LogLine { is_warning, text } in lines {
        match is_warning {
            true => tracing::warn!("{text}"),
            false => tracing::info!("{text}"),
        }
    }
}

impl<E: Env> ControllerDriver<E> {
    /// Runs one command: decides, replays the resulting records on a copy of the state, appends them, and keeps the copy. This runs
    /// in the driver's own task, so that no caller can cancel it halfway.
    pub(super) async fn step(
        &self,
        machine: &mut ControllerMachine,
        command: ControllerCommand,
    ) -> Result<Decided, ErrorCode> {
        loop {
            match self.attempt(machine, command.clone()).await {
                // The quorum has appended a control record at the offset that this decision assumed. Decide again with the next
                // offset.
                Err(Unplaced::Taken) => {}
                Err(Unplaced::Refused(code)) => return Err(code),
                Ok(decided) => return Ok(decided),
            }
        }
    }

    async fn attempt(
        &self,
        machine: &mut ControllerMachine,
        command: ControllerCommand,
    ) -> Result<Decided, Unplaced> {
        machine.soft.config = self.config.get();
        machine.soft.voters = self.raft.voters();
        machine.soft.kraft_version = self.raft.kraft_version();
        machine.soft.wall_ms = (!machine.is_founder).then(|| self.env.wall_ms());
        if let ControllerCommand::RegisterBroker { .. } = command {
            machine.soft.connected.clone_from(&self.connected.lock());
        }
        // Ask the quorum for the next offset, because it appends control records of its own between the controller's records.
        let place = self.raft.next_offset();
        machine.controller.skip_to(place);
        let now_ms = self.now_ms();
        let cause = Cause::of(&command);
        let ControllerDecision { records, reply } =
            machine.controller.handle(&mut machine.soft, now_ms, command);
        let epoch = machine.epoch;
        let last_offset = machine.last_offset;
        if records.is_empty() {
            return Ok(Decided { reply, epoch, last_offset, is_change: false });
        }
        // The copy shares memory with the original, so its cost depends only on what the records change.
        let mut next = machine.controller.clone();
        for record in &records {
            if let Err(error) = next.replay(record) {
                let record = record.name();
                tracing::error!(
                    %error, record,
                    "the controller rejected a change: its own records contradict the metadata. \
                     This is a bug; please report it"
                );
                return Err(ErrorCode::UnknownServerError.into());
            }
        }
        if planted(Plant::MetadataNotLogged) {
            machine.controller = next;
            return Ok(Decided { reply, epoch, last_offset, is_change: false });
        }
        // Encode the records with the `metadata.version` that was in force before them, even if they change it. A new cluster has
        // no earlier version, so it uses the new one.
        let level = match machine.controller.image().features.metadata_version() {
            0 => next.image().features.metadata_version(),
            level => level,
        };
        let last_offset = self.raft.append(epoch, place, &records, level).await?;
        next.skip_to(last_offset + 1);
        let before = std::mem::replace(&mut machine.controller, next);
        machine.last_offset = last_offset;
        let lines = account(before.image(), &machine.soft, now_ms, cause, &records);
        if !lines.is_empty() {
            let raft = Arc::clone(&self.raft);
            let committed = async move { raft.committed(epoch, last_offset).await };
            drop(self.env.spawn("account", log_once_committed(committed, lines)));
        }
        Ok(Decided { reply, epoch, last_offset, is_change: true })
    }

    /// The controller's clock. It is monotonic, because a wall clock may go back.
    pub(super) fn now_ms(&self) -> i64 {
        i64::try_from(self.env.now().as_millis()).unwrap_or(i64::MAX)
    }
}
