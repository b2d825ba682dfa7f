//! Backups of real brokers in simulation, and clusters that start on what was restored.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

mod copies;
mod identity;
mod keeping;
mod last_copy;
mod lessons;
mod ordinary;
mod repeats;
mod site;
mod transfers;
mod writers;
