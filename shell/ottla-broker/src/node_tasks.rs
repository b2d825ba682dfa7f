//! The long-lived tasks of a node.

use std::time::Duration;

use ottla_env::{Env, Task};

use crate::log::DataDirs;

/// Time limit for the end of the directories' threads after a start has failed.
const ABANDON_MAX: Duration = Duration::from_secs(5);

/// The tasks and data directories of a running node. If a start is cancelled, dropping this aborts the tasks and
/// closes the directories.
pub(crate) struct NodeTasks<E: Env> {
    env: E,
    /// Set once the directories are open.
    pub(crate) data_dirs: Option<DataDirs<E>>,
    /// Tasks that end by themselves when the node drains.
    pub(crate) tasks: Vec<Task>,
    /// Tasks that are aborted after the last request is answered.
    pub(crate) drivers: Vec<Task>,
}

impl<E: Env> NodeTasks<E> {
    pub(crate) fn new(env: E) -> NodeTasks<E> {
        NodeTasks { env, data_dirs: None, tasks: Vec::new(), drivers: Vec::new() }
    }

    /// If `created` is a success, returns it together with these tasks. After an error, the data directories are unlocked before
    /// the caller sees it, so that the next start does not find them in use.
    pub(crate) async fn or_abandon<T, F>(self, created: Result<T, F>) -> Result<(T, Self), F> {
        let error = match created {
            Ok(parts) => return Ok((parts, self)),
            Err(error) => error,
        };
        self.env.stop_node();
        if let Some(data_dirs) = self.data_dirs.clone() {
            // A thread in a hanging disk call may never end.
            let _left_behind = self.env.timeout(ABANDON_MAX, data_dirs.abandon()).await;
        }
        Err(error)
    }

    /// Waits for the tasks that end by themselves.
    pub(crate) async fn drained(&mut self) {
        for task in std::mem::take(&mut self.tasks) {
            let _stopped = task.await;
        }
    }

    /// Aborts all tasks. The data directories stay open; the caller has to close them.
    pub(crate) async fn end(&mut self) {
        self.env.stop_node();
        self.data_dirs = None;
        let tasks = std::mem::take(&mut self.tasks);
        for task in tasks.into_iter().chain(std::mem::take(&mut self.drivers)) {
            task.abort();
            let _stopped = task.await;
        }
    }
}

impl<E: Env> Drop for NodeTasks<E> {
    fn drop(&mut self) {
        self.env.stop_node();
        self.tasks.iter().chain(&self.drivers).for_each(Task::abort);
        if let Some(data_dirs) = self.data_dirs.take() {
            // Abandoning the data directories ends their threads, and unlocks them for the next start.
            drop(self.env.spawn("abandon", async move { data_dirs.abandon().await }));
        }
    }
}
