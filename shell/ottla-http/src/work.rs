//! Keeps CPU-heavy work whose size a caller controls off the network threads: schemas, large bodies, compressed batches.
//!
//! Such work needs a worker slot, called a "turn". The node has a fixed number of slots, and each owner (a caller or a shared
//! reader) gets at most a quarter. Long work releases its slot between two records, so that it delays only its own owner, and only
//! for the time of one record.
//!
//! Outside a worker slot, use [`aside`] only for a single pass over bytes whose memory is already accounted for.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_env::os::OsEnv;
pub use ottla_env::os::aside;
use ottla_env::{Env, MonoTime};
use ottla_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One pass over this many bytes takes less than a millisecond, so it may run on a network thread.
pub const SHORT_BYTES_MAX: usize = 256 << 10;
/// The memory that a worker slot may use to convert one key or value. A larger conversion must also acquire a memory permit
/// (`room`).
const TURN_BYTES: usize = 8 << 20;
const ROOM_BYTES: usize = 128 << 20;
const TURNS_MIN: usize = 8;
const TURNS_MAX: usize = 64;
/// A worker slot is released at the first record boundary after this time.
const TURN_TIME: Duration = Duration::from_millis(20);

/// A node's worker slots, and its memory permits for large conversions.
pub struct HttpWorkers {
    env: OsEnv,
    turns: Arc<Semaphore>,
    turns_per_owner: usize,
    owners: Mutex<BTreeMap<WorkOwner, Arc<Semaphore>>>,
    rooms: Arc<Semaphore>,
    /// A conversion that is known to need more memory is refused.
    pub room_bytes_max: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkOwner {
    Caller(HttpCaller),
    /// The reader that all event streams of a topic share.
    Topic(Uuid),
}

/// One piece of work. Short work needs no worker slot, and runs on the current thread.
pub struct HttpWork {
    pub workers: Arc<HttpWorkers>,
    /// The owner's share of the worker slots. `None` for short work.
    own_turns: Option<Arc<Semaphore>>,
    progress: Mutex<WorkProgress>,
}

#[derive(Default)]
struct WorkProgress {
    /// The current slot: the permits of the owner and of the node, and the time at which they were acquired.
    turn: Option<([Option<OwnedSemaphorePermit>; 2], MonoTime)>,
    /// The total time for which earlier slots were held.
    spent: Duration,
}

impl HttpWorkers {
    /// `memory_bytes` is HTTP's part of the memory budget.
    pub(crate) fn new(env: &OsEnv, memory_bytes: usize) -> Arc<HttpWorkers> {
        let turns = (memory_bytes / TURN_BYTES).clamp(TURNS_MIN, TURNS_MAX);
        Arc::new(HttpWorkers {
            env: env.clone(),
            turns: Arc::new(Semaphore::new(turns)),
            turns_per_owner: turns / 4,
            owners: Mutex::default(),
            rooms: Arc::new(Semaphore::new((memory_bytes / ROOM_BYTES).max(1))),
            room_bytes_max: memory_bytes.saturating_mul(2),
        })
    }

    pub fn work(self: &Arc<Self>, owner: &WorkOwner, is_long: bool) -> HttpWork {
        let own_turns = is_long.then(|| {
            let fresh = || Arc::new(Semaphore::new(self.turns_per_owner));
            Arc::clone(self.owners.lock().entry(owner.clone()).or_insert_with(fresh))
        });
        HttpWork { workers: Arc::clone(self), own_turns, progress: Mutex::default() }
    }

    /// Waits until a conversion may use this much memory. Nothing may be awaited while the permit is held.
    pub async fn room(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        if bytes <= TURN_BYTES { None } else { Arc::clone(&self.rooms).acquire_owned().await.ok() }
    }

    /// Forgets the owners without work.
    pub(crate) fn sweep(&self) {
        self.owners.lock().retain(|_, turns| Arc::strong_count(turns) > 1);
    }
}

impl HttpWork {
    /// Runs `future` in a worker slot. The slot is kept while the future is pending, because it may hold a lock that others need.
    /// So the future must not wait for a client, for records or for other work.
    pub async fn run<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        if self.own_turns.is_none() {
            return future.await;
        }
        self.begin_turn().await;
        let output = poll_fn(|context| aside(true, || future.as_mut().poll(context))).await;
        self.end_turn();
        output
    }

    /// Yields the worker slot to waiting work if its time slice is used up. Call it between records, inside [`Self::run`].
    pub async fn yield_if_due(&self) {
        let began = self.progress.lock().turn.as_ref().map(|(_, began)| *began);
        if began.is_some_and(|began| self.workers.env.now().since(began) >= TURN_TIME) {
            self.end_turn();
            self.begin_turn().await;
        }
    }

    /// The total time for which earlier slots were held, excluding the time spent waiting for them.
    pub fn spent(&self) -> Duration {
        self.progress.lock().spent
    }

    async fn begin_turn(&self) {
        let Some(own_turns) = &self.own_turns else { return };
        let own = Arc::clone(own_turns).acquire_owned().await.ok();
        let shared = Arc::clone(&self.workers.turns).acquire_owned().await.ok();
        self.progress.lock().turn = Some(([own, shared], self.workers.env.now()));
    }

    fn end_turn(&self) {
        let mut progress = self.progress.lock();
        if let Some((_permits, began)) = progress.turn.take() {
            progress.spent += self.workers.env.now().since(began);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn topic(number: u8) -> WorkOwner {
        WorkOwner::Topic(Uuid::from_random([number; 16]))
    }

    /// One owner has more endless work than the node has worker slots, and the node has one network thread.
    #[test]
    fn endless_work_holds_up_no_other_owner() {
        let most_at_once =
            ottla_env::os::run(Some(1), async |env| {
                let workers = HttpWorkers::new(&env, 0);
                let (has_begun, mut begun) = tokio::sync::mpsc::unbounded_channel();
                let mut releases = Vec::new();
                for _ in 0..2 * TURNS_MIN {
                    let (release, released) = mpsc::channel::<()>();
                    let work = workers.work(&topic(1), true);
                    let has_begun = has_begun.clone();
                    releases.push(release);
                    drop(env.spawn("endless", async move {
                        let endless = async move { has_begun.send(()).map(|()| released.recv()) };
                        let _released = work.run(endless).await;
                    }));
                }
                assert_eq!([begun.recv().await, begun.recv().await], [Some(()); 2]);
                let (done, is_done) = tokio::sync::oneshot::channel();
                let other = workers.work(&topic(2), true);
                drop(env.spawn("other", async move {
                    other.run(async { done.send(()) }).await.unwrap()
                }));
                is_done.await.unwrap();
                2 + begun.len()
            });
        assert_eq!(most_at_once.unwrap(), TURNS_MIN / 4);
    }

    /// The long work ends only after the short one, which has to wait for one of their owner's worker slots.
    #[test]
    fn long_work_gives_way_to_its_own_owner() {
        let spent = ottla_env::os::run(Some(1), async |env| {
            let workers = HttpWorkers::new(&env, 0);
            let is_over = Mutex::new(false);
            let [first, second, short] = [(); 3].map(|()| workers.work(&topic(1), true));
            let long = async |work: &HttpWork| {
                while !*is_over.lock() {
                    work.yield_if_due().await;
                    tokio::task::yield_now().await;
                }
            };
            let end = async { *is_over.lock() = true };
            tokio::join!(first.run(long(&first)), second.run(long(&second)), short.run(end));
            first.spent().max(second.spent())
        });
        assert!(spent.unwrap() >= TURN_TIME);
    }
}
