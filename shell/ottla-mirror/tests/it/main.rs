//! Mirrors between real brokers in simulation.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

mod changes;
mod faults;
mod groups;
mod loops;
mod schemas;
mod settings;
mod site;
mod verify;
