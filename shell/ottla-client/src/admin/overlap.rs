//! Overlaps the requests about many groups, so that they do not cost a round trip each.

use std::future::poll_fn;
use std::task::Poll;

use crate::error::Result;

/// Most calls that are under way together. A connection queues as many, so they are sent in order.
const CALLS_MAX: usize = 64;

/// The results of the calls in order, up to and including the first error. Going on could cost a timeout for each round.
pub(crate) async fn overlapped<T>(calls: Vec<impl Future<Output = Result<T>>>) -> Vec<Result<T>> {
    let mut results = Vec::with_capacity(calls.len());
    let mut calls = calls.into_iter();
    while calls.len() > 0 {
        let mut round = Vec::new();
        for call in calls.by_ref().take(CALLS_MAX) {
            round.push((Box::pin(call), None));
        }
        poll_fn(|context| {
            for (call, result) in round.iter_mut().filter(|(_, result)| result.is_none()) {
                if let Poll::Ready(ready) = call.as_mut().poll(context) {
                    *result = Some(ready);
                }
            }
            let is_done = round.iter().all(|(_, result)| result.is_some());
            if is_done { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        for result in round.into_iter().filter_map(|(_, result)| result) {
            let has_failed = result.is_err();
            results.push(result);
            if has_failed {
                return results;
            }
        }
    }
    results
}
