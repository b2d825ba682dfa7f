//! Waits for several things at once, in one task.

use std::future::{Future, poll_fn};
use std::task::Poll;

/// Runs the futures at the same time, and returns their outputs in order. Each wake polls all that are not complete, so
/// there should be few: one for each broker or shard, not one for each item of a request.
pub(crate) async fn all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let begin = |future| (Box::pin(future), None);
    let mut running: Vec<_> = futures.into_iter().map(begin).collect();
    poll_fn(|context| {
        let mut is_complete = true;
        for (future, output) in running.iter_mut().filter(|(_, output)| output.is_none()) {
            match future.as_mut().poll(context) {
                Poll::Ready(ready) => *output = Some(ready),
                Poll::Pending => is_complete = false,
            }
        }
        if is_complete { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    running.into_iter().filter_map(|(_, output)| output).collect()
}
