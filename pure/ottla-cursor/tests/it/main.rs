//! Tests the cursor against a model of a partition.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

mod log;
mod reader;
mod histories;
