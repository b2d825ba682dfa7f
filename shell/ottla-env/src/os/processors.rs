//! Computations on all processors, for tools. Nodes use the tasks of [`crate::Env`].

use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Calls `work` for each item, with one thread for each processor. The results are in no order.
///
/// # Panics
/// If `work` panics.
pub fn on_all_processors<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let take = || {
        let mut done = Vec::new();
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            done.push(work(item));
        }
        done
    };
    let threads = processors();
    std::thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|_| scope.spawn(take)).collect();
        let joined =
            running.into_iter().map(|thread| thread.join().expect("the work has panicked"));
        joined.flatten().collect()
    })
}

/// The number of processors that this process may use.
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}
