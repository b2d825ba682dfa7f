//! The lake on a simulated cluster and store. `conformance/lake` has the outside readers, and the types of columns.
#![allow(clippy::unwrap_used)]

mod world;

mod faults;
mod settings;
mod stored;
mod topics;
mod upkeep;
