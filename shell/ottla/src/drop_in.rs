//! The parts that stand in for Kafka's container images, its start scripts and ZooKeeper.

pub(crate) mod container;
pub(crate) mod logins;
pub(crate) mod zookeeper;

pub(crate) mod server_scripts;
