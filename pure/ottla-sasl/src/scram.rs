//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677), with what Kafka's clients do differently:
//!
//! - Names and passwords are used as they are, without SASLprep.
//! - Some clients do not escape `=` in names.
//! - Old versions of librdkafka repeat their own part of the nonce, so only its end is compared: the proof covers all
//!   that was sent.

mod client;
mod credential;
mod mechanism;
mod server;

pub use client::{ClientFinal, ClientStart};
pub use credential::{ITERATIONS, ScramKeys, SecretBytes};
pub use mechanism::ScramMechanism;
pub(crate) use server::unescaped;
pub use server::{Challenge, ClientFirst};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub(crate) fn encode64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

pub(crate) fn decode64(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// The value of `key=value`.
fn value_of<'a>(attribute: Option<&'a str>, key: &str) -> Option<&'a str> {
    attribute?.strip_prefix(key)?.strip_prefix('=')
}

#[cfg(test)]
mod tests;
