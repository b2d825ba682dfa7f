//! Sends the requests about many groups concurrently, so that they do not cost a round trip each.

use futures_util::future::join_all;

use crate::error::Result;

/// The maximum number of concurrent calls. A connection can queue this many requests, so they are sent in order.
const CALLS_MAX: usize = 64;

/// Runs the calls concurrently, and returns their results in order, up to and including the first error. It stops there, because
/// each further round of calls could cost a timeout.
pub(crate) async fn overlapped<T>(calls: Vec<impl Future<Output = Result<T>>>) -> Vec<Result<T>> {
    let mut results = Vec::with_capacity(calls.len());
    let mut calls = calls.into_iter();
    while calls.len() > 0 {
        for result in join_all(calls.by_ref().take(CALLS_MAX)).await {
            let has_failed = result.is_err();
            results.push(result);
            if has_failed {
                return results;
            }
        }
    }
    results
}
