//! Tests of the public interface.

#![allow(clippy::unwrap_used)]

mod acls;
mod kafkas_log;
mod rights;
