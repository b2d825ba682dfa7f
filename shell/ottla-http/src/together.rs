//! Waits for the answers of several brokers in one task.

use std::future::poll_fn;
use std::task::Poll;

/// The outputs, in the order in which they come. Each wake polls all that are not complete, so there should be few.
pub(crate) async fn all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let (mut running, mut outputs): (Vec<_>, _) =
        (futures.into_iter().map(Box::pin).collect(), Vec::new());
    while !running.is_empty() {
        outputs.push(next(&mut running).await);
    }
    outputs
}

/// Removes the first future that completes. Without any it waits for ever.
pub(crate) async fn next<F: Future + Unpin>(running: &mut Vec<F>) -> F::Output {
    poll_fn(|context| {
        for at in 0..running.len() {
            if let Poll::Ready(output) = std::pin::Pin::new(&mut running[at]).poll(context) {
                running.swap_remove(at);
                return Poll::Ready(output);
            }
        }
        Poll::Pending
    })
    .await
}
