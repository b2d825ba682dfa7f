//! Certificates, logins, quotas and the audit log.

pub(crate) mod users;

pub(crate) mod kerberos;

pub(crate) mod sources;

pub(crate) mod issuer;

mod token_keys;

pub(crate) mod renewal;

pub(crate) mod keyring;

pub(crate) mod node_users;

pub(crate) mod open_logins;

pub(crate) mod sasl;

pub(crate) mod audit;

pub(crate) mod quotas;
