//! Writes two things into each data directory: the list of the node's directories (in the manifest file), and the broker epoch and
//! shutdown state of this run (`ottla.run`). A *run* lasts from a startup of the node until it stops.
//!
//! A failed write is harmless. The older file names an older broker epoch, so the controller treats the next start as unclean. A
//! full disk therefore does not keep the node from starting or stopping.

use ottla_env::Env;
use ottla_protocol::Uuid;
use ottla_repair::dir_list::{LogDirEntry, LogDirList};
use ottla_repair::last_run::{IntactRun, LastRun, RunStage};
use ottla_repair::log_dir_check::LogDirCheck;

use super::DataDirs;
use crate::data_dir::DataDir;
use crate::options::FlushMode;
use crate::repair::last_run::{self, report_unclean_shutdown};

impl<E: Env> DataDirs<E> {
    /// The previous run of the node, if no record can have been lost since. `None` after a crash with `flush=none`, or if a
    /// directory or file is new, missing or restored from a backup.
    pub fn intact_run(&self) -> Option<IntactRun> {
        self.intact_run
    }

    /// Whether the operator has declared that the data of a directory is gone for good.
    pub fn is_lost(&self, directory: Uuid) -> bool {
        self.main().options().log_dir_settings().is_lost(directory)
    }

    /// Writes the broker epoch and the stage of this run to `ottla.run` in each directory. Blocks.
    pub fn note_run(&self, broker_epoch: i64, stage: RunStage) {
        let mut noted = self.noted_epoch.lock();
        *noted = Some(broker_epoch);
        let is_empty = |dir: &&DataDir<E>| {
            stage == RunStage::Stopped && dir.is_closed_in_order() && dir.partitions_count() == 0
        };
        let run = LastRun {
            broker_epoch,
            stage,
            is_durable: self.main().options().flush != FlushMode::None,
            empty: self.iter().filter(is_empty).map(DataDir::directory_id).collect(),
        };
        let has_reached_stage = |dir: &&DataDir<E>| match stage {
            RunStage::Running | RunStage::Stopping => dir.failed().is_none(),
            RunStage::Stopped => dir.is_closed_in_order(),
        };
        for dir in self.iter().filter(has_reached_stage) {
            if let Err(error) = last_run::write(dir.env().disk(), dir.path(), &run) {
                tracing::warn!(
                    %error,
                    "cannot note this run in a log directory; after the next start its replicas may have to wait for \
                     others before they lead"
                );
            }
        }
    }

    /// Records a clean shutdown, if [`DataDirs::note_run`] was called in this run. The directories must be closed.
    pub(super) async fn note_stopped(&self) {
        let Some(broker_epoch) = *self.noted_epoch.lock() else { return };
        let dirs = self.clone();
        let note = move || dirs.note_run(broker_epoch, RunStage::Stopped);
        let _stays_stopping = self.main().env().run_blocking(note).await;
    }

    /// Writes the current list of the node's directories into each manifest that has a different list.
    pub(super) fn note_members(&self, call: &LogDirCheck) {
        let entry =
            |dir: &DataDir<E>| LogDirEntry { id: dir.directory_id(), path: dir.path().into() };
        let opened = LogDirList {
            generation: 0,
            cluster_id: self.main().cluster_id().to_owned(),
            node_id: self.main().node_id(),
            members: self.iter().map(entry).collect(),
            is_first_apart: self.is_first_apart,
        };
        let dir_list = call.next_dir_list(
            opened,
            self.has_offline_dirs,
            self.main().options().log_dir_settings(),
        );
        // The node has lost a directory with data, and the new list will no longer show that. Record an unclean shutdown first,
        // because the process may end before the controller has heard of the loss.
        let is_emptied = |id| self.iter().any(|dir| dir.directory_id() == id);
        if call.missing_with_data().any(|member| !dir_list.has(member.id) || is_emptied(member.id))
            && let Err(error) = self
                .iter()
                .try_for_each(|dir| report_unclean_shutdown(dir.env().disk(), dir.path()))
        {
            tracing::warn!(%error, "cannot note the loss of a directory; the next start misses it again");
            return;
        }
        for dir in self.iter() {
            let own = Some((dir.directory_id(), dir_list.clone()));
            if let Err(error) = dir.update_manifest(|manifest| manifest.dir_list = own) {
                tracing::warn!(%error, "cannot note this node's directories; the next start retries it");
            }
        }
        for LogDirEntry { id, path } in call.missing().filter(|member| !dir_list.has(member.id)) {
            tracing::warn!(%id, path = %path.display(), "this node goes on without a directory that it had");
        }
    }
}
