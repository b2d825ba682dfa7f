//! The parts that backup, restore and mirror share: one description of a topic, one way to create it in a target, and
//! one comparison of two sides. All speak only Kafka's protocol, and none reads the notes of a copier.
//!
//! Modules are listed lowest first: each uses only those above it.

pub mod committed;
pub mod walk;
pub mod description;
pub mod schemas;
pub mod queues;
pub mod creation;
pub mod comparison;
