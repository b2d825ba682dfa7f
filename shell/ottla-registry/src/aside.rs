//! Keeps long work from holding up the network threads. A client chooses schemas and payloads, and no count of steps
//! bounds the time of a regular expression.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Time limit for the wait for a turn.
const TURN_PATIENCE: Duration = Duration::from_secs(5);
/// The fewest turns at a time, so that one long piece of work does not stop all others.
const TURNS_MIN: usize = 4;

/// Runs `work` on this thread, while another takes over its tasks. A runtime with one thread just runs it.
pub(crate) fn aside<T>(work: impl FnOnce() -> T) -> T {
    if workers().is_some() { tokio::task::block_in_place(work) } else { work() }
}

fn workers() -> Option<usize> {
    let runtime = Handle::try_current().ok()?;
    (runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
        .then(|| runtime.metrics().num_workers())
}

/// Limits the work that runs [`aside`] at a time, and so its memory.
#[derive(Default)]
pub(crate) struct WorkTurns {
    running: Mutex<usize>,
    ended: Condvar,
}

struct WorkTurn<'a>(&'a WorkTurns);

impl WorkTurns {
    /// `None` if no turn came in time, or if `work` panicked. `work` must only read.
    pub(crate) fn run<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let most = workers().unwrap_or(0).max(TURNS_MIN);
        aside(|| self.take(most).and_then(|_turn| ottla_env::contained(work).ok()))
    }

    fn take(&self, most: usize) -> Option<WorkTurn<'_>> {
        let mut running = self.running.lock();
        self.ended.wait_while_for(&mut running, |running| *running >= most, TURN_PATIENCE);
        (*running < most).then(|| {
            *running += 1;
            WorkTurn(self)
        })
    }
}

impl Drop for WorkTurn<'_> {
    fn drop(&mut self) {
        *self.0.running.lock() -= 1;
        self.0.ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use ottla_env::Env;

    use super::*;

    #[test]
    fn the_only_worker_goes_on_during_long_work() {
        let heard = ottla_env::os::run(Some(1), async |env| {
            let (done, outcome) = tokio::sync::oneshot::channel();
            let other = env.clone();
            drop(env.spawn("long", async move {
                let (sender, receiver) = mpsc::channel();
                drop(other.spawn("short", async move { sender.send(()).unwrap() }));
                let work = || receiver.recv_timeout(Duration::from_secs(60));
                done.send(WorkTurns::default().run(work)).unwrap();
            }));
            outcome.await.unwrap()
        });
        assert_eq!(heard.unwrap(), Some(Ok(())));
    }
}
