//! Tests of the `Store` contract, and of the errors that cloud stores return.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

mod contract;
mod refusals;
mod retries;
