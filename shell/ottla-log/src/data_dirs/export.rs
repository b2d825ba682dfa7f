//! Closes all directories of a node, and exports them in the format that Apache Kafka can start on.
//!
//! A directory that was migrated from Kafka is called *adopted*. A *copy* is Kafka's future replica: the log that a move between
//! data directories builds in the target directory.

use std::path::{Path, PathBuf};

use ottla_env::Env;

use super::duplicates::{finish_moves, forget};
use super::{DataDirs, check_dir_list, follow_folders};
use crate::fault::OpenError;
use crate::migration;
use crate::options::DataDirOptions;
use crate::repair::last_run::forget_unfinished_run;
use crate::repair::removal_log::RemovalReason;

impl<E: Env> DataDirs<E> {
    /// Recovers the directories of a node that does not run, and exports them. Returns the number of logs. Directories that are
    /// Kafka's already stay as they are.
    ///
    /// # Errors
    /// The errors of [`DataDirs::open`], and disk errors. The export can be repeated, and Ottla can still start.
    pub async fn export(env: &E, options: Vec<DataDirOptions>) -> Result<usize, OpenError> {
        let roots: Vec<PathBuf> = options.iter().map(|one| one.path.clone()).collect();
        check_dir_list(env.disk(), &mut options.clone())?;
        let mut own = Vec::new();
        for one in options {
            if migration::is_ottlas(env.disk(), &one.path)? {
                own.push(one);
            }
        }
        if let Some(other) = own.first().filter(|first| first.path != roots[0]) {
            let what = "it is Ottla's, but the node's first directory is not. Start Ottla with all directories, stop \
                        it, and export again";
            return Err(OpenError::Foreign { path: other.path.clone(), what: what.to_owned() });
        }
        if !own.is_empty() {
            let all: Vec<&Path> = roots.iter().map(PathBuf::as_path).collect();
            follow_folders(env.disk(), &all, None)?;
        }
        let dirs = DataDirs::open_each(env, own, false, false)?;
        dirs.end_moves();
        dirs.close_each().await;
        dirs.iter().try_for_each(|dir| forget_unfinished_run(env.disk(), dir.path()))?;
        migration::export(env.disk(), &roots).map_err(|error| error.advised(env.disk()))
    }

    /// Shuts all directories down cleanly; see [`DataDir::close`]. If they were adopted from Kafka, also exports them, unless the
    /// operator has run `ottla storage stay`.
    pub async fn close(&self) {
        let is_on_trial = self.main().is_on_trial();
        if !matches!(is_on_trial, Ok(false)) {
            self.end_moves();
        }
        self.close_each().await;
        self.note_stopped().await;
        let exported = match is_on_trial {
            Ok(false) => return,
            Ok(true) => self.export_closed().await,
            Err(error) => Err(error.to_string()),
        };
        match exported {
            Ok(logs) => tracing::info!(
                logs,
                "exported the data: Apache Kafka or Ottla can start on it. To stay with Ottla and skip this step, run \
                 `ottla storage stay`"
            ),
            Err(error) => tracing::warn!(
                error,
                "cannot export the data: Ottla can start on it, but Apache Kafka needs `ottla storage export` first"
            ),
        }
    }

    async fn export_closed(&self) -> Result<usize, String> {
        if self.has_offline_dirs() {
            return Err("a log directory is offline".to_owned());
        }
        let roots: Vec<PathBuf> = self.iter().map(|dir| dir.path().to_path_buf()).collect();
        let env = self.main().env();
        let disk = env.disk().clone();
        let exported = env.run_blocking(move || migration::export(&disk, &roots)).await;
        exported.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    async fn close_each(&self) {
        for dir in self.iter() {
            dir.close().await;
        }
    }

    /// Finishes or cancels all moves between directories, so that each partition has one log. Kafka would mistake a copy for a
    /// second replica.
    fn end_moves(&self) {
        if self.has_offline_dirs() {
            return;
        }
        finish_moves(&self.dirs, &[], false);
        for dir in self.iter() {
            dir.copies()
                .iter()
                .for_each(|copy| forget(dir, copy.id(), RemovalReason::CopyCancelled));
        }
    }
}
