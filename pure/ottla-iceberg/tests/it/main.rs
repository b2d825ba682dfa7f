//! Tests of the rows that records become. Parquet's own reader reads them back.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

mod declared;
mod fields;
mod json;
mod masks;
mod table;
