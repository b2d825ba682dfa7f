//! Brokers whose settings name ZooKeeper and no other node. Ottla keeps no metadata in ZooKeeper: the brokers use it only to
//! discover which of them is the controller (ADR 23).

mod wire;

mod session;

pub(crate) mod discovery;
pub(crate) mod fake_server;
