//! Keeps long work from holding up the network threads. A client chooses schemas and payloads, and their limits in
//! steps allow seconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

/// Time limit for the wait for a turn.
const TURN_PATIENCE: Duration = Duration::from_secs(5);
/// The fewest turns at a time, so that one long piece of work does not stop all others.
const TURNS_MIN: usize = 4;
/// The requests of one caller that may parse or compare schemas at a time.
const CALLER_PLACES: usize = TURNS_MIN / 2;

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
    /// Turns beyond the usual number.
    extra: usize,
    /// The owner of each turn that is taken, if it has one.
    running: Mutex<Vec<Option<String>>>,
    ended: Condvar,
}

struct WorkTurn<'a>(&'a WorkTurns, Option<&'a str>);

impl WorkTurns {
    /// For work whose memory is counted elsewhere. Several callers with long work then leave turns for the others.
    pub(crate) fn wide() -> WorkTurns {
        WorkTurns { extra: 2 * TURNS_MIN, ..WorkTurns::default() }
    }

    /// `None` if no turn came in time, or if `work` panicked. `work` must only read.
    pub(crate) fn run<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        self.run_for(None, work)
    }

    /// The same, but one owner never has all turns.
    pub(crate) fn run_for<T>(&self, owner: Option<&str>, work: impl FnOnce() -> T) -> Option<T> {
        let most = workers().unwrap_or(0).max(TURNS_MIN) + self.extra;
        aside(|| {
            self.take(most, owner, TURN_PATIENCE).and_then(|_turn| ottla_env::contained(work).ok())
        })
    }

    fn take<'a>(
        &'a self,
        most: usize,
        owner: Option<&'a str>,
        patience: Duration,
    ) -> Option<WorkTurn<'a>> {
        let is_full = |running: &mut Vec<Option<String>>| {
            let own = running.iter().filter(|one| owner.is_some() && one.as_deref() == owner);
            running.len() >= most || own.count() >= most - 1
        };
        let mut running = self.running.lock();
        self.ended.wait_while_for(&mut running, is_full, patience);
        (!is_full(&mut running)).then(|| {
            running.push(owner.map(str::to_owned));
            WorkTurn(self, owner)
        })
    }
}

impl Drop for WorkTurn<'_> {
    fn drop(&mut self) {
        let mut running = self.0.running.lock();
        if let Some(at) = running.iter().position(|one| one.as_deref() == self.1) {
            running.swap_remove(at);
        }
        // The first waiter may be of an owner that must go on waiting.
        self.0.ended.notify_all();
    }
}

/// The places of the callers that have requests at the moment.
#[derive(Default)]
pub(crate) struct CallerPlaces(Mutex<BTreeMap<String, Arc<Semaphore>>>);

impl CallerPlaces {
    pub(crate) fn of(&self, caller: String) -> Arc<Semaphore> {
        let mut all = self.0.lock();
        all.retain(|_, places| Arc::strong_count(places) > 1);
        Arc::clone(all.entry(caller).or_insert_with(|| Arc::new(Semaphore::new(CALLER_PLACES))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use ottla_env::Env;

    use super::*;

    #[test]
    fn one_owner_leaves_a_turn_for_the_others() {
        let turns = WorkTurns::default();
        let take = |owner| turns.take(4, Some(owner), Duration::ZERO);
        let taken = ["a", "a", "a", "a", "b", "c"].map(take);
        assert_eq!(taken.each_ref().map(Option::is_some), [true, true, true, false, true, false]);
        drop(taken);
        assert!(take("a").is_some());
    }

    #[test]
    fn a_caller_without_places_leaves_those_of_others() {
        let callers = CallerPlaces::default();
        let taken =
            ["a", "a", "a", "b"].map(|name| callers.of(name.into()).try_acquire_owned().ok());
        assert_eq!(taken.each_ref().map(Option::is_some), [true, true, false, true]);
    }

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
