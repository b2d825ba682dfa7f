//! The promises of a store, and the errors of the clouds.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

mod contract;
mod refusals;
mod retries;
