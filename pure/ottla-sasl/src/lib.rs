//! SASL mechanisms as Kafka's clients and brokers speak them, both sides. Random nonces and salts are arguments.
//!
//! Messages come from unauthenticated clients, so no parser panics on any bytes, and none allocates more than it was given.

mod refusal;

pub mod jaas;
pub mod plain;
pub mod scram;

pub mod delegation;
pub mod oauth;

pub use refusal::LoginRefusal;
