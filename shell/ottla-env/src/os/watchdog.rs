//! A thread that ends the process when the node does not end by itself. It waits for no disk, lock
//! or other thread.

#![allow(clippy::disallowed_methods)]

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::OsEnv;
use super::calls::longest_disk_call;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time that a node may take to end by itself after it has failed or its disk has exceeded the
/// limit.
const GRACE: Duration = Duration::from_secs(10);

impl OsEnv {
    /// Starts the watchdog. It ends the process with `code` if the node has failed but does not
    /// end, or if a disk call takes longer than `disk_limit`; both plus 10 s of grace. `report`
    /// receives whole lines and must neither wait nor panic.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start_watchdog(
        &self,
        disk_limit: Duration,
        code: i32,
        report: fn(&str),
    ) -> io::Result<()> {
        let world = Arc::downgrade(&self.inner);
        let failure = self.failure.clone();
        let body = move || {
            let mut failed_for = Duration::ZERO;
            while world.strong_count() > 0 {
                std::thread::sleep(CHECK_INTERVAL);
                failed_for =
                    if failure.is_set() { failed_for + CHECK_INTERVAL } else { Duration::ZERO };
                let is_stuck = longest_disk_call() >= disk_limit.saturating_add(GRACE);
                if is_stuck || failed_for >= GRACE {
                    report("this process ends: a disk or a thread in it does not answer\n");
                    std::process::exit(code);
                }
            }
        };
        std::thread::Builder::new().name("ottla-watchdog".to_owned()).spawn(body).map(drop)
    }
}
