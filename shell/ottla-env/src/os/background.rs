//! A runtime on a thread of its own, for a node inside another program.

use std::io;
use std::thread::{Builder, JoinHandle};

use super::env::{OsEnv, run};

/// Like [`run`], but returns at once. The caller may be inside any runtime, or none.
///
/// # Errors
/// If the thread cannot be started.
pub fn run_in_background<T, F, Fut>(
    workers: usize,
    main: F,
) -> io::Result<JoinHandle<io::Result<T>>>
where
    T: Send + 'static,
    F: FnOnce(OsEnv) -> Fut + Send + 'static,
    Fut: Future<Output = T>,
{
    // Give the thread as much stack as a main thread has, because the future that starts a node is large in a debug build.
    Builder::new().name("ottla".into()).stack_size(8 << 20).spawn(move || run(Some(workers), main))
}
