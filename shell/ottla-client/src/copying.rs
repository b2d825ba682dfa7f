//! The code that backup, restore and mirror share: describing a topic, creating it in a target cluster, and comparing it with its
//! copy. It uses only Kafka's protocol, and never reads the progress that a copying tool has stored.
//!
//! Modules are listed lowest first: each uses only those above it.

pub mod walk;
pub mod description;
pub mod schemas;
pub mod queues;
pub mod rights;
pub mod creation;
pub mod append;
pub mod comparison;
