//! Certificates and logins: those that this node checks, and those that it shows to other nodes.

pub(crate) mod sources;

pub(crate) mod issuer;

mod token_keys;

pub(crate) mod keyring;

pub(crate) mod sasl;
