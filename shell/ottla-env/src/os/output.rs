//! Detects that the reader of this process's output has gone.

use std::io;

use rustix::event::{PollFd, PollFlags, poll};
use tokio::sync::oneshot;

/// Completes when standard output was closed: `| head` has ended, or the terminal is gone. A write
/// would find out too, but there may be nothing to write for hours. Never completes if the output
/// is a file.
pub async fn output_closed() {
    let (sender, closed) = oneshot::channel();
    // The thread waits as long as the process lives.
    let watch = move || {
        let stdout = io::stdout();
        // With no requested events, `poll` reports only errors and hang-ups.
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        while poll(&mut watched, None).is_err_and(|error| error == rustix::io::Errno::INTR) {}
        // macOS cannot watch a terminal, and answers POLLNVAL.
        if watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP) {
            let _nobody_waits = sender.send(());
        }
    };
    let watching = std::thread::Builder::new().name("output".to_owned()).spawn(watch);
    if watching.is_err() || closed.await.is_err() {
        // The output cannot be watched; the next write will find out.
        std::future::pending::<()>().await;
    }
}
