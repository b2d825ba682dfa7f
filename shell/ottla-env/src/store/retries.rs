//! Calls to a store, with a time limit and a few retries.

use std::time::Duration;

use bytes::Bytes;

use super::{ObjectPart, Store, StoreCall, StoreError, StoreFault};
use crate::Env;

/// Runs a store call once. The time limit grows with the `bytes` that the call may transfer.
pub async fn with_time_limit<E: Env, T>(
    env: &E,
    bytes: usize,
    call: StoreCall<'_, T>,
) -> Result<T, StoreError> {
    let limit = CALL_MAX + Duration::from_secs(bytes as u64 / BYTES_PER_SECOND_MIN);
    env.timeout(limit, call).await.map_err(|_| {
        StoreError::new(StoreFault::Failed, format!("no answer within {} s", limit.as_secs()))
    })?
}

/// Runs a store call with retries, each [`with_time_limit`].
pub async fn with_retries<'a, E: Env, T>(
    env: &E,
    bytes: usize,
    call: impl Fn() -> StoreCall<'a, T>,
) -> Result<T, StoreError> {
    let mut tries = 0;
    loop {
        let error = match with_time_limit(env, bytes, call()).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        tries += 1;
        if error.fault != StoreFault::Failed || tries == TRIES {
            return Err(error);
        }
        env.sleep(RETRY_PAUSE * tries).await;
    }
}

/// Creates an object, and returns false if another writer has its name. An object with the same bytes is this caller's own earlier
/// attempt, whose response was lost.
pub async fn create_once<E: Env>(
    env: &E,
    store: &dyn Store,
    name: &str,
    bytes: Bytes,
) -> Result<bool, StoreError> {
    for _ in 0..TRIES {
        match with_retries(env, bytes.len(), || store.create(name, bytes.clone())).await {
            Err(error) if error.fault == StoreFault::Exists => {}
            outcome => return outcome.map(|()| true),
        }
        // S3 also returns this error while another write to the name is in progress.
        match with_retries(env, bytes.len(), || store.get(name, ObjectPart::Whole)).await {
            Err(error) if error.fault == StoreFault::Missing => env.sleep(RETRY_PAUSE).await,
            found => return found.map(|found| found == bytes),
        }
    }
    Ok(false)
}

const CALL_MAX: Duration = Duration::from_secs(15);
/// The slowest transfer rate that is tolerated, for each of the transfers that share a link.
const BYTES_PER_SECOND_MIN: u64 = 30_000;
const TRIES: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_millis(200);
